//! Checks the user's rules in the agent, so that it learns early why an action is not allowed. The
//! coordinator checks them again and makes the final decision.

use crate::RuleSet;
use picket_core::facts::ClusterFacts;
use picket_core::ids::AgentKind;
use picket_core::limits::{RolloutCost, Violation, cost_pods};
use picket_core::phase::{Phase, PhaseState};
use picket_core::policy::{PhaseCap, Policy};
use picket_core::ports::SafetyPolicyEngine;
use picket_core::proposal::Proposal;
use picket_core::rules::RuleQuestion;
use picket_core::time::Timestamp;
use std::sync::{Arc, Mutex, PoisonError};

/// The agent's local copy of the user's Cedar rules.
#[derive(Default)]
struct CachedRules {
    version: Option<u64>,
    phase: PhaseState,
    caps: Vec<PhaseCap>,
    rules: Option<Arc<RuleSet>>,
}

/// A policy that checks the hard limits first and, if they allow the proposal, the user's rules.
/// Clones share the same rules.
#[derive(Clone)]
pub struct AgentSideRuleCheck<P> {
    limits: P,
    cached: Arc<Mutex<CachedRules>>,
}

impl<P> AgentSideRuleCheck<P> {
    /// Starts without rules. Until [`Self::update`] is called, only the hard
    /// limits are checked here.
    pub fn new(limits: P) -> Self {
        Self {
            limits,
            cached: Arc::default(),
        }
    }

    /// Stores the agent's Cedar rules from the current policy, and its autonomy phase. If the rules
    /// cannot be parsed, only the coordinator checks them.
    pub fn update(&self, agent: AgentKind, policy: &Policy, phase: PhaseState) {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if cached.version != Some(policy.version) {
            cached.rules = policy
                .rules
                .get(&agent)
                .and_then(|text| RuleSet::parse(text, policy.version).ok())
                .map(Arc::new);
            cached.caps.clone_from(&policy.caps);
        }
        (cached.version, cached.phase) = (Some(policy.version), phase);
    }
}

impl<P: SafetyPolicyEngine> SafetyPolicyEngine for AgentSideRuleCheck<P> {
    fn check(&self, proposal: &Proposal, facts: &ClusterFacts, now: Timestamp) -> Vec<Violation> {
        let broken = self.limits.check(proposal, facts, now);
        let (rules, phase) = {
            let cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
            let own = cached.phase.phase_for(&proposal.action);
            let caps = cached.caps.iter();
            let phase = caps
                .filter(|cap| cap.covers(proposal.agent, &proposal.action))
                .fold(own, |phase, cap| Phase::min(phase, cap.at_most));
            (cached.rules.clone(), phase)
        };
        let Some(rules) = rules.filter(|_| broken.is_empty()) else {
            return broken;
        };
        let service = facts.services.get(&proposal.action.service);
        let cost = service.map_or(0, |service| {
            cost_pods(RolloutCost::Strategy, &proposal.action, service)
        });
        rules
            .evaluate(&RuleQuestion::for_proposal(
                proposal,
                proposal.policy_severity(proposal.severity),
                phase,
                cost,
                service,
                now,
            ))
            .violation()
            .into_iter()
            .collect()
    }
}
