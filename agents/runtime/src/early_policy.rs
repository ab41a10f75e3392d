//! Checks the limits in the agent, so that it learns early why an action is not allowed. The
//! coordinator decides.

use picket_core::facts::ClusterFacts;
use picket_core::limits::{self, LimitRules, ReservedBudget, RolloutCost, Violation, Wording};
use picket_core::ports::SafetyPolicyEngine;
use picket_core::proposal::Proposal;
use picket_core::time::Timestamp;

/// Checks the safety limits against the cluster state that the agent knows. It reports only what
/// the coordinator would deny, not what it would queue or leave to an approver.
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
        let known = facts.services.get(&action.service);
        let cost = known.map_or(0, |known| {
            limits::cost_pods(RolloutCost::Strategy, action, known)
        });
        if !limits::can_ever_fit(&self.rules, facts, action, cost) {
            let none = ReservedBudget::default();
            broken.extend(limits::check_share(&self.rules, facts, action, cost, &none));
        }
        let is_mitigation = !proposal.origin().names_cause();
        broken
            .into_iter()
            .filter(|violation| {
                !limits::is_left_to_approver(violation.rule, proposal, is_mitigation, known)
            })
            .map(|violation| violation.with_setting_name(action.kind(), Wording::Current))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{proposal, shop};
    use picket_core::action::Remediation;
    use picket_core::facts::ServiceFacts;
    use picket_core::ids::ServiceId;
    use picket_core::limits::LimitRule;
    use picket_core::mitigation::MITIGATION;
    use picket_core::severity::Severity;

    fn violated_rules(edit: impl FnOnce(&mut Proposal, &mut ServiceFacts)) -> Vec<LimitRule> {
        let mut known = ServiceFacts {
            ready: 30,
            total: 30,
            desired: 30,
            tier: 2,
            ..ServiceFacts::default()
        };
        let broken = ServiceFacts {
            desired: 5,
            disrupted_by_others: 5,
            ..ServiceFacts::default()
        };
        let mut proposal = proposal("i");
        proposal.symptoms.clear();
        proposal.action.remediation = Remediation::Scale {
            replicas: 31,
            from: 30,
        };
        edit(&mut proposal, &mut known);
        let facts = ClusterFacts {
            services: [
                (shop("cart"), known),
                (ServiceId::new("east", "lab", "old"), broken),
            ]
            .into(),
            ..ClusterFacts::default()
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
            violated_rules(|_, known| known.protected = true),
            [LimitRule::Protected]
        );
    }

    #[test]
    fn leaves_low_confidence_of_a_mitigation_to_the_approver() {
        let rules = violated_rules(|proposal, known| {
            (proposal.cause, proposal.confidence) = (MITIGATION, 0.3);
            known.protected = true;
        });
        assert_eq!(rules, [LimitRule::Protected]);
    }

    #[test]
    fn rejects_other_kind_with_same_name() {
        assert_eq!(
            violated_rules(|proposal, _| proposal.action.service =
                ServiceId::of_workload("east", "shop", "Job", "cart")),
            [LimitRule::NotAllowed]
        );
    }

    #[test]
    fn rejects_only_what_can_neither_wait_nor_be_approved() {
        for (kept_ready, severity, expected) in [
            (27, Severity::Two, vec![]),
            (26, Severity::Two, vec![LimitRule::FleetBudget]),
            (27, Severity::Three, vec![LimitRule::Confidence]),
        ] {
            let rules = violated_rules(|proposal, known| {
                proposal.action.remediation = Remediation::RolloutRestart;
                (proposal.severity, proposal.confidence) = (severity, 0.61);
                known.kept_ready = Some(kept_ready);
            });
            assert_eq!(rules, expected);
        }
    }
}
