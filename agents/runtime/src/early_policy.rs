//! Checks the limits in the agent, so that it learns early why an action is not allowed. The
//! coordinator decides.

use picket_core::facts::ClusterFacts;
use picket_core::limits::{self, LimitRules, ReservedBudget, RolloutCost, Violation, Wording};
use picket_core::ports::SafetyPolicyEngine;
use picket_core::proposal::Proposal;
use picket_core::time::Timestamp;

/// Checks the safety limits against the cluster state that the agent knows. Unlike the coordinator,
/// it ignores what other actions have reserved.
#[derive(Clone, Debug, Default)]
pub struct AgentPolicyCheck {
    pub rules: LimitRules,
}

impl SafetyPolicyEngine for AgentPolicyCheck {
    fn check(&self, proposal: &Proposal, facts: &ClusterFacts, _now: Timestamp) -> Vec<Violation> {
        let action = &proposal.action;
        let mut broken: Vec<_> = limits::check_confidence(
            &self.rules,
            action.kind(),
            proposal.confidence,
            Wording::Current,
        )
        .into_iter()
        .collect();
        broken.extend(limits::check_target(
            &self.rules,
            facts,
            action,
            RolloutCost::Strategy,
            Wording::Current,
        ));
        if let Some(service) = facts.services.get(&action.service) {
            let cost = limits::cost_pods(RolloutCost::Strategy, action, service);
            broken.extend(limits::check_budget(
                &self.rules,
                facts.fleet_totals(),
                action,
                cost,
                &ReservedBudget::default(),
                Wording::Current,
            ));
        }
        broken
            .into_iter()
            .map(|violation| violation.with_setting_name(action.kind(), Wording::Current))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::action::{Action, Remediation};
    use picket_core::cause::Cause;
    use picket_core::facts::ServiceFacts;
    use picket_core::ids::{AgentKind, ServiceId};
    use picket_core::limits::LimitRule;
    use picket_core::severity::Severity;

    fn violated_rules(service: ServiceId) -> Vec<LimitRule> {
        let deployment = ServiceId::new("east", "shop", "cart");
        let known = ServiceFacts {
            ready: 30,
            total: 30,
            desired: 30,
            tier: 2,
            protected: true,
            ..ServiceFacts::default()
        };
        let facts = ClusterFacts {
            services: [(deployment, known)].into(),
            ..ClusterFacts::default()
        };
        let proposal = Proposal {
            id: "p".into(),
            agent: AgentKind::Sre,
            incident: "i".into(),
            cause: Cause::LoadSurge,
            severity: Severity::Three,
            confidence: 0.95,
            services_degraded: 1,
            symptoms: vec![],
            action: Action {
                service,
                remediation: Remediation::Scale {
                    replicas: 31,
                    from: 30,
                },
            },
            evidence_echo: Timestamp(0),
            replay: false,
            monthly_saving_usd: None,
            sentence: String::new(),
        };
        AgentPolicyCheck::default()
            .check(&proposal, &facts, Timestamp(0))
            .into_iter()
            .map(|v| v.rule)
            .collect()
    }

    #[test]
    fn rejects_protected_service() {
        assert_eq!(
            violated_rules(ServiceId::new("east", "shop", "cart")),
            [LimitRule::Protected]
        );
    }

    #[test]
    fn rejects_other_kind_with_same_name() {
        assert_eq!(
            violated_rules(ServiceId::of_workload("east", "shop", "Job", "cart")),
            [LimitRule::NotAllowed]
        );
    }
}
