//! Many incidents that have paged, and stay as they are.

use super::*;

/// Each of so many incidents rests for 30 seconds, which is twice the usual pause.
const ALERTS: usize = 120;

async fn fire(bus: &InMemoryBus, workloads: Range<usize>, name: &str, level: Level, second: i64) {
    let labels = [("alertname".into(), name.into())].into();
    let alert = |number| firing_alert(&format!("app{number}"), &labels, level, second);
    publish(bus, SignalKind::Logs, workloads.map(alert).collect()).await;
}

/// Returns the records that the steps have written.
async fn run(mesh: &mut Mesh, seconds: Range<i64>) -> Vec<IncidentRecord> {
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
    let mut mesh = Mesh::sre(&asking());
    fire(&mesh.bus, 0..ALERTS, "Slow", Level::Warning, 0).await;
    run(&mut mesh, 0..120).await;
    assert!(run(&mut mesh, 120..180).await.is_empty());
    assert_eq!(mesh.agents.cases().count(), ALERTS);
    for (_, case) in mesh.agents.cases() {
        assert!(case.paged && case.diagnosis_due_at() > case.next_at);
    }

    fire(&mesh.bus, 0..1, "Down", Level::Critical, 175).await;
    let written = run(&mut mesh, 180..200).await;
    let is_worsened = |record: &IncidentRecord| record.incident.service == shop("app0");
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
