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

fn undone() -> (World, EntryId, EntryId) {
    let mut w = World::new();
    let id = w.done(limit(service("shop", 1)));
    w.grade(&id, regressed());
    assert_eq!(w.at(&id), S::Undoing);
    let child = w.entry(&id).child.unwrap();
    (w, id, child)
}

#[test]
fn undoes_regression() {
    let (mut w, id, child) = undone();
    let made = w.entry(&child);
    assert_eq!(
        (made.state, made.parent.as_ref(), made.cost_pods),
        (S::Permitted, Some(&id), 1)
    );
    assert!(matches!(made.work, Work::Undo { .. }));
    assert_ne!(made.digest, w.entry(&id).digest);
    assert!(
        made.tokens.values().max() > w.entry(&id).tokens.values().max(),
        "a token of its own"
    );
    w.claim(&child);
    w.report(&child, applied());
    assert_eq!((w.at(&id), w.at(&child)), (S::RolledBack, S::Observing));
    w.grade(&child, recovered());
    assert_eq!(w.at(&child), S::Settled);
    assert!(w.leases().is_empty());
}

#[test]
fn an_undo_that_fails_pages_and_keeps_the_scope() {
    let (mut w, id, child) = undone();
    w.claim(&child);
    w.report(
        &child,
        Report::NoEffect {
            why: "another client changed it".into(),
        },
    );
    assert_eq!(
        (w.at(&id), w.at(&child), w.entry(&id).paging),
        (S::UndoFailed, S::Failed, true)
    );
    assert_eq!(w.leases(), [("ns:east/shop".to_owned(), id.to_string())]);
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
    let second = w.entry(&id).child.unwrap();
    assert_ne!(second, child);
    w.claim(&second);
    w.report(&second, applied());
    assert_eq!(w.at(&id), S::RolledBack);
}

#[test]
fn indeterminate_undo_must_be_resolved_before_retry() {
    let (mut w, id, child) = undone();
    w.claim(&child);
    w.report(&child, cannot_tell(true));
    assert_eq!((w.at(&id), w.at(&child)), (S::UndoFailed, S::Indeterminate));
    assert_eq!(rules(w.resolve_by_undo(&id)), [L::TargetBusy]);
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
    let (mut w, id, child) = undone();
    w.after_ms(20_000);
    assert_eq!((w.at(&id), w.at(&child)), (S::UndoFailed, S::Expired));
}

#[test]
fn irreversible_regression_pages() {
    let mut w = World::new();
    let id = w.done(restart(service("shop", 1)));
    w.grade(&id, regressed());
    let entry = w.entry(&id);
    assert_eq!(
        (entry.state, entry.paging, entry.outcome, entry.child),
        (S::Inconclusive, true, Some(regressed()), None)
    );
    assert_eq!(rules(w.undo(&id)), [L::NotAllowed]);
}

#[test]
fn operator_can_undo_inconclusive_action() {
    let mut w = World::new();
    let id = w.done(limit(service("shop", 1)));
    w.grade(
        &id,
        Outcome::Inconclusive {
            why: "no data".into(),
        },
    );
    assert_eq!((w.at(&id), w.leases().len()), (S::Inconclusive, 0));
    assert_eq!(
        rules(w.undo(&id)),
        [L::StaleFacts],
        "a new reservation needs facts from after the release"
    );
    let other = w.propose(resize(service("shop", 2))).0;
    w.read();
    assert_eq!(w.at(&other), S::Permitted);
    assert_eq!(w.undo(&id), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    assert_eq!(
        (w.at(&id), w.at(&child)),
        (S::Undoing, S::Queued),
        "another entry holds its scope"
    );
    w.after_ms(5_000);
    assert_eq!(
        (w.at(&other), w.at(&child)),
        (S::Cancelled, S::Permitted),
        "an undo preempts what is only permitted"
    );
}

#[test]
fn an_undo_is_not_undone() {
    let (mut w, _, child) = undone();
    w.claim(&child);
    w.report(&child, applied());
    w.grade(&child, regressed());
    assert_eq!(
        (w.at(&child), w.entry(&child).paging),
        (S::Inconclusive, true)
    );
}

#[test]
fn operator_can_undo_settled_action() {
    let mut w = World::new();
    let id = w.done(limit(service("shop", 1)));
    w.grade(&id, recovered());
    assert_eq!(
        rules(w.undo(&id)),
        [L::StaleFacts],
        "its reservation is released: the undo needs one of its own"
    );
    w.read();
    assert_eq!(w.undo(&id), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    assert_eq!(
        (w.at(&id), w.at(&child), w.entry(&child).parent),
        (S::Settled, S::Permitted, Some(id.clone()))
    );
    assert_eq!(rules(w.undo(&id)), [L::TargetBusy], "once is enough");
    w.claim(&child);
    w.report(&child, applied());
    w.grade(&child, recovered());
    w.read();
    assert_eq!((w.at(&id), w.at(&child)), (S::Settled, S::Settled));
    assert_eq!(rules(w.undo(&id)), [L::NotAllowed], "it is already undone");
    assert_eq!(
        rules(w.undo(&child)),
        [L::NotAllowed],
        "an undo is not undone"
    );
}

#[test]
fn a_late_undo_that_fails_can_be_repeated() {
    let mut w = World::new();
    let id = w.done(limit(service("shop", 1)));
    w.grade(&id, recovered());
    w.read();
    assert_eq!(w.undo(&id), Reply::Done);
    let first = w.entry(&id).child.unwrap();
    w.claim(&first);
    w.report(
        &first,
        Report::NoEffect {
            why: "something else has changed it".into(),
        },
    );
    w.read();
    assert_eq!(
        (w.at(&first), w.at(&id), w.undo(&id)),
        (S::Failed, S::Settled, Reply::Done)
    );
}

#[test]
fn undoes_late_regression() {
    let mut w = World::new();
    let id = w.done(limit(service("shop", 1)));
    w.grade(&id, recovered());
    let next = w.propose(resize(service("shop", 2))).0;
    assert_eq!(
        rules(w.grade(&id, regressed())),
        [L::StaleFacts],
        "the observer repeats it"
    );
    w.read();
    assert_eq!(
        w.at(&next),
        S::Permitted,
        "a good grade lets the next action go on"
    );
    assert_eq!(w.grade(&id, regressed()), Reply::Done);
    let entry = w.entry(&id);
    assert_eq!(
        (entry.state, entry.outcome),
        (S::Settled, Some(regressed()))
    );
    assert!(matches!(
        w.entry(&entry.child.unwrap()).work,
        Work::Undo { .. }
    ));
    assert_eq!(
        rules(w.grade(&id, regressed())),
        [L::NotAllowed],
        "it is known already"
    );
}

#[test]
fn late_irreversible_regression_pages_until_resolved() {
    let mut w = World::new();
    let id = w.done(restart(service("shop", 1)));
    w.grade(&id, recovered());
    assert_eq!(
        w.resolve(&id, Resolution::Settled),
        Reply::refused(
            L::NotAllowed,
            format!("{id} is Settled: there is nothing to resolve")
        )
    );
    assert_eq!(w.grade(&id, regressed()), Reply::Done);
    let entry = w.entry(&id);
    assert_eq!(
        (entry.state, entry.outcome, entry.child, entry.paging),
        (S::Settled, Some(regressed()), None, true)
    );
    assert_eq!(w.resolve(&id, Resolution::Settled), Reply::Done);
    assert_eq!((w.at(&id), w.entry(&id).paging), (S::Settled, false));
}

#[test]
fn late_regression_pages_when_undo_fails() {
    let mut w = World::new();
    let id = w.done(limit(service("shop", 1)));
    w.grade(&id, recovered());
    w.read();
    assert_eq!(w.grade(&id, regressed()), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    assert!(!w.entry(&id).paging, "it is undone automatically");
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
    w.read();
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
    let second = w.entry(&id).child.unwrap();
    w.claim(&second);
    w.report(&second, applied());
    assert_eq!(
        (
            w.at(&id),
            w.entry(&id).paging,
            w.entry(&id).violations.len()
        ),
        (S::Settled, false, 0)
    );
}

#[test]
fn queued_late_undo_rechecks_budget() {
    let mut w = World::new();
    let id = w.done(resize(service("shop", 1)));
    w.grade(&id, recovered());
    w.read();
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
    w.read();
    w.after_ms(20_000);
    assert_eq!(
        (w.at(&child), w.leases().len()),
        (S::Queued, 0),
        "its scope is free, and no pod is"
    );
    w.facts
        .services
        .get_mut(&service("pay", 1))
        .unwrap()
        .disrupted_by_others = 0;
    w.read();
    assert_eq!(w.at(&child), S::Permitted);
}

#[test]
fn lifting_quarantine_needs_no_budget() {
    let mut w = World::new();
    let id = w.done(quarantine(service("shop", 1)));
    w.grade(&id, recovered());
    w.facts
        .services
        .get_mut(&service("pay", 1))
        .unwrap()
        .disrupted_by_others = 16;
    w.read();
    assert_eq!(w.undo(&id), Reply::Done);
    let child = w.entry(&id).child.unwrap();
    assert_eq!(
        (w.at(&child), w.entry(&child).cost_pods),
        (S::Permitted, 0),
        "it brings pods back"
    );
}
