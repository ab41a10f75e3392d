//! An operator's denial is final for its incident.

use super::world::*;
use crate::denials::RETENTION_MS;
use crate::{Reply, RuleLevel, Settings, UnsignedDecision};
use picket_core::action::{Action, Remediation};
use picket_core::cause::Cause;
use picket_core::coordination::Command;
use picket_core::ids::AgentKind;
use picket_core::limits::LimitRule as L;
use picket_core::phase::Phase;
use picket_core::proposal::Proposal;

/// A proposal to add replicas because of a higher load.
fn scale_up_proposal(n: usize, replicas: u32) -> Proposal {
    let action = Action {
        service: service("shop", n),
        remediation: Remediation::Scale { replicas, from: 4 },
    };
    Proposal {
        cause: Cause::LoadSurge,
        action,
        ..memory_limit_proposal(service("shop", n))
    }
}

fn propose_and_deny(w: &mut World, proposal: Proposal) {
    let (entry, ruling) = w.propose(proposal);
    assert_eq!(ruling, UnsignedDecision::AwaitingApproval);
    assert_eq!(
        w.send(
            &human(),
            Command::Deny {
                entry,
                why: "not today".into()
            }
        ),
        Reply::Done
    );
}

fn awaits_approval(w: &mut World, proposal: Proposal) -> bool {
    w.propose(proposal).1 == UnsignedDecision::AwaitingApproval
}

#[test]
fn denial_applies_to_all_agents_for_the_incident() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    propose_and_deny(&mut w, scale_up_proposal(1, 5));
    // The second replica is loaded from a snapshot. Both must give every answer below.
    w.reload_second_replica_from_snapshot();
    assert_eq!(w.expect_denied(scale_up_proposal(1, 5)), [L::DeniedBefore]);
    assert_eq!(
        w.expect_denied(scale_up_proposal(1, 6)),
        [L::DeniedBefore],
        "the denial should also cover a different replica count"
    );
    let savings = Proposal {
        agent: AgentKind::FinOps,
        cause: Cause::IdleService,
        ..scale_up_proposal(1, 2)
    };
    assert_eq!(
        w.expect_denied(savings),
        [L::DeniedBefore],
        "the denial should also cover proposals from other agents"
    );
}

#[test]
fn denial_is_specific_to_kind_workload_and_incident() {
    for other in [
        memory_limit_proposal(service("shop", 1)),
        Proposal {
            incident: "inc-s1".into(),
            ..scale_up_proposal(2, 5)
        },
        Proposal {
            incident: "another".into(),
            ..scale_up_proposal(1, 5)
        },
    ] {
        let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
        propose_and_deny(&mut w, scale_up_proposal(1, 5));
        assert!(awaits_approval(&mut w, other.clone()), "{other:?}");
    }
}

#[test]
fn denial_outlives_ledger_entry() {
    let mut w = World::with_settings_and_phase(
        Settings {
            entries_ended_max: 3,
            ..demo_settings()
        },
        Phase::Assist,
    );
    propose_and_deny(&mut w, scale_up_proposal(1, 5));
    for n in 2..8 {
        w.propose(Proposal {
            confidence: 0.1,
            ..scale_up_proposal(n, 5)
        });
    }
    assert!(
        w.state
            .entries(100)
            .iter()
            .all(|e| e.work.action().service != service("shop", 1))
    );
    assert_eq!(w.expect_denied(scale_up_proposal(1, 5)), [L::DeniedBefore]);
}

#[test]
fn denial_expires_a_week_after_last_proposal() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    propose_and_deny(&mut w, scale_up_proposal(1, 5));
    for _ in 0..2 {
        w.advance_ms(RETENTION_MS - 60_000);
        w.advance_and_post_facts();
        assert_eq!(
            w.expect_denied(scale_up_proposal(1, 5)),
            [L::DeniedBefore],
            "each new proposal should restart the denial's retention period"
        );
    }
    w.advance_ms(RETENTION_MS);
    w.advance_and_post_facts();
    assert!(awaits_approval(&mut w, scale_up_proposal(1, 5)));
}

#[test]
fn first_rule_level_stores_no_denials() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    let mut old = w.state.clone();
    old.rule_level = RuleLevel::FIRST;
    w.replace_state(old);
    propose_and_deny(&mut w, scale_up_proposal(1, 5));
    assert!(awaits_approval(&mut w, scale_up_proposal(1, 5)));
    let snapshot = serde_json::to_value(&w.state).unwrap();
    assert!(snapshot.get("denials").is_none() && snapshot.get("rule_level").is_none());
}
