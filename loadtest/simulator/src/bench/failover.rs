//! Measures how long the service is unavailable after its leader is killed.

use super::LeaseService;
use serde::Serialize;
use std::time::Duration;
use tokio::time::Instant;

/// The result of one failover.
#[derive(Debug, Serialize)]
pub struct FailoverReport {
    /// Time from the kill until the next successful acquire.
    pub failover_ms: f64,
    pub failed_attempts: u64,
}

/// Runs cycles for `before` to open the connections, calls `kill`, and waits until an acquire
/// succeeds.
///
/// # Errors
/// Returns an error if a call fails before the kill, or if no acquire succeeds within `time_limit`
/// after it.
pub async fn measure_failover<S: LeaseService>(
    service: &S,
    run: &str,
    before: Duration,
    time_limit: Duration,
    kill: impl AsyncFnOnce() -> Result<(), String>,
) -> Result<FailoverReport, String> {
    let warm_until = Instant::now() + before;
    while Instant::now() < warm_until {
        let held = service.acquire(run).await?;
        service.release(run, held).await?;
    }
    kill().await?;
    let killed = Instant::now();
    let mut failed_attempts = 0;
    loop {
        // Use a new name, because a failed attempt may have acquired the previous one.
        let name = format!("{run}-{failed_attempts}");
        let left = time_limit.saturating_sub(killed.elapsed());
        match tokio::time::timeout(left, service.acquire(&name)).await {
            Ok(Ok(held)) => {
                let failover_ms = killed.elapsed().as_secs_f64() * 1000.0;
                service.release(&name, held).await?;
                return Ok(FailoverReport {
                    failover_ms,
                    failed_attempts,
                });
            }
            Ok(Err(_)) => {
                failed_attempts += 1;
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            Err(_) => {
                return Err(format!(
                    "no lease was acquired within {time_limit:?} after the kill"
                ));
            }
        }
    }
}
