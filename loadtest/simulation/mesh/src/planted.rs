//! Faults of roles and ports that are planted to prove that the checks find them. They are
//! implemented in wrappers of this crate, never in production code.

use std::cell::Cell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A write is sent without its fencing token.
    TokenNotStamped,
    /// A write that a read does not show is reported as absent, without a fence.
    AbsenceFromRead,
    /// The target is read again after the claim, and the write uses that version.
    TargetReadAfterClaim,
    /// A resumed claim is written again.
    ResumeWrites,
    /// The observer grades without monitoring.
    MonitorSkipped,
    /// The audit record is written after the claim.
    AuditAfterClaim,
}

thread_local! {
    static PLANTED: Cell<Option<Fault>> = const { Cell::new(None) };
}

/// Plants a fault in this thread, replacing an earlier one. `None` removes it.
pub fn plant(fault: Option<Fault>) {
    PLANTED.set(fault);
}

pub(crate) fn is_planted(fault: Fault) -> bool {
    PLANTED.get() == Some(fault)
}
