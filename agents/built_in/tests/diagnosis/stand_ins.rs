//! Harm that is measured at one workload on behalf of others: a shared Service, and a broker.

use super::comparisons::{FAILING, WELL, failing, pod};
use super::*;
use picket_core::action::RemediationKind::Rollback;
use picket_core::clues::{ErrorKind, RequestCounts};
use picket_core::harm::BACKLOG_GROWING;

/// A proxy counts the requests of `pricing` and of its canary `mail` for `pricing`.
fn shared_service(recent: RequestCounts) -> IncidentScene {
    failing(800, &[pod("", 0, WELL, recent)])
        .edit_clues("pricing", |c| c.siblings = [service_id("mail")].into())
}

fn with_errors(scene: IncidentScene, workload: &str) -> IncidentScene {
    scene.with_error(workload, ErrorKind::Other, "KeyError: 'price_cents'")
}

fn place(scene: &IncidentScene) -> String {
    scene.diagnose().details.assessment.unwrap().place.name
}

#[test]
fn pods_and_changes_decide_among_the_workloads_of_a_service() {
    let a_third = || shared_service(WELL + WELL + FAILING);
    let released = || a_third().with_rollout("mail", 590);
    released().assert_offers("mail", Rollback);
    let both = with_errors(released().with_rollout("pricing", 590), "mail");
    both.assert_offers("mail", Rollback);
    assert_eq!(place(&with_errors(a_third(), "mail")), "mail");
    assert_eq!(place(&a_third().with_rollout("mail", 100)), "pricing");
}

#[test]
fn a_canary_does_not_explain_the_failures_of_all_pods() {
    let decided = |scene: IncidentScene| {
        let details = scene.with_rollout("mail", 590).diagnose().details;
        details
            .decided
            .iter()
            .any(|one| one.rule == "sibling_at_fault")
    };
    let a_third = || shared_service(WELL + WELL + FAILING);
    assert!(decided(a_third()));
    assert!(!decided(shared_service(FAILING)));
    let both = with_errors(with_errors(a_third(), "mail"), "pricing");
    assert!(!decided(both));
}

/// The broker `db` has a backlog. Nothing shows whom `mail` and `billing` call.
fn backlog() -> IncidentScene {
    IncidentScene::new(800)
        .with_symptom("db", BACKLOG_GROWING, 600)
        .with_lasting_harm()
        .edit_last_anomaly(|a| a.detector = DetectorKind::Direct)
        .edit_clues("pricing", |c| c.pods = vec![pod("a", 0, WELL, WELL)])
        .edit_readings("db", |r| {
            r.wiring.get_or_insert_default().is_stateful = true
        })
        .edit_readings("mail", |r| r.wiring = Some(Box::default()))
        .edit_readings("billing", |r| {
            r.wiring.get_or_insert_default().hosts = ["billing".to_owned()].into();
        })
}

#[test]
fn the_consumer_that_changed_as_a_backlog_began_is_the_suspect() {
    let changed = backlog().with_rollout("mail", 595);
    changed.assert_offers("mail", Rollback);
    assert_eq!(backlog().with_rollout("mail", 200).remedy(), None);
    let server = backlog().with_rollout("billing", 595);
    assert_eq!(server.remedy(), None);
}
