//! The disruption budget for clusters of every size (I4), compared with an integer calculation in
//! this file.

use super::*;
use picket_core::facts::ServiceFacts;
use picket_core::guard::Guard;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Returns a service in its own namespace, so that actions do not wait for each other's namespace
/// leases.
fn service_in_own_namespace(n: usize) -> ServiceId {
    ServiceId::new(CLUSTER, &format!("n{n}"), "s")
}

#[derive(Clone, Debug)]
struct PodCounts {
    ready: u32,
    missing: u32,
    others: u32,
}

#[derive(Clone, Debug)]
struct PlannedAction {
    service: prop::sample::Index,
    kind: u8,
    confidence: f64,
    /// How far the action proceeds. 0: stays permitted, 1: is claimed, 2: is applied and graded.
    goes: u8,
}

fn arbitrary_pod_counts() -> impl Strategy<Value = PodCounts> {
    (0u32..12, 0u32..3, 0u32..2).prop_map(|(ready, missing, others)| PodCounts {
        ready,
        missing,
        others,
    })
}

fn arbitrary_action() -> impl Strategy<Value = PlannedAction> {
    let confidence = prop::sample::select(vec![0.99, 0.99, 0.99, 0.2, f64::NAN, f64::INFINITY]);
    (any::<prop::sample::Index>(), 0u8..5, confidence, 0u8..3).prop_map(
        |(service, kind, confidence, goes)| PlannedAction {
            service,
            kind,
            confidence,
            goes,
        },
    )
}

fn build_proposal(plan: &PlannedAction, service: ServiceId, pods: &PodCounts) -> Proposal {
    let made = match plan.kind {
        0 => memory_limit_proposal(service),
        1 => restart_proposal(service),
        2 => resize_proposal(service),
        3 => quarantine_proposal(service),
        _ => {
            let from = pods.ready + pods.missing;
            let mut scale = memory_limit_proposal(service);
            (scale.agent, scale.cause) =
                (AgentKind::FinOps, picket_core::cause::Cause::IdleService);
            scale.action.remediation = Remediation::Scale {
                replicas: from / 2,
                from,
            };
            scale
        }
    };
    with_confidence(plan.confidence, made)
}

/// Returns the pods that the action makes unavailable, by docs/internals/protocol.md, "Limits".
fn expected_pod_cost(kind: u8, pods: &PodCounts) -> u32 {
    let all = pods.ready + pods.missing;
    match kind {
        3 => all,
        4 => all - all / 2,
        _ => pods.ready.saturating_sub(1).max(1),
    }
}

struct ExpectedBudget {
    fleet: Vec<PodCounts>,
    thousandths: u32,
    /// The service and the kind of each proposal.
    proposed: BTreeMap<EntryId, (usize, u8)>,
    open: Vec<(EntryId, usize, u32)>,
}

impl ExpectedBudget {
    /// Checks the permits that were issued since the last call, oldest first.
    fn check_new_permits(&mut self, w: &World) {
        let mut permitted = w.state.entries(0);
        permitted.retain(|e| e.holds_budget() && self.open.iter().all(|(id, ..)| *id != e.id));
        permitted.sort_by_key(|e| e.tokens.values().max().copied());
        for entry in permitted {
            let (n, kind) = self.proposed[&entry.id];
            let cost = expected_pod_cost(kind, &self.fleet[n]);
            self.open.push((entry.id, n, cost));
            if cost > 0 {
                // Every rollout keeps one pod ready.
                self.assert_within_budget(n, kind >= 3 || self.fleet[n].ready > 1);
            }
        }
    }

    fn assert_within_budget(&self, n: usize, takes_ready_pod: bool) {
        let sum = |count: fn(&PodCounts) -> u32| self.fleet.iter().map(count).sum::<u32>();
        let (ready, own) = (sum(|pods| pods.ready), self.fleet[n].others);
        let allowed = if takes_ready_pod {
            (self.thousandths * (ready + own) / 1000).saturating_sub(sum(|pods| pods.others) - own)
        } else {
            (self.thousandths * (ready + sum(|pods| pods.missing)) / 1000)
                .max(self.thousandths.min(1))
        };
        let taken: u32 = self.open.iter().map(|(_, _, cost)| cost).sum();
        assert!(taken <= allowed, "{taken} of {allowed}: {:?}", self.open);
        let mut services: Vec<_> = self
            .open
            .iter()
            .filter(|(_, _, cost)| *cost > 0)
            .map(|(_, service, _)| service)
            .collect();
        services.sort();
        services.dedup();
        let allowed = (self.thousandths * self.fleet.len() as u32 / 1000).max(1);
        assert!(
            services.len() as u32 <= allowed,
            "{services:?} of {}",
            self.fleet.len()
        );
    }
}

fn world_with_fleet(fleet: &[PodCounts], thousandths: u32) -> World {
    let mut w = World::with(|settings| {
        settings.limits.max_fleet_restart_ratio = f64::from(thousandths) / 1000.0;
        settings.limits.cooldown_ms = 1;
        settings.limits.max_open_actions = 1000;
        settings.limits.max_actions_per_hour = 1000;
        settings.lease_through_observing = false;
    });
    let service = |(n, pods): (usize, &PodCounts)| {
        let all = pods.ready + pods.missing;
        let facts = ServiceFacts {
            ready: pods.ready,
            total: all,
            desired: all,
            tier: 3,
            namespaces_touched: vec![format!("n{n}")],
            disrupted_by_others: pods.others,
            guard: Guard::Free,
            kept_ready: Some(1),
            ..ServiceFacts::default()
        };
        (service_in_own_namespace(n), facts)
    };
    w.facts.services = fleet.iter().enumerate().map(service).collect();
    w.advance_and_post_facts();
    w
}

fn search_for_exceeded_budget(cases: u32) {
    let config = ProptestConfig {
        cases,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    proptest!(config, |(
        thousandths in 0u32..=250,
        fleet in prop::collection::vec(arbitrary_pod_counts(), 1..60),
        plans in prop::collection::vec(arbitrary_action(), 1..80),
    )| {
        let mut w = world_with_fleet(&fleet, thousandths);
        let mut account = ExpectedBudget { fleet: fleet.clone(), thousandths, proposed: BTreeMap::new(), open: Vec::new() };
        for plan in plans {
            let n = plan.service.index(fleet.len());
            let proposal = build_proposal(&plan, service_in_own_namespace(n), &fleet[n]);
            if !plan.confidence.is_finite() {
                let who = Principal::Agent(proposal.agent);
                prop_assert_eq!(refusal_rules(w.send(&who, propose_command(proposal))), [L::Malformed]);
                continue;
            }
            let (id, ruling) = w.propose(proposal);
            account.proposed.insert(id.clone(), (n, plan.kind));
            account.check_new_permits(&w);
            if ruling != UnsignedDecision::Permitted {
                continue;
            }
            if plan.goes > 0 && w.try_claim(w.claim_request(&id)).is_ok() && plan.goes > 1 {
                w.report(&id, applied_report());
                w.grade(&id, recovered_outcome());
                account.open.retain(|(open, ..)| *open != id);
                w.advance_and_post_facts();
                account.check_new_permits(&w);
            }
        }
    });
}

#[test]
fn no_sequence_of_proposals_exceeds_the_budget() {
    search_for_exceeded_budget(48);
}

#[test]
#[ignore = "needs --thorough"]
fn no_sequence_of_proposals_exceeds_the_budget_in_many_cases() {
    search_for_exceeded_budget(256);
}

#[test]
fn denies_action_that_can_never_fit() {
    for (ready, thousandths) in [(2, 250), (3, 250), (1, 0)] {
        let pods = PodCounts {
            ready,
            missing: 0,
            others: 0,
        };
        let mut w = world_with_fleet(&[pods], thousandths);
        let denied = w.expect_denied(memory_limit_proposal(service_in_own_namespace(0)));
        assert!(denied.contains(&L::FleetBudget), "{ready}: {denied:?}");
    }
}

#[test]
fn rejects_invalid_ratio() {
    let mut w = World::new();
    for ratio in [f64::NAN, f64::INFINITY, -0.1, 0.26, 1.0] {
        let command = w.policy_change(|policy| policy.limits.max_fleet_restart_ratio = ratio);
        // The request does not go through JSON, which cannot represent such numbers.
        let reply = w.send(&human(), command);
        assert!(matches!(reply, Reply::Refused { .. }), "{ratio}");
    }
}
