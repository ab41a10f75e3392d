//! Proposals that say why they need approval.

use super::guards::approve;
use super::workload_kinds::world_at_rule_level;
use super::world::*;
use crate::{RuleLevel, Settings, build_rule_question};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, Principal};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule as L;
use picket_core::phase::Phase;
use picket_core::proposal::Proposal;
use picket_core::severity::Severity;
use serde_json::json;

const SRE: Principal = Principal::Agent(AgentKind::Sre);

/// Adds a reason as an agent in another language would.
fn with_doubt(proposal: Proposal, why: &str) -> Proposal {
    let mut sent = serde_json::to_value(proposal).unwrap();
    sent["approval_reasons"] = json!([{"reason": "doubt", "why": why}]);
    serde_json::from_value(sent).unwrap()
}

fn offer() -> Proposal {
    let proposal = memory_limit_proposal(service("shop", 1));
    with_doubt(proposal, "its caller may be at fault")
}

#[test]
fn reason_asks_for_approval_and_leaves_the_severity() {
    let mut w = World::new();
    let (id, _) = w.propose(offer());
    assert_eq!(w.entry_state(&id), EntryState::AwaitingApproval);
    assert_eq!(w.violated_rules(&id), [L::NeedsPerson]);
    approve(&mut w, &id);
    w.claim(&id);
    let entry = w.entry(&id);
    assert_eq!(entry.severity, Severity::Three);
    assert_eq!(entry.alert_severity(), Severity::Two);
}

#[test]
fn policy_counts_a_proposal_with_reasons_as_severity_two() {
    let settings = Settings {
        two_person_severities: vec![2],
        ..demo_settings()
    };
    let mut w = World::with_settings_and_phase(settings, Phase::Autonomous);
    let asked = build_rule_question(&w.state, &offer());
    assert_eq!(asked.severity, Severity::Two);
    let (id, _) = w.propose(offer());
    let entry = w.state.entries.get(&id).unwrap();
    assert_eq!(crate::admission::approvers_needed(&w.state, entry), 2);

    // While it is open, no other action of its incident runs by itself.
    let (other, _) = w.propose(Proposal {
        incident: offer().incident,
        ..memory_limit_proposal(service("shop", 2))
    });
    assert_eq!(w.entry_state(&other), EntryState::AwaitingApproval);

    let unsure = Proposal {
        confidence: 0.6,
        ..restart_proposal(service("shop", 3))
    };
    let (id, _) = w.propose(with_doubt(unsure, "the cause is not certain"));
    assert_eq!(w.violated_rules(&id), [L::NeedsPerson, L::Confidence]);
    assert_eq!(w.entry_state(&id), EntryState::AwaitingApproval);
}

#[test]
fn proposal_with_reasons_is_refused_below_its_level_or_if_too_long() {
    let mut w = world_at_rule_level(RuleLevel::SUGGESTIONS);
    let proposal = Box::new(offer());
    let command = Command::Propose { proposal };
    assert_eq!(refusal_rules(w.send(&SRE, command)), [L::NotAllowed]);

    let proposal = Box::new(with_doubt(offer(), &"x".repeat(5_000)));
    let reply = World::new().send(&SRE, Command::Propose { proposal });
    assert_eq!(refusal_rules(reply), [L::Malformed]);
}
