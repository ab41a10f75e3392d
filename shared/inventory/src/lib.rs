//! Finds the workloads of a Kubernetes cluster and their problems, using only objects of the
//! cluster's API.
//!
//! Architecture invariant: this crate is pure. Objects and the time are arguments. What was not
//! read counts as unknown, never as absent.

mod change;
pub mod fields;
mod inventory;
mod kind;
mod listing;
mod names;
mod objects;
mod problem;
pub mod published;
mod record;
mod reduce;
mod schedule;
mod subject;
mod switched_off;
mod view;
mod workload;

#[cfg(test)]
mod tests;

pub use inventory::{Inventory, NamespacedName, key_of};
pub use kind::Kind;
pub use listing::{ListedProblem, ProblemTracker};
pub use objects::{ClusterObjects, Object};
pub use problem::{
    ContainerLog, Impact, Problem, ProblemReason, format_duration, sanitised_first_line,
};
pub use reduce::reduce;
pub use subject::ProblemSubject;
pub use switched_off::SwitchedOff;
pub use view::{InventoryUpdate, KindAccess, LiveInventory};
pub use workload::Workload;

use picket_core::time::Timestamp;

impl Inventory {
    /// Returns all problems at this time, worst first.
    #[must_use]
    pub fn problems(&self, now: Timestamp) -> Vec<Problem> {
        problem::find_all_problems(self, now)
    }
}
