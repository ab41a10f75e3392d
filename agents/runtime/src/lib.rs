//! Turns telemetry into proposals. The coordinator does not trust agents and makes all decisions.
//!
//! Architecture invariant: this crate reads no clock and never waits. The caller passes the time to
//! [`AgentGroup::step`].

mod agent;
mod case;
mod cluster;
mod crashes;
mod denials;
mod early_policy;
mod experience;
mod facts_cache;
mod group;
mod ledger_symptoms;
mod left_open;
mod rollouts;
mod settings;
mod worsening;

pub use case::IncidentCase;
pub use early_policy::AgentPolicyCheck;
pub use group::AgentGroup;
pub use settings::{AgentPorts, AgentProfile, AgentSettings, FindAnomalies};
