//! Reads a cluster: its workloads, and what constrains a change to them.

pub(crate) mod autoscalers;
pub(crate) mod containers;
pub(crate) mod delivered;
pub(crate) mod follow;
pub(crate) mod followed;
pub(crate) mod footprint;
pub(crate) mod guard;
pub(crate) mod last_lines;
pub(crate) mod limit_ranges;
pub(crate) mod namespace;
pub(crate) mod quota;
pub(crate) mod reader;
pub(crate) mod revisions;
pub(crate) mod rollout;
pub(crate) mod stateful;
pub(crate) mod strategy;
pub(crate) mod usage;
pub(crate) mod workload;
pub(crate) mod writers;
