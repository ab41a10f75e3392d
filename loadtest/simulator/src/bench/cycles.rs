//! Measures throughput: each client acquires and releases its own lease in a loop.

use super::LeaseService;
use super::latencies::Latencies;
use serde::Serialize;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Keeps clients from retrying an unavailable service in a tight loop.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(20);

/// The settings of a throughput measurement.
#[derive(Clone, Debug)]
pub struct CycleSettings {
    /// Prefix that keeps the lease names of different runs apart.
    pub run: String,
    /// Time before the measurement, in which connections open and caches warm up.
    pub warm_up: Duration,
    /// Duration of the measurement.
    pub length: Duration,
}

/// The results of a throughput measurement. Only acquire and release pairs that ended during the
/// measurement are counted.
#[derive(Debug, Serialize)]
pub struct CycleReport {
    /// Number of clients. Each acquires and releases one lease at a time.
    pub clients: usize,
    /// Duration of the measurement.
    pub seconds: f64,
    /// Number of acquire and release pairs.
    pub cycles: u64,
    pub cycles_per_s: f64,
    /// Median latency of an acquire. All latencies are 0 if no cycle completed.
    pub acquire_p50_ms: f64,
    pub acquire_p99_ms: f64,
    pub release_p50_ms: f64,
    pub release_p99_ms: f64,
    /// Number of failed calls.
    pub errors: u64,
    /// The message of one failed call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Debug, Default)]
struct CycleCounts {
    cycles: u64,
    acquires: Latencies,
    releases: Latencies,
    errors: u64,
    error: Option<String>,
}

impl CycleCounts {
    fn merge(&mut self, other: Self) {
        self.cycles += other.cycles;
        self.acquires.merge(other.acquires);
        self.releases.merge(other.releases);
        self.errors += other.errors;
        self.error = self.error.take().or(other.error);
    }
}

/// Runs one client for each entry of `services`.
pub async fn run_cycles<S: LeaseService>(services: Vec<S>, load: &CycleSettings) -> CycleReport {
    let clients = services.len();
    let from = Instant::now() + load.warm_up;
    let until = from + load.length;
    let mut running = JoinSet::new();
    for (number, service) in services.into_iter().enumerate() {
        let run = load.run.clone();
        running.spawn(
            async move { run_client(service, &format!("{run}-{number}"), from, until).await },
        );
    }
    let mut all = CycleCounts::default();
    while let Some(ended) = running.join_next().await {
        match ended {
            Ok(tally) => all.merge(tally),
            Err(error) => {
                all.errors += 1;
                all.error = Some(error.to_string());
            }
        }
    }
    all.acquires.sort();
    all.releases.sort();
    let ms = |of: &Latencies, share| of.percentile_ms(share).unwrap_or(0.0);
    let seconds = load.length.as_secs_f64();
    CycleReport {
        clients,
        seconds,
        cycles: all.cycles,
        cycles_per_s: all.cycles as f64 / seconds,
        acquire_p50_ms: ms(&all.acquires, 0.5),
        acquire_p99_ms: ms(&all.acquires, 0.99),
        release_p50_ms: ms(&all.releases, 0.5),
        release_p99_ms: ms(&all.releases, 0.99),
        errors: all.errors,
        error: all.error,
    }
}

async fn run_client<S: LeaseService>(
    service: S,
    name: &str,
    from: Instant,
    until: Instant,
) -> CycleCounts {
    let mut tally = CycleCounts::default();
    // After an error the lease may still be held, so the client switches to a new name.
    let mut generation = 0u32;
    while Instant::now() < until {
        let name = format!("{name}-{generation}");
        match acquire_and_release(&service, &name).await {
            Ok((acquired, released)) => {
                let now = Instant::now();
                if now >= from && now < until {
                    tally.cycles += 1;
                    tally.acquires.record(acquired);
                    tally.releases.record(released);
                }
            }
            Err(error) => {
                tally.errors += 1;
                tally.error = Some(error);
                generation += 1;
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }
    tally
}

async fn acquire_and_release<S: LeaseService>(
    service: &S,
    name: &str,
) -> Result<(Duration, Duration), String> {
    let begun = Instant::now();
    let held = service.acquire(name).await?;
    let acquired = begun.elapsed();
    service.release(name, held).await?;
    Ok((acquired, begun.elapsed() - acquired))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::sync::{Arc, Mutex};

    /// Grants free leases, but returns an error for the third acquire.
    #[derive(Clone, Default)]
    struct FakeService {
        held: Arc<Mutex<BTreeSet<String>>>,
        calls: Arc<Mutex<u32>>,
    }

    impl LeaseService for FakeService {
        type Handle = String;

        async fn acquire(&self, name: &str) -> Result<String, String> {
            tokio::time::sleep(Duration::from_millis(2)).await;
            let mut calls = self.calls.lock().unwrap();
            *calls += 1;
            let is_new = self.held.lock().unwrap().insert(name.to_owned());
            match (*calls, is_new) {
                (3, _) => Err("response lost".to_owned()),
                (_, true) => Ok(name.to_owned()),
                (_, false) => Err("held".to_owned()),
            }
        }

        async fn release(&self, name: &str, held: String) -> Result<(), String> {
            assert_eq!(name, held);
            if self.held.lock().unwrap().remove(name) {
                Ok(())
            } else {
                Err("not held".to_owned())
            }
        }
    }

    #[tokio::test]
    async fn clients_continue_after_error() {
        let fake = FakeService::default();
        let load = CycleSettings {
            run: "r".to_owned(),
            warm_up: Duration::from_millis(20),
            length: Duration::from_millis(200),
        };
        let report = run_cycles(vec![fake.clone(), fake.clone()], &load).await;
        assert_eq!((report.clients, report.errors), (2, 1), "{report:?}");
        assert!(
            report.cycles > 10 && report.cycles_per_s == report.cycles as f64 / 0.2,
            "{report:?}"
        );
        assert!(
            report.acquire_p50_ms >= 2.0 && report.acquire_p99_ms >= report.acquire_p50_ms,
            "{report:?}"
        );
        assert_eq!(
            fake.held.lock().unwrap().len(),
            1,
            "only the lease with the lost response stays held"
        );
    }
}
