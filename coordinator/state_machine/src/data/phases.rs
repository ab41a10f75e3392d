//! The autonomy phase of each agent, and the diagnoses that an operator has yet to mark as correct
//! or wrong.

use picket_core::action::Digest;
use picket_core::ids::{AgentKind, ClusterName, EntryId, IncidentId, ServiceId};
use picket_core::limits::Message;
use picket_core::phase::{AssistGrant, GateRule, Phase, PhaseState};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The autonomy phase of each agent, and the judged incidents ("episodes") of the last day.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct AgentPhases {
    pub by_agent: BTreeMap<AgentKind, PhaseState>,
    /// When each incident was added to an agent's accuracy record, keyed by `agent/episode`.
    pub episodes: BTreeMap<String, Timestamp>,
    /// Randomly sampled diagnoses that an operator must mark as correct or wrong.
    #[serde(default)]
    pub sample: PendingJudgements,
    /// Ordered by deadline.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub watched: VecDeque<WatchedSaving>,
    /// What the last STOP took, until it is restored. Recorded from rule level 17 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken: Option<TakenByStop>,
    /// The first verdict on each incident, the oldest first. Recorded from rule level 30 on.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub verdicts: VecDeque<FirstVerdict>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FirstVerdict {
    /// The digest of the incident's id, whose length a verdict does not limit.
    pub incident: Digest,
    pub agent: AgentKind,
    pub episode: String,
    pub correct: bool,
    pub by: String,
    pub at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TakenByStop {
    /// Only the agents that had a phase or a grant.
    pub from: BTreeMap<AgentKind, TakenAutonomy>,
    /// The first event since that rules out restoring it.
    pub barred: Option<Message>,
}

/// The fields of a [`PhaseState`] that say what an agent may do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TakenAutonomy {
    pub phase: Phase,
    pub by_fiat: bool,
    pub promoted_under: Option<GateRule>,
    pub assist_in: BTreeMap<ClusterName, AssistGrant>,
}

/// Lowered requests that count in the agent's accuracy record at the time `by`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WatchedSaving {
    pub entry: EntryId,
    pub incident: IncidentId,
    pub agent: AgentKind,
    pub service: ServiceId,
    pub has_failed: bool,
    pub by: Timestamp,
}

impl AgentPhases {
    /// Returns the autonomy phase of an agent. Agents start in Observe.
    pub(crate) fn phase_of(&self, agent: AgentKind) -> Phase {
        self.by_agent
            .get(&agent)
            .map_or(Phase::Observe, |s| s.phase)
    }

    /// Returns true if this phase lets the agent do more. An agent whose autonomy covers only
    /// reversible actions can be promoted to Autonomous once more.
    pub(crate) fn is_promotion(&self, agent: AgentKind, to: Phase) -> bool {
        let known = self.by_agent.get(&agent);
        to > self.phase_of(agent)
            || (to == Phase::Autonomous && known.is_some_and(PhaseState::is_reversible_only))
    }

    pub(crate) fn state_of(&self, agent: AgentKind) -> PhaseState {
        self.by_agent.get(&agent).cloned().unwrap_or_default()
    }

    /// Returns an agent's autonomy phase and accuracy record, including the days that have ended by
    /// `now`.
    pub(crate) fn state_at(&self, agent: AgentKind, now: Timestamp, day_ms: i64) -> PhaseState {
        let mut known = self.state_of(agent);
        known.groups.end_days_before(day_number(now, day_ms));
        known
    }

    /// Forgets the incidents that were added to an accuracy record more than `episode_ms` ago, so
    /// that they can count again.
    pub(crate) fn prune(&mut self, now: Timestamp, episode_ms: i64) {
        self.episodes.retain(|_, at| now.since_ms(*at) < episode_ms);
    }
}

/// Returns the number of whole days since the Unix epoch. Judged incidents are grouped by day, and
/// each counts at most once a day.
pub(crate) const fn day_number(now: Timestamp, day_ms: i64) -> i64 {
    now.0.div_euclid(day_ms)
}

/// Diagnoses that an operator must mark as correct or wrong. They are ordered by deadline, so each
/// command only has to check whether the first is overdue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PendingJudgements(pub VecDeque<PendingJudgement>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingJudgement {
    pub incident: IncidentId,
    pub agent: AgentKind,
    pub cause: String,
    pub by: Timestamp,
}
