//! What Picket can do to a cluster, from the proposal to the outcome.

pub mod action;
pub mod hardening;
pub mod isolation;
pub mod oscillation;
pub mod outcome;
pub mod precondition;
pub mod preview;
pub mod proposal;
pub mod quarantine;
pub mod requests;
pub mod revert;
