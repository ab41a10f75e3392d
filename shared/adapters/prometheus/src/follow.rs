//! Polls a Prometheus server until the process exits.

use super::blind_spots;
use super::follower::PrometheusPoller;
use super::server::{Prometheus, Transport};
use super::usage::publish_usage;
use picket_adapters::clock::{ClockJumps, RunClock};
use picket_core::blind_spot::BlindSpot;
use picket_core::config::{Cluster, OwnRequestMetric};
use picket_core::ports::{Bus, PortError, PortResult};
use picket_core::retry::Backoff;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Maximum pause after the first failure.
const FIRST_RETRY_PAUSE_MS: u64 = 5_000;
/// Maximum pause after repeated failures.
const RETRY_PAUSE_MAX_MS: u64 = 300_000;
/// The same for new metrics, without which detection stands still.
const POLL_RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// Polls the Prometheus server of `cluster` through the transport from `connect`. Publishes the
/// metrics for detection with those in `own`, the raw samples of the series in `samples` and the
/// history of usage on `bus`. Never returns. Retries with backoff after a failure, and logs only the
/// first of consecutive failures. `report` gets all current blind spots whenever they change.
pub async fn poll_prometheus<T, F, B>(
    cluster: Cluster,
    connect: impl Fn() -> F + Send,
    own: Vec<OwnRequestMetric>,
    samples: Vec<String>,
    bus: B,
    clock: RunClock,
    report: impl Fn(Vec<BlindSpot>) + Send + Sync,
) where
    T: Transport,
    F: Future<Output = PortResult<T>> + Send,
    B: Bus + Clone,
{
    let (name, known) = (cluster.name.as_str().into(), Mutex::new([vec![], vec![]]));
    let tell = |task: usize, spots: Vec<BlindSpot>| {
        let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
        if known[task] != spots {
            known[task] = spots;
            report(
                known
                    .concat()
                    .into_iter()
                    .map(|one| one.in_cluster(&name))
                    .collect(),
            );
        }
    };
    let mut backoff = RetryState::default();
    let transport = loop {
        match connect().await {
            Ok(transport) => break Arc::new(transport),
            // The token file may be created later.
            Err(error) => {
                // A cluster in which the search finds no server may have other telemetry.
                let has_server = !matches!(error, PortError::NotFound { .. });
                tell(
                    0,
                    Vec::from_iter(has_server.then(|| blind_spots::of_server(&error))),
                );
                tokio::time::sleep(backoff.record_failure(&error)).await;
            }
        }
    };
    let samples = Vec::from_iter(samples.iter().map(String::as_str));
    let mut jumps = ClockJumps::from_now();
    // Both readers remember how far they have read, so they start over when the clock jumps.
    loop {
        let follower = PrometheusPoller::new(
            Prometheus::new(Arc::clone(&transport)),
            bus.clone(),
            cluster.name.as_str().into(),
            &cluster.prometheus_matchers,
        )
        .with_cluster_label(&cluster.prometheus_cluster_label);
        let live = poll(follower.with_metrics(&own, &samples), clock, |spots| {
            tell(0, spots)
        });
        let (transport, cluster) = (Arc::clone(&transport), cluster.clone());
        let usage = publish_usage(transport, cluster, bus.clone(), clock, |spots| {
            tell(1, spots)
        });
        tokio::select! {
            _ = futures::future::join(live, usage) => return,
            () = jumps.wait() => {}
        }
    }
}

async fn poll<T: Transport, B: Bus>(
    mut follower: PrometheusPoller<T, B>,
    clock: RunClock,
    report: impl Fn(Vec<BlindSpot>),
) {
    let mut backoff = RetryState::default();
    loop {
        let pause = match follower.step(clock.now()).await {
            Ok(pause) => {
                backoff.record_success();
                pause
            }
            Err(error) => backoff.record_failure(&error).min(POLL_RETRY_PAUSE_MAX),
        };
        report(follower.blind_spots(clock.now()));
        tokio::time::sleep(pause).await;
    }
}

/// Calculates the pauses between consecutive failures.
#[derive(Debug, Default)]
pub(super) struct RetryState {
    failures: u32,
}

impl RetryState {
    pub(super) fn record_failure(&mut self, error: &PortError) -> Duration {
        if self.failures == 0 {
            tracing::warn!(%error, "cannot read from Prometheus; retrying");
        }
        self.failures = self.failures.saturating_add(1);
        let backoff = Backoff {
            first_ms: FIRST_RETRY_PAUSE_MS,
            max_ms: RETRY_PAUSE_MAX_MS,
        };
        backoff.delay(self.failures, rand::random())
    }

    pub(super) fn record_success(&mut self) {
        if self.failures > 0 {
            tracing::info!(
                failures = self.failures,
                "reading from Prometheus has resumed"
            );
        }
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HttpTransport;
    use picket_adapters::in_memory::InMemoryBus;

    #[tokio::test]
    async fn keeps_running_with_invalid_settings() {
        let connect = || {
            std::future::ready(HttpTransport::new(&Cluster {
                prometheus_url: "prometheus".to_owned(),
                ..Cluster::default()
            }))
        };
        let task = tokio::spawn(poll_prometheus(
            Cluster::default(),
            connect,
            Vec::new(),
            Vec::new(),
            InMemoryBus::default(),
            RunClock::real(),
            drop,
        ));
        tokio::task::yield_now().await;
        assert!(!task.is_finished());
        task.abort();
    }
}
