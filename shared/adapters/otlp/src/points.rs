//! Validates and converts the values of data points.

use super::exponential::{checked_total, to_explicit_buckets};
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, ExponentialHistogramDataPoint, HistogramDataPoint, NumberDataPoint,
};
use picket_core::signal::{MetricValue, Temporality};
use picket_core::time::Timestamp;

/// The maximum number of explicit buckets in a histogram.
const BUCKETS_MAX: usize = 256;
const NANOS_PER_MS: u64 = 1_000_000;

/// Converts nanoseconds to a timestamp. Returns `otherwise` if the time is unset.
pub(super) fn timestamp_from_nanos(nanos: u64, otherwise: Timestamp) -> Timestamp {
    if nanos == 0 {
        otherwise
    } else {
        Timestamp((nanos / NANOS_PER_MS) as i64)
    }
}

pub(super) fn number_value(point: &NumberDataPoint) -> Result<f64, &'static str> {
    let value = match point.value {
        Some(Value::AsDouble(value)) => value,
        Some(Value::AsInt(value)) => value as f64,
        None => return Err("no_value"),
    };
    if value.is_finite() {
        Ok(value)
    } else {
        Err("not_finite")
    }
}

pub(super) fn convert_temporality(sent: i32) -> Result<Temporality, &'static str> {
    match AggregationTemporality::try_from(sent) {
        Ok(AggregationTemporality::Delta) => Ok(Temporality::Delta),
        Ok(AggregationTemporality::Cumulative) => Ok(Temporality::Cumulative),
        _ => Err("no_temporality"),
    }
}

/// Converts a sum. A cumulative sum that is not monotonic represents a current value, so it becomes
/// a gauge.
pub(super) fn convert_sum(
    point: &NumberDataPoint,
    sent_temporality: i32,
    monotonic: bool,
    received_at: Timestamp,
) -> Result<MetricValue, &'static str> {
    let (value, temporality) = (number_value(point)?, convert_temporality(sent_temporality)?);
    if !monotonic && temporality == Temporality::Cumulative {
        return Ok(MetricValue::Gauge { value });
    }
    if monotonic && value < 0.0 {
        return Err("negative_counter");
    }
    let start = timestamp_from_nanos(
        point.start_time_unix_nano,
        timestamp_from_nanos(point.time_unix_nano, received_at),
    );
    Ok(MetricValue::Sum {
        value,
        monotonic,
        temporality,
        start,
    })
}

pub(super) fn convert_histogram(
    point: &HistogramDataPoint,
    sent_temporality: i32,
    received_at: Timestamp,
) -> Result<MetricValue, &'static str> {
    let temporality = convert_temporality(sent_temporality)?;
    let bounds = &point.explicit_bounds;
    if bounds.len() > BUCKETS_MAX {
        return Err("too_many_buckets");
    }
    if bounds.iter().any(|bound| !bound.is_finite()) {
        return Err("not_finite");
    }
    // A histogram without buckets has only a sum and a count.
    let counts = if point.bucket_counts.is_empty() && bounds.is_empty() {
        vec![point.count]
    } else {
        point.bucket_counts.clone()
    };
    let ascending = bounds.windows(2).all(|pair| pair[0] < pair[1]);
    if !ascending || counts.len() != bounds.len() + 1 || checked_total(&counts) != Some(point.count)
    {
        return Err("inconsistent_histogram");
    }
    let start = timestamp_from_nanos(
        point.start_time_unix_nano,
        timestamp_from_nanos(point.time_unix_nano, received_at),
    );
    Ok(MetricValue::Histogram {
        bounds: bounds.clone(),
        counts,
        sum: finite_sum(point.sum)?,
        count: point.count,
        temporality,
        start,
    })
}

pub(super) fn convert_exponential_histogram(
    point: &ExponentialHistogramDataPoint,
    sent_temporality: i32,
    received_at: Timestamp,
) -> Result<MetricValue, &'static str> {
    let temporality = convert_temporality(sent_temporality)?;
    let (bounds, counts) = to_explicit_buckets(point)?;
    let start = timestamp_from_nanos(
        point.start_time_unix_nano,
        timestamp_from_nanos(point.time_unix_nano, received_at),
    );
    Ok(MetricValue::Histogram {
        bounds,
        counts,
        sum: finite_sum(point.sum)?,
        count: point.count,
        temporality,
        start,
    })
}

fn finite_sum(sum: Option<f64>) -> Result<f64, &'static str> {
    let sum = sum.unwrap_or(0.0);
    if sum.is_finite() {
        Ok(sum)
    } else {
        Err("not_finite")
    }
}
