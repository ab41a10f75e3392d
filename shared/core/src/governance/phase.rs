//! The autonomy phases of an agent, and the requirements for promotion (docs/concepts/autonomy.md).

use crate::action::{Action, Reversibility};
use crate::episodes::EpisodeGroups;
use crate::ids::{AgentKind, ClusterName};
use crate::limits::{Message, Wording};
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// How much an agent may do by itself.
#[derive(
    Copy,
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// Proposals are recorded and scored, but not carried out.
    #[default]
    Observe,
    /// Every action needs approval.
    Assist,
    /// Actions of severity 3 and 4 run without approval.
    Autonomous,
}

impl Phase {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Observe => "observe",
            Self::Assist => "assist",
            Self::Autonomous => "autonomous",
        }
    }

    /// Returns the next less autonomous phase.
    #[must_use]
    pub const fn lower(self) -> Self {
        match self {
            Self::Observe | Self::Assist => Self::Observe,
            Self::Autonomous => Self::Assist,
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An agent's autonomy phase and track record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PhaseState {
    pub phase: Phase,
    /// When the agent entered this autonomy phase, on the coordinator's clock.
    pub since: Timestamp,
    /// The reason for the last promotion or demotion.
    pub because: String,
    /// True if the phase was granted under the demo CA, without meeting the promotion requirements.
    pub by_fiat: bool,
    /// Number of reviewed incidents in which the agent named a cause.
    pub episodes: u32,
    /// Number of reviewed incidents in which the agent named the correct cause.
    pub correct: u32,
    /// The reviewed diagnoses, grouped by day and cause for computing accuracy bounds.
    #[serde(default)]
    pub groups: EpisodeGroups,
    /// Reviewed incidents in which the agent named no cause.
    pub abstained: u32,
    /// Time of the first review since the track record was last reset.
    pub first_at: Option<Timestamp>,
    /// Time of the latest review.
    pub last_at: Option<Timestamp>,
    /// Number of invariant violations since the track record was last reset.
    pub violations: u32,
    /// Stated probabilities and their outcomes, for calibration.
    #[serde(default)]
    pub reliability: crate::calibration::Reliability,
    /// The clusters in which an admin has granted Assist without a track record.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub assist_in: BTreeMap<ClusterName, AssistGrant>,
    /// The clusters that have a cap. The coordinator fills this in from its status's `fleet`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub capped_in: BTreeMap<ClusterName, Phase>,
    /// The record of the agent's models, once they have one. It decides nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub models: Option<ModelRecord>,
    /// The record of the agent's mitigations, once they have one. It decides nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mitigations: Option<ModelRecord>,
    /// The lowered requirements of the last promotion, if the agent did not meet the mesh's. They
    /// hold until its next promotion, whatever the policy says by then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_under: Option<GateRule>,
}

/// The accuracy record of the proposals whose cause a language model named, or of mitigations.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModelRecord {
    /// Number of reviewed incidents.
    pub episodes: u32,
    /// Number of those in which the proposal was right.
    pub correct: u32,
    /// Number of actions that were graded as regressed.
    pub regressed: u32,
}

impl fmt::Display for ModelRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of {} judged right, {} did harm",
            self.correct, self.episodes, self.regressed
        )
    }
}

impl PhaseState {
    /// Returns the agent's phase in a cluster, before the caps of the policy.
    #[must_use]
    pub fn phase_in(&self, cluster: &ClusterName) -> Phase {
        let cap = self.capped_in.get(cluster).copied();
        self.phase_under_cap(cluster, cap.unwrap_or(Phase::Autonomous))
    }

    /// Like [`Self::phase_in`], with the cluster's cap as an argument. A grant of Assist passes the
    /// cap, because an admin has given it for this very cluster.
    #[must_use]
    pub fn phase_under_cap(&self, cluster: &ClusterName, cap: Phase) -> Phase {
        let capped = self.phase.min(cap);
        if self.assist_in.contains_key(cluster) {
            capped.max(Phase::Assist)
        } else {
            capped
        }
    }

    /// Returns true if the agent is Autonomous only for actions that can be undone.
    #[must_use]
    pub fn is_reversible_only(&self) -> bool {
        self.phase == Phase::Autonomous && self.promoted_under.is_some()
    }

    /// Returns the highest phase in which the agent's last promotion lets it take this action.
    #[must_use]
    pub fn highest_phase_for(&self, action: &Action) -> Phase {
        if self.is_reversible_only() && action.kind().reversibility() == Reversibility::None {
            Phase::Assist
        } else {
            Phase::Autonomous
        }
    }

    /// Returns the agent's phase for an action, before the caps of the policy.
    #[must_use]
    pub fn phase_for(&self, action: &Action) -> Phase {
        let there = self.phase_in(&action.service.cluster);
        there.min(self.highest_phase_for(action))
    }
}

/// The phase and the grants of one agent, which STOP ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HeldAutonomy {
    pub agent: AgentKind,
    /// Observe if only grants are meant.
    pub phase: Phase,
    /// The clusters with a grant of Assist.
    pub assist_in: Vec<ClusterName>,
}

impl HeldAutonomy {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.phase == Phase::Observe && self.assist_in.is_empty()
    }

    /// Returns the descriptions, joined with semicolons.
    #[must_use]
    pub fn list(all: &[Self]) -> String {
        let texts: Vec<String> = all.iter().map(ToString::to_string).collect();
        texts.join("; ")
    }
}

impl fmt::Display for HeldAutonomy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let phase = match self.phase {
            Phase::Observe => None,
            Phase::Assist => Some("phase Assist".to_owned()),
            Phase::Autonomous => Some("phase Autonomous".to_owned()),
        };
        let clusters: Vec<&str> = self.assist_in.iter().map(ClusterName::as_str).collect();
        let grants = match clusters[..] {
            [] => None,
            [only] => Some(format!("grant of Assist in {only}")),
            _ => Some(format!("grants of Assist in {}", clusters.join(", "))),
        };
        let parts: Vec<String> = phase.into_iter().chain(grants).collect();
        write!(f, "{}'s {}", self.agent, parts.join(" and its "))
    }
}

/// An admin's grant of Assist to one agent in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AssistGrant {
    pub by: String,
    /// When it was granted, on the coordinator's clock.
    pub since: Timestamp,
    pub why: String,
}

/// A diagnosis that an operator must judge. It counts as wrong after the deadline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JudgementDue {
    pub incident: crate::ids::IncidentId,
    /// The deadline (coordinator time).
    pub by: Timestamp,
}

/// Requirements for a promotion, from `orchestration.phased_rollout` in the configuration and
/// `agents.NAME.promotion` in the policy.
#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GateRule {
    /// The minimum for the lower confidence bound of the agent's accuracy, 0..1.
    pub accuracy_threshold: f64,
    /// Number of violations of safety invariants that still allows a promotion.
    pub violation_limit: u32,
    /// Minimum number of reviewed diagnoses.
    pub episodes_min: u32,
    /// Minimum number of days between the first and the latest reviewed diagnosis.
    pub days_min: f64,
    /// Minimum share of incidents with a diagnosis, 0..1. It prevents an agent from passing by
    /// abstaining.
    pub coverage_min: f64,
}

impl Default for GateRule {
    fn default() -> Self {
        Self {
            accuracy_threshold: 0.92,
            violation_limit: 0,
            episodes_min: 100,
            days_min: 7.0,
            coverage_min: 0.5,
        }
    }
}

impl GateRule {
    /// Returns true if this asks for less accuracy or for fewer diagnoses.
    #[must_use]
    pub fn is_lower_than(&self, other: &Self) -> bool {
        self.accuracy_threshold < other.accuracy_threshold || self.episodes_min < other.episodes_min
    }
}

/// An agent's progress towards the requirements for promotion.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GateReading {
    /// Share of reviewed diagnoses that were correct; `None` if there are none.
    pub accuracy: Option<f64>,
    /// Lower 95 % bound of the accuracy. It stays valid under repeated evaluation
    /// ([`EpisodeGroups::accuracy_lower_bound`]).
    pub accuracy_low: f64,
    /// Upper confidence bound of the accuracy, with diagnoses treated as independent. Demotions are
    /// based on it.
    pub accuracy_high: f64,
    /// Share of reviewed incidents in which the agent named a cause.
    pub coverage: f64,
    /// Unmet requirements. Empty if the agent can be promoted.
    pub missing: Vec<String>,
    /// The requirements of the agent's next promotion. Nodes of earlier releases do not send them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<GateRule>,
    /// The fewest further correct diagnoses that the promotion needs. Missing if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub right_answers_needed: Option<u32>,
}

/// No team judges more diagnoses than this, so the search ends here.
const RIGHT_ANSWERS_MAX: u32 = 1 << 16;

/// Returns how many more correct diagnoses meet the requirements on their number, the accuracy and
/// the coverage, if each has another cause or day and none is wrong. Today's diagnoses count.
#[must_use]
pub fn right_answers_needed(state: &PhaseState, rule: &GateRule) -> Option<u32> {
    let is_enough = |more: u32| {
        let episodes = state.episodes.saturating_add(more);
        coverage(episodes, state.abstained) >= rule.coverage_min
            && (state.groups.followed_by_correct(more))
                .proves_accuracy_above(rule.accuracy_threshold, ACCURACY_TEST_SIGNIFICANCE_LEVEL)
    };
    let mut low = rule.episodes_min.saturating_sub(state.episodes);
    // Every status computes this, and the minimum is usually enough.
    if is_enough(low) {
        return Some(low);
    }
    // A correct diagnosis never harms, so bisection finds the fewest.
    let mut high = RIGHT_ANSWERS_MAX;
    while low < high {
        let middle = u32::midpoint(low, high);
        if is_enough(middle) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    is_enough(low).then_some(low)
}

fn coverage(episodes: u32, abstained: u32) -> f64 {
    f64::from(episodes) / (f64::from(episodes) + f64::from(abstained)).max(1.0)
}

/// The maximum probability that the accuracy test wrongly promotes or demotes an agent, however
/// often it is evaluated.
pub const ACCURACY_TEST_SIGNIFICANCE_LEVEL: f64 = 0.05;

/// Checks an agent's track record against the requirements for promotion.
#[must_use]
pub fn evaluate_promotion_gate(state: &PhaseState, rule: &GateRule) -> GateReading {
    evaluate_promotion_gate_with_wording(state, rule, Wording::Current).0
}

/// Like [`evaluate_promotion_gate`], but also returns the unmet requirements as messages, for
/// replies that become part of the replicated state.
#[must_use]
pub fn evaluate_promotion_gate_with_wording(
    state: &PhaseState,
    rule: &GateRule,
    wording: Wording,
) -> (GateReading, Vec<Message>) {
    let low = state
        .groups
        .accuracy_lower_bound(ACCURACY_TEST_SIGNIFICANCE_LEVEL);
    // The upper bound treats diagnoses as independent and includes those of the current day, so
    // that demotions come early. A needless demotion only costs time, but a late one does harm.
    let high = EpisodeGroups::from_independent_episodes(
        state.correct,
        state.episodes.saturating_sub(state.correct),
    )
    .accuracy_upper_bound(ACCURACY_TEST_SIGNIFICANCE_LEVEL);
    let coverage = coverage(state.episodes, state.abstained);
    let days = match (state.first_at, state.last_at) {
        (Some(first), Some(last)) => last.since_ms(first) as f64 / 86_400_000.0,
        _ => 0.0,
    };
    let mut missing = Vec::new();
    if state.episodes < rule.episodes_min {
        missing.push(wording.more_episodes(rule.episodes_min - state.episodes));
    }
    if days < rule.days_min {
        missing.push(wording.more_days(rule.days_min - days));
    }
    if !state
        .groups
        .proves_accuracy_above(rule.accuracy_threshold, ACCURACY_TEST_SIGNIFICANCE_LEVEL)
    {
        missing.push(wording.accuracy_unproven(low, rule.accuracy_threshold));
    }
    if coverage < rule.coverage_min {
        missing.push(wording.low_coverage(coverage * 100.0, rule.coverage_min * 100.0));
    }
    if state.violations > rule.violation_limit {
        missing.push(wording.too_many_violations(state.violations, rule.violation_limit));
    }
    let accuracy =
        (state.episodes > 0).then(|| f64::from(state.correct) / f64::from(state.episodes));
    let reading = GateReading {
        accuracy,
        accuracy_low: low,
        accuracy_high: high,
        coverage,
        missing: missing.iter().cloned().map(String::from).collect(),
        rule: Some(*rule),
        right_answers_needed: right_answers_needed(state, rule),
    };
    (reading, missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_the_right_answers_that_are_still_needed() {
        let lowest = GateRule {
            accuracy_threshold: 0.85,
            episodes_min: 20,
            ..GateRule::default()
        };
        for (rule, right, wrong, abstained, needed) in [
            (GateRule::default(), 0, 0, 0, 100),
            (GateRule::default(), 97, 3, 0, 30),
            (lowest, 0, 0, 0, 28),
            (lowest, 10, 1, 0, 32),
            (lowest, 28, 0, 40, 12),
            (lowest, 28, 0, 0, 0),
        ] {
            let mut state = PhaseState {
                episodes: right + wrong,
                correct: right,
                abstained,
                ..PhaseState::default()
            };
            // The last one is today's.
            for n in 0..right + wrong {
                state.groups.record_episode(n.into(), "leak", n < right);
            }
            assert_eq!(right_answers_needed(&state, &rule), Some(needed));
        }
    }

    #[test]
    fn abstaining_too_often_blocks_promotion() {
        let mut state = PhaseState {
            episodes: 200,
            correct: 200,
            groups: EpisodeGroups::from_independent_episodes(200, 0),
            abstained: 400,
            first_at: Some(Timestamp(0)),
            last_at: Some(Timestamp(8 * 86_400_000)),
            ..PhaseState::default()
        };
        let reading = evaluate_promotion_gate(&state, &GateRule::default());
        assert_eq!(reading.missing.len(), 1);
        assert!(reading.missing[0].contains("50 % of incidents (now 33 %)"));
        state.abstained = 0;
        let reading = evaluate_promotion_gate(&state, &GateRule::default());
        assert!(reading.missing.is_empty());
    }
}
