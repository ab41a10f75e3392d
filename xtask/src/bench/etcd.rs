//! Runs Debian's etcd with its defaults as three processes.

use super::build::BuiltPrograms;
use super::group::{ProcessGroup, create_empty_folder, free_addresses};
use super::measure;
use crate::packages;
use anyhow::Context as _;
use serde_json::Value;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

/// An etcd cluster with three members.
pub struct EtcdCluster {
    pub group: ProcessGroup,
    program: PathBuf,
    endpoints: String,
}

/// Returns the first line of `etcd --version`.
///
/// # Errors
/// Returns an error if etcd cannot be run.
pub fn version() -> anyhow::Result<String> {
    let out = Command::new(etcd_path())
        .arg("--version")
        .output()
        .context("etcd cannot be run")?;
    Ok(String::from_utf8_lossy(&out.stdout)
        .lines()
        .next()
        .unwrap_or_default()
        .replace("etcd Version:", "etcd"))
}

fn etcd_path() -> PathBuf {
    packages::find("etcd").unwrap_or_else(|| "etcd".into())
}

impl EtcdCluster {
    /// Starts a new, empty cluster and waits until it answers.
    ///
    /// # Errors
    /// Returns an error if the cluster does not become ready.
    pub fn start(programs: &BuiltPrograms, folder: &Path) -> anyhow::Result<Self> {
        let folder = create_empty_folder(folder)?;
        let (clients, peers) = (free_addresses(3)?, free_addresses(3)?);
        let cluster = peers
            .iter()
            .zip(1..)
            .map(|(at, id)| format!("m{id}=http://{at}"))
            .collect::<Vec<_>>()
            .join(",");
        let member = |index: usize| -> Box<dyn Fn() -> Command> {
            let (client, peer) = (
                format!("http://{}", clients[index]),
                format!("http://{}", peers[index]),
            );
            let (cluster, name, data) = (
                cluster.clone(),
                format!("m{}", index + 1),
                folder.join(format!("data-{}", index + 1)),
            );
            Box::new(move || {
                let mut command = Command::new(etcd_path());
                command.args(["--name", &name, "--data-dir"]).arg(&data);
                command.args([
                    "--listen-client-urls",
                    &client,
                    "--advertise-client-urls",
                    &client,
                ]);
                command.args([
                    "--listen-peer-urls",
                    &peer,
                    "--initial-advertise-peer-urls",
                    &peer,
                ]);
                command.args([
                    "--initial-cluster",
                    &cluster,
                    "--initial-cluster-state",
                    "new",
                    "--initial-cluster-token",
                    "bench",
                ]);
                command
            })
        };
        let group = ProcessGroup::start(folder.clone(), (0..3).map(member).collect())?;
        let mut started = Self {
            group,
            program: programs.etcd_bench.clone(),
            endpoints: clients.join(","),
        };
        started.wait_until_ready()?;
        Ok(started)
    }

    fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        // A member accepts client connections only once it has joined the cluster.
        let endpoints = self.endpoints.clone();
        self.group.wait_until("every member of etcd listens", || {
            endpoints
                .split(',')
                .all(|at| TcpStream::connect(at).is_ok())
        })?;
        let once =
            self.load_command_factory(&["--clients", "1", "--seconds", "0.2", "--warm-up-s", "0"]);
        self.group.wait_until("etcd is ready", || {
            measure::run_and_parse_json(once())
                .is_ok_and(|report| report["cycles"].as_u64() > Some(0))
        })
    }

    fn load_command_factory(&self, options: &[&str]) -> impl Fn() -> Command + use<> {
        let options: Vec<String> = options.iter().map(|o| (*o).to_owned()).collect();
        let (program, endpoints) = (self.program.clone(), self.endpoints.clone());
        move || {
            let mut command = Command::new(&program);
            command.args(["--endpoints", &endpoints]).args(&options);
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
            .map(u32::to_string)
            .collect::<Vec<_>>()
            .join(",");
        let report = self.run_load_generator(&[
            "--run",
            &format!("failover-{pids}"),
            "--kill-leader-of",
            &pids,
        ])?;
        self.group.restart_exited()?;
        self.wait_until_ready()?;
        report["failover_ms"].as_f64().context("no failover_ms")
    }
}
