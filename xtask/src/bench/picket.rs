//! Runs the coordinator as it is deployed: three processes with mutual TLS and their logs on disk.

use super::build::BuiltPrograms;
use super::group::{ProcessGroup, create_empty_folder, free_addresses};
use super::measure;
use anyhow::{Context as _, bail};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

/// The user as which the load generator authenticates.
const BENCH_USER: &str = "bench";

/// A coordinator with three nodes.
pub struct CoordinatorCluster {
    pub group: ProcessGroup,
    program: PathBuf,
    config: PathBuf,
    addresses: Vec<String>,
}

impl CoordinatorCluster {
    /// Starts a new, empty coordinator and waits until it answers.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not become ready.
    pub fn start(programs: &BuiltPrograms, folder: &Path) -> anyhow::Result<Self> {
        let folder = create_empty_folder(folder)?;
        let pki = folder.join("pki");
        let (program, config) = (programs.picket.clone(), folder.join("picket.yaml"));
        let made = Command::new(&program)
            .args(["pki", "init"])
            .arg(&pki)
            .args(["--clusters", "bench", "--people", BENCH_USER])
            .output();
        let made = made.with_context(|| format!("{} cannot be run", program.display()))?;
        if !made.status.success() {
            bail!(
                "cannot create certificates: {}",
                String::from_utf8_lossy(&made.stderr)
            );
        }
        let addresses = free_addresses(3)?;
        let nodes: String = addresses
            .iter()
            .zip(1..)
            .map(|(at, id)| format!("    {id}: \"{at}\"\n"))
            .collect();
        let text = format!(
            "mesh:\n  pki_dir: {:?}\n  data_dir: {:?}\n  coordinators:\n{nodes}",
            pki,
            folder.join("data")
        );
        std::fs::write(&config, text)?;
        let node = |id: u64| -> Box<dyn Fn() -> Command> {
            let (program, config) = (program.clone(), config.clone());
            Box::new(move || {
                let mut command = Command::new(&program);
                command
                    .arg("coordinator")
                    .arg("--id")
                    .arg(id.to_string())
                    .arg("--config")
                    .arg(&config);
                command
            })
        };
        let group = ProcessGroup::start(folder, (1..=3).map(node).collect())?;
        let mut started = Self {
            group,
            program,
            config,
            addresses,
        };
        started.wait_until_ready()?;
        Ok(started)
    }

    /// Waits until a short run of the load generator succeeds against every node.
    ///
    /// # Errors
    /// Returns an error if that takes too long.
    pub fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        for address in self.addresses.clone() {
            let once = self.load_command_factory(&[
                "--clients",
                "1",
                "--seconds",
                "0.2",
                "--warm-up-s",
                "0",
                "--endpoints",
                &address,
            ]);
            let what = format!("the coordinator at {address} is ready");
            self.group.wait_until(&what, || {
                measure::run_and_parse_json(once())
                    .is_ok_and(|report| report["cycles"].as_u64() > Some(0))
            })?;
        }
        Ok(())
    }

    /// Returns a function that creates the command `picket bench coordinator` with these options.
    pub fn load_command_factory(&self, options: &[&str]) -> impl Fn() -> Command + use<> {
        let options: Vec<String> = options.iter().map(|o| (*o).to_owned()).collect();
        let (program, config) = (self.program.clone(), self.config.clone());
        move || {
            let mut command = Command::new(&program);
            command
                .args(["bench", "coordinator", "--json", "--config"])
                .arg(&config)
                .args(&options)
                .env("PICKET_AS", BENCH_USER);
            command
        }
    }

    /// Runs the load generator against the cluster and returns its JSON report.
    ///
    /// # Errors
    /// Returns an error if the load generator fails.
    pub fn run_load_generator(&self, options: &[&str]) -> anyhow::Result<Value> {
        measure::run_and_parse_json(self.load_command_factory(options)())
    }

    /// Kills the leader and returns for how many milliseconds no request succeeded.
    ///
    /// # Errors
    /// Returns an error if the leader cannot be killed or no new leader takes over.
    pub fn measure_failover_ms(&mut self) -> anyhow::Result<f64> {
        let pids = self
            .group
            .pids()
            .iter()
            .zip(1..)
            .map(|(pid, id)| format!("{id}={pid}"))
            .collect::<Vec<_>>()
            .join(",");
        let report = self.run_load_generator(&["--kill-leader-of", &pids])?;
        self.group.restart_exited()?;
        self.wait_until_ready()?;
        report["failover_ms"].as_f64().context("no failover_ms")
    }

    /// Kills and restarts one node. Returns the size of its log in megabytes and the seconds until
    /// the node answered again.
    ///
    /// # Errors
    /// Returns an error if the node does not come back.
    pub fn measure_node_restart(&mut self) -> anyhow::Result<(u64, f64)> {
        let index = 2;
        self.group.kill(index)?;
        let data = self
            .group
            .folder
            .join("data")
            .join(format!("coordinator-{}", index + 1));
        let log_mb = folder_size(&data)? >> 20;
        let read = self.load_command_factory(&["--ping", "--endpoints", &self.addresses[index]]);
        self.group.restart_exited()?;
        let begun = Instant::now();
        self.group.wait_until("the node is back", || {
            measure::run_and_parse_json(read()).is_ok()
        })?;
        Ok((log_mb, begun.elapsed().as_secs_f64()))
    }
}

fn folder_size(folder: &Path) -> anyhow::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let meta = entry.metadata()?;
        bytes += if meta.is_dir() {
            folder_size(&entry.path())?
        } else {
            meta.len()
        };
    }
    Ok(bytes)
}
