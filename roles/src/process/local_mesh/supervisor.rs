//! Starts, restarts and stops the roles as child processes.

use crate::SUPERVISED_VARIABLE;
use anyhow::{Context as _, bail};
use picket_core::config::Mesh;
use picket_nats::server::{self, NatsChild};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};

/// Maximum number of restarts per process.
const RESTARTS_MAX: u32 = 20;
/// Time that a process has to exit before it is killed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

struct SupervisedProcess {
    name: String,
    program: PathBuf,
    args: Vec<String>,
    child: Child,
    restarts: u32,
}

/// Owns the child processes of a local mesh.
pub struct Supervisor {
    folder: PathBuf,
    clock: (&'static str, String),
    /// The program that runs the roles.
    program: PathBuf,
    bus: Option<NatsChild>,
    bus_password_file: String,
    parts: Vec<SupervisedProcess>,
}

impl Supervisor {
    /// Creates a supervisor. `folder` must contain `picket.yaml` and the directories `data`, `logs`
    /// and `pids`.
    ///
    /// # Errors
    /// Returns an error if this binary cannot be found.
    pub fn new(folder: &Path, clock: (&'static str, String)) -> anyhow::Result<Self> {
        Ok(Self::with_program(std::env::current_exe()?, folder, clock))
    }

    /// Same as [`Self::new`], but another program runs the roles.
    #[must_use]
    pub fn with_program(program: PathBuf, folder: &Path, clock: (&'static str, String)) -> Self {
        Self {
            folder: folder.to_owned(),
            clock,
            program,
            bus: None,
            bus_password_file: String::new(),
            parts: Vec::new(),
        }
    }

    fn log_file(&self, part: &str) -> PathBuf {
        self.folder.join("logs").join(format!("{part}.log"))
    }

    /// Starts the bus with the port and the password of the configuration.
    ///
    /// # Errors
    /// Returns an error if nats-server is not installed or does not come up.
    pub fn start_bus(&mut self, mesh: &Mesh) -> anyhow::Result<()> {
        let url = &mesh.nats_url;
        let port = url
            .rsplit(':')
            .next()
            .and_then(|p| p.parse().ok())
            .with_context(|| format!("mesh.nats_url: `{url}` has no port"))?;
        self.bus_password_file.clone_from(&mesh.nats.password_file);
        self.spawn_bus(port)
    }

    fn spawn_bus(&mut self, port: u16) -> anyhow::Result<()> {
        let data = self.folder.join("data").join("nats");
        let bus = server::spawn_with_password(&data, port, &self.bus_password_file)?;
        self.write_pid_file("nats-server", bus.pid())?;
        self.bus = Some(bus);
        Ok(())
    }

    /// Starts a role.
    ///
    /// # Errors
    /// Returns an error if the process cannot be spawned.
    pub fn start(&mut self, name: &str, args: &[&str]) -> anyhow::Result<()> {
        self.start_program(self.program.clone(), name, args)
    }

    /// Starts a component with another program, which gets the same options as a role.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn start_program(
        &mut self,
        program: PathBuf,
        name: &str,
        args: &[&str],
    ) -> anyhow::Result<()> {
        let args: Vec<String> = args.iter().map(ToString::to_string).collect();
        let child = self.spawn(&program, name, &args)?;
        self.parts.push(SupervisedProcess {
            name: name.to_owned(),
            program,
            args,
            child,
            restarts: 0,
        });
        Ok(())
    }

    fn spawn(&self, program: &Path, name: &str, args: &[String]) -> anyhow::Result<Child> {
        let path = self.log_file(name);
        let log = File::options()
            .create(true)
            .append(true)
            .open(&path)
            .with_context(|| format!("{}: cannot be written", path.display()))?;
        let child = Command::new(program)
            .args(args)
            .arg("--config")
            .arg(self.folder.join("picket.yaml"))
            .env(self.clock.0, &self.clock.1)
            .env(SUPERVISED_VARIABLE, "1")
            // The children cannot share this process's metrics address.
            .env_remove("PICKET_METRICS_LISTEN")
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("{name} cannot be started"))?;
        self.write_pid_file(name, child.id().unwrap_or_default())?;
        Ok(child)
    }

    /// Tests use the PID files to kill components.
    fn write_pid_file(&self, name: &str, pid: u32) -> anyhow::Result<()> {
        let path = self.folder.join("pids").join(name);
        std::fs::write(&path, pid.to_string())
            .with_context(|| format!("{}: cannot be written", path.display()))
    }

    /// Restarts every process that has exited.
    ///
    /// # Errors
    /// Returns an error if a process exceeds the restart limit.
    pub fn restart_exited(&mut self) -> anyhow::Result<()> {
        if let Some(bus) = &mut self.bus
            && bus.has_exited()
        {
            let port = bus.port();
            tracing::warn!("nats-server exited; restarting it");
            self.spawn_bus(port)?;
        }
        for index in 0..self.parts.len() {
            let Some(status) = self.parts[index].child.try_wait()? else {
                continue;
            };
            let part = &mut self.parts[index];
            part.restarts += 1;
            let (name, program, args, restarts) = (
                part.name.clone(),
                part.program.clone(),
                part.args.clone(),
                part.restarts,
            );
            if restarts > RESTARTS_MAX {
                bail!(
                    "{name} exited {restarts} times, last with {status}; see {}",
                    self.log_file(&name).display()
                );
            }
            tracing::warn!(name, %status, "component exited; restarting it");
            self.parts[index].child = self.spawn(&program, &name, &args)?;
        }
        Ok(())
    }

    /// Closes the standard input of every process, and kills those that do not exit in time.
    pub async fn stop(mut self) {
        for part in self.parts.iter_mut().rev() {
            drop(part.child.stdin.take());
        }
        let until = tokio::time::Instant::now() + SHUTDOWN_TIMEOUT;
        for part in self.parts.iter_mut().rev() {
            if tokio::time::timeout_at(until, part.child.wait())
                .await
                .is_err()
            {
                _ = part.child.kill().await;
            }
        }
        if let Some(mut bus) = self.bus.take() {
            bus.kill();
        }
    }
}

impl Drop for Supervisor {
    /// Waits for the processes to exit, because killing one could orphan its children.
    fn drop(&mut self) {
        self.parts
            .iter_mut()
            .for_each(|part| drop(part.child.stdin.take()));
        let until = Instant::now() + SHUTDOWN_TIMEOUT;
        while Instant::now() < until
            && self
                .parts
                .iter_mut()
                .any(|part| matches!(part.child.try_wait(), Ok(None)))
        {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
