use super::*;
use crate::samples::{self, id};
use picket_core::change::{FieldChange, FieldPath, FieldValue, Suspect};
use picket_core::ids::EntryId;
use picket_core::outcome::Receipt;
use picket_core::ports::{PortResult, Readings};

const CHANGED_AT: Timestamp = Timestamp(1_000_000);

/// Returns an edit of the Service of `workload`, which Picket can revert.
pub fn edited_service(workload: &str) -> Suspect {
    let change = samples::edit("Service", workload, None, CHANGED_AT);
    Suspect {
        way_back: WayBack::Revert(Revert {
            object: change.object.clone(),
            state: "after".into(),
            fields: Vec::new(),
            needs_restart: false,
        }),
        change,
        workload: id(workload),
        why: String::new(),
        is_certain: true,
        is_hinted: false,
        repeated_by: None,
        same_as_restore: Vec::new(),
        also_changes: Vec::new(),
    }
}

/// Suspects its change for each later failure of a caller of the changed workload, and for each
/// later problem.
pub struct OneChange(pub Suspect);

impl ClusterReader for OneChange {
    async fn read(
        &self,
        _: &BTreeMap<EntryId, u32>,
        _: &BTreeSet<ServiceId>,
    ) -> PortResult<Vec<(ServiceId, ServiceFacts, Readings)>> {
        Ok(Vec::new())
    }

    async fn shows(&self, _: &Receipt) -> PortResult<bool> {
        Ok(true)
    }

    async fn suspects(&self, signs: &FailureSigns) -> Vec<Suspect> {
        let has_path = signs.callees.contains(&self.0.workload) || signs.reason.is_some();
        Vec::from_iter((has_path && signs.since >= CHANGED_AT).then(|| self.0.clone()))
    }
}

fn anomaly_of_front(symptom: Symptom, later_ms: i64, peer: Option<&str>) -> Anomaly {
    Anomaly {
        peer: peer.map(id),
        ..samples::anomaly(id("front"), symptom, CHANGED_AT.plus_ms(later_ms))
    }
}

async fn search(
    failures: &mut SuspectedFailures,
    suspect: Suspect,
    (anomalies, problems): (&[Anomaly], &[ClusterProblem]),
    later_ms: i64,
) {
    let mut graph = ServiceGraph::default();
    if later_ms == 0 {
        graph.observe_call(&id("front"), &id("api"), CHANGED_AT, 1);
    }
    let facts = ["front", "api", "db"].map(|name| (id(name), ServiceFacts::default()));
    let seen = Observations {
        problems,
        anomalies: anomalies.iter().collect(),
        graph: &graph,
        edges: &CallEdgeFinder::default(),
        facts: &facts.into(),
    };
    let now = CHANGED_AT.plus_ms(later_ms);
    failures.search(&OneChange(suspect), &seen, now).await;
}

#[tokio::test]
async fn offers_the_revert_of_a_callee_while_its_caller_fails() {
    let mut failures = SuspectedFailures::default();
    let suspect = || Suspect {
        also_changes: vec![id("db")],
        ..edited_service("api")
    };
    // The older symptom must not hide the change.
    let signs = [
        anomaly_of_front(Symptom::ErrorRateHigh, -60_000, None),
        anomaly_of_front(Symptom::DependencyErrorsHigh, 5_000, Some("lost-service")),
    ];
    // The second search no longer finds the call in the graph.
    for later_ms in [0, 600_000] {
        search(&mut failures, suspect(), (&signs, &[]), later_ms).await;
        let failure = failures.of(&id("front")).unwrap();
        assert_eq!(failure.since, signs[1].onset);
    }
    let digest = failures.reverts_of(&id("api")).pop_first().unwrap();
    let shared = [(id("db"), [digest.clone()].into())].into();
    assert_eq!(failures.reverts_by_other_user(), shared);
    let WayBack::Revert(revert) = suspect().way_back else {
        unreachable!();
    };
    let explained = failures.explained_by(&Action {
        service: id("api"),
        remediation: Remediation::RevertChange { revert },
    });
    assert_eq!(explained, [id("api"), id("front")].into());
    for (later_ms, offers) in [(605_000, 1), (605_000 + OFFER_LINGERS_MS, 0)] {
        search(&mut failures, suspect(), (&[], &[]), later_ms).await;
        assert_eq!(failures.of(&id("front")), None);
        assert_eq!(failures.reverts_of(&id("api")).len(), offers);
    }
}

#[tokio::test]
async fn attests_each_step_of_a_restore_until_after_its_failure() {
    let remediation = picket_test_kit::sample_restore();
    let digests: Vec<_> = remediation.steps().iter().map(ObjectStep::digest).collect();
    let suspect = Suspect {
        way_back: WayBack::Restore(remediation.steps().to_vec()),
        also_changes: vec![id("db")],
        ..edited_service("cart")
    };
    let mut failures = SuspectedFailures::default();
    let problems = [samples::problem(id("front"), "CrashLoop", CHANGED_AT)];
    search(&mut failures, suspect.clone(), (&[], &problems), 0).await;
    assert!(failures.reverts_of(&id("cart")).is_empty());
    // The last step is that of the workload itself.
    let shared = [(id("db"), digests[..2].iter().cloned().collect())].into();
    assert_eq!(failures.reverts_by_other_user(), shared);
    let explained = failures.explained_by(&Action {
        service: id("api"),
        remediation,
    });
    assert_eq!(explained, ["api", "cart", "front"].map(id).into());
    for (later_ms, attested) in [(5_000, &digests[..]), (5_000 + OFFER_LINGERS_MS, &[])] {
        search(&mut failures, suspect.clone(), (&[], &[]), later_ms).await;
        let attested = attested.iter().cloned().collect();
        assert_eq!(failures.restores_of(&id("cart")), attested);
    }
}

#[test]
fn a_change_of_another_key_is_no_repetition() {
    let field = |key: &str| FieldChange {
        path: FieldPath::of_keys(&["data", key]),
        before: FieldValue::Absent,
        after: FieldValue::Json("1".into()),
    };
    let restore = picket_test_kit::sample_restore();
    let mut change = samples::edit("ConfigMap", "settings", None, CHANGED_AT);
    change.object = restore.steps()[0].object.clone();
    let revert = Revert {
        object: change.object.clone(),
        state: "after".into(),
        fields: vec![field("mode")],
        needs_restart: false,
    };
    for remediation in [Remediation::RevertChange { revert }, restore] {
        for (key, is_same) in [("mode", true), ("synced", false)] {
            change.fields = vec![field(key)];
            assert_eq!(takes_back(&remediation, &change), is_same, "{key}");
        }
    }
}

#[tokio::test]
async fn ignores_the_callees_that_work() {
    let mut failures = SuspectedFailures::default();
    let signs = [anomaly_of_front(
        Symptom::DependencyErrorsHigh,
        0,
        Some("db"),
    )];
    search(&mut failures, edited_service("api"), (&signs, &[]), 0).await;
    assert!(failures.found().is_empty());
}

#[tokio::test]
async fn publishes_an_objects_problem_with_its_workload_and_offers_no_repeated_revert() {
    let mut failures = SuspectedFailures::default();
    let ingress = id("Ingress/shop");
    let problems = [samples::problem(ingress, "MissingBackend", CHANGED_AT)];
    for (repeated_by, offers) in [(None, 1), (Some("CronJob sync".to_owned()), 0)] {
        let suspect = Suspect {
            repeated_by,
            ..edited_service("api")
        };
        search(&mut failures, suspect, (&[], &problems), 0).await;
        let failure = failures.of(&id("api")).unwrap();
        assert_eq!(failure.problem.as_ref(), problems.first());
        let grade = |name| match edited_service(name).way_back {
            WayBack::Revert(revert) => {
                failures.grade_if_repeated(&Remediation::RevertChange { revert })
            }
            _ => unreachable!(),
        };
        let why = "the repair did not last: CronJob sync changed Service api again".to_owned();
        assert_eq!(
            grade("api"),
            (offers == 0).then_some(Outcome::NoEffect { why })
        );
        assert_eq!(grade("db"), None);
        assert_eq!(failures.reverts_of(&id("api")).len(), offers);
    }
}
