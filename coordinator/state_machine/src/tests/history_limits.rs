//! Limits that depend on the history of a cluster: change freezes, the action rate, the circuit
//! breaker, oscillation and the warm-up after the observer starts.

use super::world::*;
use crate::{Reply, Settings, UnsignedDecision};
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::coordination::Command;
use picket_core::freeze::{Freeze, FreezeTime};
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::EntryState as S;
use picket_core::limits::{LimitRule as L, LimitRules};
use picket_core::outcome::Outcome;
use picket_core::phase::Phase;
use picket_core::proposal::Proposal;

const HOUR_MS: i64 = 3_600_000;

/// Creates a world with these limits. Leases end when an action is reported, so that actions in one
/// namespace need not wait for each other's grades.
fn world_with(limits: LimitRules) -> World {
    World::with_settings_and_phase(
        Settings {
            limits,
            lease_through_observing: false,
            ..demo_settings()
        },
        Phase::Autonomous,
    )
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
        w.claim(&undo);
        w.report(&undo, applied_report());
        assert_eq!(w.entry_state(id), S::RolledBack);
        w.grade(&undo, recovered_outcome());
    }
}

fn reset_breaker(w: &mut World, who: &Principal) -> Reply {
    w.send(
        who,
        Command::ResetBreaker {
            cluster: CLUSTER.into(),
            why: "looked".into(),
        },
    )
}

#[test]
fn freeze_blocks_proposals_and_claims_but_not_undos() {
    let mut w = world_with(LimitRules::default());
    let permitted = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let harmful = w.propose_and_apply(resize_proposal(service("pay", 1)));
    let mut policy = w.state.policy();
    let when = FreezeTime::Between {
        from: w.now,
        until: w.now.plus_ms(60_000),
    };
    let except = vec![RemediationKind::Quarantine];
    policy.freezes = vec![Freeze {
        agent: None,
        cluster: None,
        namespace: None,
        selector: Default::default(),
        when,
        except,
        why: "release".into(),
    }];
    policy.version += 1;
    assert_eq!(
        w.send(
            &human(),
            Command::SetPolicy {
                policy: Box::new(policy)
            }
        ),
        Reply::Done
    );
    assert_eq!(
        w.try_claim(w.claim_request(&permitted)),
        Err(vec![L::ChangeFreeze])
    );
    assert_eq!(
        w.expect_denied(memory_limit_proposal(service("shop", 2))),
        [L::ChangeFreeze]
    );
    w.grade(&harmful, regressed_outcome());
    complete_undo(&mut w, &harmful);
    w.advance_and_post_facts();
    assert_eq!(
        w.propose(quarantine_proposal(service("pay", 3))).1,
        UnsignedDecision::Permitted
    );
    w.advance_ms(60_000);
    w.advance_and_post_facts();
    assert_eq!(
        w.propose(memory_limit_proposal(service("shop", 2))).1,
        UnsignedDecision::Permitted,
        "actions should be permitted again after the change freeze"
    );
}

#[test]
fn limits_actions_per_hour() {
    let mut w = world_with(LimitRules {
        max_actions_per_hour: 2,
        ..LimitRules::default()
    });
    apply_and_grade(
        &mut w,
        memory_limit_proposal(service("shop", 1)),
        recovered_outcome(),
    );
    let second = w.expect_permitted(memory_limit_proposal(service("shop", 2)));
    let third = w.expect_permitted(memory_limit_proposal(service("pay", 3)));
    w.claim(&second);
    assert_eq!(
        w.try_claim(w.claim_request(&third)),
        Err(vec![L::RateLimit]),
        "the hourly action limit should be checked again when a permit is claimed"
    );
    assert_eq!(
        w.expect_denied(memory_limit_proposal(service("shop", 4))),
        [L::RateLimit]
    );
    w.report(&second, applied_report());
    w.grade(&second, regressed_outcome());
    complete_undo(&mut w, &second);
    w.advance_ms(HOUR_MS + 1);
    w.advance_and_post_facts();
    assert_eq!(
        w.propose(memory_limit_proposal(service("shop", 5))).1,
        UnsignedDecision::Permitted
    );
}

#[test]
fn failures_open_breaker_until_reset() {
    let mut w = world_with(LimitRules {
        breaker_failures: 2,
        ..LimitRules::default()
    });
    let waiting = w.expect_permitted(memory_limit_proposal(service("pay", 9)));
    apply_and_grade(
        &mut w,
        resize_proposal(service("shop", 1)),
        regressed_outcome(),
    );
    assert!(w.state.status().breakers.is_empty());
    apply_and_grade(
        &mut w,
        memory_limit_proposal(service("shop", 2)),
        Outcome::Inconclusive {
            why: "no data".into(),
        },
    );
    let breakers = w.state.status().breakers;
    assert_eq!(breakers.len(), 1, "{breakers:?}");
    w.reload_second_replica_from_snapshot();
    assert_eq!(
        w.expect_denied(memory_limit_proposal(service("shop", 3))),
        [L::BreakerOpen]
    );
    assert_eq!(
        w.try_claim(w.claim_request(&waiting)),
        Err(vec![L::BreakerOpen])
    );
    w.advance_ms(2 * HOUR_MS);
    w.advance_and_post_facts();
    assert_eq!(
        w.expect_denied(memory_limit_proposal(service("shop", 3))),
        [L::BreakerOpen],
        "the circuit breaker should stay open until an operator resets it"
    );
    assert_eq!(
        refusal_rules(reset_breaker(&mut w, &Principal::Agent(AgentKind::Sre))),
        [L::NotAllowed]
    );
    assert_eq!(
        refusal_rules(w.send(
            &human(),
            Command::ResetBreaker {
                cluster: "nowhere".into(),
                why: String::new()
            }
        )),
        [L::NotAllowed]
    );
    assert_eq!(reset_breaker(&mut w, &human()), Reply::Done);
    assert_eq!(
        w.propose(memory_limit_proposal(service("shop", 3))).1,
        UnsignedDecision::Permitted
    );
    assert!(w.state.status().breakers.is_empty());
}

#[test]
fn successes_do_not_count_towards_breaker() {
    let mut w = world_with(LimitRules {
        breaker_failures: 2,
        ..LimitRules::default()
    });
    for n in 0..4 {
        apply_and_grade(
            &mut w,
            memory_limit_proposal(service("shop", n)),
            recovered_outcome(),
        );
    }
    apply_and_grade(
        &mut w,
        resize_proposal(service("pay", 1)),
        regressed_outcome(),
    );
    assert!(
        w.state.status().breakers.is_empty(),
        "a single failed action should not open the circuit breaker"
    );
}

#[test]
fn opposite_action_within_hour_needs_approval() {
    let mut w = world_with(LimitRules::default());
    let scale = |from, replicas| Proposal {
        cause: picket_core::cause::Cause::LoadSurge,
        action: Action {
            service: service("shop", 1),
            remediation: Remediation::Scale { replicas, from },
        },
        ..memory_limit_proposal(service("shop", 1))
    };
    apply_and_grade(
        &mut w,
        memory_limit_proposal(service("shop", 2)),
        recovered_outcome(),
    );
    w.advance_ms(400_000);
    w.advance_and_post_facts();
    // The FinOps agent wants to lower what the SRE agent has raised.
    let (id, ruling) = w.propose(resize_proposal(service("shop", 2)));
    assert_eq!(ruling, UnsignedDecision::AwaitingApproval);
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
    w.advance_ms(400_000);
    w.advance_and_post_facts();
    let again = w.expect_permitted(scale(6, 8));
    w.advance_ms(HOUR_MS);
    w.advance_and_post_facts();
    assert_eq!(w.entry_state(&again), S::Expired);
    assert_eq!(
        w.propose(resize_proposal(service("shop", 2))).1,
        UnsignedDecision::Permitted,
        "an opposite action should need no approval after an hour"
    );
}

#[test]
fn claim_rechecks_oscillation() {
    let mut w = world_with(LimitRules::default());
    let raise = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.claim(&raise);
    w.report(&raise, applied_report());
    w.grade(&raise, recovered_outcome());
    w.advance_and_post_facts();
    let (id, ruling) = w.propose(resize_proposal(service("shop", 1)));
    assert_eq!(
        (w.entry_state(&id), ruling),
        (S::AwaitingApproval, UnsignedDecision::AwaitingApproval)
    );
}

#[test]
fn queues_actions_during_warmup() {
    let mut w = world_with(LimitRules {
        warmup_ms: 25_000,
        ..LimitRules::default()
    });
    let (id, rules) = w.expect_queued(memory_limit_proposal(service("shop", 1)));
    assert_eq!(rules, [L::ColdStart]);
    for _ in 0..3 {
        w.advance_ms(9_000);
        w.advance_and_post_facts();
    }
    w.claim(&id);
    w.report(&id, applied_report());
    w.grade(&id, recovered_outcome());
    // The observer posted nothing for a minute.
    w.advance_ms(60_000);
    w.advance_and_post_facts();
    assert_eq!(
        w.expect_queued(memory_limit_proposal(service("shop", 2))).1,
        [L::ColdStart],
        "the warm-up should restart after a gap in the observer's posts"
    );
}
