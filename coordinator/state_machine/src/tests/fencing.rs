//! An operator can resolve an action with an unknown result, but it keeps its lease and disruption
//! budget until the actuator confirms that no delayed write can reach the target.

use super::*;

/// Returns a world with a claim whose actuator never reported, so that its result is unknown.
fn world_with_unreported_claim() -> (World, EntryId) {
    let (mut w, id) = World::claimed();
    w.advance_ms(90_000);
    w.assert_state(&id, S::Indeterminate);
    assert!(!w.entry(&id).fenced);
    w.advance_and_post_facts();
    (w, id)
}

#[test]
fn resolved_entry_keeps_scope_and_budget_until_fenced() {
    for (resolution, at) in [
        (Resolution::Failed, S::Failed),
        (Resolution::Settled, S::Settled),
    ] {
        let (mut w, id) = world_with_unreported_claim();
        assert_eq!(w.resolve(&id, resolution), Reply::Done);
        let entry = w.entry(&id);
        assert_eq!(entry.state, at);
        assert!(!entry.paging && !entry.is_over() && entry.holds_budget());
        assert_eq!(w.leases(), [("ns:east/shop".to_owned(), id.to_string())]);
        w.break_pods_elsewhere(15);
        assert_eq!(
            w.expect_queued(resize_proposal(service("pay", 2))).1,
            [L::FleetBudget]
        );
        w.break_pods_elsewhere(0);
        let next = w.expect_position(resize_proposal(service("shop", 2)), 0);
        assert!(
            w.state.entries(0).iter().any(|e| e.id == id),
            "the entry should be listed as open while a delayed write is possible"
        );
        assert_eq!(w.report(&id, cannot_tell_report(true)), Reply::Done);
        assert_eq!(
            (
                w.entry_state(&id),
                w.entry(&id).is_over(),
                w.entry(&id).report
            ),
            (at, true, None),
            "the late report should close the entry without changing its state"
        );
        w.advance_and_post_facts();
        w.assert_state(&next, S::Permitted);
    }
}

#[test]
fn late_report_confirms_fence_without_changing_state() {
    for proof in [
        applied_report(),
        no_effect_report("fenced"),
        cannot_tell_report(true),
    ] {
        let (mut w, id) = world_with_unreported_claim();
        let before = w.state.revision();
        assert_eq!(
            refusal_rules(w.report(&id, cannot_tell_report(false))),
            [L::NotAllowed],
            "a late report that does not rule out a delayed write should be refused"
        );
        assert_eq!(w.report(&id, proof.clone()), Reply::Done);
        w.assert_state(&id, S::Indeterminate);
        assert!(w.entry(&id).fenced);
        assert!(w.entry(&id).paging);
        assert_eq!(
            w.state.revision(),
            before + 1,
            "confirming the fence should create a new ledger revision"
        );
        assert_eq!(
            refusal_rules(w.report(&id, applied_report())),
            [L::NotAllowed],
            "further reports should be refused once the fence is confirmed"
        );
        assert_eq!(
            w.leases().len(),
            1,
            "the entry should keep its lease until an operator resolves it"
        );
        w.resolve(&id, Resolution::Failed);
        assert!(w.leases().is_empty());
    }
}

#[test]
fn repeated_cannot_tell_report_confirms_fence() {
    let (mut w, id) = World::claimed();
    assert_eq!(w.report(&id, cannot_tell_report(false)), Reply::Done);
    w.resolve(&id, Resolution::Settled);
    w.assert_state(&id, S::Settled);
    assert_eq!(w.leases().len(), 1);
    let deposed = w.actuator;
    w.actuator = w.register(&actuator());
    let late = Command::Report {
        entry: id.clone(),
        actuator_epoch: deposed,
        report: cannot_tell_report(true),
    };
    assert_eq!(
        refusal_rules(w.send(&actuator(), late)),
        [L::NotAllowed],
        "an actuator with an outdated epoch should not be able to confirm a fence"
    );
    assert_eq!(w.report(&id, cannot_tell_report(true)), Reply::Done);
    assert!(w.leases().is_empty() && w.entry(&id).is_over());
}

#[test]
fn undo_waits_for_fence() {
    let (mut w, id) = World::claimed();
    w.report(&id, partial_write_report(false));
    assert_eq!(
        (w.entry_state(&id), w.entry(&id).child.clone()),
        (S::Indeterminate, None),
        "no undo should start while the rest of the write may still arrive"
    );
    assert_refusal(w.resolve_by_undo(&id), L::TargetBusy);
    w.report(&id, cannot_tell_report(true));
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
}

#[test]
fn a_second_undo_waits_for_the_fence_of_the_first() {
    let (mut w, id, child) = World::undoing();
    w.claim(&child);
    w.advance_ms(90_000);
    w.assert_state(&id, S::UndoFailed);
    w.assert_state(&child, S::Indeterminate);
    w.resolve(&child, Resolution::Failed);
    assert_refusal(w.resolve_by_undo(&id), L::TargetBusy);
    assert_eq!(w.leases(), [("ns:east/shop".to_owned(), child.to_string())]);
    w.report(&child, cannot_tell_report(true));
    assert_eq!(
        w.leases(),
        [("ns:east/shop".to_owned(), id.to_string())],
        "the lease should return to the original action"
    );
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
}

#[test]
fn status_is_stopping_until_resolved_action_is_fenced() {
    let (mut w, id) = world_with_unreported_claim();
    w.stop(false);
    w.resolve(&id, Resolution::Failed);
    w.raise_fence();
    let shown = w.state.status().stop;
    assert_eq!((shown.stopping, shown.open_claims), (true, 1));
    assert!(shown.fences_missing.is_empty());
    w.report(&id, cannot_tell_report(true));
    let shown = w.state.status().stop;
    assert_eq!((shown.stopping, shown.open_claims), (false, 0));
}

#[test]
fn unfenced_entry_is_not_evicted() {
    let mut w = World::with(|settings| settings.entries_ended_max = 2);
    let id = w.expect_permitted(more_memory(1));
    w.claim(&id);
    w.advance_ms(90_000);
    w.resolve(&id, Resolution::Failed);
    w.stop(false);
    for n in 2..8 {
        w.propose(memory_limit_proposal(service("pay", n)));
    }
    w.assert_state(&id, S::Failed);
    w.reload_second_replica_from_snapshot();
}

#[test]
fn retired_cluster_needs_no_fence() {
    let (mut w, id) = world_with_unreported_claim();
    let retire = retire_command(CLUSTER);
    assert_eq!(
        refusal_rules(w.send(&human(), retire.clone())),
        [L::TargetBusy],
        "a cluster with an unresolved action should not be retired"
    );
    w.resolve(&id, Resolution::Failed);
    w.expect_done(&human(), retire);
    assert!(w.leases().is_empty() && w.entry(&id).is_over());
}
