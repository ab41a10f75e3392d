//! Limits that depend on the history of a cluster: change freezes, the action rate, the circuit
//! breaker, oscillation and the warm-up after the observer starts.

use super::*;
use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use picket_core::limits::LimitRules;
use picket_core::outcome::Outcome;

const HOUR_MS: i64 = 3_600_000;

/// Creates a world with these limits. Leases end when an action is reported, so that actions in one
/// namespace need not wait for each other's grades.
fn world_with(edit: impl FnOnce(&mut LimitRules)) -> World {
    World::with(|settings| {
        edit(&mut settings.limits);
        settings.lease_through_observing = false;
    })
}

/// Carries out an action and grades it. A regressed action is undone.
fn apply_and_grade(w: &mut World, proposal: Proposal, outcome: Outcome) {
    let id = w.propose_and_apply(proposal);
    assert_eq!(w.grade(&id, outcome), Reply::Done);
    complete_undo(w, &id);
    w.advance_and_post_facts();
}

fn complete_undo(w: &mut World, id: &EntryId) {
    if let Some(undo) = w.entry(id).child {
        w.carry_out(&undo);
        w.assert_state(id, S::RolledBack);
        w.grade(&undo, recovered_outcome());
    }
}

fn reset_breaker(cluster: &str) -> Command {
    Command::ResetBreaker {
        cluster: cluster.into(),
        why: "looked".into(),
    }
}

#[test]
fn freeze_blocks_proposals_and_claims_but_not_undos() {
    let mut w = world_with(|_| {});
    let permitted = w.expect_permitted(more_memory(1));
    let harmful = w.propose_and_apply(resize_proposal(service("pay", 1)));
    let mut freeze = freeze_between(w.now, w.now.plus_ms(60_000));
    freeze.except.push(RemediationKind::Quarantine);
    w.edit_policy(|policy| policy.freezes = vec![freeze]);
    w.expect_claim_refused(&permitted, &[L::ChangeFreeze]);
    assert_eq!(w.expect_denied(more_memory(2)), [L::ChangeFreeze]);
    w.grade(&harmful, regressed_outcome());
    complete_undo(&mut w, &harmful);
    w.advance_and_post_facts();
    w.expect_permitted(quarantine_proposal(service("pay", 3)));
    w.wait_ms(60_000);
    assert_eq!(
        w.propose(more_memory(2)).1,
        UnsignedDecision::Permitted,
        "actions should be permitted again after the change freeze"
    );
}

#[test]
fn limits_actions_per_hour() {
    let mut w = world_with(|limits| limits.max_actions_per_hour = 2);
    apply_and_grade(&mut w, more_memory(1), recovered_outcome());
    let second = w.expect_permitted(more_memory(2));
    let third = w.expect_permitted(memory_limit_proposal(service("pay", 3)));
    w.claim(&second);
    assert_eq!(
        w.try_claim(w.claim_request(&third)),
        Err(vec![L::RateLimit]),
        "the hourly action limit should be checked again when a permit is claimed"
    );
    assert_eq!(w.expect_denied(more_memory(4)), [L::RateLimit]);
    w.report(&second, applied_report());
    w.grade(&second, regressed_outcome());
    complete_undo(&mut w, &second);
    w.wait_ms(HOUR_MS + 1);
    w.expect_permitted(more_memory(5));
}

#[test]
fn failures_open_breaker_until_reset() {
    let mut w = world_with(|limits| limits.breaker_failures = 2);
    let waiting = w.expect_permitted(memory_limit_proposal(service("pay", 9)));
    let resize = resize_proposal(service("shop", 1));
    apply_and_grade(&mut w, resize, regressed_outcome());
    assert!(w.state.status().breakers.is_empty());
    apply_and_grade(&mut w, more_memory(2), inconclusive_outcome());
    let breakers = w.state.status().breakers;
    assert_eq!(breakers.len(), 1, "{breakers:?}");
    w.reload_second_replica_from_snapshot();
    assert_eq!(w.expect_denied(more_memory(3)), [L::BreakerOpen]);
    w.expect_claim_refused(&waiting, &[L::BreakerOpen]);
    w.wait_ms(2 * HOUR_MS);
    assert_eq!(
        w.expect_denied(more_memory(3)),
        [L::BreakerOpen],
        "the circuit breaker should stay open until an operator resets it"
    );
    w.expect_refused(&SRE, reset_breaker(CLUSTER), L::NotAllowed);
    w.expect_refused(&human(), reset_breaker("nowhere"), L::NotAllowed);
    w.expect_done(&human(), reset_breaker(CLUSTER));
    w.expect_permitted(more_memory(3));
    assert!(w.state.status().breakers.is_empty());
}

#[test]
fn successes_do_not_count_towards_breaker() {
    let mut w = world_with(|limits| limits.breaker_failures = 2);
    for n in 0..4 {
        apply_and_grade(&mut w, more_memory(n), recovered_outcome());
    }
    let resize = resize_proposal(service("pay", 1));
    apply_and_grade(&mut w, resize, regressed_outcome());
    assert!(
        w.state.status().breakers.is_empty(),
        "a single failed action should not open the circuit breaker"
    );
}

#[test]
fn opposite_action_within_hour_needs_approval() {
    let mut w = world_with(|_| {});
    let scale = |from, replicas| remedy(Cause::LoadSurge, Remediation::Scale { replicas, from });
    apply_and_grade(&mut w, more_memory(2), recovered_outcome());
    w.wait_ms(400_000);
    // The FinOps agent wants to lower what the SRE agent has raised.
    let id = w.expect_asked(resize_proposal(service("shop", 2)));
    assert_eq!(
        w.entry(&id).violations[0].rule,
        L::Oscillation,
        "the approver sees the reason"
    );
    assert_eq!(
        w.propose(resize_proposal(service("pay", 3))).1,
        UnsignedDecision::Permitted,
        "other services are unaffected"
    );
    apply_and_grade(&mut w, scale(4, 6), recovered_outcome());
    w.wait_ms(400_000);
    let again = w.expect_permitted(scale(6, 8));
    w.wait_ms(HOUR_MS);
    w.assert_state(&again, S::Expired);
    assert_eq!(
        w.propose(resize_proposal(service("shop", 2))).1,
        UnsignedDecision::Permitted,
        "an opposite action should need no approval after an hour"
    );
}

#[test]
fn claim_rechecks_oscillation() {
    let mut w = world_with(|_| {});
    let raise = w.expect_permitted(more_memory(1));
    w.carry_out(&raise);
    w.grade(&raise, recovered_outcome());
    w.advance_and_post_facts();
    w.expect_asked(resize_proposal(service("shop", 1)));
}

#[test]
fn queues_actions_during_warmup() {
    let mut w = world_with(|limits| limits.warmup_ms = 25_000);
    let (id, rules) = w.expect_queued(more_memory(1));
    assert_eq!(rules, [L::ColdStart]);
    for _ in 0..3 {
        w.wait_ms(9_000);
    }
    w.carry_out(&id);
    w.grade(&id, recovered_outcome());
    // The observer posted nothing for a minute.
    w.wait_ms(60_000);
    assert_eq!(
        w.expect_queued(more_memory(2)).1,
        [L::ColdStart],
        "the warm-up should restart after a gap in the observer's posts"
    );
}
