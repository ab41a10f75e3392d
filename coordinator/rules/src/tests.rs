use super::*;
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::cause::Cause;
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::phase::{Phase, PhaseState};
use picket_core::policy::{PastDecision, PhaseCap, Policy, TextPosition, Verdict};
use picket_core::ports::SafetyPolicyEngine;
use picket_core::proposal::Proposal;
use picket_core::rules::{RULES_BYTES_MAX, RuleQuestion};
use picket_core::severity::Severity;

/// Reads the files, because the coordinator does not depend on the agents' crates.
fn default_rules(agent: AgentKind) -> &'static str {
    match agent {
        AgentKind::Sre => include_str!("../../../agents/sre/rules.cedar"),
        AgentKind::FinOps => include_str!("../../../agents/finops/rules.cedar"),
        _ => include_str!("../../../agents/secops/rules.cedar"),
    }
}
use picket_core::time::Timestamp;

/// Returns the rules' input for a sample action that is proposed at 01:00 on a Saturday.
fn sample_rule_input() -> RuleQuestion {
    RuleQuestion {
        agent: AgentKind::Sre,
        kind: RemediationKind::SetMemoryLimit,
        service: ServiceId::new("east", "shop", "cart"),
        cause: Cause::MemoryLimitTooLow,
        severity: Severity::Three,
        confidence: 0.93,
        phase: Phase::Autonomous,
        uncapped_phase: None,
        at: Timestamp(1_795_827_843_000),
        cost_pods: 1,
        tier: 1,
        ready: 4,
        desired: 4,
        dependants: 5,
        namespaces_touched: 2,
        foreign_rollout: false,
        labels: [("team".to_owned(), "checkout".to_owned())].into(),
        monthly_saving_usd: None,
        touched_kinds: Default::default(),
        others: Vec::new(),
    }
}

fn parse_rules(text: &str) -> RuleSet {
    RuleSet::parse(text, 7).unwrap()
}

const PERMIT_ALL_RULE: &str = r#"@id("all") permit (principal, action, resource);"#;

/// Returns true if a Cedar `forbid` rule with this condition denies the proposed action.
fn forbidden_when(condition: &str, question: &RuleQuestion) -> bool {
    let answer = parse_rules(&format!(
        r#"{PERMIT_ALL_RULE} @id("no") forbid (principal, action, resource) when {{ {condition} }};"#
    ))
    .evaluate(question);
    assert_eq!(answer.errors, Vec::<String>::new(), "{condition}");
    assert_eq!(
        answer.by,
        [if answer.allowed { "all" } else { "no" }],
        "{condition}"
    );
    !answer.allowed
}

#[test]
fn rules_can_read_schema_attributes() {
    let q = sample_rule_input();
    for (condition, holds) in [
        ("resource.tier == 1", true),
        ("resource.name == \"cart\"", true),
        ("resource in Picket::Namespace::\"east/shop\"", true),
        ("resource in Picket::Namespace::\"west/shop\"", false),
        ("resource in Picket::Cluster::\"east\"", true),
        ("resource.ready < resource.desired", false),
        (
            "resource.dependants > 4 && context.namespaces_touched == 2",
            true,
        ),
        (
            "resource.hasTag(\"team\") && resource.getTag(\"team\") == \"checkout\"",
            true,
        ),
        ("resource.hasTag(\"owner\")", false),
        ("context.hour < 6 && context.weekday == 6", true),
        ("context.confidence < 94 && context.confidence >= 93", true),
        (
            "context.severity == 3 && context.cause == \"memory_limit_too_low\"",
            true,
        ),
        (
            "context.phase == \"autonomous\" && context.reversible",
            true,
        ),
        ("context has saving_usd && context.saving_usd > 10", false),
        ("context.cost_pods == 1", true),
        ("principal == Picket::Agent::\"finops\"", false),
        ("action == Picket::Action::\"set_memory_limit\"", true),
    ] {
        assert_eq!(forbidden_when(condition, &q), holds, "{condition}");
    }
    let saves = RuleQuestion {
        monthly_saving_usd: Some(12.9),
        ..q
    };
    assert!(forbidden_when(
        "context has saving_usd && context.saving_usd > 10",
        &saves
    ));
}

#[test]
fn denies_by_default_and_on_error() {
    let answer = parse_rules("").evaluate(&sample_rule_input());
    assert!(
        !answer.allowed
            && answer
                .explanation()
                .contains("none of the user's rules permits it"),
        "{answer:?}"
    );
    assert_eq!(answer.violation().unwrap().rule, LimitRule::UserPolicy);
    // The result is too large for Cedar's integers: evaluating the rule fails,
    // and the action is denied.
    let overflow = format!(
        "{PERMIT_ALL_RULE} forbid (principal, action, resource) when {{ resource.dependants * \
         9223372036854775807 > 0 }};"
    );
    let answer = parse_rules(&overflow).evaluate(&sample_rule_input());
    assert!(
        !answer.allowed
            && !answer.errors.is_empty()
            && answer.explanation().contains("could not be evaluated"),
        "{answer:?}"
    );
    assert_eq!(answer.policy_version, 7);
}

#[test]
fn invalid_confidence_counts_as_zero() {
    for confidence in [f64::NAN, f64::INFINITY, -1.0] {
        assert!(
            forbidden_when(
                "context.confidence == 0",
                &RuleQuestion {
                    confidence,
                    ..sample_rule_input()
                }
            ),
            "{confidence}"
        );
    }
}

#[test]
fn rejects_invalid_rules() {
    let wrong = |text: &str| RuleSet::parse(text, 1).unwrap_err();
    assert!(matches!(
        wrong("permit (principal, action, resource"),
        RuleError::Unreadable(_)
    ));
    let misspelt = wrong("permit (principal, action, resource) when { resource.teir == 1 };");
    assert!(
        matches!(&misspelt, RuleError::Unfit(why) if why.contains("teir")),
        "{misspelt}"
    );
    assert!(matches!(
        wrong(r#"permit (principal, action == Picket::Action::"delete", resource);"#),
        RuleError::Unfit(_)
    ));
    assert!(matches!(
        wrong("permit (principal == ?principal, action, resource);"),
        RuleError::Template(_)
    ));
    assert_eq!(
        wrong(&" ".repeat(RULES_BYTES_MAX + 1)),
        RuleError::TooLong {
            bytes: RULES_BYTES_MAX + 1
        }
    );
    // Strict validation requires `hasTag` before `getTag`.
    assert!(matches!(
        wrong(r#"permit (principal, action, resource) when { resource.getTag("a") == "b" };"#),
        RuleError::Unfit(_)
    ));
}

#[test]
fn default_rules_forbid_expected_actions() {
    for agent in AgentKind::ALL {
        assert!(
            parse_rules(default_rules(agent))
                .evaluate(&RuleQuestion {
                    agent,
                    tier: 2,
                    dependants: 1,
                    ..sample_rule_input()
                })
                .allowed,
            "{agent}"
        );
    }
    let by = |agent, change: fn(RuleQuestion) -> RuleQuestion| {
        parse_rules(default_rules(agent))
            .evaluate(&change(RuleQuestion {
                agent,
                ..sample_rule_input()
            }))
            .by
    };
    use RemediationKind as K;
    assert_eq!(
        by(AgentKind::Sre, |q| RuleQuestion {
            kind: K::RolloutRestart,
            foreign_rollout: true,
            ..q
        }),
        ["restarts-wait-for-their-turn"]
    );
    assert_eq!(
        by(AgentKind::Sre, |q| RuleQuestion {
            kind: K::RolloutRestart,
            confidence: 0.89,
            ..q
        }),
        ["what-cannot-be-taken-back-needs-certainty"]
    );
    assert_eq!(
        by(AgentKind::Sre, |q| RuleQuestion {
            kind: K::RolloutRestart,
            cause: picket_core::mitigation::MITIGATION,
            confidence: 0.3,
            ..q
        }),
        ["sre-may-act"]
    );
    assert_eq!(
        by(AgentKind::FinOps, |q| RuleQuestion {
            kind: K::Scale,
            at: q.at.plus_ms(8 * 3_600_000),
            ..q
        }),
        ["savings-wait-for-the-night-on-tier-1"]
    );
    let never = |q: RuleQuestion| RuleQuestion {
        kind: K::SetResources,
        labels: [("rightsizing".into(), "never".into())].into(),
        ..q
    };
    assert_eq!(by(AgentKind::FinOps, never), ["who-said-no-to-rightsizing"]);
    assert_eq!(
        by(AgentKind::SecOps, |q| RuleQuestion {
            kind: K::Quarantine,
            ..q
        }),
        ["nobody-cuts-off-what-many-depend-on"]
    );
    assert_eq!(
        parse_rules(default_rules(AgentKind::Sre))
            .evaluate(&RuleQuestion {
                agent: AgentKind::FinOps,
                ..sample_rule_input()
            })
            .by,
        Vec::<String>::new()
    );
}

fn restart_proposal(service: &ServiceId) -> Proposal {
    Proposal {
        id: "p".into(),
        agent: AgentKind::Sre,
        incident: "i".into(),
        cause: Cause::StuckProcess,
        severity: Severity::Three,
        confidence: 0.95,
        services_degraded: 1,
        symptoms: vec![],
        action: Action {
            service: service.clone(),
            remediation: Remediation::RolloutRestart,
        },
        evidence_echo: Timestamp(0),
        replay: false,
        monthly_saving_usd: None,
        sentence: String::new(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    }
}

struct NoLimits;

impl SafetyPolicyEngine for NoLimits {
    fn check(&self, _: &Proposal, _: &ClusterFacts, _: Timestamp) -> Vec<Violation> {
        Vec::new()
    }
}

#[test]
fn agent_side_check_uses_current_rules() {
    let early = AgentSideRuleCheck::new(NoLimits);
    let service = ServiceId::new("east", "shop", "cart");
    let proposal = restart_proposal(&service);
    let facts = |foreign_rollout| ClusterFacts {
        services: [(
            service.clone(),
            ServiceFacts {
                ready: 4,
                total: 4,
                desired: 4,
                tier: 2,
                foreign_rollout,
                ..ServiceFacts::default()
            },
        )]
        .into(),
        ..ClusterFacts::default()
    };
    let violations = |foreign| {
        early
            .check(&proposal, &facts(foreign), Timestamp(0))
            .into_iter()
            .map(|v| v.rule)
            .collect::<Vec<_>>()
    };
    assert_eq!(violations(true), [], "no rules are loaded yet");
    let policy = |version, rules: &str| Policy {
        version,
        rules: [(AgentKind::Sre, rules.to_owned())].into(),
        ..Policy::default()
    };
    early.update(
        AgentKind::Sre,
        &policy(1, default_rules(AgentKind::Sre)),
        PhaseState::default(),
    );
    assert_eq!(
        (violations(true), violations(false)),
        (vec![LimitRule::UserPolicy], vec![])
    );
    early.update(
        AgentKind::Sre,
        &policy(2, PERMIT_ALL_RULE),
        PhaseState::default(),
    );
    assert_eq!(violations(true), []);

    let mut capped = policy(
        3,
        r#"permit (principal, action, resource) when { context.phase == "assist" };"#,
    );
    capped.caps.push(PhaseCap {
        agent: None,
        kind: None,
        cluster: None,
        namespace: Some("shop".into()),
        selector: Default::default(),
        at_most: Phase::Assist,
    });
    let autonomous = PhaseState {
        phase: Phase::Autonomous,
        ..PhaseState::default()
    };
    early.update(AgentKind::Sre, &capped, autonomous);
    assert_eq!(
        violations(true),
        [],
        "the rules see the phase that the cap leaves"
    );
}

fn nested(before: &str, inner: &str, after: &str, times: usize) -> String {
    format!("{}{inner}{}", before.repeat(times), after.repeat(times))
}

#[test]
fn refuses_rules_that_are_too_complex() {
    let (depth, operators, expansion) = ("limit of 64", "limit of 1000", "limit of 32768");
    for (condition, limit) in [
        (nested("(", "true", ")", 7000), depth),
        (nested("[", "1", "]", 7000), depth),
        (nested("{a:", "1", "}", 3000), depth),
        (nested("if ", "true", " then 1 else 1", 900), depth),
        (nested("if true then 1 else ", "1", "", 700), depth),
        (nested("(\"\\\")\"==", "1", ")", 100), depth),
        (nested("(//)\r", "1", ")", 100), depth),
        (nested("", "true", "||true", 2500), operators),
        (nested("", "1", "+1", 7000), operators),
        (nested("", "context", ".a", 7000), operators),
        (nested("", "context", "[\"a\"]", 3000), operators),
        (nested("", "true", "}when{true", 1500), operators),
        (nested("(", "resource", " is A in resource)", 40), expansion),
        (nested("(", "context", " has a.b.c)", 40), expansion),
    ] {
        let text = format!("\nforbid (principal, action, resource) when {{ {condition} }};");
        let error = RuleSet::parse(&text, 1).unwrap_err().to_string();
        assert!(
            error.starts_with("line 2: ") && error.contains(limit),
            "{condition:.40}: {error}"
        );
    }
}

#[test]
fn evaluates_rules_at_the_limits() {
    use crate::complexity::{NESTING_MAX, OPERATORS_MAX};
    // The rule around the condition takes one level and one operator.
    let (levels, operators) = (NESTING_MAX - 1, OPERATORS_MAX - 2);
    let sum = format!("resource.tier{} == 1", "+0".repeat(operators));
    for condition in [
        nested("(", &sum, ")", levels),
        nested("", "resource.tier == 1", "&&true", operators),
        nested("if false then false else ", "true", "", levels),
        format!("\"{0}\" != \"\" // {0}\n", "(+".repeat(1100)),
    ] {
        assert!(forbidden_when(&condition, &sample_rule_input()));
    }
}

fn policy_with_rules(rules: &str) -> Policy {
    Policy {
        rules: [(AgentKind::Sre, rules.to_owned())].into(),
        ..Policy::default()
    }
}

#[test]
fn draft_reports_where_its_rules_are_wrong() {
    let positions = |rules: &str| {
        let mut draft = policy_with_rules(rules);
        let in_force = draft.clone();
        assert!(check_draft(&in_force, &mut draft, &[], Timestamp(0)).is_empty());
        let found = check_draft(&Policy::default(), &mut draft, &[], Timestamp(0));
        assert!(found.iter().all(|problem| problem.key == "rules.sre"));
        Vec::from_iter(found.into_iter().map(|problem| problem.position))
    };
    let at = |line, column, length| {
        Some(TextPosition {
            line,
            column,
            length,
        })
    };
    assert!(positions(PERMIT_ALL_RULE).is_empty());
    assert_eq!(
        positions("// größer\npermit (principal, action, resource)\nwhen { resource.teir == 1 };"),
        [at(3, 8, 13)]
    );
    let unfinished = positions("permit (principal, action, resource);\nforbid (principal, ");
    assert_eq!(unfinished[0].map(|at| at.line), Some(2));
    assert_eq!(positions(&" ".repeat(RULES_BYTES_MAX + 1)), [None]);
}

#[test]
fn preview_evaluates_the_rules_of_a_draft() {
    let asked = sample_rule_input();
    let past = PastDecision {
        id: "act-0-1".into(),
        proposal: restart_proposal(&asked.service),
        violations: Vec::new(),
        history: vec![(asked.at, EntryState::Shadowed)],
        asked: Some(asked),
    };
    let draft = policy_with_rules(&format!(
        "{PERMIT_ALL_RULE}\n@id(\"tier-1\") forbid (principal, action, resource) when {{ resource.tier == 1 }};"
    ));
    let found = preview_draft(&Policy::default(), &draft, &[past], |_| true);
    let change = &found.changes[0];
    assert_eq!(
        (change.before, change.after),
        (Verdict::Allowed, Verdict::Refused)
    );
    assert_eq!(change.why, ["the user's rules forbid it (tier-1)"]);
}

#[test]
fn a_change_needs_a_permit_for_each_kind_and_workload() {
    let restore = |name: &str, kind| RuleQuestion {
        kind: RemediationKind::Change,
        service: ServiceId::new("east", "shop", name),
        touched_kinds: [kind].into(),
        ..sample_rule_input()
    };
    let question = RuleQuestion {
        others: vec![restore("db", RemediationKind::Scale)],
        ..restore("cart", RemediationKind::Rollback)
    };
    let permit = |kinds: &[&str]| {
        let names = kinds.iter().map(|kind| format!("Picket::Action::{kind:?}"));
        let names = names.collect::<Vec<_>>().join(", ");
        format!("permit (principal, action in [{names}], resource);")
    };
    let all = permit(&["change", "rollback", "scale"]);
    let forbid = r#"forbid (principal, action, resource) when { resource.name == "db" };"#;
    for (rules, is_allowed) in [
        (permit(&["rollback", "scale"]), false),
        (permit(&["change", "scale"]), false),
        (permit(&["change", "rollback"]), false),
        (format!("{all} {forbid}"), false),
        (all, true),
    ] {
        let answer = parse_rules(&rules).evaluate(&question);
        assert_eq!(answer.allowed, is_allowed, "{rules}");
    }
}
