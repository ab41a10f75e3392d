//! Groups the current anomalies into one incident per cause.
//!
//! Faults propagate from a callee to its callers (the premise of root-cause localisation on call
//! graphs, such as M. Kim, R. Sumbaly, S. Shah, "Root cause detection in a service-oriented
//! architecture", SIGMETRICS 2013): every service that shows symptoms is followed along its
//! dependencies to the last one that explains it, and all paths that end at the same service form
//! one incident. Failures that are left without an explanation are then searched for a cause that
//! they share.

mod blame;
mod causes;
mod correlator;
mod crowd;
mod dns;
mod evidence;
mod failed_calls;
mod failure;
mod followers;
mod neighbours;
mod nodes;
mod roots;
mod shared;
mod starvation;
mod symptoms;

pub use correlator::{CorrelationSettings, Correlator, IncidentEvent};
pub use failed_calls::{CallFailure, FailedCall, NamedService};
pub use failure::Surroundings;
pub use symptoms::MISCONFIGURED;
pub(crate) use symptoms::{holds_incident_open, needs_evidence_of_recovery};

#[cfg(test)]
mod tests;
