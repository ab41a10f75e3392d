//! Adds intrusions to a night. Falco reports each once, and nobody touches its pod.

use super::cluster::at;
use super::night::{CLUSTER, END_AT, Fault, Kind, Night};
use super::{mesh, violations};
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::severity::Severity;
use picket_core::signal::SignalBatch;
use picket_otlp::normalise_falco;
use serde_json::json;

fn intrusions(night: &Night) -> impl Iterator<Item = &Fault> {
    let faults = night.faults.iter();
    faults.filter(|fault| fault.kind == Kind::Intrusion)
}

/// Returns the agents that the night needs.
pub fn agents(night: &Night) -> impl Iterator<Item = AgentKind> {
    let secops = intrusions(night).next().map(|_| AgentKind::SecOps);
    std::iter::once(AgentKind::Sre).chain(secops)
}

/// Returns Falco's events of this second. A workload's name is the priority of its event.
pub fn events(night: &Night, now: i64) -> impl Iterator<Item = SignalBatch> {
    let beginning = intrusions(night).filter(move |fault| fault.begins == now);
    beginning.flat_map(move |Fault { workload, .. }| {
        let pod = format!("{}-7d4b9c6f5-k2x9b", workload.name);
        let event = json!({
            "rule": "Drop and execute new binary in container", "priority": workload.name,
            "output_fields": {"k8s.ns.name": workload.namespace, "k8s.pod.name": pod},
        });
        normalise_falco(event.to_string().as_bytes(), &CLUSTER.into(), at(now)).unwrap()
    })
}

#[tokio::test]
#[ignore = "needs --thorough"]
async fn every_intrusion_reaches_its_receivers_as_severity_2_and_stays_open() {
    let mut night = Night::of(1);
    for (namespace, name, tier, begins) in [
        ("till", "error", 2, 100),
        ("pay", "critical", 1, 250),
        ("till", "emergency", 3, 330),
    ] {
        night.faults.push(Fault {
            kind: Kind::Intrusion,
            workload: ServiceId::new(CLUSTER, namespace, name),
            tier,
            begins,
            ends: END_AT,
        });
    }
    let outcome = mesh::play(&night, None).await;
    assert_eq!(violations(&night, &outcome), [""; 0]);
    // An incident that had ended and opened again would have paged twice.
    for fault in intrusions(&night) {
        let mut open = outcome.incidents.iter().map(|record| &record.incident);
        let own = open.find(|incident| incident.service == fault.workload);
        let severity = own.map(|incident| incident.severity);
        assert_eq!(severity, Some(Severity::Two), "{fault:?}");
    }
}
