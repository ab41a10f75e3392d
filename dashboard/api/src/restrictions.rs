//! What is in force: freezes and caps, and the policy for one service.

use crate::incidents::Choice;
use crate::policy::{Cap, Freeze, Matches};
use serde::{Deserialize, Serialize};

/// A freeze or a cap, from the policy or from a team.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Restriction {
    pub id: String,
    pub is_freeze: bool,
    /// False if it has no effect at present, such as a freeze outside its hours.
    pub is_active: bool,
    /// Such as `No changes in namespace pay-*`.
    pub title: String,
    /// The start and the end of a single freeze.
    pub period_ms: Option<(i64, i64)>,
    /// The hours of a weekly freeze, in words.
    pub schedule: String,
    pub why: String,
    /// Who added it, or the policy that it is part of.
    pub origin: String,
    /// Empty on the overview and on a service's page.
    pub matches: Matches,
    pub can_end: bool,
}

/// Counts the active ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestrictionCounts {
    pub freezes: u32,
    pub caps: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Restrictions {
    /// The active ones first, and freezes before caps.
    pub items: Vec<Restriction>,
    pub remedies: Vec<Choice>,
    /// Why the caller can add none; empty if they can.
    pub read_only: String,
}

/// Has either a freeze or a cap. It applies only where the caller is an operator.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestrictionRequest {
    pub request_id: String,
    /// Empty for all agents.
    pub agent: String,
    /// A single period without `from` starts now.
    pub freeze: Option<Freeze>,
    pub cap: Option<Cap>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServicePolicy {
    pub restrictions: Vec<Restriction>,
    pub agents: Vec<AgentValues>,
}

/// One agent's settings and limits for a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentValues {
    pub agent: String,
    pub values: Vec<ValueInForce>,
    /// True if Cedar rules may forbid more.
    pub has_rules: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ValueInForce {
    pub name: String,
    pub value: String,
    pub origin: String,
    /// True if the agent's part of the policy sets it.
    pub is_tuned: bool,
}
