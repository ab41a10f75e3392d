//! What the coordinator stores about people's steps in incidents.

use picket_core::action::{Action, RemediationKind};
use picket_core::ids::ServiceId;
use picket_core::steering::{Notes, Steering};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Empty below [`crate::RuleLevel::STEERING`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SteeringRecords {
    pub view: Steering,
    pub notes: Notes,
    /// At most one for each workload and kind.
    pub halted: Vec<HaltedAction>,
}

impl SteeringRecords {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// An action that a person has kept from running. It names no incident, because agents choose the ids.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HaltedAction {
    pub service: ServiceId,
    pub kind: RemediationKind,
    pub by: Halt,
    /// When it was recorded, or last proposed.
    pub at: Timestamp,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Halt {
    Stop,
    Denial,
}

impl HaltedAction {
    pub(crate) fn matches(&self, action: &Action) -> bool {
        self.service == action.service && self.kind == action.kind()
    }
}
