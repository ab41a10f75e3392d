//! Backfills metrics from before the run. Detecting waste needs days or weeks of data, but a run
//! lasts minutes. The first export therefore includes hourly history for services that are wasteful
//! from the start.

use super::BatchBuilder;
use super::points::{MeasurementPeriod, resource_metrics};
use crate::faults::FaultKind;
use opentelemetry_proto::tonic::metrics::v1 as otlp;

const HOUR_MS: i64 = 3_600_000;
/// Time for which an idle service has been running without requests.
pub(crate) const IDLE_HISTORY_MS: i64 = 15 * 24 * HOUR_MS;
/// Length of the CPU and memory history.
const USAGE_HISTORY_MS: i64 = 25 * HOUR_MS;

impl BatchBuilder<'_> {
    pub(super) fn add_history(&self, sent: &mut Vec<otlp::ResourceMetrics>) {
        let cluster = self.cluster;
        for hours in (1..IDLE_HISTORY_MS / HOUR_MS).rev() {
            let ago_ms = hours * HOUR_MS;
            let at = cluster.now.plus_ms(-ago_ms);
            let wasted = cluster.faults.iter().filter(|f| f.plan.onset_s <= 0.0);
            for fault in wasted.filter(|_| at.0 > 0) {
                let service = &cluster.services[fault.at];
                for process in &service.pods {
                    let Some(pod) = self.pod(&process.name) else {
                        continue;
                    };
                    match fault.plan.kind {
                        FaultKind::IdleService => {
                            let from = process.serving_since;
                            sent.push(resource_metrics(
                                self.program_resource(service, pod, process),
                                self.flask_metrics(
                                    service,
                                    process,
                                    MeasurementPeriod { from, at },
                                ),
                            ));
                        }
                        FaultKind::OverRequested if ago_ms <= USAGE_HISTORY_MS => {
                            // Scale the usage by the load at that time of day.
                            let mut container = pod.containers[0].clone();
                            container.cores *= cluster.load_at(at) / cluster.load_at(cluster.now);
                            sent.push(self.container_metrics(pod, &container, at));
                        }
                        _ => {}
                    }
                }
            }
        }
    }
}
