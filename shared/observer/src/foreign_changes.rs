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
/// Teams take days to apply advice on requests, so it has a window and a maximum of its own.
const ADVICE_WINDOW_MS: i64 = 30 * 86_400_000;
const ADVICE_MAX: usize = 1024;

fn is_advice(entry: &LedgerEntry) -> bool {
    !entry.work.action().remediation.request_changes().is_empty()
}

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
        // People can take back the requests that Picket has set.
        let is_applied = entry.claim.is_some() && !is_advice(entry);
        // Merging Picket's own pull request is no independent evidence.
        let done = is_applied
            || entry.pull_request().is_some()
            || entry.by_others.is_some()
            || entry.proposal.is_requested()
            || entry.proposal.replay;
        if done || matches!(entry.work, Work::Undo { .. }) {
            self.proposals.remove(&entry.id);
            return;
        }
        self.proposals
            .insert(entry.id.clone(), (*at, entry.clone()));
        let max = if is_advice(entry) {
            ADVICE_MAX
        } else {
            PROPOSALS_MAX
        };
        let all = self.proposals.iter();
        let alike = all.filter(|(_, (_, other))| is_advice(other) == is_advice(entry));
        if alike.clone().count() > max
            && let Some(oldest) = alike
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
            let of_now = of_service.filter(|(_, (at, entry))| {
                let window_ms = if is_advice(entry) {
                    ADVICE_WINDOW_MS
                } else {
                    RESPONSE_WINDOW_MS
                };
                before_at >= *at && echo.since_ms(*at) <= window_ms
            });
            let judged: Vec<_> = of_now
                .filter_map(|(id, (_, entry))| {
                    let agrees = foreign::change_agrees_with_proposal(
                        &entry.work.action().remediation,
                        &change,
                    )
                    .filter(|agrees| entry.claim.is_none() || !agrees)?;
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

    /// Forgets deleted workloads. One that is created again soon is still compared with its past.
    pub fn forget_deleted(&mut self, echo: Timestamp) {
        self.read
            .retain(|_, (at, _)| echo.since_ms(*at) <= RESPONSE_WINDOW_MS);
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
