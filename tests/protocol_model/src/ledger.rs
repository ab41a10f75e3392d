//! The ledger's transition table, written from docs/internals/protocol.md, "Ledger", and not copied
//! from the code that it checks.

/// The state of an entry.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "docs/internals/protocol.md names them")]
pub enum EntryState {
    Denied,
    Shadowed,
    Queued,
    AwaitingApproval,
    Approved,
    Permitted,
    Claimed,
    Observing,
    Inconclusive,
    Undoing,
    Indeterminate,
    UndoFailed,
    Settled,
    Failed,
    RolledBack,
    Expired,
    Cancelled,
}

impl EntryState {
    /// Returns true if the entry is not claimed but may still be.
    #[must_use]
    pub const fn is_before_claim(self) -> bool {
        matches!(
            self,
            Self::Queued | Self::AwaitingApproval | Self::Approved | Self::Permitted
        )
    }

    /// Returns true if the entry was claimed and its outcome is unknown.
    #[must_use]
    pub const fn is_unresolved(self) -> bool {
        matches!(
            self,
            Self::Claimed | Self::Indeterminate | Self::Undoing | Self::UndoFailed
        )
    }

    /// Returns true for a final state.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        matches!(
            self,
            Self::Denied
                | Self::Shadowed
                | Self::Settled
                | Self::Failed
                | Self::RolledBack
                | Self::Expired
                | Self::Cancelled
        )
    }

    /// Returns true if the entry reserves disruption budget.
    #[must_use]
    pub const fn holds_budget_reservation(self) -> bool {
        self.is_unresolved() || matches!(self, Self::Permitted | Self::Observing)
    }
}

/// An event that changes an entry's state.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "each names a row of the table")]
pub enum Event {
    Permit,
    Queue,
    Deny,
    Approve,
    NeedApproval,
    Expire,
    Cancel,
    Claim,
    Applied,
    Absent,
    CannotTell,
    PartlyLanded,
    Graded,
    Inconclusive,
    BeginUndo,
    ChildApplied,
    ChildEnded,
    ResolveSettled,
    ResolveFailed,
}

/// Returns the state after `event`, or `None` if the table has no such row.
#[must_use]
pub const fn state_after(from: EntryState, event: Event) -> Option<EntryState> {
    Some(match event {
        Event::Permit if matches!(from, EntryState::Queued | EntryState::Approved) => {
            EntryState::Permitted
        }
        Event::Queue if matches!(from, EntryState::Approved) => EntryState::Queued,
        Event::Deny
            if matches!(
                from,
                EntryState::Queued | EntryState::AwaitingApproval | EntryState::Approved
            ) =>
        {
            EntryState::Denied
        }
        Event::Approve if matches!(from, EntryState::AwaitingApproval) => EntryState::Approved,
        Event::NeedApproval if matches!(from, EntryState::Queued) => EntryState::AwaitingApproval,
        Event::Expire if from.is_before_claim() => EntryState::Expired,
        Event::Cancel if from.is_before_claim() => EntryState::Cancelled,
        Event::Claim if matches!(from, EntryState::Permitted) => EntryState::Claimed,
        Event::Applied if matches!(from, EntryState::Claimed) => EntryState::Observing,
        Event::Absent if matches!(from, EntryState::Claimed) => EntryState::Failed,
        Event::CannotTell if matches!(from, EntryState::Claimed) => EntryState::Indeterminate,
        Event::PartlyLanded if matches!(from, EntryState::Claimed) => EntryState::Undoing,
        Event::Graded if matches!(from, EntryState::Observing) => EntryState::Settled,
        Event::Inconclusive if matches!(from, EntryState::Observing) => EntryState::Inconclusive,
        Event::BeginUndo
            if matches!(
                from,
                EntryState::Observing
                    | EntryState::Inconclusive
                    | EntryState::Indeterminate
                    | EntryState::UndoFailed
            ) =>
        {
            EntryState::Undoing
        }
        Event::ChildApplied if matches!(from, EntryState::Undoing) => EntryState::RolledBack,
        Event::ChildEnded if matches!(from, EntryState::Undoing) => EntryState::UndoFailed,
        Event::ResolveSettled
            if matches!(from, EntryState::Indeterminate | EntryState::UndoFailed) =>
        {
            EntryState::Settled
        }
        Event::ResolveFailed
            if matches!(from, EntryState::Indeterminate | EntryState::UndoFailed) =>
        {
            EntryState::Failed
        }
        _ => return None,
    })
}
