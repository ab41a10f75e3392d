//! Request handling that gRPC and HTTP share: authentication, the concurrency limit and publishing.

use super::batches::{Rejected, SignalBatcher};
use super::decoded_size::{self, Shape};
use super::gateway::{GatewayConfig, TokenGrant};
use super::logs::add_logs;
use super::metrics::add_metrics;
use super::priority::Priority;
use super::rejections::{RejectionCounters, RejectionReason};
use super::remote_write::SeriesCache;
use super::room::{Room, Slots};
use super::traces::add_spans;
use axum::http::header::{AUTHORIZATION, RETRY_AFTER};
use axum::http::{HeaderMap, HeaderValue};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use opentelemetry_proto::tonic::collector::logs::v1::{
    ExportLogsPartialSuccess, ExportLogsServiceRequest, ExportLogsServiceResponse,
};
use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsPartialSuccess, ExportMetricsServiceRequest, ExportMetricsServiceResponse,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use picket_adapters::clock::RunClock;
use picket_core::action::Digest;
use picket_core::alert::STATUS_ATTRIBUTE;
use picket_core::ids::ClusterName;
use picket_core::ports::{PortError, TelemetryIngestor};
use picket_core::signal::{Signal, SignalBatch};
use picket_core::time::Timestamp;
use picket_files::{TokenFile, parse_token};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// The retry delay for senders if the bus does not specify one.
const RETRY_AFTER_MS: u64 = 2_000;

/// The rejection of a whole request.
#[derive(Clone, Debug)]
pub(super) struct RequestRefusal {
    pub(super) reason: RejectionReason,
    pub(super) message: String,
    pub(super) retry_after_ms: Option<u64>,
}

/// Parsers report a malformed body as text.
impl From<String> for RequestRefusal {
    fn from(why: String) -> Self {
        Self::new(RejectionReason::Malformed, why)
    }
}

impl RequestRefusal {
    pub(super) fn new(reason: RejectionReason, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            retry_after_ms: None,
        }
    }

    /// Returns a retryable refusal for a request that timed out.
    pub(super) fn too_slow(message: &str) -> Self {
        Self::retryable(RejectionReason::TooSlow, message, RETRY_AFTER_MS)
    }

    /// Returns a retryable refusal for a request that finds no free slot.
    pub(super) fn busy() -> Self {
        let why = "too many requests at once";
        Self::retryable(RejectionReason::Full, why, RETRY_AFTER_MS)
    }

    fn retryable(reason: RejectionReason, message: impl Into<String>, retry_after_ms: u64) -> Self {
        Self {
            reason,
            message: message.into(),
            retry_after_ms: Some(retry_after_ms),
        }
    }

    /// Returns the `Retry-After` header, or no header if a retry would not help.
    pub(super) fn retry_after_header(&self) -> HeaderMap {
        let wait = self.retry_after_ms.map(|wait_ms| {
            (
                RETRY_AFTER,
                HeaderValue::from(wait_ms.div_ceil(1_000).max(1)),
            )
        });
        wait.into_iter().collect()
    }

    fn from_port_error(error: &PortError) -> Self {
        match error {
            PortError::Full { retry_after_ms, .. } => {
                Self::retryable(RejectionReason::Full, error.to_string(), *retry_after_ms)
            }
            PortError::Unavailable { .. } | PortError::Timeout { .. } => Self::retryable(
                RejectionReason::Unavailable,
                error.to_string(),
                RETRY_AFTER_MS,
            ),
            _ => Self::new(RejectionReason::Refused, error.to_string()),
        }
    }
}

/// Authenticates, limits and publishes the requests of both the gRPC and the HTTP server.
#[derive(Debug)]
pub(super) struct RequestIntake<I> {
    ingestor: Arc<I>,
    /// Keyed by the token's digest, so that the timing of a lookup reveals nothing about a token.
    grants: HashMap<String, TokenGrant>,
    /// Files with senders' tokens, whose contents may change while the gateway runs.
    token_files: Vec<(Arc<TokenFile>, TokenGrant)>,
    clock: RunClock,
    slots: Arc<Slots>,
    pub(super) body_max_bytes: usize,
    pub(super) rejections: Arc<RejectionCounters>,
    pub(super) series: SeriesCache,
}

impl<I: TelemetryIngestor> RequestIntake<I> {
    pub(super) fn new(config: &GatewayConfig, ingestor: Arc<I>) -> Self {
        let rejections = Arc::<RejectionCounters>::default();
        let slots = Slots::new(
            config.requests_max,
            config.body_max_bytes,
            Arc::clone(&rejections),
        );
        Self {
            ingestor,
            grants: config
                .tokens
                .iter()
                .map(|(token, grant)| {
                    (
                        Digest::of(parse_token(token).unwrap_or(token).as_bytes()).0,
                        grant.clone(),
                    )
                })
                .collect(),
            token_files: config.token_files.clone(),
            clock: config.clock,
            slots: Arc::new(slots),
            body_max_bytes: config.body_max_bytes,
            rejections,
            series: SeriesCache::default(),
        }
    }

    /// Authenticates the sender and gives the request its first slot. `priority` is what the route
    /// usually carries.
    pub(super) fn admit(
        &self,
        headers: &HeaderMap,
        priority: Priority,
    ) -> Result<(TokenGrant, Room), RequestRefusal> {
        let grant =
            request_token(headers).and_then(|token| self.find_grant(&Digest::of(token.as_bytes())));
        let grant = grant.ok_or_else(|| {
            let how = "send `Authorization: Bearer TOKEN` with the token of your cluster, or the \
                       token as the password of basic authentication";
            RequestRefusal::new(RejectionReason::Unauthenticated, how)
        })?;
        Ok((grant.clone(), self.slots.admit(priority)?))
    }

    fn find_grant(&self, shown: &Digest) -> Option<&TokenGrant> {
        let of_file = || {
            self.token_files
                .iter()
                .find(|(file, _)| Digest::of(file.current().as_bytes()) == *shown)
        };
        self.grants
            .get(&shown.0)
            .or_else(|| of_file().map(|(_, grant)| grant))
    }

    /// Returns the current event time, which is used for signals without a timestamp.
    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Publishes an OTLP request on the bus, its most important signals first. Returns the counts
    /// of those that were not accepted.
    pub(super) async fn export<R: ExportRequest>(
        &self,
        grant: &TokenGrant,
        room: &Room,
        request: R,
    ) -> Result<Rejected, RequestRefusal> {
        let (mut batches, mut rejected) = request.normalise(&grant.cluster, self.now(), room);
        drop(request);
        room.check()?;
        if !grant.may_alert && reject_alerts(&mut batches, &mut rejected) {
            self.rejections.note_alert_with_ingest_token();
        }
        let mut groups = BTreeMap::<Priority, Vec<SignalBatch>>::new();
        for batch in batches {
            for (priority, part) in Priority::split(batch) {
                groups.entry(priority).or_default().push(part);
            }
        }
        let (mut has_stored, mut without_room) = (false, 0_usize);
        for group in groups.into_values() {
            let signals: usize = group.iter().map(|batch| batch.signals.len()).sum();
            match self.publish(grant, room, group).await {
                Ok(()) => has_stored = true,
                // OTLP calls this a partial success. Retries would repeat what is stored, and hold
                // up the sender's next events.
                Err(refusal) if has_stored && refusal.reason == RejectionReason::Full => {
                    without_room += signals;
                }
                Err(refusal) => return Err(refusal),
            }
        }
        self.rejections.count_invalid(&rejected);
        self.rejections
            .count_rejected(RejectionReason::Full, u64::from(without_room > 0));
        (0..without_room).for_each(|_| rejected.add("no_room"));
        Ok(rejected)
    }

    pub(super) async fn publish(
        &self,
        grant: &TokenGrant,
        room: &Room,
        mut batches: Vec<SignalBatch>,
    ) -> Result<(), RequestRefusal> {
        room.check()?;
        if batches.is_empty() {
            return Ok(());
        }
        let _slot = match Priority::of_all(&batches) {
            Priority::Essential => None,
            priority => Some(self.slots.admit_waiting(room, priority)?),
        };
        for batch in &mut batches {
            batch.replay = grant.replay;
        }
        let number = batches.len() as u64;
        self.ingestor
            .ingest(batches)
            .await
            .map_err(|error| RequestRefusal::from_port_error(&error))?;
        self.rejections.count_accepted(number);
        Ok(())
    }

    /// Counts a rejected request in the metrics. Call this once, where the response is sent.
    pub(super) fn count_refusal(&self, refusal: &RequestRefusal) {
        self.rejections.count_rejected(refusal.reason, 1);
    }
}

/// Removes the log records that are alerts or Falco events. They would get past the webhooks' check.
/// Returns true if there were any.
fn reject_alerts(batches: &mut Vec<SignalBatch>, rejected: &mut Rejected) -> bool {
    let before = rejected.count;
    batches.retain_mut(|batch| {
        batch.signals.retain(|signal| {
            let is_alert = match signal {
                Signal::Log(log) => log.attributes.value(STATUS_ATTRIBUTE).is_some(),
                other => matches!(other, Signal::Event(_)),
            };
            if is_alert {
                rejected.add("alert_needs_webhook_token");
            }
            !is_alert
        });
        !batch.signals.is_empty()
    });
    rejected.count > before
}

/// Returns the bearer token or the password of basic authentication. Senders such as Falco cannot
/// set headers, but can have a password in their URL.
pub(super) fn request_token(headers: &HeaderMap) -> Option<String> {
    let (scheme, credentials) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let credentials = credentials.trim();
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(credentials.to_owned());
    }
    let pair = STANDARD
        .decode(credentials)
        .ok()
        .filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    String::from_utf8(pair)
        .ok()?
        .split_once(':')
        .map(|(_, password)| password.trim().to_owned())
}

/// One of the three OTLP request types.
pub(super) trait ExportRequest:
    prost::Message + Default + DeserializeOwned + Send + Sync + 'static
{
    type Response: prost::Message + Default + Serialize + Send + 'static;
    fn shape() -> &'static Shape;
    /// The signals are incomplete if `room` is refused afterwards.
    fn normalise(
        &self,
        cluster: &ClusterName,
        received_at: Timestamp,
        room: &Room,
    ) -> (Vec<SignalBatch>, Rejected);
    /// Sets `partial_success` only if signals were rejected.
    fn response(rejected: &Rejected) -> Self::Response;
}

macro_rules! export {
    ($request:ident, $response:ident, $partial:ident, $rejected:ident, $shape:ident, $add:ident) => {
        impl ExportRequest for $request {
            type Response = $response;
            fn shape() -> &'static Shape {
                &decoded_size::$shape
            }
            fn normalise(
                &self,
                cluster: &ClusterName,
                received_at: Timestamp,
                room: &Room,
            ) -> (Vec<SignalBatch>, Rejected) {
                let mut batches = SignalBatcher::within(cluster, room);
                $add(self, cluster, received_at, &mut batches);
                batches.finish()
            }
            fn response(rejected: &Rejected) -> $response {
                let partial = $partial {
                    $rejected: i64::try_from(rejected.count).unwrap_or(i64::MAX),
                    error_message: rejected.message(),
                };
                $response {
                    partial_success: (rejected.count > 0).then_some(partial),
                }
            }
        }
    };
}

export!(
    ExportMetricsServiceRequest,
    ExportMetricsServiceResponse,
    ExportMetricsPartialSuccess,
    rejected_data_points,
    METRICS,
    add_metrics
);
export!(
    ExportTraceServiceRequest,
    ExportTraceServiceResponse,
    ExportTracePartialSuccess,
    rejected_spans,
    TRACES,
    add_spans
);
export!(
    ExportLogsServiceRequest,
    ExportLogsServiceResponse,
    ExportLogsPartialSuccess,
    rejected_log_records,
    LOGS,
    add_logs
);
