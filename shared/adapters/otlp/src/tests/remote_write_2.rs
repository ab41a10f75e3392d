//! Tests of remote write version 2.

use super::remote_write::{as_metric_point, write};
use super::{compress_snappy, published_signals, start_gateway_on_bus};
use crate::remote_write::messages::{NativeHistogram, Request, Sample, SymbolSeries};
use crate::{GatewayHandle, RejectionReason};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use picket_core::signal::{MetricValue, Signal};
use picket_core::time::Timestamp;
use prost::Message as _;

const V2_CONTENT_TYPE: &str = "application/x-protobuf;proto=io.prometheus.write.v2.Request";

/// A request that an OpenTelemetry Collector 0.156 has sent: a gauge, a native histogram with an
/// exemplar, and a classic histogram.
const COLLECTOR_REQUEST: &str = "\
    qgWwIgAiCF9fbmFtZV9fIh1rdWJlX2RlcGxveW1lbnRfc3BlY19yZXBsaWNhcyIKGRocIgRjYXJ0IgkBOchzcGFjZSIEc2hvcCIkaHR0cF9zZXJ2ZXJfcmVxdWVzdF9kdXJh\
    dGlvbl9zZWNvbmRzIhkFJnxyZXNwb25zZV9zdGF0dXNfY29kZSIDMjAwIgNwb2QiBgFiEC0xIgdzDTaAB3NwYW5faWQiEDAwZjA2N2FhMGJhOTAyYjciCHRyYWNlARyIIDRi\
    ZjkyZjM1NzdiMzRkYTZhM2NlOTI5ZDBlMGU0NzM2IiENfVacABRfc3VtIgQFixwFd2ViLTEiI3YwABBjb3VudA34XvEA8ExfYnVja2V0IgJsZSIDMC4xIgExIgQrSW5mKiQK\
    CgEVEgkWGQUGChMSEAkAAAAAAAAoQBDQi9iQqjQqBAgDIAwqHgoGAQIDBAUGEhAJAAUiAAgVIkwCCAIqUAoIAQcICQUGCgsaJggMGQUjXIAxQCmdl4zPCLpbJTAAWgIQA2ID\
    BgQBeAlaKCIWCgQNDg8QEZqZAQEI6T8YCRgNchQiCggBERIBUgATEZYEgDEVdAAEBZYBJAAUNiQAQroAEeAAFzLgABm+CUoRJgAYMiYAOCBAENCL2JCqNCoECAMgDA==";

/// Sends a request of version 2. Returns the status, the first line of the answer, and the counts
/// of written samples, histograms and exemplars.
async fn send_v2_request(
    gateway: &GatewayHandle,
    packed: Vec<u8>,
) -> (u16, String, [Option<u64>; 3]) {
    let answer = write(gateway, &[("content-type", V2_CONTENT_TYPE)], packed).await;
    let written = ["samples", "histograms", "exemplars"].map(|what| {
        let name = format!("x-prometheus-remote-write-{what}-written");
        answer.header(&name)?.parse().ok()
    });
    (answer.status, answer.summary().1.to_owned(), written)
}

fn bounds_and_values(all: &[Signal], name: &str) -> Vec<(Option<String>, f64)> {
    let named = all
        .iter()
        .map(as_metric_point)
        .filter(|point| point.name == name);
    let value = |value: &MetricValue| {
        if let MetricValue::Gauge { value } = value {
            *value
        } else {
            panic!("{value:?}")
        }
    };
    named
        .map(|point| (point.attributes.get("le").cloned(), value(&point.value)))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_samples_and_native_histograms() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let packed = STANDARD.decode(COLLECTOR_REQUEST).unwrap();
    assert_eq!(
        send_v2_request(&gateway, packed).await,
        (204, String::new(), [Some(6), Some(1), Some(0)])
    );
    let all = published_signals(&bus, "telemetry.east.shop.metrics").await;
    assert_eq!(
        bounds_and_values(&all, "kube_deployment_spec_replicas"),
        [(None, 3.0)]
    );
    let classic = bounds_and_values(&all, "http_request_duration_seconds_bucket");
    assert!(
        ["0.1", "1", "+Inf"]
            .iter()
            .zip([3.0, 8.0, 12.0])
            .all(|(le, count)| classic.contains(&(Some((*le).to_owned()), count)))
    );
    let buckets = bounds_and_values(&all, "http_server_request_duration_seconds_bucket");
    let up_to = |bound: &str| {
        buckets
            .iter()
            .find(|(le, _)| le.as_deref() == Some(bound))
            .unwrap()
            .1
    };
    assert_eq!(
        ["0.5", "1", "2", "4", "64", "+Inf"].map(up_to),
        [0.0, 3.0, 8.0, 12.0, 12.0, 12.0]
    );
    let bucket = all
        .iter()
        .map(as_metric_point)
        .find(|point| point.name == "http_server_request_duration_seconds_bucket")
        .unwrap();
    assert_eq!(
        (bucket.at, &bucket.attributes["__name__"]),
        (Timestamp(1_798_015_682_000), &bucket.name)
    );
    assert_eq!(
        ["pod", "http_response_status_code"].map(|label| bucket.attributes[label].as_str()),
        ["cart-1", "200"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_invalid_series_and_accepts_the_rest() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let samples = vec![
        Sample {
            value: 1.0,
            timestamp: 5_000,
        },
        Sample {
            value: f64::NAN,
            timestamp: 6_000,
        },
    ];
    let series = |labels_refs: &[u32]| SymbolSeries {
        labels_refs: labels_refs.to_vec(),
        samples: samples.clone(),
        histograms: Vec::new(),
    };
    let histogram = NativeHistogram {
        schema: 99,
        ..NativeHistogram::default()
    };
    let request = Request {
        symbols: ["", "__name__", "up", "job", "x"]
            .map(str::to_owned)
            .to_vec(),
        timeseries: vec![
            series(&[1, 2]),
            series(&[1, 9]),
            series(&[1, 2, 3]),
            series(&[3, 4]),
            SymbolSeries {
                labels_refs: vec![1, 2],
                samples: Vec::new(),
                histograms: vec![histogram],
            },
        ],
    };
    let packed = compress_snappy(&request.encode_to_vec());
    let (status, said, written) = send_v2_request(&gateway, packed.clone()).await;
    let why = "1 series have no label __name__; 2 series refer to symbols that are not in the \
               request; 1 native histograms are inconsistent";
    assert_eq!(
        (status, said.as_str(), written),
        (400, why, [Some(2), Some(0), Some(0)])
    );
    assert_eq!(gateway.rejections().count_for(RejectionReason::Invalid), 4);
    assert_eq!(
        bounds_and_values(&published_signals(&bus, "telemetry.>").await, "up"),
        [(None, 1.0)]
    );
    // The content type says version 1, and the body is of version 2.
    let answer = write(&gateway, &[], packed).await;
    answer.assert_says(400, V2_CONTENT_TYPE);
}
