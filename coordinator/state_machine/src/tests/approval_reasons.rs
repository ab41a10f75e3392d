//! Proposals that say why they need approval.

use super::*;
use crate::build_rule_question;
use picket_core::severity::Severity;

/// Adds a reason as an agent in another language would.
fn with_doubt(proposal: Proposal, why: &str) -> Proposal {
    let mut sent = serde_json::to_value(proposal).unwrap();
    sent["approval_reasons"] = json!([{"reason": "doubt", "why": why}]);
    serde_json::from_value(sent).unwrap()
}

fn offer() -> Proposal {
    let proposal = more_memory(1);
    with_doubt(proposal, "its caller may be at fault")
}

#[test]
fn reason_asks_for_approval_and_leaves_the_severity() {
    let mut w = World::new();
    let id = w.expect_asked(offer());
    assert_eq!(w.violated_rules(&id), [L::NeedsPerson]);
    w.approve_and_refresh(&id);
    w.claim(&id);
    let entry = w.entry(&id);
    assert_eq!(entry.severity, Severity::Three);
    assert_eq!(entry.alert_severity(), Severity::Two);
}

#[test]
fn policy_counts_a_proposal_with_reasons_as_severity_two() {
    let mut w = World::with(|settings| settings.two_person_severities = vec![2]);
    let asked = build_rule_question(&w.state, &offer());
    assert_eq!(asked.severity, Severity::Two);
    let (id, _) = w.propose(offer());
    let entry = w.state.entries.get(&id).unwrap();
    assert_eq!(crate::admission::approvers_needed(&w.state, entry), 2);

    // While it is open, no other action of its incident runs by itself.
    w.expect_asked(Proposal {
        incident: offer().incident,
        ..more_memory(2)
    });

    let unsure = with_confidence(0.6, restart_proposal(service("shop", 3)));
    let (id, _) = w.propose(with_doubt(unsure, "the cause is not certain"));
    assert_eq!(w.violated_rules(&id), [L::NeedsPerson, L::Confidence]);
    w.assert_state(&id, S::AwaitingApproval);
}

#[test]
fn proposal_with_reasons_is_refused_below_its_level_or_if_too_long() {
    let mut w = World::at_level(RuleLevel::SUGGESTIONS);
    let proposal = Box::new(offer());
    let command = Command::Propose { proposal };
    w.expect_refused(&SRE, command, L::NotAllowed);

    let proposal = Box::new(with_doubt(offer(), &"x".repeat(5_000)));
    let reply = World::new().send(&SRE, Command::Propose { proposal });
    assert_refusal(reply, L::Malformed);
}
