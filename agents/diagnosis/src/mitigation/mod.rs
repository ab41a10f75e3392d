//! Finds what to do about harm, whether or not its cause is in the catalogue:
//! harm → place → facts → candidates → objections. The engine chooses among the candidates.

mod candidates;
mod chatter;
mod errors;
mod facts;
mod harm;
mod objections;
mod offer;
mod place;
mod request;
mod scene;
mod stand_ins;

pub(crate) use candidates::{Candidate, Ground, candidates};
pub(crate) use facts::Facts;
pub(crate) use objections::{Force, Objection, objections_to, objections_to_blame};
pub(crate) use offer::{add_costs, announces_erasure, assess, describe_veto, erases_data};
pub(crate) use request::{objections_as_advice, objections_to_request};
pub use request::{review_request, size_request};
pub use scene::direct_callees;
