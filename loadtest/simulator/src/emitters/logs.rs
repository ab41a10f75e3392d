//! `filelog`: the log lines of containers. They have no severity.

use super::BatchBuilder;
use super::measured::{ContainerMeasurements, PodMeasurements};
use super::points::{resource, string_attribute, unix_nanos};
use crate::objects::PROXY_CONTAINER_NAME;
use crate::store::mix_bits;
use crate::topology::ApplicationKind;
use opentelemetry_proto::tonic::common::v1::{AnyValue, any_value::Value};
use opentelemetry_proto::tonic::logs::v1 as otlp;
use picket_core::time::Timestamp;

/// Maximum number of lines about failed requests for one service in one batch.
const ERROR_LINES_MAX: u64 = 20;
/// Share of the failed requests that is logged.
const LOGGED_SHARE: f64 = 0.1;
/// Each pod logs an access line at this interval, in seconds.
const ACCESS_LOG_INTERVAL_S: i64 = 20;

impl BatchBuilder<'_> {
    /// Returns the log records of a batch. `failed` contains the number of failed requests of each
    /// service since the last batch.
    pub(super) fn log_records(&self, failed: &[f64], second: i64) -> Vec<otlp::ResourceLogs> {
        let mut sent = Vec::new();
        for (at, service) in self.cluster.services.iter().enumerate() {
            let pods: Vec<_> = self
                .pods
                .iter()
                .filter(|pod| pod.place.is_some_and(|(of, _)| of == at))
                .collect();
            let ready_count = service.ready_pod_count();
            if ready_count == 0 || service.spec.program == ApplicationKind::Silent {
                continue;
            }
            // Round the fraction up or down at random. The random number is derived from the time,
            // so that runs are reproducible.
            let due = failed[at] * LOGGED_SHARE;
            let chance =
                (mix_bits(self.cluster.now.0.unsigned_abs() ^ at as u64) % 1000) as f64 / 1000.0;
            let errors = (due as u64 + u64::from(chance < due.fract())).min(ERROR_LINES_MAX);
            for (number, pod) in pods
                .iter()
                .filter(|pod| pod.containers[0].is_ready)
                .enumerate()
            {
                let mut lines = Vec::new();
                if !self.is_five_seconds && super::is_due(pod.uid, ACCESS_LOG_INTERVAL_S, second) {
                    lines.push((
                        "stdout",
                        format!(
                            "INFO  GET /{}/4711 200 {:.0}ms",
                            service.spec.name,
                            1000.0 * service.traffic.latency_s
                        ),
                    ));
                }
                let own = (0..errors).filter(|error| *error as usize % ready_count == number);
                lines.extend(own.map(|_| {
                    (
                        "stderr",
                        format!("ERROR request failed: {}", service.error_message),
                    )
                }));
                if !lines.is_empty() {
                    sent.push(self.container_logs(pod, &pod.containers[0], lines));
                }
            }
        }
        sent
    }

    fn container_logs(
        &self,
        pod: &PodMeasurements<'_>,
        container: &ContainerMeasurements<'_>,
        lines: Vec<(&str, String)>,
    ) -> otlp::ResourceLogs {
        let restarts = if container.name == PROXY_CONTAINER_NAME {
            0
        } else {
            container.restarts
        };
        let path = format!(
            "/var/log/pods/{}_{}_{}/{}/{restarts}.log",
            pod.namespace, pod.name, pod.uid, container.name
        );
        let mut attributes = vec![
            string_attribute("k8s.pod.uid", pod.uid),
            string_attribute("k8s.container.name", container.name),
            string_attribute("k8s.namespace.name", pod.namespace),
            string_attribute("k8s.pod.name", pod.name),
            string_attribute("k8s.container.restart_count", restarts.to_string()),
        ];
        self.add_pod_attributes(&mut attributes, pod, Some(container));
        let record = |(place, (stream, line)): (i64, (&str, String))| {
            let at = self.cluster.now.plus_ms(-4_500 + 200 * place);
            otlp::LogRecord {
                time_unix_nano: unix_nanos(at),
                observed_time_unix_nano: unix_nanos(Timestamp(at.0 + 120)),
                body: Some(AnyValue {
                    value: Some(Value::StringValue(line)),
                }),
                attributes: vec![
                    string_attribute("log.file.path", path.clone()),
                    string_attribute("log.iostream", stream),
                    string_attribute("logtag", "F"),
                ],
                ..otlp::LogRecord::default()
            }
        };
        let log_records = (0..).zip(lines).map(record).collect();
        otlp::ResourceLogs {
            resource: resource(attributes),
            scope_logs: vec![otlp::ScopeLogs {
                log_records,
                ..otlp::ScopeLogs::default()
            }],
            ..otlp::ResourceLogs::default()
        }
    }
}
