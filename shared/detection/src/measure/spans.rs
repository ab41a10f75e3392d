//! Derives calls from spans. Spans are sampled, so they provide ratios and durations but not rates.

use super::Peer;
use super::calls::{CallSide, is_callee_failure};
use picket_core::signal::{Span, SpanKind};

#[derive(Copy, Clone, Debug, PartialEq)]
pub(crate) struct SpanCall<'a> {
    pub side: CallSide,
    pub peer: Option<Peer<'a>>,
    pub failed: bool,
    pub ms: f64,
    /// True if the callee is a database or a queue, which emits no spans of its own.
    pub to_store: bool,
}

/// Returns the call that a span describes, or `None` for an internal span.
pub(crate) fn span_call(span: &Span) -> Option<SpanCall<'_>> {
    let side = match span.kind {
        SpanKind::Server | SpanKind::Consumer => CallSide::Served,
        SpanKind::Client | SpanKind::Producer => CallSide::Sent,
        SpanKind::Internal => return None,
    };
    let named = span
        .peer_service
        .as_deref()
        .filter(|name| !name.is_empty())
        .map(Peer::Service);
    let peer = if side == CallSide::Sent {
        named.or_else(|| Peer::from_attributes(&span.attributes))
    } else {
        None
    };
    // Clients also mark their own bad requests as errors. The status code shows which side is at
    // fault.
    let failed = is_callee_failure(&span.attributes).unwrap_or(span.error);
    let to_store = ["db.system", "db.system.name", "messaging.system"]
        .iter()
        .any(|key| span.attributes.contains_key(*key));
    Some(SpanCall {
        side,
        peer,
        failed,
        ms: span.end.since_ms(span.start).max(0) as f64,
        to_store,
    })
}
