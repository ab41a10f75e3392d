//! Error logs of the services, and Kubernetes events.

use super::attributes::{
    instrumentation_scope, int_attribute, pod_attributes, resource, service_attributes,
    string_attribute,
};
use super::unix_nanos;
use crate::cluster::SimCluster;
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, any_value::Value};
use opentelemetry_proto::tonic::logs::v1 as otlp;
use picket_core::time::Timestamp;
use rand::RngExt as _;
use std::collections::BTreeMap;

/// Maximum number of error records per service and interval. It simulates a logger's rate limit.
const ERROR_RECORDS_MAX: usize = 20;
/// OpenTelemetry's severity number for `ERROR`.
const SEVERITY_ERROR: i32 = 17;

fn log_record(at: Timestamp, severity: i32, body: String) -> otlp::LogRecord {
    let severity_text = if severity >= SEVERITY_ERROR {
        "ERROR"
    } else if severity >= 13 {
        "WARN"
    } else {
        "INFO"
    };
    otlp::LogRecord {
        time_unix_nano: unix_nanos(at),
        observed_time_unix_nano: unix_nanos(at),
        severity_number: severity,
        severity_text: severity_text.to_owned(),
        body: Some(AnyValue {
            value: Some(Value::StringValue(body)),
        }),
        ..otlp::LogRecord::default()
    }
}

impl SimCluster {
    pub(super) fn export_logs(&mut self) -> ExportLogsServiceRequest {
        let mut by_sender: BTreeMap<(usize, Option<String>), Vec<otlp::LogRecord>> =
            BTreeMap::new();
        for line in std::mem::take(&mut self.log_lines) {
            let mut entry = log_record(line.at, line.severity, line.body);
            entry.attributes.extend(
                line.reason
                    .map(|reason| string_attribute("k8s.event.reason", reason)),
            );
            entry.attributes.extend(
                line.revision
                    .map(|revision| int_attribute("k8s.deployment.revision", revision)),
            );
            by_sender
                .entry((line.service, line.pod))
                .or_default()
                .push(entry);
        }
        for at in 0..self.services.len() {
            let failed = std::mem::take(&mut self.services[at].failed_requests);
            let ready: Vec<String> = self.services[at]
                .pods
                .iter()
                .filter(|p| p.is_ready())
                .map(|p| p.name.clone())
                .collect();
            // Log a tenth of the failures, because most loggers sample. Round the count up or down
            // at random.
            let due = failed * 0.1;
            let whole = due as usize
                + usize::from(self.streams.telemetry.random_range(0.0..1.0) < due.fract());
            for _ in 0..whole.min(ERROR_RECORDS_MAX) {
                if ready.is_empty() {
                    break;
                }
                let pod = ready[self.streams.telemetry.random_range(0..ready.len())].clone();
                let back_ms: i64 = self.streams.telemetry.random_range(0..5000);
                let body = format!("request failed: {}", self.services[at].error_message);
                by_sender
                    .entry((at, Some(pod)))
                    .or_default()
                    .push(log_record(self.now.plus_ms(-back_ms), SEVERITY_ERROR, body));
            }
        }
        let resource_logs = by_sender
            .into_iter()
            .map(|((at, pod), mut log_records)| {
                log_records.sort_by_key(|r| r.time_unix_nano);
                let service = &self.services[at];
                let attributes = match pod
                    .as_ref()
                    .and_then(|name| service.pods.iter().find(|p| p.name == *name))
                {
                    Some(pod) => pod_attributes(service, pod),
                    None => service_attributes(service),
                };
                otlp::ResourceLogs {
                    resource: resource(attributes),
                    scope_logs: vec![otlp::ScopeLogs {
                        scope: instrumentation_scope(),
                        log_records,
                        ..otlp::ScopeLogs::default()
                    }],
                    ..otlp::ResourceLogs::default()
                }
            })
            .collect();
        ExportLogsServiceRequest { resource_logs }
    }
}
