//! Runs the three server processes of a benchmarked cluster, either Picket's coordinator or etcd.

use anyhow::{Context as _, bail};
use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long the server processes may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// The server processes of one benchmarked cluster.
pub struct ProcessGroup {
    /// The folder for logs and data.
    pub folder: PathBuf,
    /// Creates each process's command; `spawn` adds where the output goes.
    commands: Vec<Box<dyn Fn() -> Command>>,
    children: Vec<Child>,
}

impl ProcessGroup {
    /// Starts one process per command.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started.
    pub fn start(folder: PathBuf, commands: Vec<Box<dyn Fn() -> Command>>) -> anyhow::Result<Self> {
        let mut group = Self {
            folder,
            commands,
            children: Vec::new(),
        };
        for index in 0..group.commands.len() {
            let child = group.spawn(index)?;
            group.children.push(child);
        }
        Ok(group)
    }

    fn spawn(&self, index: usize) -> anyhow::Result<Child> {
        let path = self.folder.join(format!("{}.log", index + 1));
        let log = File::options()
            .create(true)
            .append(true)
            .open(&path)
            .with_context(|| format!("cannot create {}", path.display()))?;
        let mut command = (self.commands[index])();
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        command
            .spawn()
            .with_context(|| format!("{:?} cannot be run", command.get_program()))
    }

    /// Returns the process ids in the order of the commands.
    pub fn pids(&self) -> Vec<u32> {
        self.children.iter().map(Child::id).collect()
    }

    /// Waits until `is_ready` returns true.
    ///
    /// # Errors
    /// Returns an error if a process ends meanwhile or the wait takes too long.
    pub fn wait_until(
        &mut self,
        what: &str,
        mut is_ready: impl FnMut() -> bool,
    ) -> anyhow::Result<()> {
        let until = Instant::now() + READY_TIMEOUT;
        while !is_ready() {
            for (index, child) in self.children.iter_mut().enumerate() {
                if let Some(status) = child.try_wait()? {
                    bail!(
                        "process {} ended with {status} (its log is in {})",
                        index + 1,
                        self.folder.display()
                    );
                }
            }
            if Instant::now() > until {
                bail!(
                    "timed out after {} s waiting until {what} (logs in {})",
                    READY_TIMEOUT.as_secs(),
                    self.folder.display()
                );
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    /// Restarts the processes that have ended and returns their indices.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started.
    pub fn restart_exited(&mut self) -> anyhow::Result<Vec<usize>> {
        let mut dead = Vec::new();
        for index in 0..self.children.len() {
            if self.children[index].try_wait()?.is_some() {
                self.children[index] = self.spawn(index)?;
                dead.push(index);
            }
        }
        Ok(dead)
    }

    /// Kills a process with SIGKILL and waits until it has ended.
    ///
    /// # Errors
    /// Returns an error if the process cannot be killed or waited for.
    pub fn kill(&mut self, index: usize) -> anyhow::Result<()> {
        self.children[index].kill()?;
        self.children[index].wait()?;
        Ok(())
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        for child in &mut self.children {
            // Both calls fail only if the process has already ended.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns different addresses on free ports.
///
/// # Errors
/// Returns an error if no port is free.
pub fn free_addresses(count: usize) -> anyhow::Result<Vec<String>> {
    let listeners = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<Vec<_>, _>>()
        .context("no free port")?;
    listeners
        .iter()
        .map(|listener| Ok(listener.local_addr()?.to_string()))
        .collect()
}

/// Creates a folder, or empties it if it exists.
///
/// # Errors
/// Returns an error if the folder cannot be created or emptied.
pub fn create_empty_folder(path: &Path) -> anyhow::Result<PathBuf> {
    if path.exists() {
        std::fs::remove_dir_all(path)
            .with_context(|| format!("{}: cannot be removed", path.display()))?;
    }
    std::fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))?;
    Ok(path.canonicalize()?)
}
