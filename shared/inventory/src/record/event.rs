//! Warning events of the cluster's components.

use super::Record;
use crate::fields::{count, owned, text, time};
use picket_core::time::Timestamp;
use serde_json::Value;

#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub kind: String,
    pub name: String,
    pub reason: String,
    pub message: String,
    pub times: u32,
    pub at: Timestamp,
}

impl Record for Event {
    fn read(object: &Value) -> Self {
        let last = [
            "/series/lastObservedTime",
            "/lastTimestamp",
            "/eventTime",
            "/metadata/creationTimestamp",
        ];
        Self {
            kind: owned(object, "/involvedObject/kind"),
            name: owned(object, "/involvedObject/name"),
            reason: owned(object, "/reason"),
            message: owned(object, "/message"),
            times: count(object, "/series/count")
                .or_else(|| count(object, "/count"))
                .unwrap_or(1)
                .max(1),
            at: last
                .iter()
                .find_map(|pointer| time(object, pointer))
                .unwrap_or_default(),
        }
    }

    fn is_kept(object: &Value) -> bool {
        text(object, "/type") == Some("Warning")
    }
}
