//! Follows the ledger's changes in order, across restarts and changes of leader.

use picket_core::coordination::LedgerChange;
use picket_core::ports::{Coordinator, PortError, PortResult};
use std::collections::VecDeque;
use std::time::Duration;

/// How long a node may hold a watch request open while nothing changes.
const LONG_POLL_TIMEOUT_MS: u64 = 20_000;
/// Pause after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// What [`LedgerWatch::next`] returns: a ledger change, or a notice that changes were missed.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchEvent {
    /// The next change. Revisions are consecutive, apart from changes that the caller's role hides.
    Change(Box<LedgerChange>),
    /// Earlier changes are no longer stored. Read the whole ledger *now*. The watch continues after
    /// `revision`, so it may repeat changes that the ledger already contains.
    Compacted {
        /// The watch continues after this revision.
        revision: u64,
    },
}

/// A watch of the ledger. It can be resumed from any stored revision.
#[derive(Debug)]
pub struct LedgerWatch<C> {
    coordinator: C,
    revision: u64,
    pending: VecDeque<LedgerChange>,
    failing: bool,
}

impl<C: Coordinator> LedgerWatch<C> {
    /// Creates a watch that returns the changes after `revision`; 0 is the beginning of the ledger.
    pub const fn after(coordinator: C, revision: u64) -> Self {
        Self {
            coordinator,
            revision,
            pending: VecDeque::new(),
            failing: false,
        }
    }

    /// Returns the revision of the last event, from which a new watch can resume.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Waits for the next event, also while there is no leader. Dropping the future loses no event.
    ///
    /// # Errors
    /// Returns only errors that a retry cannot fix: the coordinator refuses the caller, or the
    /// revisions do not rise (`Damaged`).
    pub async fn next(&mut self) -> PortResult<WatchEvent> {
        loop {
            if let Some(change) = self.pending.pop_front() {
                if change.revision <= self.revision {
                    let why = format!("revision {} follows {}", change.revision, self.revision);
                    self.pending.clear();
                    return Err(PortError::Damaged {
                        what: "the ledger's watch".to_owned(),
                        why,
                    });
                }
                self.revision = change.revision;
                return Ok(WatchEvent::Change(Box::new(change)));
            }
            match self
                .coordinator
                .watch(self.revision, LONG_POLL_TIMEOUT_MS)
                .await
            {
                Ok(page) if page.compacted => {
                    self.failing = false;
                    self.revision = page.revision;
                    return Ok(WatchEvent::Compacted {
                        revision: page.revision,
                    });
                }
                Ok(page) => {
                    self.failing = false;
                    if page.changes.is_empty() {
                        // The coordinator may have skipped changes that the caller may not see.
                        self.revision = self.revision.max(page.revision);
                    }
                    self.pending = page.changes.into();
                }
                Err(
                    error @ (PortError::Unavailable { .. }
                    | PortError::Timeout { .. }
                    | PortError::Full { .. }),
                ) => {
                    if !std::mem::replace(&mut self.failing, true) {
                        tracing::warn!(%error, revision = self.revision, "the ledger watch was interrupted; resuming from the last revision");
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
