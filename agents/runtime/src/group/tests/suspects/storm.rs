//! Many incidents that have paged, and stay as they are.

use super::*;
use picket_core::alert::{FINGERPRINT_ATTRIBUTE, LABEL_ATTRIBUTE_PREFIX, Level, STATUS_ATTRIBUTE};
use picket_core::signal::LogRecord;
use std::ops::Range;

/// Each of so many incidents rests for 30 seconds, which is twice the usual pause.
const ALERTS: usize = 120;

fn workload(number: usize) -> ServiceId {
    ServiceId::new("east", "shop", &format!("app{number}"))
}

fn at(second: i64) -> Timestamp {
    CHANGED_AT.plus_ms(second * 1000)
}

async fn fire(bus: &InMemoryBus, workloads: Range<usize>, name: &str, level: Level, second: i64) {
    let alert = |number| {
        let attributes: BTreeMap<String, String> = BTreeMap::from([
            (format!("{LABEL_ATTRIBUTE_PREFIX}alertname"), name.into()),
            (STATUS_ATTRIBUTE.into(), "firing".into()),
            (FINGERPRINT_ATTRIBUTE.into(), format!("{name}{number}")),
        ]);
        Signal::Log(LogRecord {
            resource: Resource {
                service: workload(number),
                ..Resource::default()
            },
            at: at(second),
            severity: level.severity_number(),
            body: String::new(),
            attributes: attributes.into(),
        })
    };
    let batch = SignalBatch {
        cluster: "east".into(),
        namespace: "shop".into(),
        kind: SignalKind::Logs,
        replay: false,
        signals: workloads.map(alert).collect(),
    };
    let digest = Digest::of(name.as_bytes());
    bus.publish(&batch, &digest).await.unwrap();
}

/// Returns the records that the steps have written.
async fn run(mesh: &mut Mesh<'_, EvidenceEngine>, seconds: Range<i64>) -> Vec<IncidentRecord> {
    let (mut written, mut revision) = (Vec::new(), 0);
    let earlier = topics::INCIDENT.all().read_new(&mesh.bus, &mut revision);
    drop(earlier.await.unwrap());
    for second in seconds.step_by(5) {
        mesh.agents.step(at(second)).await.unwrap();
        let new = topics::INCIDENT.all().read_new(&mesh.bus, &mut revision);
        written.extend(new.await.unwrap());
    }
    written
}

#[tokio::test]
async fn unchanged_incidents_rest_in_a_storm_until_they_worsen() {
    let recorder = Recorder::default();
    let mut mesh = Mesh::new(&recorder);
    fire(&mesh.bus, 0..ALERTS, "Slow", Level::Warning, 0).await;
    run(&mut mesh, 0..120).await;
    assert!(run(&mut mesh, 120..180).await.is_empty());
    assert_eq!(mesh.agents.cases().count(), ALERTS);
    for (_, case) in mesh.agents.cases() {
        assert!(case.paged && case.diagnosis_due_at() > case.next_at);
    }

    fire(&mesh.bus, 0..1, "Down", Level::Critical, 175).await;
    let written = run(&mut mesh, 180..200).await;
    let is_worsened = |record: &IncidentRecord| record.incident.service == workload(0);
    assert!(written.iter().all(is_worsened));
    let record = written.last().unwrap();
    assert!(record.diagnosis.as_ref().unwrap().at >= at(180));
    assert!(record.worsened_at.is_some());
    let page = topics::INCIDENT_PAGE.at(&record.incident.id);
    let page = page.get_new(&mesh.bus, &mut 0).await.unwrap().unwrap();
    assert_eq!(page.severity, record.incident.severity);

    let renewed = run(&mut mesh, 500..505).await;
    assert_eq!(renewed.len(), ALERTS);
}
