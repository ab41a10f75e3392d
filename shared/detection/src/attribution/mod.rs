//! Finds the workload to which a signal belongs.

pub(crate) mod directory;
pub(crate) mod flow_ends;
