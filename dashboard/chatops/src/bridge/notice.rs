//! A message that is about no incident or action, and already has its words.

use super::pending::{MessageSubject, QueueItem};
use crate::routing::routes::Event;
use picket_core::ids::EntryId;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum NoticeKind {
    Stop,
    Test,
    /// A language model that fails, or whose spending cap is reached.
    Model,
    /// A suspended playbook.
    Playbook,
    /// The end of a page whose workload the receiver may not know.
    Incident,
    /// It goes to a channel that has failed, until the channel takes it.
    ChannelCheck,
}

impl NoticeKind {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Stop => "stop",
            Self::Test => "test",
            Self::Model => "model",
            Self::Playbook => "playbook",
            Self::Incident => "incident",
            Self::ChannelCheck => "component",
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

impl Notice {
    /// It has the form of a resolution, so it wakes nobody.
    pub(super) fn channel_check() -> QueueItem {
        let notice = Self {
            id: "channel-check".into(),
            kind: NoticeKind::ChannelCheck,
            event: None,
            title: "Picket: this channel works again".to_owned(),
            body: "It has missed a message that is no longer current. The dashboard lists the \
                   recent incidents and actions."
                .to_owned(),
            is_over: true,
        };
        QueueItem {
            subject: MessageSubject::Notice(Box::new(notice)),
            stop_epoch: 0,
            due: None,
        }
    }
}
