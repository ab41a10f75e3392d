//! Derives calls from spans. Spans are sampled, so they provide ratios and durations but not rates.

use super::calls::{CallSide, is_callee_failure};
use super::{Peer, values_of};
use picket_core::signal::{Span, SpanKind};

const STORE_ATTRIBUTES: [&str; 3] = ["db.system", "db.system.name", "messaging.system"];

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
    let failed = is_callee_failure(&span.attributes, span.error) == Some(true);
    let to_store = values_of(&span.attributes, STORE_ATTRIBUTES) != [None; 3];
    Some(SpanCall {
        side,
        peer,
        failed,
        ms: span.end.since_ms(span.start).max(0) as f64,
        to_store,
    })
}

#[cfg(test)]
mod tests {
    use crate::{DetectionSettings, Detector};
    use picket_core::anomaly::Symptom;
    use picket_core::ids::ServiceId;
    use picket_core::signal::{Resource, Signal, Span, SpanKind};
    use picket_core::time::Timestamp;

    #[test]
    fn detects_failed_grpc_calls_with_http_status_200() {
        let mut detector = Detector::new(DetectionSettings::default());
        let first_found_s = (0..200_i64).find(|second| {
            let (end, error) = (Timestamp(1_700_000_000_000 + second * 1000), *second >= 150);
            let attributes = [
                ("http.response.status_code", "200"),
                ("rpc.grpc.status_code", if error { "13" } else { "0" }),
            ];
            let span = Signal::Span(Span {
                resource: Resource {
                    service: ServiceId::new("east", "shop", "stock"),
                    pod: Some("stock-1".into()),
                    ..Resource::default()
                },
                trace_id: String::new(),
                span_id: String::new(),
                parent_span_id: String::new(),
                name: "Stock/Count".into(),
                kind: SpanKind::Server,
                start: end.plus_ms(-20),
                end,
                error,
                peer_service: None,
                attributes: attributes
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .into(),
            });
            (0..10).for_each(|_| detector.observe(&span));
            second % 5 == 0
                && detector
                    .tick(end)
                    .iter()
                    .any(|found| found.symptom == Symptom::ErrorRateHigh)
        });
        assert!(first_found_s >= Some(150), "{first_found_s:?}");
    }
}
