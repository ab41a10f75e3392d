//! OTLP over HTTP, the webhooks, and the route of remote write.

use super::accept::{ExportRequest, RequestIntake, RequestRefusal, request_token};
use super::alertmanager::parse_alerts;
use super::body::{BodyEncoding, read_body};
use super::falco::parse_falco_events;
use super::grpc::RpcStatus;
use super::json;
use super::priority::Priority;
use super::rejections::RejectionReason;
use super::remote_write;
use super::room::Room;
use axum::Router;
use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use picket_core::alert_signature;
use picket_core::ids::ClusterName;
use picket_core::ports::TelemetryIngestor;
use picket_core::signal::{Signal, SignalBatch};
use picket_core::time::Timestamp;
use prost::Message;
use std::sync::Arc;

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";

pub(super) fn router<I: TelemetryIngestor + 'static>(intake: Arc<RequestIntake<I>>) -> Router {
    Router::new()
        .route(
            "/v1/metrics",
            post(handle_export::<ExportMetricsServiceRequest, I>),
        )
        .route(
            "/v1/traces",
            post(handle_export::<ExportTraceServiceRequest, I>),
        )
        .route(
            "/v1/logs",
            post(handle_export::<ExportLogsServiceRequest, I>),
        )
        .route("/falco", post(falco_webhook::<I>))
        .route("/alertmanager", post(alerts_webhook::<I>))
        // Grafana can be configured to send its webhook with POST or PUT.
        .route(
            "/grafana",
            post(alerts_webhook::<I>).put(alerts_webhook::<I>),
        )
        .route("/api/v1/write", post(remote_write::handle_write::<I>))
        .route("/healthz", get(async || "ok\n"))
        .with_state(intake)
}

/// The two encodings of OTLP/HTTP. A response uses the encoding of its request.
#[derive(Copy, Clone, PartialEq, Eq)]
enum Encoding {
    Protobuf,
    Json,
}

impl Encoding {
    fn from_content_type(headers: &HeaderMap) -> Option<Self> {
        let value = headers.get(CONTENT_TYPE)?.to_str().ok()?;
        let media_type = value.split(';').next().unwrap_or_default().trim();
        [(PROTOBUF, Self::Protobuf), (JSON, Self::Json)]
            .into_iter()
            .find(|(name, _)| media_type.eq_ignore_ascii_case(name))
            .map(|(_, encoding)| encoding)
    }

    fn decode<M: ExportRequest>(self, body: Bytes, room: &Room) -> Result<M, RequestRefusal> {
        match self {
            Self::Protobuf => {
                room.reserve(M::shape().decoded_bytes(&body)?)?;
                Ok(M::decode(body.as_ref()).map_err(|error| error.to_string())?)
            }
            Self::Json => json::decode(&body, room),
        }
    }

    fn encode_response<M: Message + serde::Serialize>(
        self,
        status: StatusCode,
        message: &M,
    ) -> Response {
        let (content_type, body) = match self {
            Self::Protobuf => (PROTOBUF, message.encode_to_vec()),
            // Serialization cannot fail, because the message is plain data with text keys.
            Self::Json => (JSON, serde_json::to_vec(message).unwrap_or_default()),
        };
        (
            status,
            [(CONTENT_TYPE, HeaderValue::from_static(content_type))],
            body,
        )
            .into_response()
    }
}

async fn handle_export<R: ExportRequest, I: TelemetryIngestor + 'static>(
    State(intake): State<Arc<RequestIntake<I>>>,
    request: Request,
) -> Response {
    let encoding = Encoding::from_content_type(request.headers());
    let priority = match request.uri().path() {
        "/v1/metrics" => Priority::Essential,
        _ => Priority::Evidence,
    };
    let exported = async {
        let (grant, room) = intake.admit(request.headers(), priority)?;
        let encoding = encoding.ok_or_else(|| {
            RequestRefusal::new(
                RejectionReason::UnsupportedType,
                format!("send {PROTOBUF} or {JSON}"),
            )
        })?;
        let body = read_decompressed_body(request, intake.body_max_bytes).await?;
        let decoded: R = encoding.decode(body, &room)?;
        intake.export(&grant, &room, decoded).await
    };
    match exported.await {
        Ok(rejected) => encoding
            .unwrap_or(Encoding::Protobuf)
            .encode_response(StatusCode::OK, &R::response(&rejected)),
        Err(refusal) => refusal_response(&intake, &refusal, encoding.unwrap_or(Encoding::Protobuf)),
    }
}

async fn falco_webhook<I: TelemetryIngestor + 'static>(
    State(intake): State<Arc<RequestIntake<I>>>,
    request: Request,
) -> Response {
    handle_webhook(&intake, request, parse_falco_events).await
}

async fn alerts_webhook<I: TelemetryIngestor + 'static>(
    State(intake): State<Arc<RequestIntake<I>>>,
    request: Request,
) -> Response {
    handle_webhook(&intake, request, parse_alerts).await
}

type WebhookParser =
    fn(&[u8], &ClusterName, Timestamp, &Room) -> Result<Vec<SignalBatch>, RequestRefusal>;

/// Accepts any content type, because Falco sends JSON with the type `text/plain` or without a type.
async fn handle_webhook<I: TelemetryIngestor + 'static>(
    intake: &RequestIntake<I>,
    request: Request,
    read: WebhookParser,
) -> Response {
    let taken = async {
        let (grant, room) = intake.admit(request.headers(), Priority::Essential)?;
        if !grant.may_alert {
            intake.rejections.note_alert_with_ingest_token();
            let how = "this token sends only telemetry; alerts and security events need the webhook \
                       token, such as ingest.token.webhook (docs/guides/alerts.md)";
            return Err(RequestRefusal::new(RejectionReason::Unauthenticated, how));
        }
        let token = request_token(request.headers()).unwrap_or_default();
        let body = read_decompressed_body(request, intake.body_max_bytes).await?;
        let mut batches = read(&body, &grant.cluster, intake.now(), &room)?;
        // Logs that come over OTLP stay unsigned, because a collector forwards those of any pod.
        for signal in batches.iter_mut().flat_map(|batch| &mut batch.signals) {
            if let Signal::Log(alert) = signal {
                alert_signature::sign(alert, &token);
            }
        }
        intake.publish(&grant, &room, batches).await
    };
    match taken.await {
        Ok(()) => StatusCode::OK.into_response(),
        Err(refusal) => {
            let mut response = refusal_response(intake, &refusal, Encoding::Json);
            // Turns a 429 into a 503, because Alertmanager retries only after a server error.
            if response.status() == StatusCode::TOO_MANY_REQUESTS {
                *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            }
            response
        }
    }
}

/// Reads and decompresses the body, up to `bytes_max` bytes.
async fn read_decompressed_body(
    request: Request,
    bytes_max: usize,
) -> Result<Bytes, RequestRefusal> {
    let body_encoding = BodyEncoding::from_header(request.headers(), &CONTENT_ENCODING)?;
    body_encoding.decompress(read_body(request.into_body(), bytes_max).await?, bytes_max)
}

/// Returns the status codes for a refusal, in HTTP and in gRPC.
pub(super) const fn status_codes_for(reason: RejectionReason) -> (StatusCode, tonic::Code) {
    match reason {
        RejectionReason::Unauthenticated => {
            (StatusCode::UNAUTHORIZED, tonic::Code::Unauthenticated)
        }
        RejectionReason::Malformed | RejectionReason::Invalid => {
            (StatusCode::BAD_REQUEST, tonic::Code::InvalidArgument)
        }
        RejectionReason::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, tonic::Code::InvalidArgument),
        RejectionReason::UnsupportedType | RejectionReason::UnsupportedEncoding => (
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            tonic::Code::InvalidArgument,
        ),
        RejectionReason::Full => (StatusCode::TOO_MANY_REQUESTS, tonic::Code::Unavailable),
        // Exporters drop the data after a 408, so the gateway answers with a 503.
        RejectionReason::Unavailable | RejectionReason::TooSlow => {
            (StatusCode::SERVICE_UNAVAILABLE, tonic::Code::Unavailable)
        }
        RejectionReason::Refused => (
            StatusCode::INTERNAL_SERVER_ERROR,
            tonic::Code::FailedPrecondition,
        ),
    }
}

fn refusal_response<I: TelemetryIngestor>(
    intake: &RequestIntake<I>,
    refusal: &RequestRefusal,
    encoding: Encoding,
) -> Response {
    intake.count_refusal(refusal);
    let (status, code) = status_codes_for(refusal.reason);
    let body = RpcStatus {
        code: code as i32,
        message: refusal.message.clone(),
        details: Vec::new(),
    };
    (
        refusal.retry_after_header(),
        encoding.encode_response(status, &body),
    )
        .into_response()
}
