//! Compares proposals that Picket did not execute with the changes that operators made instead. The
//! result is evidence for or against the proposal.

use picket_core::coordination::LedgerEntry;
use picket_core::foreign::{self, ForeignEvidence};
use picket_core::ids::{EntryId, ServiceId};
use picket_core::ports::Readings;
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, VecDeque};

/// A change within this time after a proposal counts as a response to the same incident.
const RESPONSE_WINDOW_MS: i64 = 3_600_000;
/// Maximum number of tracked proposals. The oldest are dropped first.
pub(super) const PROPOSALS_MAX: usize = 64;

/// Matches proposals that Picket did not execute with later manual changes to the same service.
#[derive(Debug, Default)]
pub(super) struct ExternalChangeTracker {
    proposals: BTreeMap<EntryId, (Timestamp, LedgerEntry)>,
    read: BTreeMap<ServiceId, (Timestamp, Readings)>,
    found: VecDeque<(EntryId, ForeignEvidence)>,
}

impl ExternalChangeTracker {
    /// Records the latest state of a ledger entry.
    pub fn apply_entry(&mut self, entry: &LedgerEntry) {
        let Some((at, _)) = entry.history.first() else {
            return;
        };
        let done = entry.claim.is_some() || entry.by_others.is_some() || entry.proposal.replay;
        if done || matches!(entry.work, Work::Undo { .. }) {
            self.proposals.remove(&entry.id);
            return;
        }
        self.proposals
            .insert(entry.id.clone(), (*at, entry.clone()));
        if self.proposals.len() > PROPOSALS_MAX
            && let Some(oldest) = self
                .proposals
                .iter()
                .min_by_key(|(_, (at, _))| *at)
                .map(|(id, _)| id.clone())
        {
            self.proposals.remove(&oldest);
        }
    }

    /// Detects manual changes by comparing a service's settings with those of the previous read,
    /// and records whether each change agrees with a tracked proposal. `echo` is the coordinator
    /// time at which the read began.
    pub fn match_manual_changes_to_proposals(
        &mut self,
        service: &ServiceId,
        readings: &Readings,
        echo: Timestamp,
    ) {
        let before = self.read.insert(service.clone(), (echo, readings.clone()));
        let Some((before_at, before)) = before else {
            return;
        };
        for (change, by) in foreign::detect_manual_changes(&before, readings) {
            let of_service = self
                .proposals
                .iter()
                .filter(|(_, (_, entry))| entry.work.action().service == *service);
            // The previous read must not predate the proposal. Otherwise the manual change could
            // have been made before the proposal.
            let of_now = of_service.filter(|(_, (at, _))| {
                before_at >= *at && echo.since_ms(*at) <= RESPONSE_WINDOW_MS
            });
            let judged: Vec<_> = of_now
                .filter_map(|(id, (_, entry))| {
                    let agrees = foreign::change_agrees_with_proposal(
                        &entry.work.action().remediation,
                        &change,
                    )?;
                    Some((
                        id.clone(),
                        ForeignEvidence {
                            agrees,
                            what: change.to_string(),
                            by: by.clone(),
                            at: echo,
                        },
                    ))
                })
                .collect();
            for (id, evidence) in judged {
                self.proposals.remove(&id);
                self.found.push_back((id, evidence));
            }
        }
    }

    /// Returns the oldest evidence that has not been submitted to the coordinator yet.
    pub fn oldest_unsubmitted_evidence(&self) -> Option<&(EntryId, ForeignEvidence)> {
        self.found.front()
    }

    /// Removes the oldest queued evidence, after the caller has submitted it to the coordinator.
    pub fn mark_submitted(&mut self) {
        self.found.pop_front();
    }
}
