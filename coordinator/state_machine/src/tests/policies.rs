//! Policy changes while the coordinator runs.

use super::*;
use crate::build_rule_question;
use picket_core::rules::{RULES_BYTES_MAX, RuleAnswer, Ruled};

fn policy_with_version(version: u64) -> Policy {
    Policy {
        version,
        ..Policy::default()
    }
}

fn set_policy(w: &mut World, policy: Policy) -> Reply {
    w.send(&human(), policy_command(policy))
}

/// Returns a proposal with the leader's evaluation of the user's rules, as the log contains it.
fn propose_with_rule_result(
    w: &World,
    proposal: &Proposal,
    allowed: bool,
    policy_version: u64,
) -> Command {
    let question = build_rule_question(&w.state, proposal);
    let by = vec!["rule".to_owned()];
    let answer = Some(RuleAnswer {
        policy_version,
        allowed,
        by,
        errors: vec![],
    });
    Command::ProposeRuled {
        proposal: Box::new(proposal.clone()),
        ruled: Box::new(Ruled {
            question,
            policy_version,
            answer,
        }),
    }
}

fn policy_with_rules(version: u64) -> Policy {
    let mut policy = policy_with_version(version);
    let all = "permit (principal, action, resource);";
    policy.rules.insert(AgentKind::Sre, all.to_owned());
    policy
}

#[test]
fn denies_proposal_not_evaluated_against_rules() {
    let mut w = World::new();
    let wish = |w: &World, n: usize| Proposal {
        id: format!("w{n}").into(),
        evidence_echo: w.state.now(),
        ..more_memory(n)
    };
    let (one, two, three, four) = (wish(&w, 1), wish(&w, 2), wish(&w, 3), wish(&w, 4));
    set_policy(&mut w, policy_with_rules(1));
    let rules: Vec<L> = denial_rules(w.send(&SRE, propose_command(one)));
    assert_eq!(
        rules,
        [L::UserPolicy],
        "a proposal that was not evaluated against the rules should be denied"
    );
    let said = propose_with_rule_result(&w, &two, false, 1);
    assert_eq!(denial_rules(w.send(&SRE, said)), [L::UserPolicy]);
    let said = propose_with_rule_result(&w, &three, true, 0);
    assert_eq!(
        denial_rules(w.send(&SRE, said)),
        [L::StaleEvidence],
        "a proposal evaluated under an earlier policy should be denied"
    );
    let said = propose_with_rule_result(&w, &four, true, 1);
    let Reply::Decided {
        entry,
        ruling: UnsignedDecision::Permitted,
    } = w.send(&SRE, said)
    else {
        panic!()
    };
    let asked = w.entry(&entry).asked.unwrap();
    assert_eq!(
        (asked.service, asked.tier, asked.cost_pods > 0),
        (four.action.service, 2, true)
    );
    let (_, other) = w.propose(resize_proposal(service("pay", 1)));
    assert!(
        matches!(
            other,
            UnsignedDecision::Permitted | UnsignedDecision::Queued { .. }
        ),
        "an agent without Cedar rules should not be denied: {other:?}"
    );
}

#[test]
fn rule_change_cancels_pending_entries() {
    let (mut w, id) = World::permitted();
    let kept = w.expect_permitted(resize_proposal(service("pay", 1)));
    assert_eq!(set_policy(&mut w, policy_with_rules(1)), Reply::Done);
    w.assert_state(&id, S::Cancelled);
    w.assert_state(&kept, S::Permitted);
    let long = Policy {
        rules: [(AgentKind::Sre, " ".repeat(RULES_BYTES_MAX + 1))].into(),
        ..policy_with_version(2)
    };
    assert_refusal(set_policy(&mut w, long), L::Malformed);
}

#[test]
fn claim_uses_current_policy() {
    let (mut w, id) = World::permitted();
    w.edit_policy(|policy| policy.limits.min_confidence = 0.99);
    w.expect_claim_refused(&id, &[L::Confidence]);
    assert_eq!(set_policy(&mut w, policy_with_version(2)), Reply::Done);
    w.claim(&id);
    assert_eq!(w.state.status().policy_version, 2);
}

#[test]
fn rejects_concurrent_and_invalid_policy_updates() {
    let mut w = World::new();
    assert_eq!(set_policy(&mut w, policy_with_version(1)), Reply::Done);
    assert_refusal(set_policy(&mut w, policy_with_version(1)), L::NotAllowed);
    let half = w.policy_change(|policy| policy.limits.max_fleet_restart_ratio = 0.5);
    w.expect_refused(&human(), half, L::Malformed);
    let many = w.policy_change(|policy| policy.caps = vec![cap_namespace("x", Phase::Assist); 65]);
    w.expect_refused(&human(), many, L::Malformed);
    w.expect_refused(&SRE, policy_command(policy_with_version(2)), L::NotAllowed);
    assert_eq!(w.state.status().policy_version, 1);
}

#[test]
fn autonomy_cap_lowers_phase_and_cancels_forbidden_entries() {
    let mut w = World::new();
    let barred = w.expect_permitted(memory_limit_proposal(service("pay", 1)));
    let free = w.expect_permitted(more_memory(1));
    w.edit_policy(|policy| policy.caps = vec![cap_namespace("pay", Phase::Observe)]);
    w.assert_state(&barred, S::Cancelled);
    w.assert_state(&free, S::Permitted);
    w.expect_shadowed(memory_limit_proposal(service("pay", 2)));
    w.edit_policy(|policy| {
        policy.caps = vec![
            cap_namespace("shop", Phase::Assist),
            cap_namespace("pay", Phase::Autonomous),
        ]
    });
    assert_eq!(
        w.try_claim(w.claim_request(&free)),
        Err(vec![L::NotAllowed]),
        "the claim should need approval under the lowered autonomy phase"
    );
    let id = w.expect_permitted(memory_limit_proposal(service("pay", 2)));
    w.claim(&id);
    let mut w = World::in_phase(Phase::Assist);
    w.edit_policy(|policy| policy.caps = vec![cap_namespace("shop", Phase::Autonomous)]);
    assert_eq!(
        w.propose(more_memory(1)).1,
        UnsignedDecision::AwaitingApproval,
        "a policy's limit on the autonomy phase should never raise an agent's phase"
    );
}

#[test]
fn model_change_resets_agent_accuracy_record() {
    let mut w = World::new();
    w.judge(verdict("inc", "e", true));
    let sre = World::sre_phase_state;
    assert_eq!((sre(&w).episodes, sre(&w).phase), (1, Phase::Autonomous));
    w.expect_refused(&FINOPS, new_model_command(), L::NotAllowed);
    w.expect_done(&SRE, new_model_command());
    assert_eq!(
        (sre(&w).episodes, sre(&w).phase, sre(&w).first_at),
        (0, Phase::Observe, None)
    );
    assert!(sre(&w).because.contains("another model"));
}
