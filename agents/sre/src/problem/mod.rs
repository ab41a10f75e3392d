//! The problems of workloads, nodes, volumes and Services that the cluster's API shows.

mod budget;
mod change;
mod container;
mod cron_job;
mod drain;
mod finalizer;
mod gateway;
mod job;
mod merge;
mod node;
mod placement;
mod pod;
mod port;
mod relations;
mod route;
mod scheduling;
mod selector;
mod service;
mod startup;
mod volume;
mod warnings;
mod webhook;
mod workload;

#[cfg(test)]
mod tests;

pub use merge::find_all_problems;

use picket_inventory::{ContainerLog, Impact, Problem, ProblemReason, pluralise, with_reason};
