//! A message that is about no incident or action, and already has its words.

use crate::routing::routes::Event;
use picket_core::ids::EntryId;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum NoticeKind {
    Stop,
    Test,
    /// A suspended playbook.
    Playbook,
    /// The end of a page whose workload the receiver may not know.
    Incident,
}

impl NoticeKind {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Stop => "stop",
            Self::Test => "test",
            Self::Playbook => "playbook",
            Self::Incident => "incident",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The key in the sent log, for example `stop-3`.
    pub id: EntryId,
    pub kind: NoticeKind,
    /// Set if the notice is about a workload.
    pub event: Option<Event>,
    pub title: String,
    pub body: String,
    pub is_over: bool,
}
