//! One test for each counterexample in docs/internals/protocol.md that `apply` prevents. Each name
//! starts with the rule's label in that document, such as M6.

use super::world::*;
use crate::{Reply, UnsignedDecision, apply};
use picket_core::coordination::{AttributedRequest, Command, Request};
use picket_core::facts::ClusterFacts;
use picket_core::ids::{AgentKind, Principal};
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::phase::Phase;
use std::collections::BTreeSet;

#[test]
fn m6_claim_needs_approval_if_severity_rose_after_permit() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.facts.services.get_mut(&service("shop", 1)).unwrap().tier = 1;
    w.advance_and_post_facts();
    assert_eq!(w.try_claim(w.claim_request(&id)), Err(vec![L::NotAllowed]));
}

#[test]
fn m7_stop_invalidates_earlier_authorisations() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    let (id, _) = w.propose(memory_limit_proposal(service("shop", 1)));
    let digest = w.entry(&id).digest;
    w.send(
        &human(),
        Command::Approve {
            entry: id.clone(),
            digest: digest.clone(),
            stop_epoch: 0,
        },
    );
    w.send(&human(), Command::Stop { keep_undos: false });
    w.resume();
    let (evidence_echo, sre) = (w.now, Principal::Agent(AgentKind::Sre));
    assert_eq!(
        refusal_rules(w.send(
            &sre,
            Command::Refresh {
                entry: id.clone(),
                digest,
                evidence_echo
            }
        )),
        [L::NotAllowed]
    );
    assert_eq!(w.entry_state(&id), S::Cancelled);
}

#[test]
fn m8_permit_from_before_stop_stays_invalid_after_resume() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.send(&human(), Command::Stop { keep_undos: false });
    w.resume();
    w.set_phase(AgentKind::Sre, Phase::Autonomous);
    assert_eq!(w.try_claim(w.claim_request(&id)), Err(vec![L::NotAllowed]));
}

#[test]
fn m8_the_claim_does_not_rely_on_stop_having_cancelled_the_permit() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.state.stop.epoch += 1;
    let request = Request {
        request_id: "late".into(),
        command: Command::Claim {
            claim: w.claim_request(&id),
        },
    };
    let said = AttributedRequest::new(actuator(), request);
    assert_eq!(
        refusal_rules(apply(&mut w.state, &said, w.now).answer),
        [L::NotAllowed]
    );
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
        w.send(
            &observer(),
            Command::PostFacts {
                facts: Box::new(facts),
            },
        )
    };
    let (epoch, now) = (w.observer, w.now);
    assert_eq!(post(&mut w, epoch, 9, now), Reply::Done);
    assert_eq!(refusal_rules(post(&mut w, epoch, 9, now)), [L::StaleFacts]);
    assert_eq!(refusal_rules(post(&mut w, epoch, 8, now)), [L::StaleFacts]);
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
        w.expect_queued(memory_limit_proposal(service("shop", 1))).1,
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
        w.send(
            &observer(),
            Command::PostChanges {
                facts: Box::new(changes.clone()),
                since,
                gone: BTreeSet::from([gone.clone()]),
            },
        )
    };
    assert_eq!(refusal_rules(post(&mut w, before.seq - 1)), [L::StaleFacts]);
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
    let mut w = World::new();
    let first = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    let second = w.expect_permitted(resize_proposal(service("pay", 1)));
    w.advance_ms(100);
    w.grade(&first, recovered_outcome());
    assert_eq!(
        w.try_claim(w.claim_request(&second)),
        Err(vec![L::StaleFacts])
    );
    let (third, ruling) = w.propose(memory_limit_proposal(service("shop", 2)));
    assert_eq!(
        ruling,
        UnsignedDecision::Queued { position: 0 },
        "the entry should wait for the observer's next cluster facts"
    );
    w.advance_and_post_facts();
    w.claim(&second);
    assert_eq!(w.entry_state(&third), S::Permitted);
}

#[test]
fn m11_the_cooldown_holds_while_unresolved_and_starts_at_the_resolution() {
    let mut w = World::new();
    let first = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.advance_ms(9 * 60_000);
    w.advance_and_post_facts();
    assert!(
        w.expect_denied(memory_limit_proposal(service("shop", 1)))
            .contains(&L::Cooldown),
        "the cooldown should last as long as the earlier action is unresolved"
    );
    w.grade(&first, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(
        w.expect_denied(memory_limit_proposal(service("shop", 1))),
        [L::Cooldown]
    );
    w.expect_permitted(memory_limit_proposal(service("shop", 2)));
    w.advance_ms(5 * 60_000 - 300);
    w.advance_and_post_facts();
    assert_eq!(
        w.expect_denied(memory_limit_proposal(service("shop", 1))),
        [L::Cooldown]
    );
    w.advance_and_post_facts();
    w.expect_permitted(memory_limit_proposal(service("shop", 1)));
}

#[test]
fn m12_an_indeterminate_claim_keeps_its_scope() {
    let mut w = World::new();
    let first = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.claim(&first);
    w.report(&first, cannot_tell_report(true));
    assert_eq!(w.entry_state(&first), S::Indeterminate);
    w.advance_ms(10 * 60_000);
    w.advance_and_post_facts();
    let (second, ruling) = w.propose(quarantine_proposal(service("shop", 1)));
    assert_eq!(ruling, UnsignedDecision::Queued { position: 0 });
    w.advance_ms(119_000);
    w.advance_and_post_facts();
    assert_eq!(w.entry_state(&second), S::Queued);
}

#[test]
fn m13_messages_from_an_old_epoch_are_refused() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    let deposed = w.observer;
    w.observer = w.register(&observer());
    let late = Command::Grade {
        entry: id.clone(),
        observer_epoch: deposed,
        outcome: regressed_outcome(),
    };
    assert_eq!(refusal_rules(w.send(&observer(), late)), [L::NotAllowed]);
    assert_eq!(w.entry_state(&id), S::Observing);
    w.grade(&id, recovered_outcome());
    w.advance_and_post_facts();
    let next = w.expect_permitted(memory_limit_proposal(service("shop", 2)));
    let claim = w.claim_request(&next);
    w.actuator = w.register(&actuator());
    assert_eq!(w.try_claim(claim), Err(vec![L::NotAllowed]));
}

#[test]
fn m14_undo_inherits_reservation_and_reports_failure_to_parent() {
    let mut w = World::new();
    // Three more services of the same cost use up the budget, so an undo that needed a new
    // reservation would fail.
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.facts
        .services
        .get_mut(&service("pay", 9))
        .unwrap()
        .disrupted_by_others = 15;
    w.advance_and_post_facts();
    w.grade(&id, regressed_outcome());
    let child = w.entry(&id).child.unwrap();
    assert_eq!(w.entry_state(&child), S::Permitted);
    w.claim(&child);
    assert_eq!(
        w.expect_queued(resize_proposal(service("pay", 2))).1,
        [L::FleetBudget],
        "the reserved disruption budget should stay in use during the undo"
    );
    w.advance_ms(90_000);
    assert_eq!(
        (w.entry_state(&child), w.entry_state(&id)),
        (S::Indeterminate, S::UndoFailed)
    );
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
    let said = AttributedRequest::new(
        Principal::Node(2),
        Request {
            request_id: "t".into(),
            command: Command::Tick,
        },
    );
    let _ = apply(&mut w.state, &said, before.plus_ms(-60_000));
    assert_eq!(w.state.now(), before);
}
