//! Undoing actions.

use super::*;
use picket_core::outcome::Outcome;
use picket_core::proposal::Work;
use picket_core::scope::Scope;

#[test]
fn undoes_regression() {
    let (mut w, id, child) = World::undoing();
    let made = w.entry(&child);
    assert_eq!(
        (made.state, made.parent.as_ref(), made.cost_pods),
        (S::Permitted, Some(&id), 1)
    );
    assert!(matches!(made.work, Work::Undo { .. }));
    assert_ne!(made.digest, w.entry(&id).digest);
    assert!(
        made.tokens.values().max() > w.entry(&id).tokens.values().max(),
        "the undo should get a higher fencing token than the original action"
    );
    w.carry_out(&child);
    w.assert_state(&id, S::RolledBack);
    w.assert_state(&child, S::Observing);
    w.grade(&child, recovered_outcome());
    w.assert_state(&child, S::Settled);
    assert!(w.leases().is_empty());
}

#[test]
fn failed_undo_pages_operator_and_keeps_scope() {
    let (mut w, id, child) = World::undoing();
    w.claim(&child);
    w.report(&child, no_effect_report("another client changed it"));
    w.assert_state(&id, S::UndoFailed);
    w.assert_state(&child, S::Failed);
    assert!(w.entry(&id).paging);
    assert_eq!(w.leases(), [("ns:east/shop".to_owned(), id.to_string())]);
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
    let second = w.entry(&id).child.unwrap();
    assert_ne!(second, child);
    w.carry_out(&second);
    w.assert_state(&id, S::RolledBack);
}

#[test]
fn indeterminate_undo_must_be_resolved_before_retry() {
    let (mut w, id, child) = World::undoing();
    w.claim(&child);
    w.report(&child, cannot_tell_report(true));
    w.assert_state(&id, S::UndoFailed);
    w.assert_state(&child, S::Indeterminate);
    assert_refusal(w.resolve_by_undo(&id), L::TargetBusy);
    w.resolve(&child, Resolution::Failed);
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
}

#[test]
fn unclaimed_undo_fails() {
    let (mut w, id, child) = World::undoing();
    w.advance_ms(20_000);
    w.assert_state(&id, S::UndoFailed);
    w.assert_state(&child, S::Expired);
}

#[test]
fn irreversible_regression_pages_operator() {
    let mut w = World::new();
    let id = w.propose_and_apply(restart_proposal(service("shop", 1)));
    w.grade(&id, regressed_outcome());
    let entry = w.entry(&id);
    assert_eq!(
        (entry.state, entry.paging, entry.outcome, entry.child),
        (S::Inconclusive, true, Some(regressed_outcome()), None)
    );
    assert_refusal(w.undo(&id), L::NotAllowed);
}

#[test]
fn operator_can_undo_inconclusive_action() {
    let (mut w, id) = World::graded(inconclusive_outcome());
    w.assert_state(&id, S::Inconclusive);
    assert_eq!(w.leases().len(), 0);
    assert_eq!(
        refusal_rules(w.undo(&id)),
        [L::StaleFacts],
        "the undo should need cluster facts from after the budget release"
    );
    let other = w.propose(resize_proposal(service("shop", 2))).0;
    w.advance_and_post_facts();
    w.assert_state(&other, S::Permitted);
    assert_eq!(w.undo(&id), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    assert_eq!(
        (w.entry_state(&id), w.entry_state(&child)),
        (S::Undoing, S::Queued),
        "the undo should be queued while another entry holds its scope"
    );
    w.advance_ms(5_000);
    assert_eq!(
        (w.entry_state(&other), w.entry_state(&child)),
        (S::Cancelled, S::Permitted),
        "the undo should preempt a permitted but unclaimed action"
    );
}

#[test]
fn inconclusive_action_closes_with_its_fault_and_keeps_its_grade() {
    let (mut w, id) = World::applied();
    let why = || "an operator overwrote it".to_owned();
    let grade = Outcome::Inconclusive { why: why() };
    w.grade(&id, grade.clone());
    for other in [grade.clone(), Outcome::Recovered { why: why() }] {
        w.grade(&id, other);
        w.assert_state(&id, S::Inconclusive);
    }
    w.grade(&id, Outcome::NoEffect { why: why() });
    let entry = w.entry(&id);
    assert_eq!(
        (entry.state, entry.paging, entry.helped(), entry.outcome),
        (S::Settled, false, None, Some(grade))
    );
}

#[test]
fn an_undo_is_not_undone() {
    let (mut w, _, child) = World::undoing();
    w.carry_out(&child);
    w.grade(&child, regressed_outcome());
    w.assert_state(&child, S::Inconclusive);
    assert!(w.entry(&child).paging);
}

#[test]
fn operator_can_undo_completed_action() {
    let (mut w, id) = World::graded(recovered_outcome());
    assert_eq!(
        refusal_rules(w.undo(&id)),
        [L::StaleFacts],
        "the undo should need fresh cluster facts to reserve disruption budget again"
    );
    w.advance_and_post_facts();
    assert_eq!(w.undo(&id), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    w.assert_state(&id, S::Settled);
    w.assert_state(&child, S::Permitted);
    assert_eq!(w.entry(&child).parent, Some(id.clone()));
    assert_eq!(
        refusal_rules(w.undo(&id)),
        [L::TargetBusy],
        "a second undo should be refused while the first is in progress"
    );
    w.carry_out(&child);
    w.grade(&child, recovered_outcome());
    w.advance_and_post_facts();
    w.assert_state(&id, S::Settled);
    w.assert_state(&child, S::Settled);
    assert_eq!(
        refusal_rules(w.undo(&id)),
        [L::NotAllowed],
        "an action that is already undone should not be undone again"
    );
    assert_eq!(
        refusal_rules(w.undo(&child)),
        [L::NotAllowed],
        "undoing an undo should be refused"
    );
}

#[test]
fn failed_undo_of_completed_action_can_be_retried() {
    let (mut w, id) = World::graded(recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(w.undo(&id), Reply::Done);
    let first = w.entry(&id).child.unwrap();
    w.claim(&first);
    w.report(&first, no_effect_report("something else has changed it"));
    w.advance_and_post_facts();
    assert_eq!(
        (w.entry_state(&first), w.entry_state(&id), w.undo(&id)),
        (S::Failed, S::Settled, Reply::Done)
    );
}

#[test]
fn undoes_late_regression() {
    let (mut w, id) = World::graded(recovered_outcome());
    let next = w.propose(resize_proposal(service("shop", 2))).0;
    assert_eq!(
        refusal_rules(w.grade(&id, regressed_outcome())),
        [L::StaleFacts],
        "the grade should be refused until the cluster facts allow an undo"
    );
    w.advance_and_post_facts();
    assert_eq!(
        w.entry_state(&next),
        S::Permitted,
        "the next action should be permitted after a good grade"
    );
    assert_eq!(w.grade(&id, regressed_outcome()), Reply::Done);
    let entry = w.entry(&id);
    assert_eq!(
        (entry.state, entry.outcome),
        (S::Settled, Some(regressed_outcome()))
    );
    assert!(matches!(
        w.entry(&entry.child.unwrap()).work,
        Work::Undo { .. }
    ));
    assert_eq!(
        refusal_rules(w.grade(&id, regressed_outcome())),
        [L::NotAllowed],
        "the same regression should not be recorded twice"
    );
}

#[test]
fn late_irreversible_regression_pages_until_resolved() {
    let mut w = World::new();
    let id = w.propose_and_apply(restart_proposal(service("shop", 1)));
    w.grade(&id, recovered_outcome());
    assert_eq!(
        w.resolve(&id, Resolution::Settled),
        Reply::refused(
            L::NotAllowed,
            format!("{id} is Settled: there is nothing to resolve")
        )
    );
    assert_eq!(w.grade(&id, regressed_outcome()), Reply::Done);
    let entry = w.entry(&id);
    assert_eq!(
        (entry.state, entry.outcome, entry.child, entry.paging),
        (S::Settled, Some(regressed_outcome()), None, true)
    );
    assert_eq!(w.resolve(&id, Resolution::Settled), Reply::Done);
    w.assert_state(&id, S::Settled);
    assert!(!w.entry(&id).paging);
}

#[test]
fn late_regression_pages_when_undo_fails() {
    let (mut w, id) = World::graded(recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(w.grade(&id, regressed_outcome()), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    assert!(
        !w.entry(&id).paging,
        "a regression should not page an operator while its undo is pending"
    );
    w.claim(&child);
    w.report(&child, no_effect_report("another client has changed it"));
    let entry = w.entry(&id);
    assert_eq!((entry.state, entry.paging), (S::Settled, true));
    assert_eq!(entry.violations[0].reason, "another client has changed it");
    w.advance_and_post_facts();
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
    let second = w.entry(&id).child.unwrap();
    w.carry_out(&second);
    w.assert_state(&id, S::Settled);
    assert!(!w.entry(&id).paging);
    assert_eq!(w.entry(&id).violations.len(), 0);
}

#[test]
fn queued_undo_of_completed_action_rechecks_budget() {
    let mut w = World::new();
    let id = w.propose_and_apply(resize_proposal(service("shop", 1)));
    w.grade(&id, recovered_outcome());
    w.advance_and_post_facts();
    let shop = Scope::Namespace(CLUSTER.into(), "shop".into());
    let held = w.send(&human(), acquire_command(vec![shop], 20_000));
    assert!(matches!(held, Reply::Leased { .. }), "{held:?}");
    assert_eq!(w.undo(&id), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    w.break_pods_elsewhere(16);
    w.advance_ms(20_000);
    assert_eq!(
        (w.entry_state(&child), w.leases().len()),
        (S::Queued, 0),
        "the undo should stay queued while the disruption budget is exhausted"
    );
    w.break_pods_elsewhere(0);
    w.assert_state(&child, S::Permitted);
}

#[test]
fn lifting_quarantine_needs_no_budget() {
    let mut w = World::new();
    let id = w.propose_and_apply(quarantine_proposal(service("shop", 1)));
    w.grade(&id, recovered_outcome());
    w.break_pods_elsewhere(16);
    assert_eq!(w.undo(&id), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    assert_eq!(
        (w.entry_state(&child), w.entry(&child).cost_pods),
        (S::Permitted, 0),
        "lifting a quarantine should need no disruption budget"
    );
}
