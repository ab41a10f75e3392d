mod suspects;

use super::*;
use crate::samples::shop;
use crate::test_mesh::{Mesh, Reasoning};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::Digest;
use picket_core::ids::AgentKind;
use picket_core::incident::IncidentStatus::{self, Open, Resolved};
use picket_core::incident_record::IncidentRecord;
use picket_core::manifest::PriorityClass;
use picket_core::ports::Readings;
use picket_test_kit::ScriptedCoordinator;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// Seconds between two reports of the certificate's remaining lifetime.
const REPORT_INTERVAL_S: usize = 5;
/// The days that the certificate has left before and after its renewal.
const EXPIRING: f64 = 1.0;
const RENEWED: f64 = 80.0;

/// Starts all agents with an empty ledger. They may only watch it, and must not diagnose.
fn idle_mesh() -> Mesh {
    let coordinator = ScriptedCoordinator::answering(|_, sent| panic!("unexpected {sent:?}"))
        .before_status(|_| panic!("unexpected read of the status"));
    let profiles = AgentKind::ALL.map(|kind| AgentProfile::new(kind, PriorityClass::Repair));
    let reasoning = Reasoning::Scripted(|_| panic!("unexpected diagnosis"));
    Mesh::new(profiles.into(), &coordinator, reasoning)
}

/// Returns a mesh in which the certificate has had an incident for 30 seconds.
async fn mesh_with_incident() -> Mesh {
    let mut mesh = idle_mesh();
    mesh.report_and_detect(0..30, EXPIRING, 0).await;
    assert_eq!(mesh.status().await, Open);
    mesh
}

impl Mesh {
    async fn detect(&mut self, second: i64) -> Result<(), BTreeMap<ClusterName, PortError>> {
        let now = Timestamp(second * 1000);
        self.agents
            .detect_incidents(&mut BTreeSet::new(), now)
            .await
    }

    /// Reports the certificate during `seconds`. The agents read each report `delay_s` later.
    async fn report_and_detect(&mut self, seconds: Range<i64>, days_left: f64, delay_s: i64) {
        for second in seconds.step_by(REPORT_INTERVAL_S) {
            self.report_certificate(Timestamp(second * 1000), days_left)
                .await;
            self.detect(second + delay_s).await.unwrap();
        }
    }

    /// Returns the status of the only incident on the bus.
    async fn status(&self) -> IncidentStatus {
        self.record().await.unwrap().incident.status
    }

    fn case(&self) -> &IncidentCase {
        self.agents.cases().next().unwrap().1
    }
}

#[tokio::test]
async fn idle_agents_call_the_coordinator_once_per_step() {
    let mut mesh = idle_mesh();
    for second in 0..10 {
        mesh.agents.step(Timestamp(second * 1000)).await.unwrap();
    }
    assert_eq!(mesh.coordinator.lock().watches, 10);
}

#[tokio::test]
async fn delayed_telemetry_resolves_an_incident_but_opens_none() {
    let mut mesh = mesh_with_incident().await;
    mesh.report_and_detect(30..150, RENEWED, 600).await;
    assert_eq!(mesh.status().await, Resolved);
    mesh.report_and_detect(150..200, EXPIRING, 600).await;
    assert_eq!(mesh.status().await, Resolved);
}

#[tokio::test]
async fn telemetry_outage_after_a_restart_does_not_resolve_old_incidents() {
    let mut mesh = mesh_with_incident().await;
    for second in (30..150).step_by(REPORT_INTERVAL_S) {
        mesh.report_certificate(Timestamp(second * 1000), RENEWED)
            .await;
    }
    mesh.restart();
    for second in (150..600).step_by(REPORT_INTERVAL_S) {
        mesh.detect(second).await.unwrap();
    }
    mesh.report_and_detect(600..610, RENEWED, 0).await;
    assert_eq!(mesh.status().await, Open);
    mesh.report_and_detect(610..670, RENEWED, 0).await;
    assert_eq!(mesh.status().await, Resolved);
}

#[tokio::test]
async fn incident_that_outlasts_a_restart_keeps_its_id_until_it_is_accepted() {
    let mut mesh = mesh_with_incident().await;
    let incident = mesh.case().incident.clone();
    mesh.restart();
    mesh.report_and_detect(30..200, EXPIRING, 0).await;
    assert_eq!(mesh.status().await, Open);
    mesh.accept(&incident, "it is being retired").await;
    mesh.detect(196).await.unwrap();
    assert_eq!(mesh.status().await, Resolved);
    let decision = mesh.case().record().decision.unwrap();
    assert_eq!(decision, "accepted by ann: it is being retired");
}

#[tokio::test]
async fn only_a_measured_recovery_of_a_running_workload_counts_as_one() {
    for (ready, is_accepted, expected) in [(1, false, true), (0, false, false), (1, true, false)] {
        let mut mesh = idle_mesh();
        mesh.facts.ready = ready;
        mesh.report_workload(shop("batch"), &Readings::default())
            .await;
        mesh.report_and_detect(0..30, EXPIRING, 0).await;
        if is_accepted {
            mesh.accept(&mesh.case().incident, "retired").await;
            let cluster = "east".into();
            let applied = mesh.agents.apply_acceptances(&cluster, Timestamp(30_000));
            applied.await.unwrap();
        } else {
            mesh.report_and_detect(30..150, RENEWED, 0).await;
        }
        let record = mesh.case().record();
        assert_eq!(record.incident.status, Resolved);
        assert_eq!(record.has_recovered, expected, "{ready} {is_accepted}");
    }
}

#[tokio::test]
async fn a_cluster_is_watched_once_it_is_listed_although_another_fails() {
    let mut mesh = idle_mesh();
    // The bus refuses a consumer whose name is in use with another filter.
    let taken = picket_core::ports::Subscription {
        durable: "agent-sre-finops-secops-first-broken".into(),
        filter: "replay.>".into(),
    };
    mesh.bus.pull(&taken, 1, 0).await.unwrap();
    mesh.agents.set_clusters(&["broken".into(), "east".into()]);
    mesh.agents.set_clusters(&["broken".into()]);
    mesh.agents.set_clusters(&["broken".into(), "east".into()]);
    for second in (0..30).step_by(REPORT_INTERVAL_S) {
        mesh.report_certificate(Timestamp(second * 1000), EXPIRING)
            .await;
        let failed: Vec<_> = mesh.detect(second).await.unwrap_err().into_keys().collect();
        assert_eq!(failed, [ClusterName::from("broken")]);
    }
    assert_eq!(mesh.status().await, Open);
    mesh.agents.set_clusters(&[]);
    assert_eq!(mesh.agents.cases().count(), 0);
}

#[tokio::test]
async fn incidents_return_to_a_bus_that_lost_them() {
    let mut mesh = mesh_with_incident().await;
    mesh.bus = InMemoryBus::default();
    for agent in &mut mesh.agents.agents {
        agent.ports.bus = mesh.bus.clone();
    }
    mesh.agents.publish_again().await.unwrap();
    assert_eq!(mesh.status().await, Open);
}

#[tokio::test]
async fn clusters_that_are_behind_take_turns() {
    let mut agents = idle_mesh().agents;
    agents.set_clusters(&["a".into(), "b".into(), "c".into()]);
    // Each look at the stopwatch takes the whole time of a step.
    let looks = AtomicU32::new(0);
    agents.settings.stopwatch = std::sync::Arc::new(move || {
        f64::from(looks.fetch_add(1, Ordering::Relaxed)) * CATCHING_UP_MS
    });
    for (second, waiting) in [(0, 2), (1, 1), (2, 0)] {
        let now = Timestamp(second * 1000);
        agents.step(now).await.unwrap();
        let left_out = agents.clusters.values().filter(|v| v.read_at != Some(now));
        assert_eq!(left_out.count(), waiting);
    }
}

#[tokio::test]
async fn incident_from_a_clock_that_was_ahead_goes_on_and_resolves_at_the_right_time() {
    for ahead_s in [3_600, 365 * 86_400] {
        let mut mesh = idle_mesh();
        mesh.report_and_detect(ahead_s..ahead_s + 30, EXPIRING, 0)
            .await;
        mesh.agents.start_over("second".into(), 1);
        mesh.report_and_detect(30..200, EXPIRING, 0).await;
        assert_eq!(mesh.status().await, Open);
        assert_eq!(mesh.case().incident.opened_at, Timestamp(30_000));
        mesh.report_and_detect(200..400, RENEWED, 0).await;
        assert_eq!(mesh.status().await, Resolved);
    }
}

#[tokio::test]
async fn alert_expires_only_if_the_coordinator_agrees_on_the_time() {
    let year_s = 365 * 86_400;
    for (echo_s, expected) in [(0, Open), (year_s, Resolved)] {
        let mut mesh = idle_mesh();
        mesh.report_cluster(Timestamp(echo_s * 1000)).await;
        let alert = br#"{"alerts": [{"status": "firing", "labels": {"alertname": "Slow",
            "severity": "critical", "namespace": "shop", "deployment": "web"}}]}"#;
        let batches = picket_otlp::normalise_alerts(alert, &"east".into(), Timestamp(0)).unwrap();
        let digest = Digest::of(alert);
        mesh.bus.publish(&batches[0], &digest).await.unwrap();
        for start_s in [0, year_s] {
            for second in (start_s..start_s + 300).step_by(REPORT_INTERVAL_S) {
                mesh.detect(second).await.unwrap();
            }
            mesh.restart();
        }
        assert_eq!(mesh.status().await, expected);
    }
}
