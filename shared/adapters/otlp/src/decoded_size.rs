//! Estimates how much memory a body takes once it is decoded, without allocating any.

use super::accept::RequestRefusal;
use super::fields::Field;
use super::remote_write::messages::{BucketSpan, NativeHistogram, Sample};
use opentelemetry_proto::tonic::common::v1::{AnyValue, EntityRef, KeyValue};
use opentelemetry_proto::tonic::logs::v1::{LogRecord, ResourceLogs, ScopeLogs};
use opentelemetry_proto::tonic::metrics::v1::summary_data_point::ValueAtQuantile;
use opentelemetry_proto::tonic::metrics::v1::{
    Exemplar, ExponentialHistogramDataPoint, HistogramDataPoint, Metric, NumberDataPoint,
    ResourceMetrics, ScopeMetrics, SummaryDataPoint,
};
use opentelemetry_proto::tonic::trace::v1::span::{Event, Link};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};

/// The protobuf decoder has the same limit.
const NESTING_DEPTH_MAX: usize = 100;
/// A `Vec` allocates this many items for its first one.
const LIST_CAPACITY_MIN: usize = 4;
/// A number of one byte decodes to eight, and its conversion makes two copies.
const NUMBER_BYTES: usize = 24;
/// A JSON object or list becomes a struct, and the records of OTLP have about this size.
const JSON_CONTAINER_BYTES: usize = 200;
/// Any other item of JSON becomes a number or the head of a text.
const JSON_ITEM_BYTES: usize = 32;
/// An entry in a map of texts: its place in a half-empty node, and two small allocations.
pub(super) const MAP_ENTRY_BYTES: usize = 96;

/// Returns the size of JSON that is decoded to structs. A tree of `Value`s takes twice as much.
pub(super) fn json_bytes(text: &str) -> usize {
    let (mut bytes, mut rest) = (text.len(), text.as_bytes());
    let mut is_in_text = false;
    while let [byte, after @ ..] = rest {
        rest = after;
        match byte {
            b'"' => is_in_text = !is_in_text,
            b'\\' => rest = rest.get(1..).unwrap_or_default(),
            b'{' | b'[' if !is_in_text => bytes += JSON_CONTAINER_BYTES,
            b',' if !is_in_text => bytes += JSON_ITEM_BYTES,
            _ => {}
        }
    }
    bytes
}

/// The fields of a message that can decode to more than their own size, by their numbers.
type Fields = &'static [(u64, &'static Shape)];

/// What a protobuf field decodes to.
pub(super) enum Shape {
    Message { bytes: usize, fields: Fields },
    Varints,
}

impl Shape {
    /// A message that is an item of a list.
    const fn item<T>(fields: Fields) -> Self {
        let bytes = size_of::<T>();
        Self::Message { bytes, fields }
    }

    /// A message that takes no memory beyond that of its parent.
    const fn inline(fields: Fields) -> Self {
        Self::item::<()>(fields)
    }

    /// Returns the size of a decoded body of this shape.
    pub(super) fn decoded_bytes(&self, body: &[u8]) -> Result<usize, RequestRefusal> {
        let content = self.content_bytes(body, 0);
        let content = content.map_err(|why| format!("the body is not valid protobuf: {why}"))?;
        Ok(body.len() + content)
    }

    fn content_bytes(&self, mut rest: &[u8], depth: usize) -> Result<usize, &'static str> {
        let fields = match self {
            Self::Varints => {
                let last_bytes = rest.iter().filter(|byte| **byte < 0x80);
                return Ok(last_bytes.count() * NUMBER_BYTES);
            }
            _ if depth > NESTING_DEPTH_MAX => return Err("it is nested too deeply"),
            Self::Message { fields, .. } => fields,
        };
        let (mut total, mut previous) = (0, 0);
        while !rest.is_empty() {
            let (number, field) = Field::take(&mut rest)?;
            let Some((_, shape)) = fields.iter().find(|(known, _)| *known == number) else {
                continue;
            };
            if let Self::Message { bytes, .. } = shape {
                let is_first = std::mem::replace(&mut previous, number) != number;
                total += bytes * if is_first { LIST_CAPACITY_MIN } else { 1 };
            }
            total += match field {
                // A call for each label would cost more than the rest of this loop.
                Field::Bytes(_) if matches!(shape, Self::Message { fields: [], .. }) => 0,
                Field::Bytes(content) => shape.content_bytes(content, depth + 1)?,
                _ => NUMBER_BYTES,
            };
        }
        Ok(total)
    }
}

static VARINTS: Shape = Shape::Varints;
static TEXT: Shape = Shape::item::<String>(&[]);
static ATTRIBUTE: Shape = Shape::item::<KeyValue>(&[(2, &VALUE)]);
static VALUE: Shape = Shape::inline(&[(5, &ARRAY), (6, &MAP)]);
static ARRAY: Shape = Shape::inline(&[(1, &ARRAY_ITEM)]);
static ARRAY_ITEM: Shape = Shape::item::<AnyValue>(&[(5, &ARRAY), (6, &MAP)]);
static MAP: Shape = Shape::inline(&[(1, &ATTRIBUTE)]);
static RESOURCE: Shape = Shape::inline(&[(1, &ATTRIBUTE), (3, &ENTITY)]);
static ENTITY: Shape = Shape::item::<EntityRef>(&[(3, &TEXT), (4, &TEXT)]);
static SCOPE: Shape = Shape::inline(&[(3, &ATTRIBUTE)]);

pub(super) static LOGS: Shape = Shape::inline(&[(1, &RESOURCE_LOGS)]);
static RESOURCE_LOGS: Shape = Shape::item::<ResourceLogs>(&[(1, &RESOURCE), (2, &SCOPE_LOGS)]);
static SCOPE_LOGS: Shape = Shape::item::<ScopeLogs>(&[(1, &SCOPE), (2, &LOG)]);
static LOG: Shape = Shape::item::<LogRecord>(&[(5, &VALUE), (6, &ATTRIBUTE)]);

pub(super) static TRACES: Shape = Shape::inline(&[(1, &RESOURCE_SPANS)]);
static RESOURCE_SPANS: Shape = Shape::item::<ResourceSpans>(&[(1, &RESOURCE), (2, &SCOPE_SPANS)]);
static SCOPE_SPANS: Shape = Shape::item::<ScopeSpans>(&[(1, &SCOPE), (2, &SPAN)]);
static SPAN: Shape = Shape::item::<Span>(&[(9, &ATTRIBUTE), (11, &EVENT), (13, &LINK)]);
static EVENT: Shape = Shape::item::<Event>(&[(3, &ATTRIBUTE)]);
static LINK: Shape = Shape::item::<Link>(&[(4, &ATTRIBUTE)]);

pub(super) static METRICS: Shape = Shape::inline(&[(1, &RESOURCE_METRICS)]);
static RESOURCE_METRICS: Shape =
    Shape::item::<ResourceMetrics>(&[(1, &RESOURCE), (2, &SCOPE_METRICS)]);
static SCOPE_METRICS: Shape = Shape::item::<ScopeMetrics>(&[(1, &SCOPE), (2, &METRIC)]);
static METRIC: Shape = Shape::item::<Metric>(&[
    (5, &GAUGE_OR_SUM),
    (7, &GAUGE_OR_SUM),
    (9, &HISTOGRAM),
    (10, &EXPONENTIAL),
    (11, &SUMMARY),
    (12, &ATTRIBUTE),
]);
static GAUGE_OR_SUM: Shape = Shape::inline(&[(1, &NUMBER_POINT)]);
static NUMBER_POINT: Shape = Shape::item::<NumberDataPoint>(&[(7, &ATTRIBUTE), (5, &EXEMPLAR)]);
static HISTOGRAM: Shape = Shape::inline(&[(1, &HISTOGRAM_POINT)]);
static HISTOGRAM_POINT: Shape =
    Shape::item::<HistogramDataPoint>(&[(9, &ATTRIBUTE), (8, &EXEMPLAR)]);
static EXPONENTIAL: Shape = Shape::inline(&[(1, &EXPONENTIAL_POINT)]);
static EXPONENTIAL_POINT: Shape = Shape::item::<ExponentialHistogramDataPoint>(&[
    (1, &ATTRIBUTE),
    (8, &BUCKETS),
    (9, &BUCKETS),
    (11, &EXEMPLAR),
]);
static BUCKETS: Shape = Shape::inline(&[(2, &VARINTS)]);
static SUMMARY: Shape = Shape::inline(&[(1, &SUMMARY_POINT)]);
static SUMMARY_POINT: Shape = Shape::item::<SummaryDataPoint>(&[(7, &ATTRIBUTE), (6, &QUANTILE)]);
static QUANTILE: Shape = Shape::item::<ValueAtQuantile>(&[]);
static EXEMPLAR: Shape = Shape::item::<Exemplar>(&[(7, &ATTRIBUTE)]);

pub(super) static REMOTE_WRITE_1: Shape = Shape::inline(&[(1, &SERIES_1)]);
static SERIES_1: Shape = Shape::inline(&[(1, &LABEL), (2, &SAMPLE), (4, &NATIVE)]);
static LABEL: Shape = Shape::item::<(&[u8], &[u8])>(&[]);
pub(super) static REMOTE_WRITE_2: Shape = Shape::inline(&[(4, &TEXT), (5, &SERIES_2)]);
static SERIES_2: Shape = Shape::item::<&[u8]>(&[(1, &VARINTS), (2, &SAMPLE), (3, &NATIVE)]);
static SAMPLE: Shape = Shape::item::<Sample>(&[]);
static NATIVE: Shape =
    Shape::item::<NativeHistogram>(&[(9, &VARINTS), (11, &BUCKET_SPAN), (12, &VARINTS)]);
static BUCKET_SPAN: Shape = Shape::item::<BucketSpan>(&[]);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_in_a_text_counts_only_with_its_length() {
        let text = r#"["{\"a\":[1,2]}\\",1]"#;
        let expected = text.len() + JSON_CONTAINER_BYTES + JSON_ITEM_BYTES;
        assert_eq!(json_bytes(text), expected);
    }
}
