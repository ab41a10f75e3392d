//! Chooses the receivers of each message, and keeps other teams' workloads out of it.

pub mod channel;
pub mod confine;
pub mod gaps;
pub mod routes;
pub mod settings;
pub mod surroundings;
