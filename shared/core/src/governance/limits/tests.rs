use super::*;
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

#[test]
fn limits_scale_up_factor() {
    let facts = cluster_facts(20, 3);
    let scaled = |replicas| {
        let action = Action {
            service: ServiceId::new("c", "n", "s0"),
            remediation: Remediation::Scale { replicas, from: 3 },
        };
        check_target(
            &LimitRules::default(),
            &facts,
            &action,
            RolloutCost::Strategy,
            Wording::Current,
        )
        .into_iter()
        .map(|v| v.rule)
        .collect::<Vec<_>>()
    };
    assert_eq!(
        (scaled(12), scaled(13)),
        (vec![], vec![LimitRule::ReplicaCeiling])
    );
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
    let rules = LimitRules::default();
    let mut facts = cluster_facts(20, 3); // 60 pods: budget 6, services 2
    let action = restart_action("s0");
    let cost = cost_pods(
        RolloutCost::Strategy,
        &action,
        &facts.services[&action.service],
    );
    assert_eq!(cost, 1);
    assert!(
        check_budget(
            &rules,
            facts.fleet_totals(),
            &action,
            cost,
            &ReservedBudget {
                pods: 5,
                ..ReservedBudget::default()
            },
            Wording::Current
        )
        .is_empty()
    );
    facts
        .services
        .values_mut()
        .next()
        .unwrap()
        .disrupted_by_others = 1;
    let broken = check_budget(
        &rules,
        facts.fleet_totals(),
        &action,
        cost,
        &ReservedBudget {
            pods: 5,
            ..ReservedBudget::default()
        },
        Wording::Current,
    );
    assert_eq!(broken[0].invariant, Some(Invariant::I4));
}

#[test]
fn tiny_cluster_requires_manual_change() {
    let facts = cluster_facts(3, 1);
    let broken = check_budget(
        &LimitRules::default(),
        facts.fleet_totals(),
        &restart_action("s0"),
        1,
        &ReservedBudget::default(),
        Wording::Current,
    );
    assert!(broken[0].reason.contains("make the change manually"));
}

#[test]
fn budget_limits_share_of_disrupted_services() {
    let facts = cluster_facts(20, 10);
    let busy = ReservedBudget {
        services: vec![
            ServiceId::new("c", "n", "s1"),
            ServiceId::new("c", "n", "s2"),
        ],
        ..ReservedBudget::default()
    };
    assert_eq!(
        check_budget(
            &LimitRules::default(),
            facts.fleet_totals(),
            &restart_action("s0"),
            1,
            &busy,
            Wording::Current
        )[0]
        .rule,
        LimitRule::ServiceShare
    );
    assert!(
        check_budget(
            &LimitRules::default(),
            facts.fleet_totals(),
            &restart_action("s1"),
            1,
            &ReservedBudget {
                services: vec![ServiceId::new("c", "n", "s1")],
                ..ReservedBudget::default()
            },
            Wording::Current
        )
        .is_empty()
    );
}

#[test]
fn rejects_protected_or_unknown_service_and_large_blast_radius() {
    let rules = LimitRules::default();
    let mut facts = cluster_facts(20, 3);
    let action = restart_action("s0");
    assert!(
        check_target(
            &rules,
            &facts,
            &action,
            RolloutCost::Strategy,
            Wording::Current
        )
        .is_empty()
    );
    let one = facts.services.get_mut(&action.service).unwrap();
    one.protected = true;
    one.namespaces_touched = vec!["n".into(), "payments".into()];
    let rules_broken: Vec<_> = check_target(
        &rules,
        &facts,
        &action,
        RolloutCost::Strategy,
        Wording::Current,
    )
    .into_iter()
    .map(|v| v.rule)
    .collect();
    assert_eq!(rules_broken, [LimitRule::Protected, LimitRule::BlastRadius]);
    assert_eq!(
        check_target(
            &rules,
            &facts,
            &restart_action("nobody"),
            RolloutCost::Strategy,
            Wording::Current
        )[0]
        .rule,
        LimitRule::UnknownService
    );
}

#[test]
fn respects_pod_disruption_budget() {
    let rules = LimitRules::default();
    let mut facts = cluster_facts(20, 8);
    let action = restart_action("s0");
    for (allowed, broken) in [
        (None, false),
        (Some(2), false),
        (Some(1), true),
        (Some(0), true),
    ] {
        facts
            .services
            .get_mut(&action.service)
            .unwrap()
            .disruptions_allowed = allowed;
        let said: Vec<_> = check_target(
            &rules,
            &facts,
            &action,
            RolloutCost::Strategy,
            Wording::Current,
        )
        .into_iter()
        .map(|v| v.rule)
        .collect();
        assert_eq!(
            said.contains(&LimitRule::DisruptionBudget),
            broken,
            "{allowed:?}"
        );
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
        assert!(
            check_target(
                &rules,
                &facts,
                &free,
                RolloutCost::Strategy,
                Wording::Current
            )
            .is_empty(),
            "a PodDisruptionBudget must not block {free:?}"
        );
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
        assert_eq!(
            (
                cost(RolloutCost::Strategy, &scale(5)),
                cost(RolloutCost::Quarter, &scale(5))
            ),
            (3, 3)
        );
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
        check_target(
            &LimitRules::default(),
            &facts,
            action,
            counted,
            Wording::Current,
        )
        .iter()
        .any(|v| v.rule == LimitRule::BlastRadius)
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
    assert!(check_confidence(&rules, RemediationKind::Scale, 0.86, Wording::Current).is_none());
    assert!(
        check_confidence(
            &rules,
            RemediationKind::RolloutRestart,
            0.86,
            Wording::Current
        )
        .is_some()
    );
    assert_eq!(
        check_confidence(&rules, RemediationKind::Scale, f64::NAN, Wording::Current)
            .unwrap()
            .rule,
        LimitRule::Malformed
    );
}
