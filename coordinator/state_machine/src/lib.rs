//! The coordinator's state machine. It implements docs/internals/protocol.md as a pure function.
//!
//! Architecture invariant: [`apply()`] reads no clock, draws no random number and does no I/O. Time
//! is an argument and never decreases, and every map is ordered. All nodes that apply the same log
//! therefore have the same [`State`].

mod activity;
mod admission;
mod agent_limits;
mod apply;
mod approval;
mod assist;
mod authority;
mod automation;
mod bounds;
mod budget;
mod check;
mod claim;
mod clock;
mod cluster_cap;
mod confinement;
mod containment;
mod cooldown;
mod data;
mod dedupe;
mod denials;
mod entry;
mod epochs;
mod expiry;
mod facts;
mod fences;
mod first_cluster;
mod fleet;
mod foreign;
mod grade;
mod guard;
mod history_limits;
mod hold;
mod in_memory;
mod lasting;
mod lease;
mod ledger;
mod level;
mod members;
mod mitigation;
mod model_proposal;
mod obstacles;
mod permission;
mod permitted;
mod phase;
mod planted;
mod playbook;
mod policy;
mod preview;
mod propose;
mod queue;
mod registry;
mod reply;
mod report;
mod requested;
mod restore;
mod restore_gate;
mod restrictions;
mod roles;
mod sample;
mod second_admin;
mod second_offer;
mod settings;
mod sharing;
pub mod snapshot;
mod standing;
mod state;
mod steering;
mod stop;
mod taken;
#[cfg(test)]
mod tests;
mod token;
mod track_record;
mod undo;
mod undo_budget;
mod validation;
mod view;
mod waiting;
mod withdraw;

pub use apply::apply;
pub use check::check_invariants;
pub use in_memory::{InMemoryCoordinator, InMemoryHandle};
pub use level::RuleLevel;
pub use permitted::{PermittedAction, build_watch_page, sign_answer, sign_permit_for};
#[cfg(feature = "planted-faults")]
pub use planted::{Fault, plant};
pub use propose::build_rule_question;
pub use reply::{Reply, Response, UnsignedDecision};
pub use restore::{RestoreError, RestoreParams};
pub use settings::{Priorities, Settings, SettingsError};
pub use state::State;
