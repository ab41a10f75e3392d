use super::*;
use crate::action::Remediation;
use std::collections::BTreeMap;

fn cluster_facts(services: usize, pods: u32) -> ClusterFacts {
    let one = ServiceFacts {
        ready: pods,
        total: pods,
        desired: pods,
        tier: 2,
        ..ServiceFacts::default()
    };
    let services: BTreeMap<_, _> = (0..services)
        .map(|i| (ServiceId::new("c", "n", &format!("s{i}")), one.clone()))
        .collect();
    ClusterFacts {
        cluster: "c".into(),
        services,
        ..ClusterFacts::default()
    }
}

fn restart_action(name: &str) -> Action {
    Action {
        service: ServiceId::new("c", "n", name),
        remediation: Remediation::RolloutRestart,
    }
}

fn target_rules(facts: &ClusterFacts, action: &Action, counted: RolloutCost) -> Vec<LimitRule> {
    let broken = check_target(
        &LimitRules::default(),
        facts,
        action,
        counted,
        Wording::Current,
    );
    broken.into_iter().map(|violation| violation.rule).collect()
}

/// Returns the rules about its target that an action breaks.
fn broken_rules(facts: &ClusterFacts, action: &Action) -> Vec<LimitRule> {
    target_rules(facts, action, RolloutCost::Strategy)
}

/// Checks the budget for a restart that costs one pod.
fn check_restart(facts: &ClusterFacts, name: &str, reserved: &ReservedBudget) -> Vec<Violation> {
    let (rules, action) = (LimitRules::default(), restart_action(name));
    let totals = facts.fleet_totals();
    check_budget(&rules, totals, &action, 1, reserved, Wording::Current)
}

#[test]
fn limits_scale_up_factor() {
    let facts = cluster_facts(20, 3);
    let scaled = |replicas| {
        let action = Action {
            service: ServiceId::new("c", "n", "s0"),
            remediation: Remediation::Scale { replicas, from: 3 },
        };
        broken_rules(&facts, &action)
    };
    assert_eq!(scaled(12), []);
    assert_eq!(scaled(13), [LimitRule::ReplicaCeiling]);
    assert_eq!(scaled(u32::MAX), [LimitRule::ReplicaCeiling]);
}

#[test]
fn budget_rounds_down_and_rejects_invalid_ratios() {
    assert_eq!(budget_pods(0.10, 30), 3);
    assert_eq!(budget_pods(0.10, 29), 2);
    assert_eq!(budget_pods(0.10, 9), 0);
    for nonsense in [f64::NAN, f64::INFINITY, -0.1, 1.5] {
        assert_eq!(budget_pods(nonsense, 1000), 0);
    }
}

#[test]
fn budget_counts_pods_that_are_unavailable_for_other_reasons() {
    let mut facts = cluster_facts(20, 3); // 60 pods: budget 6, services 2
    let action = restart_action("s0");
    let known = facts.services.get_mut(&action.service).unwrap();
    assert_eq!(cost_pods(RolloutCost::Strategy, &action, known), 1);
    let reserved = ReservedBudget {
        pods: 5,
        ..ReservedBudget::default()
    };
    assert!(check_restart(&facts, "s0", &reserved).is_empty());
    let known = facts.services.get_mut(&action.service).unwrap();
    known.disrupted_by_others = 1;
    let broken = check_restart(&facts, "s0", &reserved);
    assert_eq!(broken[0].invariant, Some(Invariant::I4));
}

#[test]
fn tiny_cluster_requires_manual_change() {
    let broken = check_restart(&cluster_facts(3, 1), "s0", &ReservedBudget::default());
    assert!(broken[0].reason.contains("make the change manually"));
}

#[test]
fn budget_limits_share_of_disrupted_services() {
    let facts = cluster_facts(20, 10);
    let busy = |names: &[&str]| ReservedBudget {
        services: names
            .iter()
            .map(|name| ServiceId::new("c", "n", name))
            .collect(),
        ..ReservedBudget::default()
    };
    let broken = check_restart(&facts, "s0", &busy(&["s1", "s2"]));
    assert_eq!(broken[0].rule, LimitRule::ServiceShare);
    assert!(check_restart(&facts, "s1", &busy(&["s1"])).is_empty());
}

#[test]
fn rejects_protected_or_unknown_service_and_large_blast_radius() {
    let mut facts = cluster_facts(20, 3);
    let action = restart_action("s0");
    assert_eq!(broken_rules(&facts, &action), []);
    let one = facts.services.get_mut(&action.service).unwrap();
    one.protected = true;
    one.namespaces_touched = vec!["n".into(), "payments".into()];
    let broken = broken_rules(&facts, &action);
    assert_eq!(broken, [LimitRule::Protected, LimitRule::BlastRadius]);
    let broken = broken_rules(&facts, &restart_action("nobody"));
    assert_eq!(broken[0], LimitRule::UnknownService);
}

#[test]
fn respects_pod_disruption_budget() {
    let mut facts = cluster_facts(20, 8);
    let action = restart_action("s0");
    for (allowed, broken) in [
        (None, false),
        (Some(2), false),
        (Some(1), true),
        (Some(0), true),
    ] {
        let known = facts.services.get_mut(&action.service).unwrap();
        known.disruptions_allowed = allowed;
        let is_broken = broken_rules(&facts, &action).contains(&LimitRule::DisruptionBudget);
        assert_eq!(is_broken, broken, "{allowed:?}");
    }
    let raise = Remediation::ExpandVolume {
        claim: "data".into(),
        size_bytes: 1,
    };
    for remediation in [raise, Remediation::Quarantine] {
        let free = Action {
            remediation,
            ..action.clone()
        };
        assert_eq!(broken_rules(&facts, &free), [], "{free:?}");
    }
}

#[test]
fn rollout_reserves_the_pods_that_its_strategy_makes_unavailable() {
    let restart = restart_action("s0");
    let scale = |replicas| Action {
        remediation: Remediation::Scale { replicas, from: 8 },
        ..restart.clone()
    };
    for (ready, kept_ready, by_strategy) in [
        (8, Some(6), 2),
        (8, Some(8), 1),
        (8, Some(0), 8),
        (3, Some(0), 3),
        (0, Some(0), 1),
        (8, None, 2),
    ] {
        let known = ServiceFacts {
            ready,
            total: 8,
            desired: 8,
            kept_ready,
            ..ServiceFacts::default()
        };
        let cost = |counted, action: &Action| cost_pods(counted, action, &known);
        assert_eq!(
            cost(RolloutCost::Strategy, &restart),
            by_strategy,
            "wrong cost with {ready} ready pods, of which {kept_ready:?} stay ready"
        );
        assert_eq!(cost(RolloutCost::Quarter, &restart), 2);
        assert_eq!(cost(RolloutCost::Strategy, &scale(5)), 3);
        assert_eq!(cost(RolloutCost::Quarter, &scale(5)), 3);
    }
}

#[test]
fn blast_radius_does_not_apply_if_enough_pods_stay_ready() {
    let act = |remediation| Action {
        remediation,
        ..restart_action("s0")
    };
    let scale = |replicas| act(Remediation::Scale { replicas, from: 8 });
    let reaches = |ready, kept_ready, action: &Action, counted| {
        let mut facts = cluster_facts(20, 8);
        let one = facts.services.get_mut(&action.service).unwrap();
        (one.ready, one.kept_ready, one.namespaces_touched) =
            (ready, kept_ready, vec!["n".into(), "payments".into()]);
        target_rules(&facts, action, counted).contains(&LimitRule::BlastRadius)
    };
    for (ready, kept, action, is_refused) in [
        (8, Some(6), restart_action("s0"), false),
        (8, Some(0), restart_action("s0"), true),
        (8, None, restart_action("s0"), true),
        (0, Some(0), restart_action("s0"), false),
        (8, Some(6), scale(6), false),
        (8, Some(6), scale(5), true),
        (8, Some(0), scale(7), true),
        (8, Some(6), act(Remediation::Quarantine), true),
    ] {
        assert_eq!(
            reaches(ready, kept, &action, RolloutCost::Strategy),
            is_refused,
            "wrong result for {action:?} with {ready} ready pods, of which {kept:?} stay ready"
        );
        assert!(
            reaches(ready, kept, &action, RolloutCost::Quarter),
            "the rules of older releases must refuse {action:?}"
        );
    }
}

#[test]
fn a_refusal_names_the_setting() {
    let broken = Violation::new(
        LimitRule::BlastRadius,
        None,
        "a failure of n/s0 would reach payments",
    )
    .with_setting_name(RemediationKind::Scale, Wording::Current);
    assert_eq!(
        broken.reason,
        "a failure of n/s0 would reach payments (policy: `limits.blast_radius`)"
    );
    let other = Violation::new(LimitRule::Protected, None, "labelled");
    assert_eq!(
        other
            .clone()
            .with_setting_name(RemediationKind::Scale, Wording::Current),
        other
    );
}

#[test]
fn rejects_future_and_stale_timestamps() {
    let rules = LimitRules::default();
    let now = Timestamp(1_000_000);
    assert!(check_age(&rules, now, now, now).is_empty());
    assert_eq!(
        check_age(&rules, now.plus_ms(1), now, now)[0].rule,
        LimitRule::StaleEvidence
    );
    assert_eq!(
        check_age(&rules, now, now.plus_ms(-10_001), now)[0].rule,
        LimitRule::StaleFacts
    );
}

#[test]
fn irreversible_actions_need_higher_confidence() {
    let rules = LimitRules::default();
    let broken = |kind, confidence| {
        check_confidence(&rules, kind, confidence, Wording::Current).map(|violation| violation.rule)
    };
    assert_eq!(broken(RemediationKind::Scale, 0.86), None);
    assert!(broken(RemediationKind::RolloutRestart, 0.86).is_some());
    let malformed = broken(RemediationKind::Scale, f64::NAN);
    assert_eq!(malformed, Some(LimitRule::Malformed));
}
