//! The demo's setup, in which every fault shows within seconds. All senders report in every batch,
//! the optional metrics are switched on, Falco runs, and the first batch contains history.
//!
//! The Collector drops the metrics and attributes that no fault needs, so that a run can be much
//! faster than real time.

use super::containers::{COLLECTOR_VERSION, RECEIVER_SCOPE_NAME};
use super::measured::PodMeasurements;
use super::points::{MeasurementPeriod, gauge, metric, resource_metrics, string_attribute};
use super::programs::PYTHON_INSTRUMENTATION_VERSION;
use super::{BATCH_INTERVAL_S, BatchBuilder, ExportIntervals, Telemetry};
use crate::cluster::SimCluster;
use crate::cluster::pod::Pod;
use crate::cluster::service::ServiceState;
use crate::objects;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use opentelemetry_proto::tonic::resource::v1::Resource;
use otlp::metric::Data;
use picket_core::time::Timestamp;

pub(super) const INTERVALS: ExportIntervals = ExportIntervals {
    programs: &[BATCH_INTERVAL_S],
    containers: BATCH_INTERVAL_S,
    objects: BATCH_INTERVAL_S,
};

/// The prefixes of the metric names that the `filter` processor keeps.
const KEPT_METRICS: [&str; 7] = [
    "container.cpu.usage",
    "container.memory.working_set",
    "db.client.connection.",
    "http.client.duration",
    "http.server.duration",
    "k8s.container.",
    "k8s.deployment.",
];
/// The attributes that the `transform` processor keeps.
const KEPT_ATTRIBUTES: [&str; 12] = [
    "http.status_code",
    "k8s.container.name",
    "k8s.container.status.last_terminated_reason",
    "k8s.container.status.waiting_reason",
    "k8s.deployment.name",
    "k8s.deployment.revision",
    "k8s.namespace.name",
    "k8s.node.name",
    "k8s.pod.name",
    "peer.service",
    "service.name",
    "service.version",
];

fn keep_attributes(attributes: &mut Vec<KeyValue>) {
    attributes.retain(|one| KEPT_ATTRIBUTES.contains(&one.key.as_str()));
}

/// Applies the Collector's `filter` and `transform` processors.
pub(super) fn drop_unread_data(telemetry: &mut Telemetry) {
    let trim = |resource: &mut Option<Resource>| {
        if let Some(resource) = resource {
            keep_attributes(&mut resource.attributes);
        }
    };
    telemetry.metrics.resource_metrics.retain_mut(|sent| {
        trim(&mut sent.resource);
        sent.scope_metrics.retain_mut(|scope| {
            let metrics = &mut scope.metrics;
            metrics.retain(|one| KEPT_METRICS.iter().any(|kept| one.name.starts_with(kept)));
            for metric in &mut *metrics {
                if let Some(Data::Histogram(all)) = &mut metric.data {
                    let points = all.data_points.iter_mut();
                    points.for_each(|point| keep_attributes(&mut point.attributes));
                }
            }
            !metrics.is_empty()
        });
        !sent.scope_metrics.is_empty()
    });
    for sent in &mut telemetry.traces.resource_spans {
        trim(&mut sent.resource);
        let spans = sent.scope_spans.iter_mut().flat_map(|one| &mut one.spans);
        spans.for_each(|span| keep_attributes(&mut span.attributes));
    }
    for sent in &mut telemetry.logs.resource_logs {
        trim(&mut sent.resource);
        let records = sent.scope_logs.iter_mut().flat_map(|s| &mut s.log_records);
        records.for_each(|record| keep_attributes(&mut record.attributes));
    }
}

impl BatchBuilder<'_> {
    /// Returns the configured name of a callee.
    pub(super) fn peer_service(&self, callee: &ServiceState) -> Option<KeyValue> {
        self.is_five_seconds
            .then(|| string_attribute("peer.service", callee.spec.name))
    }

    /// Returns why a pod's container last terminated, and why it waits.
    pub(super) fn status_reasons(&self, pod: &PodMeasurements<'_>) -> Vec<KeyValue> {
        let Some(process) = self.simulated_pod(pod).filter(|_| self.is_five_seconds) else {
            return Vec::new();
        };
        let (ended, waits) = (process.last_terminated, process.waiting_reason());
        [
            ("k8s.container.status.last_terminated_reason", ended),
            ("k8s.container.status.waiting_reason", waits),
        ]
        .into_iter()
        .filter_map(|(key, reason)| Some(string_attribute(key, reason?)))
        .collect()
    }

    /// Returns the scope with the metrics of a program's connection pool.
    pub(super) fn pool_metrics(
        &self,
        service: &ServiceState,
        process: &Pod,
        span: MeasurementPeriod,
    ) -> Option<(&'static str, &'static str, Vec<otlp::Metric>)> {
        (self.is_five_seconds && service.spec.pool_max > 0).then(|| {
            let state = vec![string_attribute("db.client.connection.state", "used")];
            let used = span.double_points(vec![(state, process.connections)]);
            let max = f64::from(service.spec.pool_max);
            let metrics = vec![
                gauge("db.client.connection.count", "{connection}", used),
                span.int_gauge("db.client.connection.max", "{connection}", max),
            ];
            let scope = "opentelemetry.instrumentation.sqlalchemy";
            (scope, PYTHON_INSTRUMENTATION_VERSION, metrics)
        })
    }
}

impl SimCluster {
    /// Adds the volumes of `kubeletstats`, the certificates of `tlscheck`, and OBI's network flows.
    pub(super) fn add_optional_metrics(
        &self,
        since: Timestamp,
        sent: &mut Vec<otlp::ResourceMetrics>,
    ) {
        let span = MeasurementPeriod {
            from: since,
            at: self.now,
        };
        for service in &self.services {
            let spec = &service.spec;
            let volume = service.volume.iter().flat_map(|volume| {
                let claim = string_attribute("k8s.persistentvolumeclaim.name", spec.claim_name());
                let available = (volume.capacity_bytes - volume.used_bytes).max(0.0);
                [
                    ("k8s.volume.available", available),
                    ("k8s.volume.capacity", volume.capacity_bytes),
                ]
                .map(|(name, bytes)| {
                    gauge(
                        name,
                        "By",
                        span.double_points(vec![(vec![claim.clone()], bytes)]),
                    )
                })
            });
            let certificate = service.certificate.iter().map(|certificate| {
                let names = vec![
                    string_attribute("tlscheck.x509.cn", objects::common_name(spec)),
                    string_attribute("k8s.secret.name", spec.secret_name()),
                ];
                let left_s = certificate.not_after.since_ms(span.at) as f64 / 1000.0;
                let points = span.double_points(vec![(names, left_s)]);
                gauge("tlscheck.time_left", "s", points)
            });
            let flows = self.flow_metric(service, span).into_iter().collect();
            let workload = vec![
                string_attribute("service.name", spec.name),
                string_attribute("k8s.namespace.name", spec.namespace),
                string_attribute("k8s.deployment.name", spec.name),
            ];
            let scopes = vec![
                (RECEIVER_SCOPE_NAME, COLLECTOR_VERSION, volume.collect()),
                ("tlscheckreceiver", COLLECTOR_VERSION, certificate.collect()),
                ("network_ebpf_events", "", flows),
            ];
            let metrics = resource_metrics(workload, scopes);
            sent.extend((!metrics.scope_metrics.is_empty()).then_some(metrics));
        }
    }

    fn flow_metric(&self, service: &ServiceState, span: MeasurementPeriod) -> Option<otlp::Metric> {
        let flows = service.flow_bytes.iter().map(|(callee, bytes)| {
            let (here, there) = (&service.spec, &self.services[*callee].spec);
            let ends = vec![
                string_attribute("k8s.src.owner.name", here.name),
                string_attribute("k8s.src.namespace", here.namespace),
                string_attribute("k8s.dst.owner.name", there.name),
                string_attribute("k8s.dst.namespace", there.namespace),
            ];
            (ends, bytes.round())
        });
        let sum = otlp::Sum {
            data_points: span.double_points(flows.collect()),
            aggregation_temporality: otlp::AggregationTemporality::Delta as i32,
            is_monotonic: true,
        };
        (!sum.data_points.is_empty())
            .then(|| metric("obi.network.flow.bytes", "By", Data::Sum(sum)))
    }
}
