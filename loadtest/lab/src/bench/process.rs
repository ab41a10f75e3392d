//! Reads the CPU time, the memory and the log of a child process.

use anyhow::{Context as _, anyhow};
use std::path::{Path, PathBuf};
use std::time::Duration;

const LOG_LINES_SHOWN: usize = 10;
const LOGS_SHOWN: usize = 12;
const NEEDS_LINUX: &str = "this benchmark can measure processes only on Linux";

pub struct Process {
    pub name: String,
    pub pid: u32,
    pub log: PathBuf,
}

#[derive(Copy, Clone, Debug, Default, serde::Serialize)]
pub struct Usage {
    /// User and system time of all threads.
    pub cpu_s: f64,
    pub rss_mb: f64,
}

impl Process {
    /// Returns the process that runs this code.
    pub fn this(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            pid: std::process::id(),
            log: PathBuf::new(),
        }
    }

    /// Returns what the process has used since its start. Fails if it has exited.
    pub fn usage(&self) -> anyhow::Result<Usage> {
        anyhow::ensure!(cfg!(target_os = "linux"), NEEDS_LINUX);
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid));
        let status = status.unwrap_or_default();
        // A process that has exited keeps its status, without this line, until it is waited for.
        let rss = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let rss = rss.with_context(|| format!("{} has exited", self.name))?;
        let rss_kib: f64 = rss.trim().trim_end_matches(" kB").parse()?;
        Ok(Usage {
            cpu_s: cpu_time(self.pid)?.as_secs_f64(),
            rss_mb: rss_kib * 1024.0 / 1e6,
        })
    }

    /// Returns the last lines of the log that `is_wanted` accepts, under a heading; empty if there
    /// are none.
    fn log_end(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<_> = log.lines().filter(|line| is_wanted(line)).collect();
        match &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..] {
            [] => String::new(),
            last => format!("\n\n{}:\n{}", self.log.display(), last.join("\n")),
        }
    }
}

/// The hundredths of a second in /proc are too coarse for an idle process.
#[cfg(target_os = "linux")]
fn cpu_time(pid: u32) -> anyhow::Result<Duration> {
    let pid = nix::unistd::Pid::from_raw(pid.try_into()?);
    Ok(nix::time::clock_getcpuclockid(pid)?.now()?.into())
}

#[cfg(not(target_os = "linux"))]
fn cpu_time(_: u32) -> anyhow::Result<Duration> {
    Err(anyhow!(NEEDS_LINUX))
}

/// Adds the log of a process that has exited to an error, or else the warnings of the first ones.
pub fn explain(error: &anyhow::Error, processes: &[Process], dir: &Path) -> anyhow::Error {
    let is_warning = |line: &str| {
        let levels = [" WARN ", " ERROR ", "[WRN]", "[ERR]", "=warn", "=error"];
        levels.iter().any(|level| line.contains(level))
    };
    let warnings = processes.iter().map(|one| one.log_end(is_warning));
    let warnings = warnings.filter(|text| !text.is_empty()).take(LOGS_SHOWN);
    let logs: String = match processes.iter().find(|one| one.usage().is_err()) {
        Some(exited) => exited.log_end(|_| true),
        None => warnings.collect(),
    };
    anyhow!("{error:#}; the files are in {}{logs}", dir.display())
}
