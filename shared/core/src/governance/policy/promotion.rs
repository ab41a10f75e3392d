//! One agent's requirements for a promotion. Unlike its limits, they can be lower than the mesh's.

use super::Policy;
use crate::ids::AgentKind;
use crate::phase::GateRule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// What an agent must show for a promotion. A missing value is the mesh's. Autonomy that is earned
/// under lower values covers only actions that can be undone.
#[derive(Copy, Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentPromotion {
    /// The minimum for the lower confidence bound of its accuracy, 0.85 to 0.999.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuracy_threshold: Option<f64>,
    /// Minimum number of reviewed diagnoses, 20 to 10,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub episodes_min: Option<u32>,
}

impl AgentPromotion {
    /// The state machine checks both ranges, so changing one needs a new rule level.
    pub const THRESHOLDS: RangeInclusive<f64> = 0.85..=0.999;
    pub const EPISODES: RangeInclusive<u32> = 20..=10_000;

    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the mesh's requirements with these values in place of its own.
    #[must_use]
    pub fn applied_to(&self, mesh: &GateRule) -> GateRule {
        GateRule {
            accuracy_threshold: self.accuracy_threshold.unwrap_or(mesh.accuracy_threshold),
            episodes_min: self.episodes_min.unwrap_or(mesh.episodes_min),
            ..*mesh
        }
    }
}

impl Policy {
    /// Returns true if an agent's promotion needs less than under `before`.
    #[must_use]
    pub fn lowers_gate(&self, before: &Self, mesh: &GateRule) -> bool {
        let gate = |policy: &Self, agent: &AgentKind| {
            let section = policy.agents.get(agent);
            section.map_or(*mesh, |own| own.promotion.applied_to(mesh))
        };
        let mut named = self.agents.keys().chain(before.agents.keys());
        named.any(|agent| gate(self, agent).is_lower_than(&gate(before, agent)))
    }
}
