//! Receives Prometheus remote write, versions 1 and 2, and publishes the samples unchanged.
//!
//! The gateway does not assemble classic histograms, because their buckets may arrive in different
//! requests. Detection sees all requests and assembles them. Native histograms arrive whole, and
//! are published as the same buckets.

mod cache;
pub(super) mod messages;
mod native;
mod series;

pub(super) use cache::SeriesCache;
pub use series::normalise_samples;

use super::accept::{RequestIntake, RequestRefusal};
use super::body::{read_body, too_large_refusal};
use super::decoded_size::{REMOTE_WRITE_1, REMOTE_WRITE_2};
use super::http::status_codes_for;
use super::priority::Priority;
use super::rejections::RejectionReason;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use picket_core::ports::TelemetryIngestor;
use std::sync::Arc;

/// Message names in the content type.
const V1_MESSAGE_NAME: &str = "prometheus.WriteRequest";
const V2_MESSAGE_NAME: &str = "io.prometheus.write.v2.Request";
/// Rejection reasons, each with the text that follows the count in the response.
const REJECTION_MESSAGES: [(&str, &str); 4] = [
    ("no_name", "series have no label __name__"),
    (
        "unknown_symbol",
        "series refer to symbols that are not in the request",
    ),
    (
        "inconsistent_histogram",
        "native histograms are inconsistent",
    ),
    ("too_large", "samples are too large"),
];

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum ProtocolVersion {
    One,
    Two,
}

/// The numbers of samples and histograms that the gateway has published from a request. Senders of
/// remote write 2 compare them with what they have sent.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
struct WriteCounts {
    samples: u64,
    histograms: u64,
}

impl WriteCounts {
    fn to_headers(self) -> HeaderMap {
        let counts = [
            ("x-prometheus-remote-write-samples-written", self.samples),
            (
                "x-prometheus-remote-write-histograms-written",
                self.histograms,
            ),
            // Exemplars are not read.
            ("x-prometheus-remote-write-exemplars-written", 0),
        ];
        counts
            .into_iter()
            .map(|(name, count)| (HeaderName::from_static(name), HeaderValue::from(count)))
            .collect()
    }
}

pub(super) async fn handle_write<I: TelemetryIngestor + 'static>(
    State(intake): State<Arc<RequestIntake<I>>>,
    request: Request,
) -> Response {
    let version = parse_version(request.headers());
    let (written, refusal) = match ingest(&intake, request, &version).await {
        Ok((written, None)) => {
            return (StatusCode::NO_CONTENT, response_headers(&version, written)).into_response();
        }
        Ok((written, Some(wrong))) => (
            written,
            RequestRefusal::new(RejectionReason::Invalid, wrong),
        ),
        Err(refusal) => {
            intake.count_refusal(&refusal);
            (WriteCounts::default(), refusal)
        }
    };
    // By default, Prometheus drops the samples after a 429 and sends them again after a 503.
    let status = if refusal.reason == RejectionReason::Full {
        StatusCode::SERVICE_UNAVAILABLE
    } else {
        status_codes_for(refusal.reason).0
    };
    // The reason goes in the first line of the response, because Prometheus logs only that line.
    (
        status,
        response_headers(&version, written),
        refusal.retry_after_header(),
        format!("{}\n", refusal.message),
    )
        .into_response()
}

/// Returns the headers of the answer. Senders of version 1 expect none.
fn response_headers(
    version: &Result<ProtocolVersion, RequestRefusal>,
    written: WriteCounts,
) -> HeaderMap {
    if matches!(version, Ok(ProtocolVersion::Two)) {
        written.to_headers()
    } else {
        HeaderMap::new()
    }
}

/// Publishes the valid samples of a request. Also returns a description of any rejected ones.
async fn ingest<I: TelemetryIngestor>(
    intake: &RequestIntake<I>,
    request: Request,
    version: &Result<ProtocolVersion, RequestRefusal>,
) -> Result<(WriteCounts, Option<String>), RequestRefusal> {
    let (grant, room) = intake.admit(request.headers(), Priority::Essential)?;
    let version = version.clone()?;
    let packed = read_body(request.into_body(), intake.body_max_bytes).await?;
    let body = decompress_request(&packed, intake.body_max_bytes)?;
    let (name, shape) = match version {
        ProtocolVersion::One => (V1_MESSAGE_NAME, &REMOTE_WRITE_1),
        ProtocolVersion::Two => (V2_MESSAGE_NAME, &REMOTE_WRITE_2),
    };
    let invalid = |why: String| format!("invalid {name}: {why}");
    let bytes = shape.decoded_bytes(&body);
    room.reserve(bytes.map_err(|refusal| invalid(refusal.message))?)?;
    let converted = intake.series.lend(&grant.cluster, intake.now(), |cache| {
        series::convert(&body, version, &grant.cluster, &room, cache)
    });
    let (batches, rejected, written) = converted.map_err(invalid)?;
    intake.publish(&grant, &room, batches).await?;
    intake.rejections.count_invalid(&rejected);
    let wrong: Vec<_> = REJECTION_MESSAGES
        .iter()
        .filter_map(|(reason, what)| Some(format!("{} {what}", rejected.reasons.get(reason)?)))
        .collect();
    // The valid samples are already published. Prometheus does not retry after the response that
    // reports the invalid ones.
    Ok((written, (!wrong.is_empty()).then(|| wrong.join("; "))))
}

/// Returns the version that the content type names. Without a message name, it is version 1.
fn parse_version(headers: &HeaderMap) -> Result<ProtocolVersion, RequestRefusal> {
    let header = |name| {
        headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
            .trim()
    };
    let mut content_type = header(CONTENT_TYPE).split(';').map(str::trim);
    let media_type = content_type.next().unwrap_or_default();
    let name = content_type.find_map(|parameter| {
        parameter
            .split_once('=')
            .filter(|(key, _)| key.trim().eq_ignore_ascii_case("proto"))
    });
    let name = name.map_or(V1_MESSAGE_NAME, |(_, name)| name.trim().trim_matches('"'));
    let is_protobuf =
        media_type.is_empty() || media_type.eq_ignore_ascii_case("application/x-protobuf");
    let version = [
        (V1_MESSAGE_NAME, ProtocolVersion::One),
        (V2_MESSAGE_NAME, ProtocolVersion::Two),
    ]
    .into_iter()
    .find(|(known, _)| name.eq_ignore_ascii_case(known));
    let Some((_, version)) = version.filter(|_| is_protobuf) else {
        let why = format!(
            "send `application/x-protobuf` with the message {V1_MESSAGE_NAME} or {V2_MESSAGE_NAME}"
        );
        return Err(RequestRefusal::new(RejectionReason::UnsupportedType, why));
    };
    match header(CONTENT_ENCODING) {
        "" => Ok(version),
        snappy if snappy.eq_ignore_ascii_case("snappy") => Ok(version),
        other => Err(RequestRefusal::new(
            RejectionReason::UnsupportedEncoding,
            format!("`{other}` is not supported: use snappy"),
        )),
    }
}

fn decompress_request(packed: &[u8], bytes_max: usize) -> Result<Vec<u8>, RequestRefusal> {
    let wrong = |error: snap::Error| format!("snappy: {error}");
    if snap::raw::decompress_len(packed).map_err(wrong)? > bytes_max {
        return Err(too_large_refusal(bytes_max));
    }
    Ok(snap::raw::Decoder::new()
        .decompress_vec(packed)
        .map_err(wrong)?)
}
