//! Selects diagnoses that an operator must judge. A hash of the incident id decides, which prevents
//! cherry-picking. A diagnosis that is not judged in time counts as wrong (docs/concepts/autonomy.md).

use crate::data::phases::PendingJudgement;
use crate::entry::Entry;
use crate::origin;
use crate::state::State;
use picket_core::action::Digest;
use picket_core::ids::{AgentKind, IncidentId};
use picket_core::origin::TrackRecord;
use picket_core::phase::JudgementDue;

/// Number of days that an operator has to judge a diagnosis.
const JUDGEMENT_DEADLINE_DAYS: i64 = 7;
/// Maximum number of diagnoses that wait for a judgement. While it is reached, no further ones are
/// selected.
const PENDING_JUDGEMENTS_MAX: usize = 4096;
/// Maximum number of diagnoses awaiting an operator's verdict that the status lists per agent.
const JUDGEMENTS_SHOWN_MAX: usize = 100;

/// Returns true for one in `one_in` incidents, evenly distributed. The result for an incident never
/// changes.
fn is_sampled(incident: &IncidentId, one_in: u32) -> bool {
    let digest = Digest::of(incident.as_str().as_bytes());
    u32::from_str_radix(&digest.0[..8], 16).is_ok_and(|drawn| drawn % one_in == 0)
}

/// Queues a proposal's diagnosis for judgement, if its incident is in the sample.
pub(crate) fn queue_if_sampled(state: &mut State, entry: &Entry) {
    let proposal = &entry.view.proposal;
    let incident = &proposal.incident;
    // What does not count towards the agent's accuracy needs no verdict.
    if proposal.replay
        || origin::rules(state, entry).record != Some(TrackRecord::Diagnoses)
        || !is_sampled(incident, state.settings.judge_one_in)
        || state.phases.sample.0.len() >= PENDING_JUDGEMENTS_MAX
    {
        return;
    }
    if state
        .phases
        .sample
        .0
        .iter()
        .all(|due| due.incident != *incident)
    {
        let by = state
            .now()
            .plus_ms(JUDGEMENT_DEADLINE_DAYS.saturating_mul(state.settings.episode_ms));
        state.phases.sample.0.push_back(PendingJudgement {
            incident: incident.clone(),
            agent: proposal.agent,
            cause: proposal.cause.to_string(),
            by,
        });
    }
}

/// Removes an incident's diagnosis from those that await an operator's verdict.
pub(crate) fn remove_judged_diagnosis(state: &mut State, incident: &IncidentId) {
    state
        .phases
        .sample
        .0
        .retain(|due| due.incident != *incident);
}

/// Drops an agent's diagnoses that await a verdict, when its accuracy record is reset.
pub(crate) fn clear_unjudged_diagnoses_of_agent(state: &mut State, agent: AgentKind) {
    state.phases.sample.0.retain(|due| due.agent != agent);
}

/// Returns the agent's diagnoses that await an operator's verdict, earliest deadline first.
pub(crate) fn judgements_due(state: &State, agent: AgentKind) -> Vec<JudgementDue> {
    let mine = state
        .phases
        .sample
        .0
        .iter()
        .filter(|due| due.agent == agent)
        .take(JUDGEMENTS_SHOWN_MAX);
    mine.map(|due| JudgementDue {
        incident: due.incident.clone(),
        by: due.by,
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_at_configured_rate() {
        let drawn = (0..10_000)
            .filter(|n| is_sampled(&format!("incident-{n}").into(), 5))
            .count();
        assert!((1_850..2_150).contains(&drawn), "{drawn}");
        assert!(is_sampled(&"any".into(), 1));
    }
}
