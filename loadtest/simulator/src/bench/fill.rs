//! Fills a service with active leases.

use super::LeaseService;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::task::JoinSet;
use tokio::time::Instant;

#[derive(Debug, Serialize)]
pub struct FillReport {
    /// Number of leases that were acquired and are still held.
    pub leases: usize,
    pub seconds: f64,
}

/// Acquires `count` leases without releasing them. Runs one client for each entry of `services`.
///
/// # Errors
/// Returns the error of the first failed acquire.
pub async fn fill_with_leases<S: LeaseService>(
    services: Vec<S>,
    run: &str,
    count: usize,
) -> Result<FillReport, String> {
    let begun = Instant::now();
    let next = Arc::new(AtomicUsize::new(0));
    let mut running: JoinSet<Result<(), String>> = JoinSet::new();
    for service in services {
        let (next, run) = (next.clone(), run.to_owned());
        running.spawn(async move {
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= count {
                    return Ok(());
                }
                service.acquire(&format!("{run}-full-{number}")).await?;
            }
        });
    }
    while let Some(ended) = running.join_next().await {
        ended.map_err(|e| e.to_string())??;
    }
    Ok(FillReport {
        leases: count,
        seconds: begun.elapsed().as_secs_f64(),
    })
}
