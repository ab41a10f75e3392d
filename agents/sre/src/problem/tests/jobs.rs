//! Jobs that fail or never end, and CronJobs whose runs never succeed.

use super::cluster::*;
use picket_inventory::Kind;
use serde_json::{Value, json};

/// Returns a cluster with the CronJob `sync`, and its Jobs by age and status.
fn cron_job(spec: Value, success_s: i64, jobs: &[(i64, Value)]) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.put(Kind::CronJob, &json!({"metadata": {"namespace": "shop", "name": "sync", "creationTimestamp": ago(200_000)},
        "spec": spec, "status": {"lastSuccessfulTime": ago(success_s)}}));
    for (age_s, status) in jobs {
        let name = format!("sync-{age_s}");
        cluster.put(
            Kind::Job,
            &owned(&name, ("CronJob", "sync"), *age_s, status.clone()),
        );
    }
    cluster
}

fn failed(condition: &str, reason: &str) -> Value {
    json!({"failed": 1, "conditions": [{"type": condition, "status": "True", "reason": reason, "lastTransitionTime": ago(100)}]})
}

#[test]
fn reports_runs_that_replace_each_other_or_never_end() {
    let running = |schedule: &str, policy: &str, success_s, age_s| {
        let spec = json!({"schedule": schedule, "concurrencyPolicy": policy});
        cron_job(spec, success_s, &[(age_s, json!({"active": 1}))])
    };
    let replacing = |schedule, success_s| running(schedule, "Replace", success_s, 20);
    let (workload, reason, summary) = replacing("*/2 * * * *", 5 * 3600).expect_single_problem();
    assert_eq!(workload, "shop/CronJob/sync");
    assert_eq!(reason, "JobNotFinishing");
    assert_eq!(
        summary,
        "It is started again and again, and has not succeeded for 5 h"
    );
    assert_eq!(replacing("0 9 * * *", 86_000).problems(), []);
    assert_eq!(replacing("*/2 * * * *", 100).problems(), []);

    let blocking = |age_s| running("* * * * *", "Forbid", age_s, age_s);
    assert_eq!(blocking(600).problems(), []);
    let summary = blocking(10_800).expect_single_problem().2;
    assert!(
        summary.starts_with("Job sync-10800 has not ended after 3 h"),
        "{summary}"
    );
}

#[test]
fn failure_stays_while_the_next_job_runs() {
    for (status, expected) in [
        (
            failed("Failed", "BackoffLimitExceeded"),
            "gave up after 1 failed pod",
        ),
        (
            failed("FailureTarget", "DeadlineExceeded"),
            "ran longer than its activeDeadlineSeconds",
        ),
    ] {
        let jobs = [(300, status), (20, json!({"active": 1}))];
        let (_, reason, summary) = cron_job(json!({}), 600, &jobs).expect_single_problem();
        assert!(
            reason == "JobFailed" && summary.contains(expected),
            "{summary}"
        );
    }
}

#[test]
fn failed_job_shows_its_log_and_not_the_clusters_own_config_map() {
    let mut cluster = cron_job(
        json!({}),
        600,
        &[(120, failed("Failed", "BackoffLimitExceeded"))],
    );
    let container = json!({"name": "app", "state": terminated_state(3, "Error", 101)});
    let status = json!({"phase": "Failed", "containerStatuses": [container]});
    let mut pod = owned("sync-120-a", ("Job", "sync-120"), 120, status);
    pod["spec"] = json!({"volumes": [{"projected": {"sources": [{"configMap": {"name": "kube-root-ca.crt"}}]}}]});
    cluster.put(Kind::Pod, &pod);
    let metadata =
        json!({"namespace": "shop", "name": "kube-root-ca.crt", "creationTimestamp": ago(125)});
    cluster.put(Kind::ConfigMap, &json!({ "metadata": metadata }));
    let problem = cluster.problems().remove(0);
    assert!(
        problem.summary.ends_with("exit code 3") && problem.evidence.is_empty(),
        "{problem:#?}"
    );
    let log = problem.log.unwrap();
    assert_eq!((log.pod.as_str(), log.previous), ("sync-120-a", false));
}

#[test]
fn names_the_sidecar_that_keeps_a_job_running() {
    let done =
        |seconds| json!({"name": "export", "state": terminated_state(0, "Completed", seconds)});
    let runs =
        |name| json!({"name": name, "ready": true, "state": {"running": {"startedAt": ago(900)}}});
    for (containers, sidecar) in [
        ([done(300), runs("shipper")], Some("shipper")),
        ([runs("mesh-proxy"), done(300)], Some("mesh-proxy")),
        ([done(10), runs("shipper")], None),
        ([runs("train"), done(300)], None),
    ] {
        // The Job itself is unknown, and a Deployment has the same name.
        let mut cluster = TestCluster::new();
        cluster.add_deployment("export", &[running_pod_status("export")]);
        let status = json!({"phase": "Running", "containerStatuses": containers});
        cluster.put(
            Kind::Pod,
            &owned("export-a", ("Job", "export"), 900, status),
        );
        let found: Vec<_> = cluster
            .problems()
            .into_iter()
            .map(|problem| problem.summary)
            .collect();
        let expected = sidecar.map(|name| {
            format!("Job export: container export has finished, but the sidecar {name} keeps running, so the Job never ends")
        });
        assert_eq!(found, Vec::from_iter(expected));
        assert_eq!(cluster.0.workloads()[0].ready, 1);
    }
}
