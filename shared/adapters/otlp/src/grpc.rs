//! OTLP over gRPC.

use super::accept::{ExportRequest, RequestIntake, RequestRefusal};
use super::body::{BodyEncoding, read_body};
use super::decoded_size::{self, Shape};
use super::gateway::TokenGrant;
use super::priority::Priority;
use super::rejections::RejectionReason;
use super::room::Room;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_LENGTH;
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use bytes::{Buf as _, BufMut as _, BytesMut};
use opentelemetry_proto::tonic::collector::logs::v1::logs_service_server::{
    LogsService, LogsServiceServer,
};
use opentelemetry_proto::tonic::collector::logs::v1::{
    ExportLogsServiceRequest, ExportLogsServiceResponse,
};
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_server::{
    MetricsService, MetricsServiceServer,
};
use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsServiceRequest, ExportMetricsServiceResponse,
};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use picket_core::ports::TelemetryIngestor;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

/// Timeout for a request after its body has arrived, including the time that the bus takes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Size of the header of a gRPC message: one byte for the compression flag and four for the length.
const FRAME_HEAD_BYTES: usize = 5;
const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

pub(super) fn router<I: TelemetryIngestor + 'static>(
    intake: Arc<RequestIntake<I>>,
) -> axum::Router {
    let service = Arc::new(OtlpService(Arc::clone(&intake)));
    let max = intake.body_max_bytes;
    let metrics = MetricsServiceServer::from_arc(Arc::clone(&service))
        .send_compressed(Gzip)
        .max_decoding_message_size(max);
    let traces = TraceServiceServer::from_arc(Arc::clone(&service))
        .send_compressed(Gzip)
        .max_decoding_message_size(max);
    let logs = LogsServiceServer::from_arc(service)
        .send_compressed(Gzip)
        .max_decoding_message_size(max);
    tonic::service::Routes::new(metrics)
        .add_service(traces)
        .add_service(logs)
        .into_axum_router()
        .layer(from_fn_with_state(intake, admit_and_decompress::<I>))
}

/// Checks the token before reading the body, then passes the decompressed message on. This
/// middleware decompresses because the gRPC codec lacks zstd, and because the codec rejects
/// oversized messages with a status that makes exporters retry forever.
async fn admit_and_decompress<I: TelemetryIngestor + 'static>(
    State(intake): State<Arc<RequestIntake<I>>>,
    request: Request,
    next: Next,
) -> Response {
    let (priority, shape) = match request.uri().path() {
        "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export" => {
            (Priority::Essential, Some(&decoded_size::METRICS))
        }
        "/opentelemetry.proto.collector.trace.v1.TraceService/Export" => {
            (Priority::Evidence, Some(&decoded_size::TRACES))
        }
        "/opentelemetry.proto.collector.logs.v1.LogsService/Export" => {
            (Priority::Evidence, Some(&decoded_size::LOGS))
        }
        // The router answers that it does not know the method, and decodes nothing.
        _ => (Priority::Evidence, None),
    };
    let admitted = async {
        let (grant, room) = intake.admit(request.headers(), priority)?;
        let mut request = decompress_request(request, intake.body_max_bytes, shape, &room).await?;
        request.extensions_mut().insert((grant, room));
        Ok::<_, RequestRefusal>(request)
    };
    let request = match admitted.await {
        Ok(admitted) => admitted,
        Err(refusal) => {
            intake.count_refusal(&refusal);
            return refusal_to_status(&refusal).into_http();
        }
    };
    let Ok(mut response) = tokio::time::timeout(REQUEST_TIMEOUT, next.run(request)).await else {
        intake
            .rejections
            .count_rejected(RejectionReason::TooSlow, 1);
        return Status::deadline_exceeded("the request took too long").into_http();
    };
    // The codec reports malformed messages as internal errors. The services never return this code
    // themselves.
    if response
        .headers()
        .get(GRPC_STATUS)
        .is_some_and(|code| Code::from_bytes(code.as_bytes()) == Code::Internal)
    {
        intake
            .rejections
            .count_rejected(RejectionReason::Malformed, 1);
        response
            .headers_mut()
            .insert(GRPC_STATUS, HeaderValue::from(Code::InvalidArgument as i32));
    }
    response
}

/// Returns the request with its only message decompressed, and reserves room to decode it.
async fn decompress_request(
    request: Request,
    bytes_max: usize,
    shape: Option<&Shape>,
    room: &Room,
) -> Result<Request, RequestRefusal> {
    let (mut parts, body) = request.into_parts();
    let body_encoding = BodyEncoding::from_header(&parts.headers, &GRPC_ENCODING)?;
    let mut frame = read_body(body, bytes_max.saturating_add(FRAME_HEAD_BYTES)).await?;
    let malformed = |why: &str| RequestRefusal::new(RejectionReason::Malformed, why);
    let head = frame
        .first_chunk::<FRAME_HEAD_BYTES>()
        .copied()
        .ok_or_else(|| malformed("the request contains no message"))?;
    let [flag, length @ ..] = head;
    frame.advance(FRAME_HEAD_BYTES);
    if u32::from_be_bytes(length) as usize != frame.len() {
        return Err(malformed("the message length does not match its header"));
    }
    let message = match flag {
        0 => BodyEncoding::Plain.decompress(frame, bytes_max),
        1 if body_encoding != BodyEncoding::Plain => body_encoding.decompress(frame, bytes_max),
        _ => Err(malformed(
            "the message is compressed, but grpc-encoding names no compression",
        )),
    }?;
    if let Some(shape) = shape {
        room.reserve(shape.decoded_bytes(&message)?)?;
    }
    let length =
        u32::try_from(message.len()).map_err(|_| malformed("the message is too long for gRPC"))?;
    let mut plain = BytesMut::with_capacity(FRAME_HEAD_BYTES + message.len());
    plain.put_u8(0);
    plain.put_u32(length);
    plain.put(message);
    for header in [GRPC_ENCODING, CONTENT_LENGTH] {
        parts.headers.remove(header);
    }
    Ok(Request::from_parts(parts, Body::from(plain.freeze())))
}

struct OtlpService<I>(Arc<RequestIntake<I>>);

impl<I: TelemetryIngestor> OtlpService<I> {
    async fn export<R: ExportRequest>(
        &self,
        request: tonic::Request<R>,
    ) -> Result<tonic::Response<R::Response>, Status> {
        let Some((grant, room)) = request.extensions().get::<(TokenGrant, Room)>().cloned() else {
            return Err(Status::unauthenticated("the request was not admitted"));
        };
        match self.0.export(&grant, &room, request.into_inner()).await {
            Ok(rejected) => Ok(tonic::Response::new(R::response(&rejected))),
            Err(refusal) => {
                self.0.count_refusal(&refusal);
                Err(refusal_to_status(&refusal))
            }
        }
    }
}

#[tonic::async_trait]
impl<I: TelemetryIngestor + 'static> MetricsService for OtlpService<I> {
    async fn export(
        &self,
        request: tonic::Request<ExportMetricsServiceRequest>,
    ) -> Result<tonic::Response<ExportMetricsServiceResponse>, Status> {
        self.export(request).await
    }
}

#[tonic::async_trait]
impl<I: TelemetryIngestor + 'static> TraceService for OtlpService<I> {
    async fn export(
        &self,
        request: tonic::Request<ExportTraceServiceRequest>,
    ) -> Result<tonic::Response<ExportTraceServiceResponse>, Status> {
        self.export(request).await
    }
}

#[tonic::async_trait]
impl<I: TelemetryIngestor + 'static> LogsService for OtlpService<I> {
    async fn export(
        &self,
        request: tonic::Request<ExportLogsServiceRequest>,
    ) -> Result<tonic::Response<ExportLogsServiceResponse>, Status> {
        self.export(request).await
    }
}

/// Converts a refusal to a gRPC status. According to OTLP, `UNAVAILABLE` is the only one of these
/// codes after which exporters retry. They wait for the delay in `RetryInfo`.
fn refusal_to_status(refusal: &RequestRefusal) -> Status {
    let code = match refusal.reason {
        RejectionReason::Unauthenticated => Code::Unauthenticated,
        RejectionReason::Full | RejectionReason::Unavailable | RejectionReason::TooSlow => {
            Code::Unavailable
        }
        RejectionReason::TooLarge => Code::ResourceExhausted,
        RejectionReason::UnsupportedEncoding => Code::Unimplemented,
        RejectionReason::Refused => Code::FailedPrecondition,
        _ => Code::InvalidArgument,
    };
    let mut metadata = MetadataMap::new();
    if refusal.reason == RejectionReason::UnsupportedEncoding {
        metadata.insert(
            "grpc-accept-encoding",
            MetadataValue::from_static(BodyEncoding::ACCEPTED_ENCODINGS),
        );
    }
    let Some(retry_after_ms) = refusal.retry_after_ms else {
        return Status::with_metadata(code, &refusal.message, metadata);
    };
    let details = encode_retry_details(code, &refusal.message, retry_after_ms);
    if let Ok(seconds) = retry_after_ms.div_ceil(1_000).to_string().parse() {
        metadata.insert("retry-after", seconds);
    }
    Status::with_details_and_metadata(code, &refusal.message, details.into(), metadata)
}

/// Encodes a `google.rpc.Status` that contains a `google.rpc.RetryInfo`.
fn encode_retry_details(code: Code, message: &str, retry_after_ms: u64) -> Vec<u8> {
    let delay = RetryDelay {
        seconds: (retry_after_ms / 1_000) as i64,
        nanos: (retry_after_ms % 1_000) as i32 * 1_000_000,
    };
    let retry_info = RetryInfo {
        retry_delay: Some(delay),
    };
    let any = Any {
        type_url: "type.googleapis.com/google.rpc.RetryInfo".to_owned(),
        value: retry_info.encode_to_vec(),
    };
    RpcStatus {
        code: code as i32,
        message: message.to_owned(),
        details: vec![any],
    }
    .encode_to_vec()
}

/// `google.rpc.Status`, which is also the body of an OTLP/HTTP error.
#[derive(Clone, PartialEq, Message, serde::Serialize)]
pub(super) struct RpcStatus {
    #[prost(int32, tag = "1")]
    pub(super) code: i32,
    #[prost(string, tag = "2")]
    pub(super) message: String,
    #[prost(message, repeated, tag = "3")]
    #[serde(skip)]
    pub(super) details: Vec<Any>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Any {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RetryInfo {
    #[prost(message, optional, tag = "1")]
    retry_delay: Option<RetryDelay>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RetryDelay {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(int32, tag = "2")]
    nanos: i32,
}
