//! Warning events of the cluster's components.

use super::Record;
use crate::fields::{str_at, string_at, timestamp_at, u32_at};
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
            kind: string_at(object, "/involvedObject/kind"),
            name: string_at(object, "/involvedObject/name"),
            reason: string_at(object, "/reason"),
            message: string_at(object, "/message"),
            times: u32_at(object, "/series/count")
                .or_else(|| u32_at(object, "/count"))
                .unwrap_or(1)
                .max(1),
            at: last
                .iter()
                .find_map(|pointer| timestamp_at(object, pointer))
                .unwrap_or_default(),
        }
    }

    fn is_kept(object: &Value) -> bool {
        str_at(object, "/type") == Some("Warning")
    }
}
