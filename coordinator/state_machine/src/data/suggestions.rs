//! What the coordinator remembers of suggestions, beyond their entries.

use picket_core::ids::ServiceId;
use picket_core::suggested::Suggestions;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SuggestionRecords {
    /// Its `are_allowed` is unused, because the settings have the switch.
    pub view: Suggestions,
    /// The suggestions of the last hour, each with its owner.
    pub recent: Vec<(Timestamp, String)>,
    /// By owner, since an admin last resumed them.
    pub denials: BTreeMap<String, u32>,
    /// The amounts that suggestions have raised in the last day.
    pub raised: Vec<RaisedAmount>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RaisedAmount {
    pub at: Timestamp,
    pub service: ServiceId,
    /// Such as `replicas`.
    pub what: String,
    pub from: u64,
}

impl SuggestionRecords {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
