//! Cleans up what `prepare` created, such as a pull request, when its action is cancelled.

use super::Actuator;
use picket_core::action::Digest;
use picket_core::coordination::{CoordinatorStatus, LedgerEntry};
use picket_core::ledger::EntryState;
use picket_core::ports::{
    AuditLog, Coordinator, Journal, OuterLock, PortError, RemediationExecutor,
};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use std::collections::VecDeque;

/// Maximum number of prepared actions to track for cleanup. Far fewer actions can be open at once.
const TRACKED_PREPARED_ACTIONS_MAX: usize = 64;
/// Maximum number of cleanup attempts. After that, an operator must clean up.
const CLEANUP_ATTEMPTS_MAX: u32 = 10;
/// Pause after a failure, so that an unavailable server does not slow down every step.
const RETRY_DELAY_MS: i64 = 30_000;

/// Tracks prepared actions whose leftovers, such as a pull request, must be removed if they are
/// cancelled. The key is the action's digest, because a new proposal of the same action reuses the
/// leftovers.
#[derive(Debug, Default)]
pub(super) struct CleanupQueue {
    /// Actions that were prepared but not claimed, oldest first.
    prepared: VecDeque<(Digest, Work)>,
    /// Cancelled during this step. Cleanup waits for the next step, because this step's coordinator
    /// status may predate a STOP.
    newly_cancelled: Vec<(Digest, Work)>,
    due: VecDeque<(Digest, Work, u32)>,
    not_before: Option<Timestamp>,
}

impl CleanupQueue {
    /// Records that `prepare` is about to run for this action, and cancels any pending cleanup of
    /// it.
    pub(super) fn track(&mut self, digest: &Digest, work: &Work) {
        self.untrack(digest);
        self.newly_cancelled.retain(|(known, _)| known != digest);
        self.due.retain(|(known, ..)| known != digest);
        if self.prepared.len() >= TRACKED_PREPARED_ACTIONS_MAX {
            self.prepared.pop_front();
        }
        self.prepared.push_back((digest.clone(), work.clone()));
    }

    /// Stops tracking an action, because it was claimed and needs what `prepare` created.
    pub(super) fn untrack(&mut self, digest: &Digest) {
        self.prepared.retain(|(known, _)| known != digest);
    }

    fn mark_cancelled(&mut self, digest: &Digest) {
        if let Some(at) = self.prepared.iter().position(|(known, _)| known == digest) {
            self.newly_cancelled.extend(self.prepared.remove(at));
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.newly_cancelled.is_empty() && self.due.is_empty()
    }

    /// Makes the actions that were cancelled during the previous step due for cleanup.
    pub(super) fn begin_step(&mut self) {
        self.due.extend(
            self.newly_cancelled
                .drain(..)
                .map(|(digest, work)| (digest, work, 0)),
        );
    }
}

impl<C: Coordinator, X: RemediationExecutor, A: AuditLog, J: Journal, L: OuterLock>
    Actuator<C, X, A, J, L>
{
    /// Schedules the cleanup of a cancelled entry. Expired entries need none, because the agent
    /// proposes them again while the incident lasts.
    pub(super) fn schedule_cleanup(&mut self, entry: &LedgerEntry) {
        let is_wanted = self
            .permits
            .values()
            .any(|pending| pending.permit.body.digest == entry.digest);
        if entry.state == EntryState::Cancelled && !is_wanted {
            self.cleanup.mark_cancelled(&entry.digest);
        }
    }

    /// Removes what `prepare` created for one cancelled action, unless a STOP is waiting for
    /// fences. Failures are retried or logged, and never fail the step.
    pub(super) async fn clean_up_one_cancelled_action(
        &mut self,
        status: &CoordinatorStatus,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) {
        let waits = status.stop.fences_missing.contains(&self.settings.cluster)
            || self
                .cleanup
                .not_before
                // A longer wait means that the clock has gone back.
                .is_some_and(|at| (1..=RETRY_DELAY_MS).contains(&at.since_ms(clock())));
        if waits {
            return;
        }
        let Some((digest, work, tries)) = self.cleanup.due.pop_front() else {
            return;
        };
        match self.ports.executor.abandon(&work).await {
            Ok(()) => self.cleanup.not_before = None,
            Err(PortError::Unavailable { .. } | PortError::Timeout { .. })
                if tries + 1 < CLEANUP_ATTEMPTS_MAX =>
            {
                self.cleanup.not_before = Some(clock().plus_ms(RETRY_DELAY_MS));
                self.cleanup.due.push_back((digest, work, tries + 1));
            }
            Err(error) => {
                tracing::warn!(%error, %digest, "failed to clean up after a cancelled action; close its pull request manually");
            }
        }
    }
}
