//! The safeguards that the configuration sets for the coordinator.

use super::PhaseCap;
use crate::limits::LimitRules;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The values of the configuration that can be made stricter after the first start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Safeguards {
    pub limits: LimitRules,
    pub approval_severities: Vec<u8>,
    pub two_person_severities: Vec<u8>,
    pub caps: Vec<PhaseCap>,
    /// The accuracy that a promotion needs, 0..1.
    pub accuracy_threshold: f64,
    /// Time for which the observer watches an applied action.
    pub monitor_window_ms: i64,
}
