use super::*;

#[test]
fn stop_cancels_unclaimed_entries_only() {
    let (mut w, claimed) = World::claimed();
    let permitted = w.expect_permitted(resize_proposal(service("pay", 1)));
    let (queued, _) = w.propose(resize_proposal(service("shop", 2)));
    w.stop(false);
    let states = [&claimed, &permitted, &queued].map(|id| w.entry_state(id));
    assert_eq!(states, [S::Claimed, S::Cancelled, S::Cancelled]);
    let status = w.state.status();
    assert!(status.stop.set && status.stop.by == "human:kim");
    assert_eq!((status.stop.epoch, status.stop.open_claims), (1, 1));
    assert!(
        status
            .phases
            .values()
            .all(|p| p.state.phase == Phase::Observe)
    );
    w.report(&claimed, applied_report());
    w.assert_state(&claimed, S::Observing);
    assert_eq!(w.state.status().stop.open_claims, 0);
}

#[test]
fn under_stop_nothing_is_permitted_or_promoted() {
    let mut w = World::new();
    w.stop(false);
    w.expect_shadowed(more_memory(1));
    assert_refusal(w.set_phase(AgentKind::Sre, Phase::Autonomous), L::Stopped);
    w.resume();
    assert_eq!(
        w.propose(more_memory(2)).1,
        UnsignedDecision::Shadowed,
        "agents stay in Observe"
    );
    assert_eq!(w.set_phase(AgentKind::Sre, Phase::Autonomous), Reply::Done);
    w.expect_permitted(more_memory(3));
}

#[test]
fn regression_during_stop_waits_for_operator() {
    let (mut w, id) = World::applied();
    w.stop(false);
    w.grade(&id, regressed_outcome());
    w.assert_state(&id, S::Inconclusive);
    assert!(w.entry(&id).paging);
    assert_refusal(w.undo(&id), L::Stopped);
    w.resume();
    w.advance_and_post_facts();
    assert_eq!(w.undo(&id), Reply::Done);
    w.assert_state(&id, S::Undoing);
}

#[test]
fn keep_undos_lets_undos_continue() {
    for keep in [true, false] {
        let (mut w, id, child) = World::undoing();
        w.stop(keep);
        if keep {
            w.carry_out(&child);
            w.assert_state(&id, S::RolledBack);
        } else {
            w.assert_state(&child, S::Cancelled);
            w.assert_state(&id, S::UndoFailed);
        }
    }
}

fn report_fence_raised(w: &mut World, actuator_epoch: u64, stop_epoch: u64) -> Reply {
    let raised = Command::FenceRaised {
        actuator_epoch,
        stop_epoch,
    };
    w.send(&actuator(), raised)
}

#[test]
fn a_fence_is_raised_by_the_current_actuator_only() {
    let mut w = World::new();
    w.stop(false);
    let epoch = w.actuator;
    assert_refusal(report_fence_raised(&mut w, epoch - 1, 1), L::NotAllowed);
    assert_refusal(report_fence_raised(&mut w, epoch, 2), L::Malformed);
    assert_eq!(report_fence_raised(&mut w, epoch, 1), Reply::Done);
}

#[test]
fn stopping_is_shown_until_claims_are_resolved_and_fences_are_confirmed() {
    let mut w = World::new();
    w.register(&Principal::Actuator("west".into()));
    w.register(&Principal::Observer("north".into()));
    let id = w.expect_permitted(more_memory(1));
    let token = w.claim(&id).token;
    assert!(
        !w.state.status().stop.stopping && w.state.status().stop.fences_missing.is_empty(),
        "no fence is needed before the first STOP"
    );
    w.stop(false);
    let shown = w.state.status().stop;
    assert!(shown.stopping && shown.fence_token > token);
    assert_eq!(
        (shown.fences_confirmed.len(), shown.fences_missing),
        (0, vec![CLUSTER.into(), "west".into()]),
        "only clusters that have an actuator should need to confirm a fence"
    );
    let epoch = w.actuator;
    report_fence_raised(&mut w, epoch, 1);
    let shown = w.state.status().stop;
    assert_eq!(
        (shown.fences_confirmed, shown.fences_missing),
        (vec![CLUSTER.into()], vec!["west".into()])
    );
    w.send(&human(), retire_command("west"));
    assert!(
        w.state.status().stop.stopping,
        "the status should be stopping while a claim is unresolved"
    );
    w.report(&id, applied_report());
    assert!(!w.state.status().stop.stopping);
    w.stop(false);
    assert_eq!(
        w.state.status().stop.fences_missing,
        vec![CLUSTER.into()],
        "each STOP should require the clusters to confirm their fences again"
    );
    w.resume();
    let shown = w.state.status().stop;
    assert!(!shown.stopping && shown.released_by == "human:kim");
}

#[test]
fn reissued_undo_has_token_above_fence() {
    let (mut w, _, child) = World::undoing();
    let before = w.entry(&child).tokens.values().max().copied();
    w.stop(true);
    let token = w.claim(&child).token;
    assert!(Some(token) > before && token > w.state.status().stop.fence_token);
}

/// Every authorisation carries the stop epoch that the operator was shown. One that was sent before
/// a STOP is refused after it.
#[test]
fn rejects_authorisation_from_before_stop() {
    let (mut w, observing) = World::applied();
    w.stop(false);
    let release = Command::Resume { stop_epoch: 1 };
    w.stop(false);
    assert_eq!(
        refusal_rules(w.send(&human(), release)),
        [L::Stopped],
        "a resume should not lift a STOP that its sender never saw"
    );
    assert!(w.state.status().stop.set);
    assert_eq!(w.resume(), Reply::Done);
    let late = [
        phase_command(AgentKind::Sre, Phase::Autonomous, 1),
        Command::Undo {
            entry: observing.clone(),
            stop_epoch: 1,
        },
        Command::Resume { stop_epoch: 3 },
    ];
    for command in late {
        w.expect_refused(&human(), command, L::Stopped);
    }
    assert_eq!(w.undo(&observing), Reply::Done);
    w.set_phase(AgentKind::Sre, Phase::Autonomous);
    let lower = phase_command(AgentKind::Sre, Phase::Observe, 0);
    assert_eq!(
        w.send(&human(), lower),
        Reply::Done,
        "restrictive commands need no stop epoch"
    );
}

#[test]
fn rejects_resolve_by_undo_from_before_stop() {
    let (mut w, id) = World::graded(regressed_outcome());
    w.advance_ms(20_000);
    assert_eq!(
        w.entry_state(&id),
        S::UndoFailed,
        "an undo that no actuator claims should fail"
    );
    w.stop(false);
    w.resume();
    assert_refusal(
        w.resolve(&id, Resolution::Undo { stop_epoch: 0 }),
        L::Stopped,
    );
    assert_eq!(w.resolve_by_undo(&id), Reply::Done);
}

#[test]
fn second_stop_can_forbid_but_not_allow_undos() {
    for (first, second, kept) in [
        (false, true, false),
        (true, false, false),
        (true, true, true),
    ] {
        let (mut w, id) = World::applied();
        w.stop(first);
        w.stop(second);
        assert_eq!(w.state.status().stop.keep_undos, kept);
        assert_eq!(w.undo(&id) == Reply::Done, kept, "{first} {second}");
        w.resume();
        w.stop(true);
        assert!(
            w.state.status().stop.keep_undos,
            "after a resume, a new STOP should be able to allow undos again"
        );
    }
}
