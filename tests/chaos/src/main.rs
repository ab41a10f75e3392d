//! `picket-coordinator-chaos run` starts a group of processes and injects faults. `node`
//! runs one of these processes.

use clap::{Parser, Subcommand};
use picket_coordinator_chaos::namespaces::NetworkNamespaces;
use picket_coordinator_chaos::node::{self, NodeOptions};
use picket_coordinator_chaos::run::{self, RunOptions};
use rand::{RngExt as _, SeedableRng as _};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::process::ExitCode;

/// Tests real coordinator processes under SIGKILL, SIGSTOP and network partitions.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Injects faults into a group of nodes. Fails if a guarantee is violated.
    Run(RunOptions),
    /// Runs one node of the group.
    Node(NodeOptions),
}

fn main() -> io::Result<ExitCode> {
    match Arguments::parse().command {
        Command::Run(options) => {
            let namespaces = match NetworkNamespaces::create(3) {
                Ok(namespaces) => {
                    // Must happen before other threads exist.
                    namespaces.enter()?;
                    Some(namespaces)
                }
                Err(why) => {
                    println!("skipped: partitions, which need root and network namespaces ({why})");
                    None
                }
            };
            let fresh = rand::rngs::SmallRng::seed_from_u64(RandomState::new().hash_one(0))
                .random_range(0..1 << 40);
            let seed = options.seed.unwrap_or(fresh);
            let verdict = tokio::runtime::Runtime::new()?.block_on(run::run(
                seed,
                options.seconds,
                namespaces,
            ))?;
            println!("{verdict}");
            Ok(if verdict.findings.is_empty() {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            })
        }
        Command::Node(options) => {
            let filter = tracing_subscriber::EnvFilter::new("warn,picket_coordinator=info");
            tracing_subscriber::fmt()
                .with_env_filter(filter)
                .with_ansi(false)
                .with_writer(io::stderr)
                .init();
            tokio::runtime::Runtime::new()?.block_on(node::run(options))?;
            Ok(ExitCode::SUCCESS)
        }
    }
}
