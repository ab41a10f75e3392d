//! Bugs that tests insert deliberately to prove that the checks detect them. They are implemented
//! in this crate's wrappers, never in production code.

use std::cell::Cell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A write is sent without its fencing token.
    TokenNotStamped,
    /// The actuator reports that a write did not happen because a read does not show it, without
    /// first fencing the write off.
    AbsenceFromRead,
    /// The target is read again after the claim, and the write uses that version.
    TargetReadAfterClaim,
    /// An actuator that resumes an unfinished claim repeats the write.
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
