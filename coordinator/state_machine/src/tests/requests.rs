//! The remedy `set_requests`.

use super::workload_kinds::world_at_rule_level;
use super::world::*;
use crate::{RuleLevel, UnsignedDecision};
use picket_core::action::RemediationKind;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, Principal};
use picket_core::limits::LimitRule as L;
use picket_core::phase::Phase;
use picket_core::policy::{PhaseCap, Policy};
use picket_core::proposal::Proposal;
use picket_core::requests::REQUESTS_TOO_LOW;

fn set_requests(amounts: &[(u64, u64)]) -> Proposal {
    requests_proposal(service("shop", 1), amounts)
}

fn propose(proposal: Proposal) -> Command {
    let proposal = Box::new(proposal);
    Command::Propose { proposal }
}

fn cap(w: &World, kind: RemediationKind) -> Command {
    let cap = PhaseCap {
        agent: None,
        kind: Some(kind),
        cluster: None,
        namespace: None,
        selector: Default::default(),
        at_most: Phase::Assist,
    };
    let policy = Box::new(Policy {
        version: w.state.policy().version + 1,
        caps: vec![cap],
        ..w.state.policy()
    });
    Command::SetPolicy { policy }
}

#[test]
fn stays_out_of_the_log_below_level_ten() {
    let mut w = world_at_rule_level(RuleLevel(9));
    let finops = Principal::Agent(AgentKind::FinOps);
    for (who, command) in [
        (finops, propose(set_requests(&[(800, 400)]))),
        (human(), cap(&w, RemediationKind::SetRequests)),
    ] {
        assert_eq!(refusal_rules(w.send(&who, command)), [L::NotAllowed]);
    }
}

#[test]
fn refuses_empty_and_repeated_changes() {
    let (mut w, finops) = (World::new(), Principal::Agent(AgentKind::FinOps));
    for amounts in [vec![], vec![(800, 800)], vec![(800, 400), (800, 200)]] {
        let reply = w.send(&finops, propose(set_requests(&amounts)));
        assert_eq!(refusal_rules(reply), [L::Malformed], "{amounts:?}");
    }
}

#[test]
fn a_cap_on_set_resources_holds_it_too() {
    let mut w = World::new();
    let command = cap(&w, RemediationKind::SetResources);
    assert_eq!(w.send(&human(), command), crate::Reply::Done);
    let (_, ruling) = w.propose(set_requests(&[(800, 400)]));
    assert_eq!(ruling, UnsignedDecision::AwaitingApproval);
}

#[test]
fn a_return_needs_no_approval_but_lowering_again_does() {
    let mut w = World::new();
    let back = Proposal {
        cause: REQUESTS_TOO_LOW,
        ..set_requests(&[(400, 800)])
    };
    for proposal in [set_requests(&[(800, 400)]), back] {
        let id = w.propose_and_apply(proposal);
        w.grade(&id, recovered_outcome());
        w.advance_ms(400_000);
        w.advance_and_post_facts();
    }
    let (id, ruling) = w.propose(set_requests(&[(800, 400)]));
    assert_eq!(ruling, UnsignedDecision::AwaitingApproval);
    assert_eq!(w.violated_rules(&id), [L::Oscillation]);
}
