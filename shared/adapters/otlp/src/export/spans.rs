//! A bounded queue of spans to export.

use super::{string_attribute, unix_nanos};
use opentelemetry_proto::tonic::trace::v1::{Span, Status, span::SpanKind, status::StatusCode};
use picket_core::action::Digest;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

/// Chosen so that all queued spans fit into one request under the Collector's default size limit.
const QUEUED_SPANS_MAX: usize = 2048;

/// The position of a span in its trace. Spans with the same key belong to the same trace, so
/// processes need not pass a trace context to each other.
#[derive(Clone, Debug)]
pub enum TracePosition {
    Alone,
    Root { key: String },
    Child { key: String },
}

#[derive(Clone, Debug)]
pub struct FinishedSpan {
    pub name: &'static str,
    pub position: TracePosition,
    pub started: SystemTime,
    pub ended: SystemTime,
    pub attributes: Vec<(&'static str, String)>,
    pub has_failed: bool,
}

impl From<FinishedSpan> for Span {
    fn from(span: FinishedSpan) -> Self {
        let random = |bytes| (0..bytes).map(|_| rand::random::<u8>()).collect::<Vec<_>>();
        let (trace_id, span_id, parent_span_id) = match &span.position {
            TracePosition::Alone => (random(16), random(8), Vec::new()),
            TracePosition::Root { key } => (id_from_key(key, 16), id_from_key(key, 8), Vec::new()),
            TracePosition::Child { key } => (id_from_key(key, 16), random(8), id_from_key(key, 8)),
        };
        Self {
            trace_id,
            span_id,
            parent_span_id,
            name: span.name.to_owned(),
            kind: SpanKind::Internal.into(),
            start_time_unix_nano: unix_nanos(span.started),
            end_time_unix_nano: unix_nanos(span.ended.max(span.started)),
            attributes: span
                .attributes
                .iter()
                .map(|(key, value)| string_attribute(key, value))
                .collect(),
            status: span.has_failed.then(|| Status {
                code: StatusCode::Error.into(),
                ..Status::default()
            }),
            ..Self::default()
        }
    }
}

fn id_from_key(key: &str, bytes: usize) -> Vec<u8> {
    hex::decode(&Digest::of(key.as_bytes()).0[..2 * bytes]).expect("a digest is hexadecimal")
}

#[derive(Default)]
pub struct SpanQueue(Mutex<Vec<Span>>);

impl SpanQueue {
    /// Adds a span, or counts it as dropped if the queue is full.
    pub fn push(&self, span: FinishedSpan) {
        let mut spans = self.lock();
        if spans.len() < QUEUED_SPANS_MAX {
            spans.push(span.into());
        } else {
            count_dropped_spans(1);
        }
    }

    pub(super) fn queued_spans(&self) -> Vec<Span> {
        self.lock().clone()
    }

    /// Removes the oldest spans.
    pub(super) fn remove_oldest(&self, count: usize) {
        let mut spans = self.lock();
        let count = count.min(spans.len());
        spans.drain(..count);
    }

    /// Removes the oldest spans and counts them as dropped.
    pub(super) fn discard_oldest(&self, count: usize) {
        self.remove_oldest(count);
        count_dropped_spans(count);
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Span>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn count_dropped_spans(count: usize) {
    metrics::counter!("picket_spans_dropped_total").increment(count as u64);
}
