//! Describes the machine on which a measurement runs.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

/// Number of appends that are timed.
const TIMED_SYNC_COUNT: usize = 200;

/// Returns the processor, cores, memory and kernel, and how long the disk takes to append
/// 500 bytes with fdatasync.
///
/// # Errors
/// Returns an error if the disk cannot be written.
pub fn describe_machine(folder: &Path) -> anyhow::Result<String> {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let field = |text: &str, name: &str| {
        let line = text.lines().find(|l| l.starts_with(name))?;
        Some(line.split_once(':')?.1.trim().to_owned())
    };
    let model = field(&read("/proc/cpuinfo"), "model name")
        .unwrap_or_else(|| "unknown processor".to_owned());
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let memory_kb: u64 = field(&read("/proc/meminfo"), "MemTotal")
        .and_then(|text| text.split_whitespace().next()?.parse().ok())
        .unwrap_or_default();
    let kernel = read("/proc/sys/kernel/osrelease").trim().to_owned();
    let (p50, p99) = measure_fdatasync(folder)?;
    Ok(format!(
        "{model}, {cores} cores, {} GB, Linux {kernel}; append of 500 bytes and fdatasync: p50 \
         {:.2} ms, p99 {:.2} ms",
        memory_kb.div_ceil(1 << 20),
        p50.as_secs_f64() * 1000.0,
        p99.as_secs_f64() * 1000.0,
    ))
}

fn measure_fdatasync(folder: &Path) -> anyhow::Result<(Duration, Duration)> {
    let path = folder.join("fdatasync");
    let mut file = File::create(&path)?;
    let mut took = Vec::with_capacity(TIMED_SYNC_COUNT);
    for _ in 0..TIMED_SYNC_COUNT {
        let begun = Instant::now();
        file.write_all(&[7; 500])?;
        file.sync_data()?;
        took.push(begun.elapsed());
    }
    std::fs::remove_file(path)?;
    took.sort();
    Ok((
        took[TIMED_SYNC_COUNT / 2],
        took[TIMED_SYNC_COUNT * 99 / 100],
    ))
}

/// Returns a process's resident memory in megabytes.
///
/// # Errors
/// Returns an error if there is no such process.
pub fn resident_mb(pid: u32) -> anyhow::Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status
        .lines()
        .find(|l| l.starts_with("VmRSS:"))
        .unwrap_or_default();
    let kb: f64 = line.split_whitespace().nth(1).unwrap_or_default().parse()?;
    Ok(kb / 1024.0)
}
