//! The sequential model of a scope: a lock with increasing tokens, whose lease may expire at any
//! time after its TTL.

use crate::history::{LockRequest, LockResponse, Operation};

/// The current lease on the modelled lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LockHolder {
    /// `None` if the answer with the token was lost.
    pub token: Option<u64>,
    /// The lease may have expired from this time on.
    pub until_us: u64,
}

/// The state of the lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lock {
    /// The highest token known to have been granted.
    pub last: u64,
    pub holder: Option<LockHolder>,
    /// A lower bound for the current time, raised when a lease is seen to have expired. Calls that
    /// ended before it cannot be ordered next.
    pub now_us: u64,
}

impl Lock {
    fn may_expire_before_end_of(self, operation: &Operation) -> bool {
        self.holder.is_none_or(|h| h.until_us <= operation.ended_us)
    }

    fn is_held_with(self, token: u64) -> bool {
        self.holder.is_some_and(|h| h.token == Some(token))
    }

    const fn without_holder(self) -> Self {
        Self {
            holder: None,
            ..self
        }
    }

    /// Returns the lock after its lease, if any, has expired.
    fn after_lease_expiry(self) -> Self {
        Self {
            holder: None,
            now_us: self.now_us.max(self.holder.map_or(0, |h| h.until_us)),
            ..self
        }
    }

    /// Returns the lock after the operation, or `None` if the operation is
    /// impossible in this state.
    #[must_use]
    pub fn apply_operation(self, operation: &Operation) -> Option<Self> {
        if operation.ended_us < self.now_us {
            return None;
        }
        let until_us = operation.holds_until_us;
        match (operation.asked, operation.response) {
            (LockRequest::Take, LockResponse::Leased(token)) => {
                let holder = Some(LockHolder {
                    token: Some(token),
                    until_us,
                });
                (self.may_expire_before_end_of(operation) && token > self.last).then_some(Self {
                    last: token,
                    holder,
                    ..self.after_lease_expiry()
                })
            }
            (LockRequest::Take, LockResponse::Refused) => self.holder.is_some().then_some(self),
            // The client never learned about this lease, so it does not rely on it, and the lease
            // may end at any time. Therefore all unanswered `Take` calls are equivalent.
            (LockRequest::Take, LockResponse::Unknown) => {
                self.may_expire_before_end_of(operation).then_some(Self {
                    holder: Some(LockHolder {
                        token: None,
                        until_us: 0,
                    }),
                    ..self.after_lease_expiry()
                })
            }
            (LockRequest::Renew(token), LockResponse::Leased(same)) => {
                let holder = self.holder.map(|h| LockHolder {
                    until_us: h.until_us.max(until_us),
                    ..h
                });
                (same == token && self.is_held_with(token)).then_some(Self { holder, ..self })
            }
            (LockRequest::Release(token), LockResponse::Done | LockResponse::Unknown) => {
                self.is_held_with(token).then_some(self.without_holder())
            }
            (LockRequest::Renew(token) | LockRequest::Release(token), LockResponse::Refused) => {
                match self.is_held_with(token) {
                    false => Some(self),
                    true => self
                        .may_expire_before_end_of(operation)
                        .then_some(self.after_lease_expiry()),
                }
            }
            (LockRequest::ReadHolder, LockResponse::Seen(None)) => self
                .may_expire_before_end_of(operation)
                .then_some(self.after_lease_expiry()),
            (LockRequest::ReadHolder, LockResponse::Seen(Some(token))) => match self.holder {
                Some(LockHolder {
                    token: None,
                    until_us,
                }) if token > self.last => Some(Self {
                    last: token,
                    holder: Some(LockHolder {
                        token: Some(token),
                        until_us,
                    }),
                    ..self
                }),
                _ => self.is_held_with(token).then_some(self),
            },
            // An unanswered renewal can only extend the lease, so the search can safely omit it.
            (LockRequest::Renew(_), LockResponse::Unknown) => None,
            _ => None,
        }
    }
}
