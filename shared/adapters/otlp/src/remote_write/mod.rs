//! Receives Prometheus remote write, versions 1 and 2, and publishes the samples unchanged.
//!
//! The gateway does not assemble classic histograms, because their buckets may arrive in different
//! requests. Detection sees all requests and assembles them. Native histograms arrive whole, and
//! are published as the same buckets.

pub(super) mod messages;
mod native;

use super::accept::{RequestIntake, RequestRefusal};
use super::attributes::insert_text;
use super::batches::{Rejected, SignalBatcher};
use super::body::{read_body, too_large_refusal};
use super::http::status_codes_for;
use super::rejections::RejectionReason;
use super::resource::service_id;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use messages::{NativeHistogram, Sample, WriteRequest};
use picket_core::ids::ClusterName;
use picket_core::ports::TelemetryIngestor;
use picket_core::signal::{MetricPoint, MetricValue, Resource, Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The label that holds the name of a series. A point with this attribute is a Prometheus sample,
/// and its attributes are the labels.
const METRIC_NAME_LABEL: &str = "__name__";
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
    let (grant, _slot) = intake.admit(request.headers())?;
    let version = version
        .as_ref()
        .map_err(|refusal| RequestRefusal::new(refusal.reason, refusal.message.clone()))?;
    let packed = read_body(request.into_body(), intake.body_max_bytes).await?;
    let body = decompress_request(&packed, intake.body_max_bytes)?;
    let mut samples = SampleConverter::new(&grant.cluster);
    match version {
        ProtocolVersion::One => samples.add_version_1(&decode_message(&body, V1_MESSAGE_NAME)?)?,
        ProtocolVersion::Two => samples.add_version_2(&decode_message(&body, V2_MESSAGE_NAME)?),
    }
    let (batches, rejected, written) = samples.finish();
    intake.publish(&grant, batches).await?;
    intake
        .rejections
        .count_rejected(RejectionReason::Invalid, rejected.count);
    let wrong: Vec<_> = REJECTION_MESSAGES
        .iter()
        .filter_map(|(reason, what)| Some(format!("{} {what}", rejected.reasons.get(reason)?)))
        .collect();
    // The valid samples are already published. Prometheus does not retry after the response that
    // reports the invalid ones.
    Ok((written, (!wrong.is_empty()).then(|| wrong.join("; "))))
}

fn malformed_refusal(why: String) -> RequestRefusal {
    RequestRefusal::new(RejectionReason::Malformed, why)
}

fn decode_message<M: Message + Default>(body: &[u8], name: &str) -> Result<M, RequestRefusal> {
    M::decode(body).map_err(|error| malformed_refusal(format!("invalid {name}: {error}")))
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
    let wrong = |error: snap::Error| malformed_refusal(format!("snappy: {error}"));
    if snap::raw::decompress_len(packed).map_err(wrong)? > bytes_max {
        return Err(too_large_refusal(bytes_max));
    }
    snap::raw::Decoder::new()
        .decompress_vec(packed)
        .map_err(wrong)
}

/// Converts scraped samples like those of remote write. Each has the labels of its series,
/// `__name__` among them.
pub fn normalise_samples(
    samples: impl IntoIterator<Item = (BTreeMap<String, String>, Timestamp, f64)>,
    cluster: &ClusterName,
) -> Vec<SignalBatch> {
    let mut all = SampleConverter::new(cluster);
    samples.into_iter().for_each(|(labels, at, value)| {
        all.add_series(
            labels,
            &[Sample {
                value,
                timestamp: at.0,
            }],
            &[],
        )
    });
    all.finish().0
}

/// Converts the samples of one request to points, with the labels of their series as attributes.
struct SampleConverter {
    cluster: ClusterName,
    batches: SignalBatcher,
    written: WriteCounts,
}

impl SampleConverter {
    fn new(cluster: &ClusterName) -> Self {
        Self {
            cluster: cluster.clone(),
            batches: SignalBatcher::new(cluster),
            written: WriteCounts::default(),
        }
    }

    fn add_version_1(&mut self, request: &WriteRequest) -> Result<(), RequestRefusal> {
        if !request.of_version_2.is_empty() {
            return Err(malformed_refusal(format!(
                "the body uses remote write version 2: send it with the content type \
                 `application/x-protobuf;proto={V2_MESSAGE_NAME}`"
            )));
        }
        for series in &request.timeseries {
            let mut labels = BTreeMap::new();
            series
                .labels
                .iter()
                .for_each(|label| insert_text(&mut labels, &label.name, &label.value));
            self.add_series(labels, &series.samples, &series.histograms);
        }
        Ok(())
    }

    fn add_version_2(&mut self, request: &messages::Request) {
        let symbol = |place: u32| request.symbols.get(place as usize);
        for series in &request.timeseries {
            let (pairs, rest) = series.labels_refs.as_chunks::<2>();
            let labels: Option<Vec<_>> = pairs
                .iter()
                .map(|[name, value]| Some((symbol(*name)?, symbol(*value)?)))
                .collect();
            let Some(texts) = labels.filter(|_| rest.is_empty()) else {
                self.batches.rejected.add("unknown_symbol");
                continue;
            };
            let mut labels = BTreeMap::new();
            texts
                .into_iter()
                .for_each(|(name, value)| insert_text(&mut labels, name, value));
            self.add_series(labels, &series.samples, &series.histograms);
        }
    }

    fn add_series(
        &mut self,
        labels: BTreeMap<String, String>,
        samples: &[Sample],
        histograms: &[NativeHistogram],
    ) {
        let Some(name) = labels
            .get(METRIC_NAME_LABEL)
            .filter(|name| !name.is_empty())
            .cloned()
        else {
            return self.batches.rejected.add("no_name");
        };
        // Prometheus adds the prefix `exported_` to an exporter's label if the scrape target has a
        // label with the same name. The prefixed label describes the measured object.
        let namespace = labels
            .get("exported_namespace")
            .or_else(|| labels.get("namespace"))
            .map_or("", String::as_str);
        let resource = Resource {
            service: service_id(&self.cluster, namespace, ""),
            ..Resource::default()
        };
        let point = |labels: &BTreeMap<String, String>, name: &str, at: i64, value: f64| {
            Signal::Metric(MetricPoint {
                resource: resource.clone(),
                name: name.to_owned(),
                unit: String::new(),
                attributes: labels.clone(),
                at: Timestamp(at),
                value: MetricValue::Gauge { value },
            })
        };
        let before = self.batches.rejected.count;
        // Values that are not finite numbers are left out, because they mark the end of a series or
        // a missing measurement.
        for sample in samples.iter().filter(|sample| sample.value.is_finite()) {
            self.batches.push(
                SignalKind::Metrics,
                point(&labels, &name, sample.timestamp, sample.value),
            );
        }
        self.written.samples +=
            (samples.len() as u64).saturating_sub(self.batches.rejected.count - before);
        if histograms.is_empty() {
            return;
        }
        let name = format!("{name}_bucket");
        let mut labels = labels;
        labels.insert(METRIC_NAME_LABEL.to_owned(), name.clone());
        for histogram in histograms {
            match histogram.cumulative_buckets(name.trim_end_matches("_bucket")) {
                _ if histogram.is_stale() => {}
                Ok(buckets) => {
                    for (bound, count) in buckets {
                        let bound = if bound.is_finite() {
                            bound.to_string()
                        } else {
                            "+Inf".to_owned()
                        };
                        labels.insert("le".to_owned(), bound);
                        self.batches.push(
                            SignalKind::Metrics,
                            point(&labels, &name, histogram.timestamp, count),
                        );
                    }
                }
                Err(native::InconsistentHistogram) => {
                    self.batches.rejected.add("inconsistent_histogram");
                    continue;
                }
            }
            self.written.histograms += 1;
        }
    }

    fn finish(self) -> (Vec<SignalBatch>, Rejected, WriteCounts) {
        let (batches, rejected) = self.batches.finish();
        (batches, rejected, self.written)
    }
}
