//! Bugs that tests insert deliberately to prove that the checks detect them. They are implemented
//! in this crate's wrappers, never in production code.

use std::cell::Cell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A write is sent without its fencing token.
    TokenNotStamped,
    /// The actuator reports that a write had no effect because a read does not show it. It does not
    /// first raise the fencing token, so the write can still arrive.
    AbsenceFromRead,
    /// The target is read again after the claim, and the write uses that version.
    TargetReadAfterClaim,
    /// An actuator that resumes an unfinished claim repeats the write.
    ResumeWrites,
    /// The observer grades an action without waiting for the monitoring window.
    MonitorSkipped,
    /// The audit record is written after the claim.
    AuditAfterClaim,
    /// A replica of an agent does not name its lease, so the coordinator cannot fence it.
    LeaseNotNamed,
    /// A creation escapes the fence, as one without its token would if no policy demanded that.
    CreationUnfenced,
    /// The actuator does not wait for the creations that the server admitted before their fence.
    CreationNotDrained,
    /// A deletion requires neither the UID nor the version.
    DeletionUnconditional,
    /// The undo of a creation takes any object with the action's id for the created one.
    UidIgnored,
    /// A step's receipt has the value that the step wrote.
    HiddenValueInReceipt,
}

thread_local! {
    static PLANTED: Cell<Option<Fault>> = const { Cell::new(None) };
}

/// Enables a deliberate bug in this thread, replacing an earlier one. `None` disables it.
pub fn plant(fault: Option<Fault>) {
    PLANTED.set(fault);
}

pub(crate) fn is_planted(fault: Fault) -> bool {
    PLANTED.get() == Some(fault)
}
