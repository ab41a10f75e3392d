//! Finds the calls between services.

pub(crate) mod call_edges;
pub mod edges;
pub(crate) mod probe_edges;
