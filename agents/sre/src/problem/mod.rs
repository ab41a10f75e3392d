//! The problems of workloads, nodes, volumes and Services that the cluster's API shows.

mod change;
mod container;
mod cron_job;
mod job;
mod merge;
mod node;
mod pod;
mod scheduling;
mod service;
mod startup;
mod volume;
mod warnings;
mod workload;

#[cfg(test)]
mod tests;

pub use merge::find_all_problems;

use picket_inventory::{
    ContainerLog, Impact, Problem, ProblemReason, format_duration, pluralise, with_reason,
};
