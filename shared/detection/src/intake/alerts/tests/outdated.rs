//! Alerts about the failed Jobs of a CronJob that has succeeded since.

use super::{Alert, AlertPipeline, LABEL_ATTRIBUTE_PREFIX};
use picket_core::workload_names::WorkloadNames;

#[test]
fn a_later_success_ends_the_alerts_about_older_jobs() {
    let about = |cron_job: &str| {
        let label = format!("{LABEL_ATTRIBUTE_PREFIX}job_name");
        Alert::new("KubeJobFailed", "CronJob", cron_job, -30)
            .with_attribute(&label, &format!("{cron_job}-29000001"))
    };
    let (mut bench, alerts) = (AlertPipeline::new(), ["cleanup", "export"].map(about));
    bench.send_firing(&alerts);
    assert_eq!(bench.anomalies().len(), 2);
    // At last the old Job is deleted, while its alert still fires.
    for outdated in [vec!["export-29000001".to_owned()], vec![]] {
        bench.detector.register_workload(WorkloadNames {
            workload: alerts[1].service.clone(),
            outdated_jobs: outdated.into_iter().collect(),
            ..WorkloadNames::default()
        });
        let firing = Vec::from_iter(bench.anomalies().into_iter().map(|it| it.service.name));
        assert_eq!(firing, ["CronJob/cleanup"]);
    }
}
