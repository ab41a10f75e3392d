//! Policy changes while the coordinator runs.

use super::world::*;
use crate::{Reply, UnsignedDecision, build_rule_question};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, Principal};
use picket_core::ledger::EntryState as S;
use picket_core::limits::{LimitRule as L, LimitRules};
use picket_core::outcome::Adjudication;
use picket_core::phase::Phase;
use picket_core::policy::{PhaseCap, Policy};
use picket_core::proposal::Proposal;
use picket_core::rules::{RULES_BYTES_MAX, RuleAnswer, Ruled};
use picket_core::time::Timestamp;

fn policy_with_version(version: u64) -> Policy {
    Policy {
        version,
        ..Policy::default()
    }
}

fn set_policy(w: &mut World, policy: Policy) -> Reply {
    w.send(
        &human(),
        Command::SetPolicy {
            policy: Box::new(policy),
        },
    )
}

fn autonomy_cap_for_namespace(namespace: &str, at_most: Phase) -> PhaseCap {
    PhaseCap {
        agent: None,
        kind: None,
        cluster: None,
        namespace: Some(namespace.into()),
        selector: Default::default(),
        at_most,
    }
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
    Policy {
        rules: [(
            AgentKind::Sre,
            "permit (principal, action, resource);".to_owned(),
        )]
        .into(),
        ..policy_with_version(version)
    }
}

#[test]
fn denies_proposal_not_evaluated_against_rules() {
    let mut w = World::new();
    let sre = Principal::Agent(AgentKind::Sre);
    let wish = |w: &World, n: usize| Proposal {
        id: format!("w{n}").into(),
        evidence_echo: w.state.now(),
        ..memory_limit_proposal(service("shop", n))
    };
    let (one, two, three, four) = (wish(&w, 1), wish(&w, 2), wish(&w, 3), wish(&w, 4));
    set_policy(&mut w, policy_with_rules(1));
    let denied = |reply: Reply| match reply {
        Reply::Decided {
            ruling: UnsignedDecision::Denied { violations },
            ..
        } => violations.into_iter().map(|v| v.rule).collect(),
        other => panic!("{other:?}"),
    };
    let rules: Vec<L> = denied(w.send(
        &sre,
        Command::Propose {
            proposal: Box::new(one),
        },
    ));
    assert_eq!(
        rules,
        [L::UserPolicy],
        "a proposal that was not evaluated against the rules should be denied"
    );
    let said = propose_with_rule_result(&w, &two, false, 1);
    assert_eq!(denied(w.send(&sre, said)), [L::UserPolicy]);
    let said = propose_with_rule_result(&w, &three, true, 0);
    assert_eq!(
        denied(w.send(&sre, said)),
        [L::StaleEvidence],
        "a proposal evaluated under an earlier policy should be denied"
    );
    let said = propose_with_rule_result(&w, &four, true, 1);
    let Reply::Decided {
        entry,
        ruling: UnsignedDecision::Permitted,
    } = w.send(&sre, said)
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
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let kept = w.expect_permitted(resize_proposal(service("pay", 1)));
    assert_eq!(set_policy(&mut w, policy_with_rules(1)), Reply::Done);
    assert_eq!(
        (w.entry_state(&id), w.entry_state(&kept)),
        (S::Cancelled, S::Permitted)
    );
    let long = Policy {
        rules: [(AgentKind::Sre, " ".repeat(RULES_BYTES_MAX + 1))].into(),
        ..policy_with_version(2)
    };
    assert_eq!(refusal_rules(set_policy(&mut w, long)), [L::Malformed]);
}

#[test]
fn claim_uses_current_policy() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    assert_eq!(
        set_policy(
            &mut w,
            Policy {
                limits: LimitRules {
                    min_confidence: 0.99,
                    ..LimitRules::default()
                },
                ..policy_with_version(1)
            }
        ),
        Reply::Done
    );
    assert_eq!(w.try_claim(w.claim_request(&id)), Err(vec![L::Confidence]));
    assert_eq!(set_policy(&mut w, policy_with_version(2)), Reply::Done);
    w.claim(&id);
    assert_eq!(w.state.status().policy_version, 2);
}

#[test]
fn rejects_concurrent_and_invalid_policy_updates() {
    let mut w = World::new();
    assert_eq!(set_policy(&mut w, policy_with_version(1)), Reply::Done);
    assert_eq!(
        refusal_rules(set_policy(&mut w, policy_with_version(1))),
        [L::NotAllowed]
    );
    let half = LimitRules {
        max_fleet_restart_ratio: 0.5,
        ..LimitRules::default()
    };
    assert_eq!(
        refusal_rules(set_policy(
            &mut w,
            Policy {
                limits: half,
                ..policy_with_version(2)
            }
        )),
        [L::Malformed]
    );
    assert_eq!(
        refusal_rules(set_policy(
            &mut w,
            Policy {
                caps: vec![autonomy_cap_for_namespace("x", Phase::Assist); 65],
                ..policy_with_version(2)
            }
        )),
        [L::Malformed]
    );
    let agent = Principal::Agent(AgentKind::Sre);
    assert_eq!(
        refusal_rules(w.send(
            &agent,
            Command::SetPolicy {
                policy: Box::new(policy_with_version(2))
            }
        )),
        [L::NotAllowed]
    );
    assert_eq!(w.state.status().policy_version, 1);
}

#[test]
fn autonomy_cap_lowers_phase_and_cancels_forbidden_entries() {
    let mut w = World::new();
    let barred = w.expect_permitted(memory_limit_proposal(service("pay", 1)));
    let free = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    set_policy(
        &mut w,
        Policy {
            caps: vec![autonomy_cap_for_namespace("pay", Phase::Observe)],
            ..policy_with_version(1)
        },
    );
    assert_eq!(
        (w.entry_state(&barred), w.entry_state(&free)),
        (S::Cancelled, S::Permitted)
    );
    assert_eq!(
        w.propose(memory_limit_proposal(service("pay", 2))).1,
        crate::UnsignedDecision::Shadowed
    );
    set_policy(
        &mut w,
        Policy {
            caps: vec![
                autonomy_cap_for_namespace("shop", Phase::Assist),
                autonomy_cap_for_namespace("pay", Phase::Autonomous),
            ],
            ..policy_with_version(2)
        },
    );
    assert_eq!(
        w.try_claim(w.claim_request(&free)),
        Err(vec![L::NotAllowed]),
        "the claim should need approval under the lowered autonomy phase"
    );
    let id = w.expect_permitted(memory_limit_proposal(service("pay", 2)));
    w.claim(&id);
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    set_policy(
        &mut w,
        Policy {
            caps: vec![autonomy_cap_for_namespace("shop", Phase::Autonomous)],
            ..policy_with_version(1)
        },
    );
    assert_eq!(
        w.propose(memory_limit_proposal(service("shop", 1))).1,
        crate::UnsignedDecision::AwaitingApproval,
        "a policy's limit on the autonomy phase should never raise an agent's phase"
    );
}

#[test]
fn model_change_resets_agent_accuracy_record() {
    let mut w = World::new();
    let adjudication = Adjudication {
        incident: "inc".into(),
        opened_at: None,
        agent: AgentKind::Sre,
        episode: "e".into(),
        correct: true,
        diagnosed: true,
        stated: None,
        by: String::new(),
        at: Timestamp(0),
    };
    w.send(&human(), Command::Adjudicate { adjudication });
    let sre = |w: &World| w.state.status().phases[&AgentKind::Sre].state.clone();
    assert_eq!((sre(&w).episodes, sre(&w).phase), (1, Phase::Autonomous));
    let restart = Command::RestartEvidence {
        agent: AgentKind::Sre,
        why: "another model".into(),
    };
    assert_eq!(
        refusal_rules(w.send(&Principal::Agent(AgentKind::FinOps), restart.clone())),
        [L::NotAllowed]
    );
    assert_eq!(
        w.send(&Principal::Agent(AgentKind::Sre), restart),
        Reply::Done
    );
    assert_eq!(
        (sre(&w).episodes, sre(&w).phase, sre(&w).first_at),
        (0, Phase::Observe, None)
    );
    assert!(sre(&w).because.contains("another model"));
}
