//! The errors of all ports.

/// The failure of a port call. Callers handle each variant differently.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PortError {
    /// Try again later, with the same idempotency key.
    #[error("{what} is unavailable: {why}")]
    Unavailable {
        /// The external system.
        what: String,
        why: String,
    },
    /// Back off and retry without dropping data.
    #[error("{what} is full; retry in {retry_after_ms} ms")]
    Full {
        /// The queue or buffer that is full.
        what: String,
        retry_after_ms: u64,
    },
    /// The deadline passed. The call may or may not have taken effect.
    #[error("{what} did not answer within its deadline")]
    Timeout { what: String },
    /// The request is wrong; trying again will not help.
    #[error("{what} refused: {why}")]
    Refused {
        what: String,
        why: String,
        reason: RefusalReason,
    },
    /// The version that the write required no longer exists.
    #[error("{what} has changed since it was read")]
    Conflict { what: String },
    #[error("{what} does not exist")]
    NotFound { what: String },
    /// Stored data is corrupt.
    #[error("{what} is damaged: {why}")]
    Damaged {
        /// The file or record.
        what: String,
        why: String,
    },
}

/// The kind of a refusal. Callers branch on this and never on the message.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum RefusalReason {
    /// The request is invalid, or a rule forbids it.
    Rejected,
    /// The caller's credentials lack a permission. The request itself may be acceptable.
    MissingPermission,
}

impl PortError {
    pub fn refused(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Refused {
            what: what.into(),
            why: why.into(),
            reason: RefusalReason::Rejected,
        }
    }

    pub fn missing_permission(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Refused {
            what: what.into(),
            why: why.into(),
            reason: RefusalReason::MissingPermission,
        }
    }

    /// Returns true if the other side gave no answer.
    #[must_use]
    pub const fn is_outage(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::Timeout { .. })
    }

    #[must_use]
    pub const fn is_missing_permission(&self) -> bool {
        matches!(
            self,
            Self::Refused {
                reason: RefusalReason::MissingPermission,
                ..
            }
        )
    }
}

pub type PortResult<T> = Result<T, PortError>;
