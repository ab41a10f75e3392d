//! The actions that operators have denied.

use picket_core::action::{Action, RemediationKind};
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// Maximum number of operator denials that are remembered. Beyond it, the oldest is removed.
const DENIALS_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Denial {
    pub incident: IncidentId,
    pub service: ServiceId,
    pub kind: RemediationKind,
    pub by: String,
    /// When the operator denied the action, or when an agent last proposed it again.
    pub at: Timestamp,
}

impl Denial {
    fn matches(&self, incident: &IncidentId, action: &Action) -> bool {
        self.incident == *incident && self.service == action.service && self.kind == action.kind()
    }
}

/// The actions that operators have denied, ordered by `at`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Denials(pub VecDeque<Denial>);

impl Denials {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn remove_matching(
        &mut self,
        incident: &IncidentId,
        action: &Action,
    ) -> Option<Denial> {
        let place = self
            .0
            .iter()
            .position(|denial| denial.matches(incident, action))?;
        self.0.remove(place)
    }

    pub(crate) fn push_and_evict_oldest(&mut self, denial: Denial) {
        self.0.push_back(denial);
        if self.0.len() > DENIALS_MAX {
            self.0.pop_front();
        }
    }
}
