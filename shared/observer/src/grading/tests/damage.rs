//! Tests the grades of an action on a database whose client was only slow.

use super::*;

#[test]
fn end_of_a_slight_delay_is_no_repair_after_own_failures_or_with_its_shared_cause() {
    use RemediationKind::{Rollback, RolloutRestart};
    for (kind, p95_s, breaks, was_shared, expected) in [
        (RolloutRestart, 0.9, true, false, "no_effect"),
        (RolloutRestart, 4.0, true, true, "no_effect"),
        (RolloutRestart, 0.9, false, true, "inconclusive"),
        (RolloutRestart, 0.9, false, false, "recovered"),
        (RolloutRestart, 4.0, true, false, "recovered"),
        (Rollback, 0.9, true, false, "recovered"),
    ] {
        let mut before = sample_of_caller("api", 0, health(0, p95_s, 0.0, &[]));
        before.is_amid_shared_fault = was_shared;
        let after = (5..=60).step_by(5);
        let errors = |at| if breaks && at < 20 { 0.3 } else { 0.0 };
        let after = after.map(|at| sample_of_caller("api", at, health(at, 0.1, errors(at), &[])));
        let watch = WatchedAction {
            kind,
            sufferers: Some(Sufferers {
                others: before.callers.keys().cloned().collect(),
                ..Sufferers::default()
            }),
            before,
            ..watched_rollback(after.collect())
        };
        assert_eq!(grade_of(&watch, 60), Some(expected), "{kind} {p95_s}");
    }
}
