//! The preview agrees with the coordinator. The same proposals go to a coordinator with any policy,
//! whose ledger the preview reads, and to one for each of the two policies that it compares.

use super::agent_limits::world_with_second_agent;
use super::*;
use crate::build_rule_question;
use picket_core::action::RemediationKind;
use picket_core::limits::LimitRules;
use picket_core::policy::{AgentLimits, AgentPolicy, PastDecision, Verdict, preview};
use picket_core::rules::{RuleAnswer, RuleQuestion, Ruled};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use proptest::collection::{btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

const MINUTE_MS: i64 = 60_000;

/// Stands in for Cedar, which the state machine never runs.
fn evaluate(rules: &str, question: &RuleQuestion) -> RuleAnswer {
    RuleAnswer {
        policy_version: 1,
        allowed: match rules {
            "only with approval" => question.phase == Phase::Assist,
            _ => question.service.namespace != rules,
        },
        by: Vec::new(),
        errors: Vec::new(),
    }
}

/// Returns a proposal, and the minutes that pass before it.
fn any_step() -> impl Strategy<Value = (i64, Proposal)> {
    let incident = (
        select(vec![0.8, 0.87, 0.92, 0.99]),
        select(vec![Severity::Two, Severity::Three, Severity::Four]),
        select(vec!["inc-a", "inc-b"]),
    );
    let (minutes, namespace) = (
        select(vec![1_i64, 2, 5, 10, 30]),
        select(vec!["shop", "pay"]),
    );
    (minutes, namespace, 0..3_usize, incident).prop_map(
        |(minutes, namespace, which, (confidence, severity, incident))| {
            let kinds: [fn(ServiceId) -> Proposal; 3] =
                [restart_proposal, cache_proposal, memory_limit_proposal];
            let proposal = Proposal {
                confidence,
                severity,
                incident: incident.into(),
                ..kinds[which](service(namespace, 1))
            };
            (minutes, proposal)
        },
    )
}

fn any_agent_policy() -> impl Strategy<Value = AgentPolicy> {
    let kinds = vec![
        RemediationKind::RolloutRestart,
        RemediationKind::SetMemoryLimit,
    ];
    let limits = (
        option::of(select(vec![0.85, 0.9, 0.95])),
        option::of(select(vec![0.9, 0.95])),
        option::of(select(vec![10 * MINUTE_MS, 90 * MINUTE_MS])),
        option::of(1..4_u32),
        btree_set(3..=4_u8, 0..2),
        option::weighted(0.3, btree_set(select(kinds), 0..2)),
    );
    let rules = option::weighted(0.3, select(vec!["only with approval", "pay"]));
    (limits, rules, option::weighted(0.3, 0..120_i64)).prop_map(|(limits, rules, frozen)| {
        let freeze = frozen.map(|minute| {
            let from = Timestamp(minute * MINUTE_MS);
            freeze_between(from, from.plus_ms(45 * MINUTE_MS))
        });
        AgentPolicy {
            limits: AgentLimits {
                min_confidence: limits.0,
                min_confidence_irreversible: limits.1,
                cooldown_ms: limits.2,
                max_actions_per_hour: limits.3,
                approval_severities: limits.4,
                remedies: limits.5,
            },
            freezes: Vec::from_iter(freeze),
            rules: rules.map(str::to_owned),
            ..AgentPolicy::default()
        }
    })
}

/// Returns a policy whose cap is for `capped`. The compared policies cap different namespaces,
/// because the preview ignores an Observe cap that both have.
fn any_policy(capped: &'static str) -> impl Strategy<Value = Policy> {
    let mesh = (
        select(vec![0.75, 0.85]),
        select(vec![0, 3 * MINUTE_MS, 10 * MINUTE_MS]),
        select(vec![3_u32, 60]),
        vec(3..=4_u8, 0..2),
        vec(2..=4_u8, 0..2),
    );
    let cap = option::weighted(0.4, select(vec![Phase::Observe, Phase::Assist]));
    (mesh, cap, any_agent_policy(), any_agent_policy()).prop_map(move |(mesh, cap, sre, cache)| {
        let cap = cap.map(|at_most| cap_namespace(capped, at_most));
        let policy = Policy {
            limits: LimitRules {
                min_confidence: mesh.0,
                cooldown_ms: mesh.1,
                max_actions_per_hour: mesh.2,
                ..LimitRules::default()
            },
            approval_severities: mesh.3,
            two_person_severities: mesh.4,
            caps: Vec::from_iter(cap),
            ..Policy::default()
        };
        policy
            .with_agent(AgentKind::Sre, sre)
            .with_agent(CACHE_AGENT, cache)
    })
}

/// Proposes as the leader does, with the answer of the rules.
fn propose(w: &mut World, proposal: Proposal) -> (EntryId, UnsignedDecision) {
    let (agent, question) = (proposal.agent, build_rule_question(&w.state, &proposal));
    let (policy_version, rules) = w.state.policy_version_and_rules(agent);
    let ruled = Box::new(Ruled {
        answer: rules.map(|rules| evaluate(rules, &question)),
        question,
        policy_version,
    });
    let proposal = Box::new(proposal);
    let command = Command::ProposeRuled { proposal, ruled };
    match w.send(&Principal::Agent(agent), command) {
        Reply::Decided { entry, ruling } => (entry, ruling),
        other => panic!("{other:?}"),
    }
}

/// Approves until the entry is permitted, and returns how many approvals that took.
fn approve(w: &mut World, id: &EntryId) -> Verdict {
    w.approve(id);
    let mut verdict = Verdict::NeedsApproval;
    if w.entry_state(id) == S::AwaitingApproval {
        w.approve_as(&person("lee"), id);
        verdict = Verdict::NeedsTwoApprovals;
    }
    w.refresh(id);
    verdict
}

/// Runs every action that the coordinator lets run. Returns the verdicts and the ledger.
fn run(
    policy: &Policy,
    phase: Phase,
    steps: &[(i64, Proposal)],
) -> (Vec<Verdict>, Vec<PastDecision>) {
    let mut w = world_with_second_agent(phase);
    assert_eq!(w.save(policy.clone()), Reply::Done);
    let mut verdicts = Vec::new();
    for (n, (minutes, proposal)) in steps.iter().enumerate() {
        w.advance_ms(minutes * MINUTE_MS);
        w.post_facts();
        let mut proposal = Proposal {
            id: format!("step-{n}").into(),
            evidence_echo: w.state.now(),
            ..proposal.clone()
        };
        // Each limit is higher than those before, so it can be a further step.
        if let Remediation::SetMemoryLimit { limit_bytes, .. } = &mut proposal.action.remediation {
            *limit_bytes += (n as u64) << 20;
        }
        let (id, ruling) = propose(&mut w, proposal);
        let verdict = match ruling {
            UnsignedDecision::Denied { .. } | UnsignedDecision::Shadowed => Verdict::Refused,
            UnsignedDecision::AwaitingApproval => approve(&mut w, &id),
            _ => Verdict::Allowed,
        };
        if verdict != Verdict::Refused {
            w.carry_out(&id);
            assert_eq!(w.grade(&id, recovered_outcome()), Reply::Done);
        }
        verdicts.push(verdict);
    }
    let entries = w.state.entries(steps.len());
    (
        verdicts,
        entries
            .iter()
            .filter_map(PastDecision::from_entry)
            .collect(),
    )
}

fn compare_previews(cases: u32) {
    let config = ProptestConfig {
        cases,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    proptest!(config, |(
        recorded in any_policy("shop"),
        in_force in any_policy("shop"),
        draft in any_policy("pay"),
        phase in select(vec![Phase::Observe, Phase::Assist, Phase::Autonomous]),
        steps in vec(any_step(), 1..25),
    )| {
        let (_, ledger) = run(&recorded, phase, &steps);
        let as_if = if phase == Phase::Observe { Phase::Autonomous } else { phase };
        let (before, after) = (run(&in_force, as_if, &steps).0, run(&draft, as_if, &steps).0);
        let expected: Vec<_> = (0..steps.len())
            .rev()
            .filter(|n| before[*n] != after[*n])
            .map(|n| (ledger[n].id.clone(), before[n], after[n]))
            .collect();
        let found = preview(&in_force, &draft, &ledger, |_| true, evaluate);
        prop_assert_eq!(found.replayed, steps.len());
        let changes: Vec<_> = found.changes.into_iter().map(|c| (c.entry, c.before, c.after)).collect();
        prop_assert_eq!(changes, expected);
    });
}

#[test]
fn preview_agrees_with_the_coordinator() {
    compare_previews(32);
}

#[test]
#[ignore = "needs --thorough"]
fn preview_agrees_with_the_coordinator_in_many_cases() {
    compare_previews(256);
}

#[test]
fn preview_looks_past_an_observe_cap_and_names_what_it_cannot_replay() {
    let in_force = Policy {
        caps: vec![cap_everywhere(Phase::Observe)],
        ..Policy::default()
    };
    let steps =
        ["shop", "pay", "shop"].map(|namespace| (10, restart_proposal(service(namespace, 1))));
    let (_, ledger) = run(&in_force, Phase::Observe, &steps);
    let own = serde_json::json!({
        "limits": { "max_actions_per_hour": 1 },
        "settings": [{ "name": "detection_sensitivity", "value": 2 }],
    });
    let mut draft = in_force
        .clone()
        .with_agent(AgentKind::Sre, serde_json::from_value(own).unwrap());
    draft.limits.max_open_actions = 1;
    let in_shop = |past: &PastDecision| past.proposal.action.service.namespace == "shop";
    let found = preview(&in_force, &draft, &ledger, in_shop, evaluate);
    assert_eq!(
        found.sentence("14 days"),
        "In the last 14 days this would have refused 1 action."
    );
    assert_eq!((found.replayed, found.in_observe), (2, 2));
    assert_eq!(
        found.not_replayed,
        [
            "limits.max_open_actions",
            "agents.sre.settings.detection_sensitivity"
        ]
    );
}
