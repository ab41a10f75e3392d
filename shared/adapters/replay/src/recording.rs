//! A recording of measurements or requests, and its conversion to requests for the gateway.

use super::stored::StoredRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{
    Gauge, Metric, NumberDataPoint, ResourceMetrics, ScopeMetrics, number_data_point,
};
use opentelemetry_proto::tonic::resource::v1::Resource;
use picket_core::time::Timestamp;
use prost::Message;
use std::collections::BTreeMap;

/// One measurement.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    /// Time since the start of the recording, in milliseconds.
    pub offset_ms: i64,
    pub namespace: String,
    pub service: String,
    pub metric: String,
    pub unit: &'static str,
    pub attributes: BTreeMap<String, String>,
    pub value: f64,
}

/// Recorded measurements or requests, in order of time.
#[derive(Clone, Debug, PartialEq)]
pub struct Recording {
    /// Name of the recording, such as the name of a folder.
    pub name: String,
    /// The measurements. All series are shifted in time so that they begin together.
    pub points: Vec<Point>,
    /// Recorded requests. Empty if the recording consists of measurements.
    pub requests: Vec<StoredRequest>,
}

/// An OTLP request to replay, and the time at which to send it.
#[derive(Clone, Debug, PartialEq)]
pub struct TimedRequest {
    /// Time since the start of the recording, in milliseconds.
    pub offset_ms: i64,
    /// Gateway path that accepts the request.
    pub path: &'static str,
    /// Media type of the request.
    pub content_type: &'static str,
    pub body: Vec<u8>,
    /// The number of measurements, spans and log records.
    pub signals: u64,
}

impl Recording {
    /// Creates a recording from points in any order.
    #[must_use]
    pub fn new(name: String, mut points: Vec<Point>) -> Self {
        points.sort_by(|a, b| {
            (a.offset_ms, &a.namespace, &a.service).cmp(&(b.offset_ms, &b.namespace, &b.service))
        });
        Self {
            name,
            points,
            requests: Vec::new(),
        }
    }

    /// Creates a recording from requests in any order.
    #[must_use]
    pub fn from_requests(name: String, mut requests: Vec<StoredRequest>) -> Self {
        requests.sort_by_key(|request| request.at);
        Self {
            name,
            points: Vec::new(),
            requests,
        }
    }

    /// Returns the length of the recording in milliseconds.
    #[must_use]
    pub fn length_ms(&self) -> i64 {
        let requests = self
            .requests
            .last()
            .map_or(0, |request| request.at.since_ms(self.first_request_time()));
        self.points.last().map_or(requests, |point| point.offset_ms)
    }

    /// Returns the number of measurements, spans and log records.
    #[must_use]
    pub fn signal_count(&self) -> u64 {
        self.points.len() as u64
            + self
                .requests
                .iter()
                .map(|request| request.signals)
                .sum::<u64>()
    }

    /// Returns the number of requests that [`Self::timed_requests`] yields.
    #[must_use]
    pub fn request_count(&self) -> usize {
        self.points
            .chunk_by(|a, b| a.offset_ms == b.offset_ms)
            .count()
            + self.requests.len()
    }

    fn first_request_time(&self) -> Timestamp {
        self.requests
            .first()
            .map_or(Timestamp(0), |request| request.at)
    }

    /// Returns the requests that a sender would make if the recording began at `start`, in order of
    /// time.
    pub fn timed_requests(&self, start: Timestamp) -> impl Iterator<Item = TimedRequest> + '_ {
        let tables = self
            .points
            .chunk_by(|a, b| a.offset_ms == b.offset_ms)
            .map(move |points| timed_metrics_request(points, start));
        let begin = self.first_request_time();
        let stored = self.requests.iter().map(move |request| TimedRequest {
            offset_ms: request.at.since_ms(begin),
            path: request.path,
            content_type: "application/json",
            body: request.body_with_shifted_times(start.since_ms(begin)),
            signals: request.signals,
        });
        tables.chain(stored)
    }
}

fn timed_metrics_request(points: &[Point], start: Timestamp) -> TimedRequest {
    let offset_ms = points[0].offset_ms;
    let at = start.plus_ms(offset_ms);
    let services = points.chunk_by(|a, b| (&a.namespace, &a.service) == (&b.namespace, &b.service));
    let request = ExportMetricsServiceRequest {
        resource_metrics: services
            .map(|points| resource_metrics(points, at))
            .collect(),
    };
    TimedRequest {
        offset_ms,
        path: "/v1/metrics",
        content_type: "application/x-protobuf",
        body: request.encode_to_vec(),
        signals: points.len() as u64,
    }
}

fn resource_metrics(points: &[Point], at: Timestamp) -> ResourceMetrics {
    let attributes = vec![
        string_attribute("service.name", &points[0].service),
        string_attribute("k8s.namespace.name", &points[0].namespace),
    ];
    let metrics = points
        .iter()
        .map(|point| point_to_metric(point, at))
        .collect();
    ResourceMetrics {
        resource: Some(Resource {
            attributes,
            ..Resource::default()
        }),
        scope_metrics: vec![ScopeMetrics {
            metrics,
            ..ScopeMetrics::default()
        }],
        ..ResourceMetrics::default()
    }
}

fn point_to_metric(point: &Point, at: Timestamp) -> Metric {
    let data_point = NumberDataPoint {
        attributes: point
            .attributes
            .iter()
            .map(|(key, value)| string_attribute(key, value))
            .collect(),
        time_unix_nano: u64::try_from(at.0).unwrap_or(0).saturating_mul(1_000_000),
        value: Some(number_data_point::Value::AsDouble(point.value)),
        ..NumberDataPoint::default()
    };
    Metric {
        name: point.metric.clone(),
        unit: point.unit.to_owned(),
        data: Some(Data::Gauge(Gauge {
            data_points: vec![data_point],
        })),
        ..Metric::default()
    }
}

fn string_attribute(key: &str, value: &str) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue {
            value: Some(Value::StringValue(value.to_owned())),
        }),
        ..KeyValue::default()
    }
}
