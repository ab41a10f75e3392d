//! What a runbook says about a kind of error.

use crate::ids::DocumentId;

/// A party to the call that failed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The application that ran into the error.
    Own,
    /// The one that sent it the request or the message.
    Caller,
    /// The database, broker or service that the application called.
    Dependency,
    /// Another client of that dependency.
    OtherClient,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Step {
    RollBack,
    AddCapacity,
    Restart,
}

/// The texts are single sentences without a full stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorRunbook {
    pub id: DocumentId,
    pub meaning: String,
    /// Where the fault usually lies.
    pub end: End,
    /// True if the error only says that a call failed, so that any other error tells more.
    pub is_vague: bool,
    /// What may help, the most likely first. A rollback needs a recent release.
    pub helps: Vec<(Step, End)>,
    /// Why other steps do not help.
    pub does_not_help: String,
    pub check: String,
}
