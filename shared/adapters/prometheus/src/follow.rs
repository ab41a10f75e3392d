//! Polls a Prometheus server until the process exits.

use super::follower::PrometheusPoller;
use super::server::{Prometheus, Transport};
use super::usage::publish_usage;
use picket_adapters::clock::RunClock;
use picket_core::config::{Cluster, OwnRequestMetric};
use picket_core::ports::{Bus, PortError, PortResult};
use picket_core::retry::Backoff;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// Maximum pause after the first failure.
const FIRST_RETRY_PAUSE_MS: u64 = 5_000;
/// Maximum pause after repeated failures.
const RETRY_PAUSE_MAX_MS: u64 = 300_000;

/// Polls the Prometheus server of `cluster` through the transport from `connect`. Publishes the
/// metrics for detection with those in `own`, the raw samples of the series in `samples` and the
/// history of usage on `bus`. Never returns. Retries with backoff after a failure, and logs only the
/// first of consecutive failures.
pub async fn poll_prometheus<T, F, B>(
    cluster: Cluster,
    connect: impl Fn() -> F + Send,
    own: Vec<OwnRequestMetric>,
    samples: Vec<&'static str>,
    bus: B,
    clock: RunClock,
) where
    T: Transport,
    F: Future<Output = PortResult<T>> + Send,
    B: Bus + Clone,
{
    let mut backoff = RetryState::default();
    let transport = loop {
        match connect().await {
            Ok(transport) => break Arc::new(transport),
            // The token file may be created later.
            Err(error) => tokio::time::sleep(backoff.record_failure(&error)).await,
        }
    };
    let follower = PrometheusPoller::new(
        Prometheus::new(Arc::clone(&transport)),
        bus.clone(),
        cluster.name.as_str().into(),
        &cluster.prometheus_matchers,
    );
    let live = poll(follower.with_metrics(&own, &samples), clock);
    futures::future::join(live, publish_usage(transport, cluster, bus, clock)).await;
}

async fn poll<T: Transport, B: Bus>(mut follower: PrometheusPoller<T, B>, clock: RunClock) {
    let mut backoff = RetryState::default();
    loop {
        let pause = match follower.step(clock.now()).await {
            Ok(pause) => {
                backoff.record_success();
                pause
            }
            Err(error) => backoff.record_failure(&error),
        };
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
        ));
        tokio::task::yield_now().await;
        assert!(!task.is_finished());
        task.abort();
    }
}
