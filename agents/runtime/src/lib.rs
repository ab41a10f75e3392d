//! Turns telemetry into proposals. The coordinator does not trust agents and makes all decisions.
//!
//! Architecture invariant: this crate reads no clock and never waits. The caller passes the time to
//! [`AgentGroup::step`].

mod agent;
mod case;
pub mod causes;
mod check;
mod cluster;
mod crashes;
mod degraded;
mod denials;
mod early_policy;
mod exception;
mod experience;
mod facts_cache;
mod findings;
mod group;
mod intrusion;
mod knowledge;
mod leases;
mod left_open;
mod objects_mirror;
mod open_intrusions;
mod plan;
mod playbooks;
mod requests;
mod restores;
mod rollouts;
#[cfg(test)]
mod samples;
mod settings;
mod supplied;
mod suspects;
mod symptom;
#[cfg(test)]
mod test_mesh;
mod usage_check;
mod worsening;

pub use case::IncidentCase;
pub use check::{Adviser, Check, CheckInputs, Found, WORKLOAD_KIND_COUNT, with_workloads};
pub use early_policy::AgentPolicyCheck;
pub use group::AgentGroup;
pub use knowledge::{Runbook, catalogue_of, documents_of};
pub use leases::{Leased, ReplicaLease};
pub use objects_mirror::ObjectsMirror;
pub use picket_diagnosis::{EngineSettings, EvidenceEngine};
pub use plan::{Plan, PlanInputs, Planner};
pub use settings::{AcceptanceCheck, AgentPorts, AgentProfile, AgentSettings};
pub use supplied::Supplied;
pub use symptom::FoundSymptom;
pub use usage_check::{UsageCheck, UsageResult, WorkloadUsage};
