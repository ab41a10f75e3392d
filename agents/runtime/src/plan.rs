//! Remedies that depend on a cluster's objects, or that take several steps.

use crate::CheckInputs;
use picket_core::action::Action;
pub use picket_core::agent_notes::Plan;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_inventory::Kind;

/// Runs before each diagnosis, for each service with a symptom. Causes find [`Plan::next`] in
/// `Readings::planned`.
#[derive(Copy, Clone, Debug)]
pub struct Planner {
    /// The kinds that it reads. It also runs if one cannot be read.
    pub kinds: &'static [Kind],
    pub run: fn(&PlanInputs<'_>) -> Option<Plan>,
}

/// What a planner may read.
#[derive(Copy, Clone, Debug)]
pub struct PlanInputs<'a> {
    pub cluster: CheckInputs<'a>,
    pub incident: &'a Incident,
    pub service: &'a ServiceId,
    /// The steps of this incident that have ended. The objects may not show them yet.
    pub finished: &'a [Action],
}
