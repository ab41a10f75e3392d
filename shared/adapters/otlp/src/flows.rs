//! Converts the network metrics of `picket flows` and of OBI to flow signals.

use super::attributes::convert_attributes;
use super::batches::SignalBatcher;
use super::metrics::is_staleness_marker;
use super::names;
use super::points::{convert_temporality, number_value, timestamp_from_nanos};
use super::redaction::{redact_attributes, redact_flow_attribute};
use super::resource::service_id;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{AggregationTemporality, Metric, NumberDataPoint};
use picket_core::ids::ServiceId;
use picket_core::signal::{
    FlowAddresses, FlowSide, NetworkFlow, Resource, Signal, SignalKind, TcpStats, Temporality,
};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Only the probe's points have this attribute.
const SIDE: &str = "picket.flow.side";
/// Workload kinds whose service id includes the kind.
const KINDS_IN_SERVICE_ID: [&str; 5] = ["StatefulSet", "DaemonSet", "CronJob", "Job", "Pod"];

#[derive(Copy, Clone, PartialEq, Eq)]
enum Measure {
    Bytes,
    Opened,
    Open,
    Failed,
    RoundTrip,
    Heartbeat,
}

impl Measure {
    fn of(metric: &str) -> Option<Self> {
        Some(match metric {
            "picket.flow.connections" => Self::Opened,
            "picket.flow.open.connections" => Self::Open,
            "picket.flow.probe.up" => Self::Heartbeat,
            "obi.stat.tcp.failed.connections" => Self::Failed,
            "obi.stat.tcp.rtt" => Self::RoundTrip,
            _ if names::is_flow_metric(metric) => Self::Bytes,
            _ => return None,
        })
    }

    fn add(self, flow: &mut NetworkFlow, point: &Point<'_>, value: f64, is_response: bool) {
        if self == Self::Bytes && !is_response {
            flow.bytes = (flow.bytes + value).min(f64::MAX);
            return;
        }
        let tcp: &mut TcpStats = flow.tcp.get_or_insert_default();
        match self {
            Self::Bytes => tcp.response_bytes = (tcp.response_bytes + value).min(f64::MAX),
            Self::Opened => tcp.opened = tcp.opened.saturating_add(value as u64),
            Self::Open => tcp.open = tcp.open.saturating_add(value as u64),
            Self::Failed => tcp.failed = tcp.failed.saturating_add(value as u64),
            Self::RoundTrip => {
                tcp.rtt_sum = (tcp.rtt_sum + value).min(f64::MAX);
                tcp.rtt_count = tcp.rtt_count.saturating_add(point.count);
            }
            Self::Heartbeat => {}
        }
    }
}

/// What the points of gauges, sums and histograms have in common.
struct Point<'a> {
    attributes: &'a [KeyValue],
    start_nanos: u64,
    nanos: u64,
    flags: u32,
    /// For a histogram, the sum of its `count` observations.
    value: Result<f64, &'static str>,
    count: u64,
}

impl<'a> Point<'a> {
    fn of_number(point: &'a NumberDataPoint) -> Self {
        Self {
            attributes: &point.attributes,
            start_nanos: point.start_time_unix_nano,
            nanos: point.time_unix_nano,
            flags: point.flags,
            value: number_value(point),
            count: 1,
        }
    }

    fn attribute(&self, key: &str) -> Option<&'a Value> {
        let pair = self.attributes.iter().find(|pair| pair.key == key)?;
        pair.value.as_ref()?.value.as_ref()
    }

    fn text(&self, key: &str) -> Option<&'a str> {
        match self.attribute(key)? {
            Value::StringValue(text) => Some(text),
            _ => None,
        }
    }

    fn addresses(&self) -> Option<FlowAddresses> {
        let ip = |key| Some(self.text(key)?.parse::<IpAddr>().ok()?.to_canonical());
        Some(FlowAddresses {
            client: ip("src.address")?,
            server: ip("dst.address")?,
            port: match self.attribute("dst.port")? {
                Value::IntValue(port) => (*port).try_into().ok()?,
                Value::StringValue(port) => port.parse().ok()?,
                _ => return None,
            },
            side: match self.text(SIDE)? {
                "client" => FlowSide::Client,
                "server" => FlowSide::Server,
                _ => return None,
            },
        })
    }
}

/// Returns the points of a metric and their temporality, if it has the type of its measure.
fn points_of(metric: &Metric, measure: Measure) -> Option<(Vec<Point<'_>>, i32)> {
    Some(match (metric.data.as_ref()?, measure) {
        (Data::Gauge(gauge), Measure::Open | Measure::Heartbeat) => {
            let points = gauge.data_points.iter().map(Point::of_number);
            (points.collect(), AggregationTemporality::Delta as i32)
        }
        (Data::Sum(sum), Measure::Bytes | Measure::Opened | Measure::Failed) => {
            let points = sum.data_points.iter().map(Point::of_number);
            (points.collect(), sum.aggregation_temporality)
        }
        (Data::Histogram(histogram), Measure::RoundTrip) => {
            let points = histogram.data_points.iter().map(|point| Point {
                attributes: &point.attributes,
                start_nanos: point.start_time_unix_nano,
                nanos: point.time_unix_nano,
                flags: point.flags,
                value: point.sum.filter(|sum| sum.is_finite()).ok_or("not_finite"),
                count: point.count,
            });
            (points.collect(), histogram.aggregation_temporality)
        }
        _ => return None,
    })
}

/// Converts the network metrics of one resource. The probe's points about the same connections
/// become one signal.
pub(super) struct FlowNormaliser<'a> {
    resource: &'a Resource,
    received_at: Timestamp,
    reports: BTreeMap<(Timestamp, FlowAddresses), NetworkFlow>,
}

impl<'a> FlowNormaliser<'a> {
    pub(super) const fn new(resource: &'a Resource, received_at: Timestamp) -> Self {
        Self {
            resource,
            received_at,
            reports: BTreeMap::new(),
        }
    }

    /// Converts a metric if it describes flows, and returns whether it does.
    pub(super) fn take(&mut self, metric: &Metric, batches: &mut SignalBatcher) -> bool {
        let Some(measure) = Measure::of(&metric.name) else {
            return false;
        };
        let Some((points, temporality)) = points_of(metric, measure) else {
            return false;
        };
        // OBI can be set to send its TCP statistics without their ends.
        let has_ends = |point: &Point<'_>| {
            point.attribute(SIDE).is_some() || point.attribute("k8s.src.owner.name").is_some()
        };
        if matches!(measure, Measure::Failed | Measure::RoundTrip) && !points.iter().any(has_ends) {
            return false;
        }
        for point in points.iter().filter(|one| !is_staleness_marker(one.flags)) {
            match self.convert(point, measure, temporality) {
                Ok(Some(flow)) => batches.push(SignalKind::Flows, Signal::Flow(flow)),
                Ok(None) => {}
                Err(reason) => batches.rejected.add(reason),
            }
        }
        true
    }

    pub(super) fn finish(self, batches: &mut SignalBatcher) {
        for flow in self.reports.into_values() {
            batches.push(SignalKind::Flows, Signal::Flow(flow));
        }
    }

    /// Returns the point's signal, unless the point is added to a report of the probe. Cumulative
    /// totals pass through unchanged, because computing the increase requires the previous point.
    fn convert(
        &mut self,
        point: &Point<'_>,
        measure: Measure,
        temporality: i32,
    ) -> Result<Option<NetworkFlow>, &'static str> {
        let (value, temporality) = (point.value?, convert_temporality(temporality)?);
        if value < 0.0 {
            return Err("negative_counter");
        }
        let (sender, at) = (
            self.resource,
            timestamp_from_nanos(point.nanos, self.received_at),
        );
        if measure == Measure::Heartbeat {
            return Ok((value > 0.0).then(|| NetworkFlow {
                is_heartbeat: true,
                ..nameless_flow(sender, at)
            }));
        }
        if point.attribute(SIDE).is_some() {
            let addresses = point.addresses().ok_or("flow_without_sides")?;
            if temporality != Temporality::Delta {
                return Err("cumulative_probe_flow");
            }
            let report = self.reports.entry((at, addresses));
            let flow = report.or_insert_with(|| NetworkFlow {
                addresses: Some(addresses),
                ..nameless_flow(sender, at)
            });
            measure.add(
                flow,
                point,
                value,
                point.text("direction") == Some("response"),
            );
            return Ok(None);
        }
        // The client's side reports the same failure, and there the source is the client.
        if measure == Measure::Failed && point.text("network.tcp.handshake.role") == Some("server")
        {
            return Ok(None);
        }
        let mut flow = named_flow(sender, point, at).ok_or("flow_without_sides")?;
        flow.total_since = (temporality == Temporality::Cumulative)
            .then(|| timestamp_from_nanos(point.start_nanos, at));
        measure.add(&mut flow, point, value, false);
        Ok(Some(flow))
    }
}

/// Returns a flow of the probe. The probe is neither of its ends.
fn nameless_flow(sender: &Resource, at: Timestamp) -> NetworkFlow {
    let nobody = ServiceId::new(sender.service.cluster.clone(), "", "");
    NetworkFlow {
        resource: Resource {
            service: nobody.clone(),
            node: sender.node.clone(),
            ..Resource::default()
        },
        peer: nobody,
        at,
        ..NetworkFlow::default()
    }
}

/// Returns a flow between the two owners that OBI names.
fn named_flow(sender: &Resource, point: &Point<'_>, at: Timestamp) -> Option<NetworkFlow> {
    let mut attributes =
        convert_attributes(&redact_attributes(point.attributes, redact_flow_attribute));
    let mut end = |keys: [&str; 3]| {
        let [namespace, kind, name] = keys.map(|key| attributes.remove(key).unwrap_or_default());
        let mut id = service_id(&sender.service.cluster, &namespace, &name);
        if KINDS_IN_SERVICE_ID.contains(&kind.as_str()) {
            id = ServiceId::of_workload(id.cluster, &id.namespace, &kind, &name);
        }
        (!name.is_empty()).then_some(id)
    };
    let service = end([
        "k8s.src.namespace",
        "k8s.src.owner.type",
        "k8s.src.owner.name",
    ])?;
    let peer = end([
        "k8s.dst.namespace",
        "k8s.dst.owner.type",
        "k8s.dst.owner.name",
    ])?;
    Some(NetworkFlow {
        resource: Resource {
            service,
            pod: None,
            attributes: attributes.into(),
            ..sender.clone()
        },
        peer,
        at,
        ..NetworkFlow::default()
    })
}
