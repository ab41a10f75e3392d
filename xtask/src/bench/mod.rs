//! `cargo xtask bench`: measures speed, also in comparison with etcd.

pub mod build;
mod coordinator;
mod etcd;
mod group;
pub mod machine;
mod measure;
mod picket;
mod report;

pub use coordinator::CoordinatorOptions;

use clap::Subcommand;

/// Available benchmarks.
#[derive(Subcommand)]
pub enum BenchCommand {
    /// Measure throughput, failover, memory and restart time of a three-node coordinator on
    /// loopback.
    Coordinator(CoordinatorOptions),
}

/// Builds the programs, measures and prints the results.
///
/// # Errors
/// Returns an error that names what could not be built, started or measured.
pub fn run(command: &BenchCommand) -> anyhow::Result<()> {
    match command {
        BenchCommand::Coordinator(options) => coordinator::run(options),
    }
}
