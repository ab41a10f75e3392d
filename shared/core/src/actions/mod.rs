//! What Picket can do to a cluster, from the proposal to the outcome.

pub mod action;
pub mod approval;
pub mod bounds;
pub mod effects;
pub mod isolation;
pub mod kinds;
pub mod masking;
pub mod origin;
pub mod oscillation;
pub mod outcome;
pub mod precondition;
pub mod preview;
pub mod proposal;
pub mod requested;
pub mod steps;
pub mod suggested;

pub use kinds::{hardening, quarantine, requests, revert};
