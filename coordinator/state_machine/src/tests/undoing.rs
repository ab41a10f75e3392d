//! Undoing actions.

use super::world::*;
use crate::Reply;
use picket_core::coordination::{Command, Resolution};
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::outcome::{Outcome, Report};
use picket_core::proposal::Work;
use picket_core::scope::Scope;

fn world_with_pending_undo() -> (World, EntryId, EntryId) {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.grade(&id, regressed_outcome());
    assert_eq!(w.entry_state(&id), S::Undoing);
    let child = w.entry(&id).child.unwrap();
    (w, id, child)
}

#[test]
fn undoes_regression() {
    let (mut w, id, child) = world_with_pending_undo();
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
    w.claim(&child);
    w.report(&child, applied_report());
    assert_eq!(
        (w.entry_state(&id), w.entry_state(&child)),
        (S::RolledBack, S::Observing)
    );
    w.grade(&child, recovered_outcome());
    assert_eq!(w.entry_state(&child), S::Settled);
    assert!(w.leases().is_empty());
}

#[test]
fn failed_undo_pages_operator_and_keeps_scope() {
    let (mut w, id, child) = world_with_pending_undo();
    w.claim(&child);
    w.report(
        &child,
        Report::NoEffect {
            why: "another client changed it".into(),
        },
    );
    assert_eq!(
        (
            w.entry_state(&id),
            w.entry_state(&child),
            w.entry(&id).paging
        ),
        (S::UndoFailed, S::Failed, true)
    );
    assert_eq!(w.leases(), [("ns:east/shop".to_owned(), id.to_string())]);
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
    let second = w.entry(&id).child.unwrap();
    assert_ne!(second, child);
    w.claim(&second);
    w.report(&second, applied_report());
    assert_eq!(w.entry_state(&id), S::RolledBack);
}

#[test]
fn indeterminate_undo_must_be_resolved_before_retry() {
    let (mut w, id, child) = world_with_pending_undo();
    w.claim(&child);
    w.report(&child, cannot_tell_report(true));
    assert_eq!(
        (w.entry_state(&id), w.entry_state(&child)),
        (S::UndoFailed, S::Indeterminate)
    );
    assert_eq!(refusal_rules(w.resolve_by_undo(&id)), [L::TargetBusy]);
    w.send(
        &human(),
        Command::Resolve {
            entry: child,
            resolution: Resolution::Failed,
        },
    );
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
}

#[test]
fn unclaimed_undo_fails() {
    let (mut w, id, child) = world_with_pending_undo();
    w.advance_ms(20_000);
    assert_eq!(
        (w.entry_state(&id), w.entry_state(&child)),
        (S::UndoFailed, S::Expired)
    );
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
    assert_eq!(refusal_rules(w.undo(&id)), [L::NotAllowed]);
}

#[test]
fn operator_can_undo_inconclusive_action() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.grade(
        &id,
        Outcome::Inconclusive {
            why: "no data".into(),
        },
    );
    assert_eq!((w.entry_state(&id), w.leases().len()), (S::Inconclusive, 0));
    assert_eq!(
        refusal_rules(w.undo(&id)),
        [L::StaleFacts],
        "the undo should need cluster facts from after the budget release"
    );
    let other = w.propose(resize_proposal(service("shop", 2))).0;
    w.advance_and_post_facts();
    assert_eq!(w.entry_state(&other), S::Permitted);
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
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    let why = || "an operator overwrote it".to_owned();
    let grade = Outcome::Inconclusive { why: why() };
    w.grade(&id, grade.clone());
    for other in [grade.clone(), Outcome::Recovered { why: why() }] {
        w.grade(&id, other);
        assert_eq!(w.entry_state(&id), S::Inconclusive);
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
    let (mut w, _, child) = world_with_pending_undo();
    w.claim(&child);
    w.report(&child, applied_report());
    w.grade(&child, regressed_outcome());
    assert_eq!(
        (w.entry_state(&child), w.entry(&child).paging),
        (S::Inconclusive, true)
    );
}

#[test]
fn operator_can_undo_completed_action() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.grade(&id, recovered_outcome());
    assert_eq!(
        refusal_rules(w.undo(&id)),
        [L::StaleFacts],
        "the undo should need fresh cluster facts to reserve disruption budget again"
    );
    w.advance_and_post_facts();
    assert_eq!(w.undo(&id), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    assert_eq!(
        (
            w.entry_state(&id),
            w.entry_state(&child),
            w.entry(&child).parent
        ),
        (S::Settled, S::Permitted, Some(id.clone()))
    );
    assert_eq!(
        refusal_rules(w.undo(&id)),
        [L::TargetBusy],
        "a second undo should be refused while the first is in progress"
    );
    w.claim(&child);
    w.report(&child, applied_report());
    w.grade(&child, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(
        (w.entry_state(&id), w.entry_state(&child)),
        (S::Settled, S::Settled)
    );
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
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.grade(&id, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(w.undo(&id), Reply::Done);
    let first = w.entry(&id).child.unwrap();
    w.claim(&first);
    w.report(
        &first,
        Report::NoEffect {
            why: "something else has changed it".into(),
        },
    );
    w.advance_and_post_facts();
    assert_eq!(
        (w.entry_state(&first), w.entry_state(&id), w.undo(&id)),
        (S::Failed, S::Settled, Reply::Done)
    );
}

#[test]
fn undoes_late_regression() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.grade(&id, recovered_outcome());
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
    assert_eq!(
        (w.entry_state(&id), w.entry(&id).paging),
        (S::Settled, false)
    );
}

#[test]
fn late_regression_pages_when_undo_fails() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.grade(&id, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(w.grade(&id, regressed_outcome()), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    assert!(
        !w.entry(&id).paging,
        "a regression should not page an operator while its undo is pending"
    );
    w.claim(&child);
    w.report(
        &child,
        Report::NoEffect {
            why: "another client has changed it".into(),
        },
    );
    let entry = w.entry(&id);
    assert_eq!(
        (
            entry.state,
            entry.paging,
            entry.violations[0].reason.as_str()
        ),
        (S::Settled, true, "another client has changed it")
    );
    w.advance_and_post_facts();
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
    let second = w.entry(&id).child.unwrap();
    w.claim(&second);
    w.report(&second, applied_report());
    assert_eq!(
        (
            w.entry_state(&id),
            w.entry(&id).paging,
            w.entry(&id).violations.len()
        ),
        (S::Settled, false, 0)
    );
}

#[test]
fn queued_undo_of_completed_action_rechecks_budget() {
    let mut w = World::new();
    let id = w.propose_and_apply(resize_proposal(service("shop", 1)));
    w.grade(&id, recovered_outcome());
    w.advance_and_post_facts();
    let shop = Scope::Namespace(CLUSTER.into(), "shop".into());
    let held = w.send(
        &human(),
        Command::AcquireLease {
            scopes: vec![shop],
            ttl_ms: 20_000,
        },
    );
    assert!(matches!(held, Reply::Leased { .. }), "{held:?}");
    assert_eq!(w.undo(&id), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    w.facts
        .services
        .get_mut(&service("pay", 1))
        .unwrap()
        .disrupted_by_others = 16;
    w.advance_and_post_facts();
    w.advance_ms(20_000);
    assert_eq!(
        (w.entry_state(&child), w.leases().len()),
        (S::Queued, 0),
        "the undo should stay queued while the disruption budget is exhausted"
    );
    w.facts
        .services
        .get_mut(&service("pay", 1))
        .unwrap()
        .disrupted_by_others = 0;
    w.advance_and_post_facts();
    assert_eq!(w.entry_state(&child), S::Permitted);
}

#[test]
fn lifting_quarantine_needs_no_budget() {
    let mut w = World::new();
    let id = w.propose_and_apply(quarantine_proposal(service("shop", 1)));
    w.grade(&id, recovered_outcome());
    w.facts
        .services
        .get_mut(&service("pay", 1))
        .unwrap()
        .disrupted_by_others = 16;
    w.advance_and_post_facts();
    assert_eq!(w.undo(&id), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    assert_eq!(
        (w.entry_state(&child), w.entry(&child).cost_pods),
        (S::Permitted, 0),
        "lifting a quarantine should need no disruption budget"
    );
}
