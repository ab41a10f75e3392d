//! Keeps the changes that the observer suspects for an incident.

use super::IncidentCase;
use picket_core::case_decision::CaseDecision;
use picket_core::change::{Suspect, WayBack};
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::revert::Revert;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// Symptoms outlast their cause by up to two reports of metrics. In that time a diagnosis would
/// blame something else.
const RECOVERY_WAIT_MS: i64 = 3 * 60_000;
/// Silence can also mean that the telemetry has stopped, so it delays a page only for this long.
const RESOLUTION_WAIT_MS: i64 = 10 * 60_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct Suspicion {
    /// The last suspects, which the incident keeps after the observer has dropped them.
    pub suspects: Vec<Suspect>,
    /// Identify the change of the first suspect.
    pub changes: BTreeSet<String>,
    /// Set while the observer suspects none of them.
    pub dropped_at: Option<Timestamp>,
    /// Whether the latest diagnosis found no recent symptom.
    pub has_faded: bool,
}

impl IncidentCase {
    /// Records the observer's current suspects. Returns true if the incident's record changes.
    pub(crate) fn record_suspects(&mut self, suspects: Vec<Suspect>, now: Timestamp) -> bool {
        if suspects.is_empty() || self.follow_proven_cause(&suspects, now) {
            self.suspicion.dropped_at.get_or_insert(now);
            return false;
        }
        self.suspicion.dropped_at = None;
        if suspects == self.suspicion.suspects {
            return false;
        }
        self.suspicion.suspects = suspects;
        true
    }

    /// Returns true if these suspects only fit the symptoms that a certain one has left behind.
    fn follow_proven_cause(&self, suspects: &[Suspect], now: Timestamp) -> bool {
        let (known, dropped_at) = (&self.suspicion.suspects, self.suspicion.dropped_at);
        let is_other = |one: &Suspect| known.iter().all(|old| old.change != one.change);
        known.iter().any(|one| one.is_certain)
            && suspects.iter().all(|one| !one.is_certain && is_other(one))
            && dropped_at.is_none_or(|at| now.since_ms(at) < RECOVERY_WAIT_MS)
    }

    /// Returns true for a while after the change that explained the incident was taken back.
    pub(crate) fn awaits_recovery(&self, now: Timestamp) -> bool {
        self.recovery_due_at().is_some_and(|at| now < at)
    }

    pub(super) fn recovery_due_at(&self) -> Option<Timestamp> {
        let (best, dropped_at) = (self.suspicion.suspects.first()?, self.suspicion.dropped_at?);
        // A workload that leaves a plan must not get a rollback for the symptoms that remain.
        (best.way_back != WayBack::OwnRemedy || self.restore_entry().is_some())
            .then(|| dropped_at.plus_ms(RECOVERY_WAIT_MS))
    }

    /// Returns by when the incident should end, if both its suspects and its symptoms have gone.
    pub(super) fn resolution_due_at(&self) -> Option<Timestamp> {
        let Suspicion {
            suspects,
            dropped_at,
            has_faded,
            ..
        } = &self.suspicion;
        let dropped_at = dropped_at.filter(|_| *has_faded && !suspects.is_empty())?;
        Some(dropped_at.plus_ms(RESOLUTION_WAIT_MS))
    }

    /// Returns the decision to show if no repair can last.
    pub(crate) fn repetition(&self) -> Option<CaseDecision> {
        let best = self.suspicion.suspects.first()?;
        let (actor, object) = (best.repeated_by.as_ref()?, &best.change.object);
        (self.is_open() && self.suspicion.dropped_at.is_none()).then(|| {
            CaseDecision::Stopped(format!(
                "{actor} changed {} {} again; correct or stop it first",
                object.kind, object.name
            ))
        })
    }

    pub(crate) fn proposed_revert(&self) -> Option<&Revert> {
        let (_, action) = self.diagnosis.as_ref()?.verdict.remedy()?;
        action.remediation.revert()
    }

    /// Returns the entry that waits for the approval of a revert which is no longer the best one.
    pub(crate) fn outdated_revert(&self) -> Option<&EntryId> {
        let (proposed, best) = (self.proposed_revert()?, self.suspicion.suspects.first()?);
        let is_current = matches!(&best.way_back, WayBack::Revert(revert) if revert == proposed);
        let waits = self.entry_state == Some(EntryState::AwaitingApproval);
        self.entry.as_ref().filter(|_| waits && !is_current)
    }
}
