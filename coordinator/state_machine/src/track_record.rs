//! Chooses the record in which a proposal or a verdict counts.

use crate::mitigation;
use crate::state::State;
use picket_core::outcome::Adjudication;
use picket_core::phase::{ModelRecord, PhaseState};
use picket_core::proposal::Proposal;

/// Only the agent's own diagnoses earn autonomy and feed its calibration.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(crate) enum TrackRecord {
    Diagnoses,
    Models,
    Mitigations,
}

impl TrackRecord {
    pub(crate) fn of_proposal(state: &State, proposal: &Proposal) -> Self {
        if mitigation::is_mitigation(state, proposal) {
            Self::Mitigations
        } else if proposal.model.is_some() {
            Self::Models
        } else {
            Self::Diagnoses
        }
    }

    /// A verdict is about the incident's newest proposal, unless the agent has named another cause
    /// since.
    pub(crate) fn of_verdict(state: &State, verdict: &Adjudication) -> Self {
        // The ledger may have dropped the entry by now.
        if mitigation::is_meant_by(state, verdict.agent, verdict.cause()) {
            return Self::Mitigations;
        }
        let mut entries = state.entries.values().filter(|e| !e.is_chosen_by_people());
        let newest = entries
            .rfind(|e| !e.is_undo() && state.is_for_incident(e, verdict.agent, &verdict.incident));
        newest
            .map(|e| &e.view.proposal)
            .filter(|proposal| !verdict.diagnosed || proposal.cause.as_str() == verdict.cause())
            .map_or(Self::Diagnoses, |proposal| {
                Self::of_proposal(state, proposal)
            })
    }

    /// Each record counts an episode once a day, so their keys differ.
    pub(crate) const fn key_prefix(self) -> &'static str {
        match self {
            Self::Diagnoses => "",
            Self::Models => "model:",
            Self::Mitigations => "mitigation:",
        }
    }

    /// Returns the counts of a record that is kept apart from the agent's accuracy.
    pub(crate) fn separate_counts(self, known: &mut PhaseState) -> Option<&mut ModelRecord> {
        match self {
            Self::Diagnoses => None,
            Self::Models => Some(known.models.get_or_insert_default()),
            Self::Mitigations => Some(known.mitigations.get_or_insert_default()),
        }
    }
}
