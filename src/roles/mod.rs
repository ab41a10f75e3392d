//! The roles of the mesh. Each runs as its own process.

pub mod actuator;
pub mod agent;
pub mod bus;
mod chat;
pub mod coordinator;
pub mod dashboard;
mod embedded;
pub mod gateway;
pub mod notifier;
pub mod observer;
pub mod pager;
pub mod recorder;
pub mod sign_in;
pub(crate) mod site_phase;
pub mod store;
mod write_access;

use crate::wiring::Wiring;
use anyhow::Context as _;
use picket_coordinator_client::CoordinatorClient;
use picket_core::ids::Principal;
use picket_core::ports::{HealthReporter, PortError};
use picket_core::retry::Backoff;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;

/// Set by a supervisor that holds the child's standard input open. The child exits when it is
/// closed.
pub const SUPERVISED_VARIABLE: &str = "PICKET_SUPERVISED";

/// Returns a coordinator client for a role whose certificate an existing mesh may lack.
fn client_for_role(wiring: &Wiring, role: &Principal) -> anyhow::Result<CoordinatorClient> {
    let advice = || format!("run `picket pki issue DIR {role}` where ca.key is");
    wiring.coordinator_client(role).with_context(advice)
}

/// Completes when the process should exit: on SIGINT or SIGTERM, or when its supervisor is gone.
pub async fn shutdown_signal() {
    let mut terminate =
        match tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()) {
            Ok(signal) => signal,
            Err(error) => {
                tracing::error!(%error, "cannot listen for SIGTERM");
                return std::future::pending().await;
            }
        };
    let supervisor_gone = async {
        if std::env::var_os(SUPERVISED_VARIABLE).is_none() {
            return std::future::pending().await;
        }
        let mut byte = [0];
        // The supervisor never writes, so the read only returns when the other end is closed.
        _ = tokio::io::stdin().read(&mut byte).await;
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
        () = supervisor_gone => {}
    }
}

/// Calls `step` repeatedly until the process should exit, and reports each result as the
/// component's health.
pub async fn run_steps_until_shutdown(
    every_ms: u64,
    reporter: &dyn HealthReporter,
    mut step: impl AsyncFnMut() -> Result<(), PortError>,
) {
    let mut backoff = StepBackoff::new(every_ms);
    let end = shutdown_signal();
    tokio::pin!(end);
    loop {
        let pause = tokio::select! {
            () = &mut end => return,
            done = step() => {
                let result = if done.is_ok() { "ok" } else { "failed" };
                metrics::counter!("picket_steps_total", "result" => result).increment(1);
                reporter.record_step(done.as_ref().copied());
                backoff.pause_after(done)
            }
        };
        tokio::select! {
            () = &mut end => return,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// Computes the pause between steps. It is short while steps succeed, and grows with jitter while
/// they fail.
#[derive(Debug)]
struct StepBackoff {
    every: Duration,
    failures: u32,
}

/// Longest pause after failures.
const PAUSE_MAX_MS: u64 = 5_000;

impl StepBackoff {
    const fn new(every_ms: u64) -> Self {
        Self {
            every: Duration::from_millis(every_ms),
            failures: 0,
        }
    }

    /// Returns the pause after a step. Logs only the first of several consecutive failures.
    fn pause_after(&mut self, outcome: Result<(), PortError>) -> Duration {
        match outcome {
            Ok(()) => {
                if self.failures > 0 {
                    tracing::info!(failures = self.failures, "working again");
                }
                self.failures = 0;
                self.every
            }
            Err(error) => {
                if self.failures == 0 {
                    tracing::warn!(%error, "step failed; trying again");
                }
                self.failures = (self.failures + 1).min(16);
                let backoff = Backoff {
                    first_ms: 2 * self.every.as_millis() as u64,
                    max_ms: PAUSE_MAX_MS,
                };
                backoff.delay(self.failures, rand::random())
            }
        }
    }
}
