//! Chooses the record in which a verdict counts.

use crate::origin;
use crate::state::State;
use picket_core::origin::TrackRecord;
use picket_core::outcome::Adjudication;
use picket_core::phase::{ModelRecord, PhaseState};

/// A verdict is about the incident's newest proposal, unless the agent has named another cause
/// since.
pub(crate) fn of_verdict(state: &State, verdict: &Adjudication) -> TrackRecord {
    // The ledger may have dropped the entry by now.
    if origin::means_mitigation(state, verdict.agent, verdict.cause()) {
        return TrackRecord::Mitigations;
    }
    let entries = state.entries.values().rev();
    let newest = entries
        .filter(|e| !e.is_undo() && state.is_for_incident(e, verdict.agent, &verdict.incident))
        .find_map(|e| Some((e.view.proposal.cause, origin::rules(state, e).record?)));
    newest
        .filter(|(cause, _)| !verdict.diagnosed || cause.as_str() == verdict.cause())
        .map_or(TrackRecord::Diagnoses, |(_, record)| record)
}

/// Each record counts an episode once a day, so their keys differ.
pub(crate) const fn key_prefix(record: TrackRecord) -> &'static str {
    match record {
        TrackRecord::Diagnoses => "",
        TrackRecord::Models => "model:",
        TrackRecord::Mitigations => "mitigation:",
    }
}

/// Returns the counts of a record that is kept apart from the agent's accuracy.
pub(crate) fn separate_counts(
    record: TrackRecord,
    known: &mut PhaseState,
) -> Option<&mut ModelRecord> {
    match record {
        TrackRecord::Diagnoses => None,
        TrackRecord::Models => Some(known.models.get_or_insert_default()),
        TrackRecord::Mitigations => Some(known.mitigations.get_or_insert_default()),
    }
}
