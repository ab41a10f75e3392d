//! The roles of the mesh. Each runs as its own process.

// The futures of the roles nest deeply.
#![recursion_limit = "256"]

// It comes first, because its macros for printing apply to the modules after it.
#[macro_use]
pub mod process;

pub mod actuator;
pub mod agent;
pub mod bus;
pub mod coordinator;
pub mod dashboard;
mod embedded;
pub mod flows;
pub mod gateway;
pub mod hub;
pub mod notifier;
pub mod observer;
mod questions;
pub mod recorder;
mod rest;
pub mod setup;
pub mod sign_in;
pub mod site_phase;
pub mod store;
mod write_access;

use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_coordinator_client::CoordinatorClient;
use picket_core::ids::Principal;
use picket_core::ports::{HealthReporter, PortError};
use picket_core::retry::Backoff;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::signal::unix::{SignalKind, signal};

/// A role that runs. The compiler generates an async function's code again in each crate that
/// awaits it, with that crate's optimisation. The box keeps the roles' code in this one.
pub type Running<'a, T = ()> = futures::future::LocalBoxFuture<'a, anyhow::Result<T>>;

/// Set by a supervisor that holds the child's standard input open. The child exits when it is
/// closed.
pub const SUPERVISED_VARIABLE: &str = "PICKET_SUPERVISED";

/// Returns a coordinator client for a role whose certificate an existing mesh may lack.
fn client_for_role(wiring: &Wiring, role: &Principal) -> anyhow::Result<CoordinatorClient> {
    let advice = || format!("run `picket pki issue DIR {role}` where ca.key is");
    wiring.coordinator_client(role).with_context(advice)
}

/// True once the role waits for [`shutdown_signal`], and so ends by itself.
static ROLE_LISTENS: AtomicBool = AtomicBool::new(false);
/// True once a signal has arrived. A listener that starts later would miss it.
static WAS_SIGNALLED: AtomicBool = AtomicBool::new(false);
/// How long a role may take to end. Kubernetes kills a pod after 30 seconds.
const EXIT_TIMEOUT: Duration = Duration::from_secs(28);

/// Completes after SIGINT or SIGTERM: at once while the role is still starting, and otherwise when
/// it has had its time to end. Poll it before the role.
pub(crate) async fn exit_deadline() {
    receive_signal().await;
    WAS_SIGNALLED.store(true, Ordering::SeqCst);
    if ROLE_LISTENS.load(Ordering::SeqCst) {
        tokio::time::sleep(EXIT_TIMEOUT).await;
        tracing::warn!("the role did not end within {EXIT_TIMEOUT:?}; exiting anyway");
    }
}

async fn receive_signal() {
    let mut terminate = match signal(SignalKind::terminate()) {
        Ok(signal) => signal,
        Err(error) => {
            tracing::error!(%error, "cannot listen for SIGTERM");
            return std::future::pending().await;
        }
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
}

/// Completes when the process should exit: on SIGINT or SIGTERM, or when its supervisor is gone.
pub async fn shutdown_signal() {
    ROLE_LISTENS.store(true, Ordering::SeqCst);
    if WAS_SIGNALLED.load(Ordering::SeqCst) {
        return;
    }
    let supervisor_gone = async {
        if std::env::var_os(SUPERVISED_VARIABLE).is_none() {
            return std::future::pending().await;
        }
        let mut byte = [0];
        // The supervisor never writes, so the read only returns when the other end is closed.
        _ = tokio::io::stdin().read(&mut byte).await;
    };
    tokio::select! {
        () = receive_signal() => {}
        () = supervisor_gone => {}
    }
}

/// Calls `step` repeatedly until the process should exit, and reports each result as the
/// component's health.
pub async fn run_steps_until_shutdown(
    every_ms: u64,
    reporter: &dyn HealthReporter,
    step: impl AsyncFnMut() -> Result<(), PortError>,
) {
    tokio::select! {
        () = shutdown_signal() => {}
        () = run_steps(every_ms, reporter, step) => {}
    }
}

/// Same as [`run_steps_until_shutdown`], but runs until it is dropped.
async fn run_steps(
    every_ms: u64,
    reporter: &dyn HealthReporter,
    mut step: impl AsyncFnMut() -> Result<(), PortError>,
) {
    let mut backoff = StepBackoff::new(every_ms);
    loop {
        let done = step().await;
        let result = if done.is_ok() { "ok" } else { "failed" };
        metrics::counter!("picket_steps_total", "result" => result).increment(1);
        reporter.record_step(done.as_ref().copied());
        tokio::time::sleep(backoff.pause_after(done)).await;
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
