//! Alerts and security findings as evidence.

use super::*;

impl IncidentScene {
    /// Adds an alert of a user's own rule that began at `onset` seconds.
    fn with_alert(self, service: &str, symptom: Symptom, onset: i64) -> Self {
        self.with_symptom(service, symptom, onset)
            .edit_last_anomaly(|a| {
                (a.detector, a.last_seen) = (DetectorKind::Alert, a.onset);
                a.score = Level::Critical.score();
                a.object = Some("OrdersLost".into());
                a.series = "OrdersLost: orders are lost; rule: rate(lost[5m]) > 0".into();
            })
    }
}

#[test]
fn minor_security_finding_causes_no_quarantine() {
    for level in [Level::Info, Level::Warning] {
        let scene = IncidentScene::intruder_in_mail()
            .edit_last_anomaly(|a| (a.score, a.detector) = (level.score(), DetectorKind::Direct));
        scene.expect_abstention();
        // A second finding of the same level does not change the result.
        let more = scene
            .with_symptom("mail", Symptom::SecurityFinding, 112)
            .edit_last_anomaly(|a| (a.score, a.object) = (level.score(), Some("other".into())));
        more.expect_abstention();
    }
}

#[test]
fn alert_counts_as_evidence_until_it_is_resolved() {
    let scene = IncidentScene::new(4_000).with_alert("cart", Symptom::AlertFiring, 100);
    assert_no_cause(&scene);
    let diagnosis = scene.diagnose();
    assert_begins(&diagnosis, "cart has a firing alert, OrdersLost.");
    assert_cites(&diagnosis, "rate(lost[5m]) > 0");
    assert_no_cause(&IncidentScene::new(4_000).with_alert(
        "cart",
        Symptom::ReplicasUnavailable,
        100,
    ));
}

#[test]
fn alert_does_not_weaken_known_cause() {
    let scene = crate::structure::bad_deployment_scene();
    let plain = scene.diagnose();
    let scene = scene.with_alert("pricing", Symptom::AlertFiring, 100);
    let with_alert = scene.diagnose();
    assert!(
        certain_remedy(&with_alert.verdict).is_some(),
        "{with_alert:?}"
    );
    assert_eq!(plain.verdict, with_alert.verdict);
    assert!(with_alert.confidence >= plain.confidence - 1e-9);
}

#[test]
fn abstains_for_workload_on_failed_node() {
    let looping = || {
        IncidentScene::new(150)
            .with_rollout("cart", 50)
            .with_symptom("cart", Symptom::CrashLoop, 70)
            .with_symptom("cart", Symptom::ReplicasUnavailable, 70)
    };
    assert!(certain_remedy(&looping().diagnose().verdict).is_some());
    let node = ServiceId::of_workload("east", "", "Node", "worker-3");
    let failed = looping()
        .with_alert("cart", Symptom::AlertFiring, 72)
        .edit_last_anomaly(|a| a.peer = Some(node.clone()))
        .with_alert("cart", Symptom::NodeUnavailable, 60)
        .edit_last_anomaly(|a| a.service = node);
    assert_eq!(failed.diagnose().verdict.cause(), None);
}

#[test]
fn certificate_alert_leads_to_renewal_only_for_known_certificate() {
    let scene = || {
        IncidentScene::new(120)
            .with_agent(AgentKind::SecOps)
            .with_alert("web", Symptom::CertificateExpiring, 100)
    };
    let renewed = |scene: IncidentScene| certain_remedy(&scene.diagnose().verdict).is_some();
    assert!(
        !renewed(scene()),
        "an unknown certificate must not be renewed"
    );
    assert!(renewed(scene().edit_readings("web", |r| r.certificates =
        vec![("OrdersLost".into(), 60.0)])));
}
