//! The record of a page that has reached a receiver.

use crate::ids::{AgentKind, EntryId, IncidentId, ServiceId};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A page or a request for approval that one channel of one receiver has accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SentPage {
    pub receiver: String,
    /// Empty in the record with which a notifier marks that its predecessor was interrupted.
    pub channel: String,
    pub is_approval_request: bool,
    /// The workload that the message names to this receiver. A whole cluster has no namespace and
    /// no name, and Picket itself no cluster either.
    pub place: ServiceId,
    pub agent: Option<AgentKind>,
    pub incident: Option<IncidentId>,
    pub entry: Option<EntryId>,
    /// Set if the receiver takes all messages with this key as one.
    pub key: Option<String>,
}

impl SentPage {
    #[must_use]
    pub fn at_page_url(key: String, place: ServiceId) -> Self {
        Self {
            receiver: "default".to_owned(),
            channel: "page_url".to_owned(),
            place,
            key: Some(key),
            ..Self::default()
        }
    }
}

/// The deliveries of one sender form a chain, so that the store notices a lost one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageDelivery {
    /// Identifies one run of a process.
    pub sender: String,
    /// On the mesh's clock. No two deliveries of a sender have the same.
    pub at: Timestamp,
    pub previous_at: Option<Timestamp>,
    pub page: SentPage,
}
