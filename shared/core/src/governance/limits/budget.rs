//! The disruption budget (I4): how many pods and services Picket may disrupt at once.

use super::{LimitRule, LimitRules, RolloutCost, Violation, Wording, unavailable_pods};
use crate::action::Action;
use crate::facts::{ClusterFacts, FleetTotals};
use crate::ids::ServiceId;
use crate::invariants::Invariant;
use crate::workload::WorkloadKind;

/// The totals that open ledger entries have already reserved from a cluster's disruption budget.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReservedBudget {
    pub pods: u32,
    /// Services with an action that disrupts pods.
    pub services: Vec<ServiceId>,
    /// Number of entries that hold budget.
    pub open_actions: u32,
}

/// Returns the floor of `ratio · fleet`; 0 if the ratio is not between 0 and 1.
#[must_use]
pub fn budget_pods(ratio: f64, fleet: u32) -> u32 {
    // `NaN > 1.0` is false, so the test must be for valid values, not for invalid ones.
    if !ratio.is_finite() || !(0.0..=1.0).contains(&ratio) {
        return 0;
    }
    // A product of binary fractions can be slightly too small: `0.29 * 100.0` is
    // 28.999999999999996. The addition corrects that, and is far less than one pod.
    (ratio * f64::from(fleet) + 1e-7).floor() as u32
}

/// I4 up to rule level 5: checks that the action fits into the disruption budget of its cluster.
/// Every broken pod counts against every action.
#[must_use]
pub fn check_budget(
    rules: &LimitRules,
    fleet: FleetTotals,
    action: &Action,
    cost: u32,
    reserved: &ReservedBudget,
    wording: Wording,
) -> Vec<Violation> {
    let mut broken = Vec::new();
    if cost == 0 {
        return broken;
    }
    let FleetTotals {
        ready,
        disrupted_by_others: others,
        services,
    } = fleet;
    let budget = budget_pods(rules.max_fleet_restart_ratio, ready);
    let sum = reserved.pods.saturating_add(others).saturating_add(cost);
    if sum > budget {
        let mut why = wording.budget_exceeded(reserved.pods, others, cost, sum, budget, ready);
        if budget < cost {
            why = wording.followed_by(why, wording.fleet_too_small());
        }
        broken.push(Violation::new(
            LimitRule::FleetBudget,
            Some(Invariant::I4),
            why,
        ));
    }
    broken.extend(check_service_share(
        rules, services, action, reserved, wording,
    ));
    broken
}

fn check_service_share(
    rules: &LimitRules,
    services: u32,
    action: &Action,
    reserved: &ReservedBudget,
    wording: Wording,
) -> Option<Violation> {
    let allowed = budget_pods(rules.max_fleet_restart_ratio, services).max(1) as usize;
    let already = reserved
        .services
        .iter()
        .filter(|s| **s != action.service)
        .count();
    (already >= allowed).then(|| {
        Violation::new(
            LimitRule::ServiceShare,
            Some(Invariant::I4),
            wording.too_many_services(already, allowed, services),
        )
    })
}

fn takes_ready_pod(facts: &ClusterFacts, action: &Action) -> bool {
    facts
        .services
        .get(&action.service)
        .is_none_or(|known| unavailable_pods(RolloutCost::Strategy, action, known) > 0)
}

/// Returns the number of ready pods that the cluster has when nothing is broken.
fn healthy_fleet_size(facts: &ClusterFacts) -> u32 {
    facts
        .services
        .iter()
        .filter(|(id, _)| WorkloadKind::from_service(id) != Some(WorkloadKind::DaemonSet))
        .map(|(_, known)| known.ready.max(known.desired))
        .fold(0, u32::saturating_add)
}

/// Returns the cluster's totals as if the service's own broken pods were ready, so that they never
/// block its repair.
fn totals_without_own_broken_pods(facts: &ClusterFacts, service: &ServiceId) -> FleetTotals {
    let fleet = facts.fleet_totals();
    let own = facts
        .services
        .get(service)
        .filter(|_| WorkloadKind::from_service(service) != Some(WorkloadKind::DaemonSet))
        .map_or(0, |known| known.disrupted_by_others);
    FleetTotals {
        ready: fleet.ready.saturating_add(own),
        disrupted_by_others: fleet.disrupted_by_others - own,
        ..fleet
    }
}

/// Returns how many pods may be reserved in the cluster, including those of this action.
///
/// Broken pods count only against an action that takes a ready pod away. One rollout that takes
/// none fits into the smallest cluster, unless a ratio of 0 forbids all disruption.
#[must_use]
pub fn allowed_pods(rules: &LimitRules, facts: &ClusterFacts, action: &Action) -> u32 {
    let ratio = rules.max_fleet_restart_ratio;
    if takes_ready_pod(facts, action) {
        let fleet = totals_without_own_broken_pods(facts, &action.service);
        budget_pods(ratio, fleet.ready).saturating_sub(fleet.disrupted_by_others)
    } else {
        budget_pods(ratio, healthy_fleet_size(facts)).max(u32::from(ratio > 0.0))
    }
}

/// Returns true if the action fits once all pods are ready and no other action holds a share.
/// Otherwise it is pointless to wait.
#[must_use]
pub fn can_ever_fit(rules: &LimitRules, facts: &ClusterFacts, action: &Action, cost: u32) -> bool {
    cost <= budget_pods(rules.max_fleet_restart_ratio, healthy_fleet_size(facts))
        || cost <= allowed_pods(rules, facts, action)
}

/// I4 from rule level 6 on: checks that the cluster has room for the action's share now.
#[must_use]
pub fn check_share(
    rules: &LimitRules,
    facts: &ClusterFacts,
    action: &Action,
    cost: u32,
    reserved: &ReservedBudget,
) -> Vec<Violation> {
    if cost == 0 {
        return Vec::new();
    }
    let (wording, ratio) = (Wording::Current, rules.max_fleet_restart_ratio);
    let fleet = totals_without_own_broken_pods(facts, &action.service);
    let (allowed, held) = (allowed_pods(rules, facts, action), reserved.pods);
    let mut broken = Vec::new();
    if held.saturating_add(cost) > allowed {
        let (ready, others) = (fleet.ready, fleet.disrupted_by_others);
        let sum = held.saturating_add(others).saturating_add(cost);
        let exceeded =
            wording.budget_exceeded(held, others, cost, sum, budget_pods(ratio, ready), ready);
        let why = if !can_ever_fit(rules, facts, action, cost) {
            wording.followed_by(exceeded, wording.fleet_too_small())
        } else if takes_ready_pod(facts, action) {
            exceeded
        } else {
            wording.budget_reserved(allowed, held)
        };
        broken.push(Violation::new(
            LimitRule::FleetBudget,
            Some(Invariant::I4),
            why,
        ));
    }
    broken.extend(check_service_share(
        rules,
        fleet.services,
        action,
        reserved,
        wording,
    ));
    broken
}
