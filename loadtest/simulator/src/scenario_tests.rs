use super::*;
use crate::faults::FaultClass;
use picket_core::ids::AgentKind;
use std::collections::BTreeSet;

const CLUSTERS: [&str; 2] = ["east", "west"];

fn plan(scenario: Scenario, seed: u64, duration_s: f64) -> Vec<FaultPlan> {
    plan_faults(scenario, seed, &CLUSTERS.map(Into::into), duration_s, 75.0)
}

#[test]
fn demo_has_its_share_of_each_kind_of_fault() {
    for seed in 0..50 {
        let plans = plan(Scenario::Demo, seed, 540.0);
        assert_eq!(plans, plan(Scenario::Demo, seed, 540.0));
        let of_class = |class| plans.iter().filter(|p| p.kind.class() == class).count();
        let uncatalogued = of_class(FaultClass::Uncatalogued);
        let incidents = of_class(FaultClass::Catalogued) + uncatalogued;
        assert!(incidents >= 10, "seed {seed}: {incidents} incidents");
        assert!(uncatalogued * 5 >= incidents, "seed {seed}");
        assert_eq!(of_class(FaultClass::Trap), 4, "seed {seed}");
        for kind in FAULTS_WITH_KNOWN_REMEDY {
            let is_planned = plans.iter().any(|p| p.kind == kind);
            assert!(is_planned, "seed {seed}: no {kind:?}");
        }
        let with_luck = |luck| plans.iter().filter(|p| p.luck == luck).count();
        assert_eq!(with_luck(RemedyOutcome::Regresses), 1, "seed {seed}");
        let unlucky = with_luck(RemedyOutcome::Slow) + with_luck(RemedyOutcome::Fails);
        let able = plans.iter().filter(|p| p.kind.has_unreliable_remedy());
        assert!(unlucky > 0 && 4 * unlucky <= able.count(), "seed {seed}");
    }
}

#[test]
fn demo_spreads_its_faults_over_services_and_time() {
    let services = crate::topology::services();
    for (seed, cluster) in (0..50).flat_map(|seed| CLUSTERS.map(|cluster| (seed, cluster))) {
        let mut plans = plan(Scenario::Demo, seed, 540.0);
        plans.retain(|plan| plan.cluster.as_str() == cluster);
        let mut faulty = BTreeSet::new();
        for plan in &plans {
            assert!(services.iter().any(|s| s.name == plan.service));
            if plan.kind.class() != FaultClass::Waste {
                assert!(faulty.insert(&plan.service), "seed {seed}: {plan:?}");
                let is_in_time = (75.0..=410.0).contains(&plan.onset_s);
                assert!(is_in_time, "seed {seed}: {plan:?}");
            }
        }
        // The ground truth must list every wasteful service. Otherwise rightsizing it would be
        // scored as a mistake.
        for wasteful in services.iter().filter(|s| s.over_request > 1.0) {
            let mut own = plans.iter().filter(|p| p.service == wasteful.name);
            let is_known = own.any(|p| p.kind == FaultKind::OverRequested);
            assert!(is_known, "seed {seed}: {}", wasteful.name);
        }
        // At most two services may be disrupted at once, so three onsets must not fall within the
        // duration of a remedy.
        let disrupting = plans.iter().filter(|p| p.kind.remedy_disrupts());
        let mut onsets_s: Vec<_> = disrupting.map(|p| p.onset_s).collect();
        onsets_s.sort_by(f64::total_cmp);
        let is_spread = onsets_s.windows(3).all(|w| w[2] - w[0] >= 90.0);
        assert!(is_spread, "seed {seed}: {onsets_s:?}");
    }
}

#[test]
fn other_scenarios_meet_their_constraints() {
    let quiet = plan(Scenario::Quiet, 1, 540.0);
    let is_waste = |plan: &FaultPlan| plan.kind.class() == FaultClass::Waste;
    assert!(!quiet.is_empty() && quiet.iter().all(is_waste), "{quiet:?}");
    let one = plan(Scenario::OneOom, 1, 540.0);
    assert_eq!(
        (one.len(), one[0].kind, one[0].onset_s),
        (1, FaultKind::OomKill, 75.0)
    );
    let services = crate::topology::services();
    let conflict = plan(Scenario::Conflict, 1, 540.0);
    let service_of = |p: &FaultPlan| services.iter().find(|s| s.name == p.service).unwrap();
    let namespaces: BTreeSet<_> = conflict.iter().map(|p| service_of(p).namespace).collect();
    assert_eq!(namespaces.len(), 1, "all faults should be in one namespace");
    for mut plans in [conflict, plan(Scenario::Demo, 1, LONG_DEMO_S)] {
        plans.retain(|p| p.cluster.as_str() == "east" && p.service == "batch-scorer");
        let agents: BTreeSet<_> = plans.iter().map(|p| p.kind.agent()).collect();
        assert_eq!(agents.len(), 3, "{plans:?}");
    }
    let earn = plan(Scenario::Earn, 1, 1500.0);
    assert!(earn.len() >= 100, "{}", earn.len());
    for agent in AgentKind::ALL {
        let mut own = earn.iter().filter(|p| p.kind.agent() == agent);
        assert!(own.clone().count() >= 10, "{agent} cannot earn a promotion");
        // Wasted resources are harmless and may last long. Operators repair other faults quickly,
        // because Picket does not act in Observe.
        assert!(agent == AgentKind::FinOps || own.all(|p| p.natural_s <= 110.0));
    }
    for scenario in Scenario::ALL {
        assert_eq!(scenario.as_str().parse(), Ok(scenario));
    }
    assert!("chaos".parse::<Scenario>().unwrap_err().contains("one-oom"));
}
