//! Builds the basic elements of OTLP.

use opentelemetry_proto::tonic::common::v1::{
    AnyValue, ArrayValue, InstrumentationScope, KeyValue, KeyValueList, any_value::Value,
};
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use opentelemetry_proto::tonic::resource::v1::Resource;
use otlp::number_data_point::Value as Number;
use picket_core::time::Timestamp;

pub(super) fn unix_nanos(at: Timestamp) -> u64 {
    at.0.max(0).unsigned_abs() * 1_000_000
}

fn key_value(key: &str, value: Value) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}

pub(super) fn string_attribute(key: &str, value: impl Into<String>) -> KeyValue {
    key_value(key, Value::StringValue(value.into()))
}

pub(super) fn int_attribute(key: &str, value: i64) -> KeyValue {
    key_value(key, Value::IntValue(value))
}

pub(super) fn string_array_attribute(key: &str, values: &[&str]) -> KeyValue {
    let values = values
        .iter()
        .map(|value| AnyValue {
            value: Some(Value::StringValue((*value).to_owned())),
        })
        .collect();
    key_value(key, Value::ArrayValue(ArrayValue { values }))
}

pub(super) fn map_attribute(key: &str, values: Vec<KeyValue>) -> KeyValue {
    key_value(key, Value::KvlistValue(KeyValueList { values }))
}

/// Returns an attribute without a value. Missing times of Kubernetes objects are sent this way.
pub(super) fn empty_attribute(key: &str) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: None }),
        ..KeyValue::default()
    }
}

pub(super) fn resource(attributes: Vec<KeyValue>) -> Option<Resource> {
    Some(Resource {
        attributes,
        ..Resource::default()
    })
}

pub(super) fn instrumentation_scope(name: &str, version: &str) -> Option<InstrumentationScope> {
    Some(InstrumentationScope {
        name: name.to_owned(),
        version: version.to_owned(),
        ..InstrumentationScope::default()
    })
}

pub(super) fn resource_metrics(
    attributes: Vec<KeyValue>,
    scopes: Vec<(&str, &str, Vec<otlp::Metric>)>,
) -> otlp::ResourceMetrics {
    let scopes = scopes
        .into_iter()
        .filter(|(.., metrics)| !metrics.is_empty());
    let scope_metrics = scopes.map(|(name, version, metrics)| otlp::ScopeMetrics {
        scope: instrumentation_scope(name, version),
        metrics,
        ..otlp::ScopeMetrics::default()
    });
    otlp::ResourceMetrics {
        resource: resource(attributes),
        scope_metrics: scope_metrics.collect(),
        ..otlp::ResourceMetrics::default()
    }
}

pub(super) fn metric(name: &str, unit: &str, data: otlp::metric::Data) -> otlp::Metric {
    otlp::Metric {
        name: name.to_owned(),
        unit: unit.to_owned(),
        data: Some(data),
        ..otlp::Metric::default()
    }
}

/// Start and end of a measurement.
#[derive(Copy, Clone)]
pub(super) struct MeasurementPeriod {
    pub from: Timestamp,
    pub at: Timestamp,
}

impl MeasurementPeriod {
    fn point(self, attributes: Vec<KeyValue>, value: Number) -> otlp::NumberDataPoint {
        otlp::NumberDataPoint {
            attributes,
            start_time_unix_nano: unix_nanos(self.from),
            time_unix_nano: unix_nanos(self.at),
            value: Some(value),
            ..otlp::NumberDataPoint::default()
        }
    }

    pub fn int_points(self, values: Vec<(Vec<KeyValue>, i64)>) -> Vec<otlp::NumberDataPoint> {
        values
            .into_iter()
            .map(|(attributes, value)| self.point(attributes, Number::AsInt(value)))
            .collect()
    }

    pub fn double_points(self, values: Vec<(Vec<KeyValue>, f64)>) -> Vec<otlp::NumberDataPoint> {
        values
            .into_iter()
            .map(|(attributes, value)| self.point(attributes, Number::AsDouble(value)))
            .collect()
    }

    pub fn int_gauge(self, name: &str, unit: &str, value: f64) -> otlp::Metric {
        gauge(
            name,
            unit,
            self.int_points(vec![(Vec::new(), value as i64)]),
        )
    }

    pub fn double_gauge(self, name: &str, unit: &str, value: f64) -> otlp::Metric {
        gauge(name, unit, self.double_points(vec![(Vec::new(), value)]))
    }
}

pub(super) fn gauge(
    name: &str,
    unit: &str,
    data_points: Vec<otlp::NumberDataPoint>,
) -> otlp::Metric {
    metric(
        name,
        unit,
        otlp::metric::Data::Gauge(otlp::Gauge { data_points }),
    )
}

/// Returns a cumulative sum. A monotonic sum is a counter.
pub(super) fn cumulative_sum(
    name: &str,
    unit: &str,
    is_monotonic: bool,
    data_points: Vec<otlp::NumberDataPoint>,
) -> otlp::Metric {
    let aggregation_temporality = otlp::AggregationTemporality::Cumulative as i32;
    metric(
        name,
        unit,
        otlp::metric::Data::Sum(otlp::Sum {
            data_points,
            aggregation_temporality,
            is_monotonic,
        }),
    )
}

/// Returns a histogram, or `None` if there are no data points. SDKs send a histogram only after its
/// first value.
pub(super) fn histogram(
    name: &str,
    unit: &str,
    data_points: Vec<otlp::HistogramDataPoint>,
) -> Option<otlp::Metric> {
    let aggregation_temporality = otlp::AggregationTemporality::Cumulative as i32;
    (!data_points.is_empty()).then(|| {
        metric(
            name,
            unit,
            otlp::metric::Data::Histogram(otlp::Histogram {
                data_points,
                aggregation_temporality,
            }),
        )
    })
}
