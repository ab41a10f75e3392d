//! The workloads and other objects of a Kubernetes cluster, as its API shows them. Agents find
//! problems and run checks on them.
//!
//! Architecture invariant: this crate is pure. Objects and the time are arguments. What was not
//! read counts as unknown, never as absent.

pub mod activity;
pub mod add_ons;
mod addresses;
pub mod fields;
pub mod gateway;
mod history;
mod inventory;
mod kind;
mod listing;
pub mod live;
mod live_objects;
mod names;
mod objects;
mod past_runs;
mod pod_spec;
mod problem;
pub mod published;
pub mod record;
mod reduce;
mod reports;
mod schedule;
mod selectors;
mod subject;
pub mod suspects;
mod switched_off;
mod view;
mod wiring;
mod workload;

pub use history::{History, Serving, template_changes};
pub use inventory::{Inventory, NamespacedName, Objects, key_of};
pub use kind::Kind;
pub use listing::{ListedProblem, ProblemTracker};
pub use live_objects::LiveObjects;
pub use objects::{ClusterObjects, Object};
pub use past_runs::PastRuns;
pub use picket_knowledge::logs::last_messages;
pub use pod_spec::{ContainerRole, ContainerSpec};
pub use problem::{
    ContainerLog, FindProblems, Impact, Problem, ProblemReason, pluralise, sanitised_first_line,
    sanitised_message, with_reason,
};
pub use reduce::reduce;
pub use reports::{Failure, Vulnerability};
pub use selectors::Selectors;
pub use subject::ProblemSubject;
pub use switched_off::SwitchedOff;
pub use view::{InventoryUpdate, KindAccess, LiveInventory};
pub use wiring::data_in_template;
pub use workload::{Workload, WorkloadObjects};
