//! Backfills metrics from before the run. Detecting waste needs days or weeks of data, but a run
//! lasts minutes. The first export therefore includes hourly history for services that are wasteful
//! from the start.

use super::attributes::pod_attributes;
use super::metrics::{gauge, resource_metrics};
use crate::cluster::SimCluster;
use crate::faults::FaultKind;
use opentelemetry_proto::tonic::metrics::v1 as otlp;

const HOUR_MS: i64 = 3_600_000;
/// Time for which an idle service has been running without requests.
pub(crate) const IDLE_HISTORY_MS: i64 = 15 * 24 * HOUR_MS;
/// Length of the CPU and memory history.
const USAGE_HISTORY_MS: i64 = 25 * HOUR_MS;

impl SimCluster {
    pub(super) fn backfill_metrics(&self) -> Vec<otlp::ResourceMetrics> {
        let wasted: Vec<_> = self
            .faults
            .iter()
            .filter(|fault| fault.plan.onset_s <= 0.0)
            .map(|f| (f.plan.kind, &self.services[f.at]))
            .collect();
        let mut all = Vec::new();
        for hours in (1..IDLE_HISTORY_MS / HOUR_MS).rev() {
            let ago_ms = hours * HOUR_MS;
            let at = self.now.plus_ms(-ago_ms);
            // Scale the usage by the load at that time of day.
            let load = self.load_at(at) / self.load_at(self.now);
            for (kind, service) in wasted.iter().filter(|_| at.0 > 0) {
                for pod in &service.pods {
                    let metrics = match kind {
                        FaultKind::IdleService => Self::request_histogram(service, pod, at)
                            .into_iter()
                            .collect(),
                        FaultKind::OverRequested if ago_ms <= USAGE_HISTORY_MS => vec![
                            gauge(
                                "container.memory.working_set",
                                "By",
                                at,
                                pod.memory_bytes.round(),
                                vec![],
                            ),
                            gauge("container.cpu.usage", "{cpu}", at, pod.cpu * load, vec![]),
                        ],
                        _ => continue,
                    };
                    all.push(resource_metrics(pod_attributes(service, pod), metrics));
                }
            }
        }
        all
    }
}
