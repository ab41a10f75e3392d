//! One test for each counterexample in docs/internals/protocol.md that `apply` prevents. Each name
//! starts with the rule's label in that document, such as M6.

use super::*;
use picket_core::coordination::AttributedRequest;
use picket_core::facts::ClusterFacts;

#[test]
fn m6_claim_needs_approval_if_severity_rose_after_permit() {
    let (mut w, id) = World::permitted();
    w.facts_of(&service("shop", 1)).tier = 1;
    w.advance_and_post_facts();
    w.expect_claim_refused(&id, &[L::NotAllowed]);
}

#[test]
fn m7_stop_invalidates_earlier_authorisations() {
    let (mut w, id) = World::awaiting_approval();
    w.approve(&id);
    w.send(&human(), STOP);
    w.resume();
    assert_refusal(w.refresh(&id), L::NotAllowed);
    w.assert_state(&id, S::Cancelled);
}

#[test]
fn m8_permit_from_before_stop_stays_invalid_after_resume() {
    let (mut w, id) = World::permitted();
    w.send(&human(), STOP);
    w.resume();
    w.set_phase(AgentKind::Sre, Phase::Autonomous);
    w.expect_claim_refused(&id, &[L::NotAllowed]);
}

#[test]
fn m8_the_claim_does_not_rely_on_stop_having_cancelled_the_permit() {
    let (mut w, id) = World::permitted();
    w.state.stop.epoch += 1;
    let claim = w.claim_request(&id);
    let reply = w.send_unchecked(&actuator(), Command::Claim { claim });
    assert_refusal(reply, L::NotAllowed);
}

#[test]
fn m9_facts_are_ordered_by_epoch_and_seq_and_aged_from_read_time() {
    let mut w = World::new();
    let post = |w: &mut World, epoch, seq, echo| {
        let facts = ClusterFacts {
            observer_epoch: epoch,
            seq,
            echo,
            ..sample_facts()
        };
        w.send(&observer(), facts_command(facts))
    };
    let (epoch, now) = (w.observer, w.now);
    assert_eq!(post(&mut w, epoch, 9, now), Reply::Done);
    assert_refusal(post(&mut w, epoch, 9, now), L::StaleFacts);
    assert_refusal(post(&mut w, epoch, 8, now), L::StaleFacts);
    assert_eq!(
        refusal_rules(post(&mut w, epoch, 10, now.plus_ms(1))),
        [L::Malformed],
        "cluster facts with a future timestamp should be refused"
    );
    let next = w.register(&observer());
    assert_eq!(
        refusal_rules(post(&mut w, epoch, 11, now)),
        [L::NotAllowed],
        "cluster facts from an observer with an outdated epoch should be refused"
    );
    assert_eq!(post(&mut w, next, 1, now.plus_ms(-10_001)), Reply::Done);
    assert_eq!(
        w.expect_queued(more_memory(1)).1,
        [L::StaleFacts],
        "cluster facts collected long ago should be stale even if they just arrived"
    );
}

#[test]
fn m9_incremental_update_applies_only_to_newest_facts() {
    let mut w = World::new();
    w.advance_and_post_facts();
    let before = w.facts.clone();
    let mut after = ClusterFacts {
        seq: before.seq + 1,
        echo: w.state.now(),
        ..before.clone()
    };
    let (gone, _) = after.services.pop_first().unwrap();
    after
        .services
        .values_mut()
        .for_each(|known| known.ready = 1);
    let (changes, _) = after.changes_since(&before);
    let post = |w: &mut World, since| {
        let facts = Box::new(changes.clone());
        let gone = [gone.clone()].into();
        w.send(&observer(), Command::PostChanges { facts, since, gone })
    };
    assert_refusal(post(&mut w, before.seq - 1), L::StaleFacts);
    assert_eq!(post(&mut w, before.seq), Reply::Done);
    assert_eq!(
        refusal_rules(post(&mut w, before.seq)),
        [L::StaleFacts],
        "the same incremental update should not be applied twice"
    );
    assert_eq!(w.state.clusters[&before.cluster].facts, Some(after));
}

#[test]
fn m10_claim_needs_facts_read_after_last_budget_release() {
    let (mut w, first) = World::applied();
    let second = w.expect_permitted(resize_proposal(service("pay", 1)));
    w.advance_ms(100);
    w.grade(&first, recovered_outcome());
    w.expect_claim_refused(&second, &[L::StaleFacts]);
    let (third, ruling) = w.propose(more_memory(2));
    assert_eq!(
        ruling,
        UnsignedDecision::Queued { position: 0 },
        "the entry should wait for the observer's next cluster facts"
    );
    w.advance_and_post_facts();
    w.claim(&second);
    w.assert_state(&third, S::Permitted);
}

#[test]
fn m11_the_cooldown_holds_while_unresolved_and_starts_at_the_resolution() {
    let (mut w, first) = World::applied();
    w.wait_ms(9 * 60_000);
    assert!(
        w.expect_denied(more_memory(1)).contains(&L::Cooldown),
        "the cooldown should last as long as the earlier action is unresolved"
    );
    w.grade(&first, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(w.expect_denied(more_memory(1)), [L::Cooldown]);
    w.expect_permitted(more_memory(2));
    w.wait_ms(5 * 60_000 - 300);
    assert_eq!(w.expect_denied(more_memory(1)), [L::Cooldown]);
    w.advance_and_post_facts();
    w.expect_permitted(more_memory(1));
}

#[test]
fn m12_an_indeterminate_claim_keeps_its_scope() {
    let (mut w, first) = World::claimed();
    w.report(&first, cannot_tell_report(true));
    w.assert_state(&first, S::Indeterminate);
    w.wait_ms(10 * 60_000);
    let second = w.expect_position(quarantine_proposal(service("shop", 1)), 0);
    w.wait_ms(119_000);
    w.assert_state(&second, S::Queued);
}

#[test]
fn m13_messages_from_an_old_epoch_are_refused() {
    let (mut w, id) = World::applied();
    let deposed = w.observer;
    w.observer = w.register(&observer());
    let late = Command::Grade {
        entry: id.clone(),
        observer_epoch: deposed,
        outcome: regressed_outcome(),
    };
    w.expect_refused(&observer(), late, L::NotAllowed);
    w.assert_state(&id, S::Observing);
    w.grade(&id, recovered_outcome());
    w.advance_and_post_facts();
    let next = w.expect_permitted(more_memory(2));
    let claim = w.claim_request(&next);
    w.actuator = w.register(&actuator());
    assert_eq!(w.try_claim(claim), Err(vec![L::NotAllowed]));
}

#[test]
fn m14_undo_inherits_reservation_and_reports_failure_to_parent() {
    let mut w = World::new();
    // Three more services of the same cost use up the budget, so an undo that needed a new
    // reservation would fail.
    let id = w.propose_and_apply(more_memory(1));
    w.break_pods_elsewhere(15);
    w.grade(&id, regressed_outcome());
    let child = w.entry(&id).child.unwrap();
    w.assert_state(&child, S::Permitted);
    w.claim(&child);
    assert_eq!(
        w.expect_queued(resize_proposal(service("pay", 2))).1,
        [L::FleetBudget],
        "the reserved disruption budget should stay in use during the undo"
    );
    w.advance_ms(90_000);
    w.assert_state(&child, S::Indeterminate);
    w.assert_state(&id, S::UndoFailed);
    w.advance_and_post_facts();
    assert_eq!(
        w.expect_queued(resize_proposal(service("pay", 3))).1,
        [L::FleetBudget],
        "the disruption budget should stay reserved after the undo failed"
    );
}

#[test]
fn the_clock_never_goes_back() {
    let mut w = World::new();
    let before = w.state.now();
    let said = AttributedRequest::new(Principal::Node(2), with_id("t", Command::Tick));
    let _ = apply(&mut w.state, &said, before.plus_ms(-60_000));
    assert_eq!(w.state.now(), before);
}
