//! Finds what to do about harm, whether or not its cause is in the catalogue:
//! harm → place → facts → candidates → objections. The engine chooses among the candidates.

mod candidates;
mod errors;
mod facts;
mod harm;
mod objections;
mod offer;
mod place;
mod request;
mod scene;

pub(crate) use candidates::{Candidate, Ground, candidates};
pub(crate) use facts::Facts;
pub(crate) use objections::{Objection, objections_to, patience_for_guess_ms};
pub(crate) use offer::{add_costs, announces_erasure, assess, describe_veto, erases_data};
pub(crate) use request::{objections_as_advice, objections_to_request};
pub use request::{review_request, size_request};
pub use scene::direct_callees;
