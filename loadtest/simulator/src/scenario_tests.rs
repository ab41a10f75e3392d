use super::*;
use crate::faults::FaultClass;
use picket_core::ids::AgentKind;
use std::collections::BTreeSet;

fn clusters() -> Vec<ClusterName> {
    vec!["east".into(), "west".into()]
}

#[test]
fn demo_meets_its_constraints() {
    let services = crate::topology::services();
    for seed in 0..50 {
        let plans = plan_faults(Scenario::Demo, seed, &clusters(), 540.0, 75.0);
        assert_eq!(
            plans,
            plan_faults(Scenario::Demo, seed, &clusters(), 540.0, 75.0)
        );
        let of = |class: FaultClass| plans.iter().filter(move |p| p.kind.class() == class);
        let incidents = of(FaultClass::Catalogued).count() + of(FaultClass::Uncatalogued).count();
        assert!(
            incidents >= 10,
            "seed {seed} has only {incidents} incidents"
        );
        assert_eq!(of(FaultClass::Trap).count(), 4);
        assert!(
            of(FaultClass::Uncatalogued).count() * 5 >= incidents,
            "seed {seed}"
        );
        for kind in FAULTS_WITH_KNOWN_REMEDY {
            assert!(
                plans.iter().any(|p| p.kind == kind),
                "seed {seed}: no {kind:?}"
            );
        }
        assert_eq!(
            plans
                .iter()
                .filter(|p| p.luck == RemedyOutcome::Regresses)
                .count(),
            1
        );
        let (able, unlucky): (Vec<_>, Vec<_>) = (
            plans
                .iter()
                .filter(|p| p.kind.has_unreliable_remedy())
                .collect(),
            plans
                .iter()
                .filter(|p| matches!(p.luck, RemedyOutcome::Slow | RemedyOutcome::Fails))
                .collect(),
        );
        assert!(
            !unlucky.is_empty() && unlucky.len() as f64 <= 0.25 * able.len() as f64,
            "seed {seed}"
        );
        let mut places = BTreeSet::new();
        for plan in plans.iter() {
            assert!(services.iter().any(|s| s.name == plan.service));
            if plan.kind.class() != FaultClass::Waste {
                assert!(
                    places.insert((plan.cluster.clone(), plan.service.clone())),
                    "seed {seed}: {} has two faults",
                    plan.service
                );
                assert!(
                    (75.0..=410.0).contains(&plan.onset_s),
                    "seed {seed}: {plan:?}"
                );
            }
        }
        for cluster in clusters() {
            // The ground truth must list every wasteful service. Otherwise rightsizing it would be
            // scored as a mistake.
            for wasteful in services.iter().filter(|s| s.over_request > 1.0) {
                let known = |p: &&FaultPlan| {
                    p.cluster == cluster
                        && p.service == wasteful.name
                        && p.kind == FaultKind::OverRequested
                };
                assert!(
                    plans.iter().any(|p| known(&p)),
                    "seed {seed}: {}",
                    wasteful.name
                );
            }
            let mut disrupting: Vec<_> = plans
                .iter()
                .filter(|p| p.cluster == cluster && p.kind.remedy_disrupts())
                .map(|p| p.onset_s)
                .collect();
            disrupting.sort_by(f64::total_cmp);
            // At most two services may be disrupted at once, so three onsets must not fall within
            // the duration of a remedy.
            assert!(
                disrupting.windows(3).all(|w| w[2] - w[0] >= 90.0),
                "seed {seed}: {disrupting:?}"
            );
        }
    }
}

#[test]
fn other_scenarios_meet_their_constraints() {
    let quiet = plan_faults(Scenario::Quiet, 1, &clusters(), 540.0, 75.0);
    assert!(
        !quiet.is_empty()
            && quiet
                .iter()
                .all(|plan| plan.kind.class() == FaultClass::Waste),
        "{quiet:?}"
    );
    let one = plan_faults(Scenario::OneOom, 1, &clusters(), 540.0, 75.0);
    assert_eq!(
        (one.len(), one[0].kind, one[0].onset_s),
        (1, FaultKind::OomKill, 75.0)
    );
    let services = crate::topology::services();
    let conflict = plan_faults(Scenario::Conflict, 1, &clusters(), 540.0, 75.0);
    let namespaces: BTreeSet<_> = conflict
        .iter()
        .map(|p| {
            services
                .iter()
                .find(|s| s.name == p.service)
                .unwrap()
                .namespace
        })
        .collect();
    assert_eq!(namespaces.len(), 1, "all faults should be in one namespace");
    let demo = plan_faults(Scenario::Demo, 1, &clusters(), LONG_DEMO_S, 75.0);
    for plans in [conflict, demo] {
        let is_contested =
            |p: &&FaultPlan| p.cluster.as_str() == "east" && p.service == "batch-scorer";
        let agents: BTreeSet<_> = plans
            .iter()
            .filter(is_contested)
            .map(|p| p.kind.agent())
            .collect();
        assert_eq!(agents.len(), 3, "{plans:?}");
    }
    let earn = plan_faults(Scenario::Earn, 1, &clusters(), 1500.0, 75.0);
    assert!(earn.len() >= 100, "{}", earn.len());
    for agent in AgentKind::ALL {
        assert!(
            earn.iter().filter(|p| p.kind.agent() == agent).count() >= 10,
            "{agent} has too few faults to qualify for promotion"
        );
    }
    // Wasted resources are harmless and may last long. Operators repair other faults quickly,
    // because Picket does not act in Observe.
    assert!(
        earn.iter()
            .filter(|p| p.kind.agent() != AgentKind::FinOps)
            .all(|p| p.natural_s <= 110.0)
    );
    for scenario in Scenario::ALL {
        assert_eq!(scenario.as_str().parse(), Ok(scenario));
    }
    assert!("chaos".parse::<Scenario>().unwrap_err().contains("one-oom"));
}
