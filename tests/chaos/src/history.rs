//! The calls of all clients with their answers and times, for one scope at a time.

/// What a client requested for a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockRequest {
    /// Acquires the lease, either immediately or through the queue.
    Take,
    /// Renews the lease with this token.
    Renew(u64),
    /// Releases the lease with this token.
    Release(u64),
    /// Reads the current holder.
    ReadHolder,
}

/// The coordinator's response to a `LockRequest`. A lease is identified by its fencing token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockResponse {
    /// The lease was granted or renewed.
    Leased(u64),
    Done,
    /// For `Take`: another lease is active. For the other requests: the caller does not
    /// hold the lease (any more).
    Refused,
    /// The token of the active lease, or `None` if there is none.
    Seen(Option<u64>),
    /// There was no answer. The request may have been applied, may be applied later, or never.
    Unknown,
}

/// One client call on one scope, with its response and its start and end times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    pub client: u32,
    pub asked: LockRequest,
    pub response: LockResponse,
    /// When the request was first sent.
    pub began_us: u64,
    /// When the answer arrived; `u64::MAX` if there was none.
    pub ended_us: u64,
    /// The lease granted or renewed by this call is valid at least until this time.
    pub holds_until_us: u64,
}

impl Operation {
    /// Returns true if there was an answer.
    #[must_use]
    pub const fn is_answered(&self) -> bool {
        !matches!(self.response, LockResponse::Unknown)
    }
}
