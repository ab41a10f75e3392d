//! The input and output of the user's Cedar rules for an action. Rules can only forbid: an action
//! that violates a limit is refused even if the rules allow it.

use crate::action::{Action, RemediationKind, Reversibility};
use crate::cause::Cause;
use crate::facts::ServiceFacts;
use crate::ids::{AgentKind, ServiceId};
use crate::limits::{LimitRule, Message, Violation, Wording};
use crate::phase::Phase;
use crate::proposal::Proposal;
use crate::severity::Severity;
use crate::time::{DAY_MS, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum length of the rules for one agent, in bytes.
pub const RULES_BYTES_MAX: usize = 16 << 10;

/// The input of the user's rules. It is stored with the entry, so that it can be replayed against
/// other rules.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RuleQuestion {
    pub agent: AgentKind,
    pub kind: RemediationKind,
    pub service: ServiceId,
    pub cause: Cause,
    /// The more severe of the agent's and the coordinator's assessments.
    pub severity: Severity,
    /// Confidence of the diagnosis, 0..1.
    pub confidence: f64,
    /// The autonomy phase that applies to this action.
    pub phase: Phase,
    /// The agent's own phase, if a cap lowered it to `phase`. Recorded from rule level 8 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncapped_phase: Option<Phase>,
    /// When the action was proposed, on the coordinator's clock.
    pub at: Timestamp,
    /// Pods that the action takes down at once.
    pub cost_pods: u32,
    /// Tier of the service in the observer's last cluster snapshot.
    pub tier: u8,
    /// Pods that are ready.
    pub ready: u32,
    /// Desired number of pods.
    pub desired: u32,
    /// Number of direct and indirect callers of the service.
    pub dependants: u32,
    /// Number of namespaces that a failure of the service affects.
    pub namespaces_touched: u32,
    /// True during a rollout that Picket did not start.
    pub foreign_rollout: bool,
    /// The service's labels under `picket.dev/`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The action's estimated saving, in US dollars a month.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monthly_saving_usd: Option<f64>,
    /// For a general change: the kinds whose fields it touches. The rules must permit each.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub touched_kinds: BTreeSet<RemediationKind>,
    /// For a general change: the question about each other workload that it writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<RuleQuestion>,
}

impl RuleQuestion {
    /// Builds the rule input for a proposal. Without `facts`, the service counts as tier 1 with no
    /// pods.
    #[must_use]
    pub fn for_proposal(
        proposal: &Proposal,
        severity: Severity,
        phase: Phase,
        cost_pods: u32,
        facts: Option<&ServiceFacts>,
        at: Timestamp,
    ) -> Self {
        let Action {
            service,
            remediation,
        } = &proposal.action;
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let mut touched_kinds = proposal.action.ruled_as();
        touched_kinds.remove(&remediation.kind().ruled_as());
        Self {
            agent: proposal.agent,
            kind: remediation.kind(),
            service: service.clone(),
            cause: proposal.cause,
            severity,
            confidence: proposal.confidence,
            phase,
            uncapped_phase: None,
            at,
            cost_pods,
            tier: facts.map_or(1, |f| f.tier),
            ready: facts.map_or(0, |f| f.ready),
            desired: facts.map_or(0, |f| f.desired),
            dependants: facts.map_or(u32::MAX, |f| count(f.dependants.len())),
            namespaces_touched: facts.map_or(u32::MAX, |f| count(f.namespaces_touched.len())),
            foreign_rollout: facts.is_some_and(|f| f.foreign_rollout),
            labels: facts.map(|f| f.labels.clone()).unwrap_or_default(),
            monthly_saving_usd: proposal.monthly_saving_usd,
            touched_kinds,
            others: Vec::new(),
        }
    }

    /// Returns true if the action can be undone.
    #[must_use]
    pub const fn is_reversible(&self) -> bool {
        !matches!(self.kind.reversibility(), Reversibility::None)
    }

    /// Returns the hour of the day, UTC, 0 to 23.
    #[must_use]
    pub const fn hour(&self) -> i64 {
        self.at.0.rem_euclid(DAY_MS) / 3_600_000
    }

    /// Returns the day of the week, UTC, 1 (Monday) to 7.
    #[must_use]
    pub const fn weekday(&self) -> i64 {
        // 1970-01-01 was a Thursday.
        (self.at.0.div_euclid(DAY_MS) + 3).rem_euclid(7) + 1
    }
}

/// The result of evaluating the user's rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RuleAnswer {
    /// Version of the policy that contains the rules.
    pub policy_version: u64,
    /// True if the rules permit the action and no evaluation failed.
    pub allowed: bool,
    /// The rules that decided: those that forbid, or else those that permit; none when no rule
    /// permits.
    pub by: Vec<String>,
    /// Evaluation errors. Any error denies the action.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<String>,
}

impl RuleAnswer {
    /// Returns the refusal as a violation; `None` if the rules allow the action.
    #[must_use]
    pub fn violation(&self) -> Option<Violation> {
        (!self.allowed).then(|| Violation::new(LimitRule::UserPolicy, None, self.message()))
    }

    /// Returns an explanation of why the rules allow or deny the action.
    #[must_use]
    pub fn explanation(&self) -> String {
        self.message().into()
    }

    fn message(&self) -> Message {
        let by = self.by.join(", ");
        match (self.allowed, self.errors.first()) {
            (_, Some(error)) => Wording::Current.rule_failed(error),
            (true, None) => Wording::Current.rules_allow(by),
            (false, None) if self.by.is_empty() => Wording::Current.no_rule_permits(),
            (false, None) => Wording::Current.rules_forbid(by),
        }
    }
}

/// A rule evaluation as recorded in the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Ruled {
    pub question: RuleQuestion,
    /// The version of the policy that was in force.
    pub policy_version: u64,
    /// `None` if the policy has no rules for the agent.
    pub answer: Option<RuleAnswer>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Remediation;

    #[test]
    fn rule_input_computes_hour_and_weekday() {
        let proposal = Proposal {
            id: "p".into(),
            agent: AgentKind::Sre,
            incident: "i".into(),
            cause: Cause::LoadSurge,
            severity: Severity::Three,
            confidence: 0.9,
            services_degraded: 1,
            symptoms: vec![],
            action: Action {
                service: ServiceId::new("east", "shop", "cart"),
                remediation: Remediation::RolloutRestart,
            },
            evidence_echo: Timestamp(0),
            replay: false,
            monthly_saving_usd: None,
            sentence: String::new(),
            model: None,
            approval_reasons: Vec::new(),
            awaits_model: false,
        };
        // 2026-11-28T01:04:03Z, a Saturday.
        let at = Timestamp(1_795_827_843_000);
        let question =
            RuleQuestion::for_proposal(&proposal, Severity::Three, Phase::Assist, 1, None, at);
        assert_eq!(
            (
                question.hour(),
                question.weekday(),
                question.is_reversible()
            ),
            (1, 6, false)
        );
        assert_eq!(
            (question.tier, question.dependants),
            (1, u32::MAX),
            "missing facts count as the worst case"
        );
    }
}
