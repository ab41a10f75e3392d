//! An operator's denial is final for its incident.

use super::*;
use crate::denials::RETENTION_MS;
use picket_core::cause::Cause;

/// A proposal to add replicas because of a higher load.
fn scale_up_proposal(n: usize, replicas: u32) -> Proposal {
    let mut proposal = more_memory(n);
    proposal.cause = Cause::LoadSurge;
    proposal.action.remediation = Remediation::Scale { replicas, from: 4 };
    proposal
}

fn propose_and_deny(w: &mut World, proposal: Proposal) {
    let id = w.expect_asked(proposal);
    assert_eq!(w.deny(&id), Reply::Done);
}

fn awaits_approval(w: &mut World, proposal: Proposal) -> bool {
    w.propose(proposal).1 == UnsignedDecision::AwaitingApproval
}

#[test]
fn denial_applies_to_all_agents_for_the_incident() {
    let mut w = World::in_phase(Phase::Assist);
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
        more_memory(1),
        Proposal {
            incident: "inc-s1".into(),
            ..scale_up_proposal(2, 5)
        },
        Proposal {
            incident: "another".into(),
            ..scale_up_proposal(1, 5)
        },
    ] {
        let mut w = World::in_phase(Phase::Assist);
        propose_and_deny(&mut w, scale_up_proposal(1, 5));
        assert!(awaits_approval(&mut w, other.clone()), "{other:?}");
    }
}

#[test]
fn denial_outlives_ledger_entry() {
    let mut w = World::in_phase_with(Phase::Assist, |settings| settings.entries_ended_max = 3);
    propose_and_deny(&mut w, scale_up_proposal(1, 5));
    for n in 2..8 {
        w.propose(with_confidence(0.1, scale_up_proposal(n, 5)));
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
    let mut w = World::in_phase(Phase::Assist);
    propose_and_deny(&mut w, scale_up_proposal(1, 5));
    for _ in 0..2 {
        w.wait_ms(RETENTION_MS - 60_000);
        assert_eq!(
            w.expect_denied(scale_up_proposal(1, 5)),
            [L::DeniedBefore],
            "each new proposal should restart the denial's retention period"
        );
    }
    w.wait_ms(RETENTION_MS);
    assert!(awaits_approval(&mut w, scale_up_proposal(1, 5)));
}

#[test]
fn first_rule_level_stores_no_denials() {
    let mut w = World::in_phase(Phase::Assist);
    w.set_level(RuleLevel::FIRST);
    propose_and_deny(&mut w, scale_up_proposal(1, 5));
    assert!(awaits_approval(&mut w, scale_up_proposal(1, 5)));
    let snapshot = serde_json::to_value(&w.state).unwrap();
    assert!(snapshot.get("denials").is_none() && snapshot.get("rule_level").is_none());
}
