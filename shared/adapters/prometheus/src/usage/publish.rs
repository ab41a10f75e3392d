//! Imports the history of usage once, adds each new hour, and publishes it for the agents.

use super::{HISTORY_MS, UsageReader, start_of_hour};
use crate::follow::RetryState;
use crate::server::Transport;
use picket_adapters::clock::RunClock;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::Cluster;
use picket_core::ports::{Bus, PortError, PortResult};
use picket_core::time::{HOUR_MS, Timestamp};
use picket_core::topics;
use picket_core::usage_history::WorkloadHistory;

/// An hour is read this long after its end, when a remote store has its samples too.
const SETTLING_MS: i64 = 300_000;
/// By default, a joined cluster has 51 MiB for all its topics, and incidents need the rest.
const PUBLISHED_BYTES_MAX: usize = 20 << 20;

/// Never returns.
pub(crate) async fn publish_usage<T: Transport, B: Bus>(
    transport: T,
    cluster: Cluster,
    bus: B,
    clock: RunClock,
    report: impl Fn(Vec<BlindSpot>),
) {
    let mut reader = UsageReader::new(transport, &cluster, clock.now().plus_ms(-HISTORY_MS));
    let mut backoff = RetryState::default();
    loop {
        let until = start_of_hour(clock.now().plus_ms(-SETTLING_MS));
        let pause = match reader.catch_up_and_publish(&bus, until).await {
            Ok(left_out) => {
                report(Vec::from_iter((left_out > 0).then(|| BlindSpot::new(
                    "usage_history",
                    format!("The history of usage is too large for the bus, so the {left_out} smallest workloads get no advice on requests."),
                    "Run `picket savings --context NAME`, which covers all workloads.",
                ))));
                backoff.record_success();
                clock.real_time_until(until.plus_ms(HOUR_MS + SETTLING_MS))
            }
            Err(error) => {
                report(vec![BlindSpot::new(
                    "usage_history",
                    format!("Advice on requests lacks the latest usage: {error}."),
                    "Check Prometheus and its limits for queries, or watch fewer namespaces.",
                )]);
                backoff.record_failure(&error)
            }
        };
        tokio::time::sleep(pause).await;
    }
}

impl<T: Transport> UsageReader<T> {
    /// Returns the number of workloads that did not fit.
    pub(crate) async fn catch_up_and_publish<B: Bus>(
        &mut self,
        bus: &B,
        until: Timestamp,
    ) -> PortResult<usize> {
        let from = until.plus_ms(-HISTORY_MS);
        self.pods.forget_before(from);
        self.read_until = self.read_until.max(from);
        while self.read_until < until {
            self.read_next(until).await?;
        }
        let workloads: Vec<_> = topics::NAMES.of(&self.cluster).read(bus).await?.collect();
        self.set_workloads(workloads, until);
        let mut histories: Vec<_> = self.histories().into_values().collect();
        // The pods of a pipeline would fill the bus with topics, and end before any advice.
        histories.retain(|history| {
            history
                .workload
                .kind()
                .is_none_or(|kind| super::KINDS_WITH_TEMPLATE.contains(&kind))
                || history.containers.values().any(|one| one.hours.len() >= 24)
        });
        histories.sort_by_cached_key(|history| std::cmp::Reverse(byte_hours(history)));
        let (count, mut bytes) = (histories.len(), 0);
        for (published, history) in histories.into_iter().enumerate() {
            let topic = WorkloadHistory::topic(&history.workload);
            let value = serde_json::to_vec(&history)
                .map_err(|error| PortError::refused(topic.as_str(), error.to_string()))?;
            bytes += value.len();
            if bytes > PUBLISHED_BYTES_MAX {
                return Ok(count - published);
            }
            bus.put(&topic, value).await?;
        }
        Ok(0)
    }
}

/// Measures the size of a workload by the memory that it has held.
fn byte_hours(history: &WorkloadHistory) -> u64 {
    let hours = history.containers.values().flat_map(|one| &one.hours);
    hours
        .map(|hour| hour.pods * hour.memory_peak_bytes)
        .sum::<f64>() as u64
}
