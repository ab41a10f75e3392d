//! Faults that tests inject ("plant") into this crate, to prove that the simulation finds them.
//! Without the feature `planted-faults`, `is_planted` is false at compile time.

use std::cell::Cell;

/// A deliberate bug that a test can enable. At most one is enabled at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Acknowledges a vote before it is on disk.
    VoteNotSynced,
    /// Acknowledges entries before they are on disk.
    AcknowledgedBeforeSync,
    /// Ignores the checksum of records.
    TornTailAccepted,
    /// Removes entries that conflict with the leader's from memory, but not from disk.
    ConflictKeptOnDisk,
    /// Purges the log before the snapshot that replaces it is durable.
    SnapshotNotSynced,
    /// Leaves the cached answers, which deduplicate retried requests, out of snapshots.
    SnapshotWithoutAnswers,
    /// Serves reads from the current state without confirming the leader.
    ReadWithoutQuorum,
    /// Confirms the log index of a read, but does not wait until it is applied.
    ReadBeforeApplied,
    /// Answers before a quorum has the command.
    AnsweredBeforeCommit,
    /// Issues fencing tokens from a local counter.
    TokenFromLocalCounter,
    /// Forwards a command with another request id.
    ForwardedUnderNewId,
    /// Does not rewrite the last log file on start, although its content may be only in the page
    /// cache.
    LastFileTrusted,
    /// Writes the last committed log id (the commit hint) even after a log write has failed.
    HintAfterFailure,
}

impl Fault {
    pub const ALL: [Self; 13] = [
        Self::VoteNotSynced,
        Self::AcknowledgedBeforeSync,
        Self::TornTailAccepted,
        Self::ConflictKeptOnDisk,
        Self::SnapshotNotSynced,
        Self::SnapshotWithoutAnswers,
        Self::ReadWithoutQuorum,
        Self::ReadBeforeApplied,
        Self::AnsweredBeforeCommit,
        Self::TokenFromLocalCounter,
        Self::ForwardedUnderNewId,
        Self::LastFileTrusted,
        Self::HintAfterFailure,
    ];
}

thread_local! {
    static PLANTED_FAULT: Cell<Option<Fault>> = const { Cell::new(None) };
    static LOCAL_COUNTER: Cell<u64> = const { Cell::new(0) };
}

/// Enables a fault on this thread. `None` disables the current one.
#[cfg(feature = "planted-faults")]
pub fn plant(fault: Option<Fault>) {
    PLANTED_FAULT.set(fault);
    LOCAL_COUNTER.set(0);
}

#[must_use]
#[inline]
pub fn is_planted(fault: Fault) -> bool {
    cfg!(feature = "planted-faults") && PLANTED_FAULT.get() == Some(fault)
}

/// Returns the next number of a counter that is not replicated.
#[must_use]
pub fn next_unreplicated_counter_value() -> u64 {
    LOCAL_COUNTER.set(LOCAL_COUNTER.get() + 1);
    LOCAL_COUNTER.get()
}
