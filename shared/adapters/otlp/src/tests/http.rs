use super::client::{AUTH, Answer, JSON, PROTOBUF, post, post_with};
use super::requests::{
    gauge, metrics_request, number_point, request_with_a_good_and_a_bad_point,
    request_with_one_gauge, request_with_one_log, request_with_one_span,
};
use super::{
    FailingIngestor, compress_zstd, config_with, east_grant, published_batches, published_signals,
    serve_on_bus, start_gateway, start_gateway_on_bus, start_gateway_on_full_bus,
};
use crate::{BusIngestor, GatewayHandle, RejectionReason};
use flate2::Compression;
use flate2::write::GzEncoder;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceResponse;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::ports::PortError;
use picket_core::signal::Signal;
use picket_files::TokenFile;
use prost::Message;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const AS_PROTOBUF: (&str, &str) = ("content-type", PROTOBUF);

async fn post_gauge(gateway: &GatewayHandle, token: &str) -> Answer {
    let bearer = format!("Bearer {token}");
    let headers = [("authorization", bearer.as_str()), AS_PROTOBUF];
    let body = request_with_one_gauge().encode_to_vec();
    post_with(gateway, "/v1/metrics", &headers, body).await
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn protobuf_json_gzip_and_zstd_reach_the_bus() {
    use Signal::{Log, Metric, Span};
    let (gateway, bus) = start_gateway_on_bus().await;
    let answer = post_gauge(&gateway, "east-token").await;
    assert_eq!(answer.status, 200);
    assert_eq!(answer.header("content-type"), Some(PROTOBUF));
    let response = ExportMetricsServiceResponse::decode(&answer.body[..]).unwrap();
    assert_eq!(response.partial_success, None);

    let span = serde_json::to_vec(&request_with_one_span()).unwrap();
    let kind = "application/json; charset=utf-8";
    let answer = post(&gateway, "/v1/traces", kind, span).await;
    assert_eq!(answer.status, 200);
    assert_eq!(answer.header("content-type"), Some(JSON));

    let log = gzip(&request_with_one_log().encode_to_vec());
    // Some encoders write several frames.
    let body = metrics_request(vec![gauge("frames", vec![number_point(2.0, &[])])]).encode_to_vec();
    let frames = body.chunks(20).flat_map(compress_zstd).collect();
    let lower_case = ("authorization", "bearer east-token");
    for (path, encoding, body) in [("/v1/logs", "gzip", log), ("/v1/metrics", "zstd", frames)] {
        let headers = [lower_case, AS_PROTOBUF, ("content-encoding", encoding)];
        let answer = post_with(&gateway, path, &headers, body).await;
        assert_eq!(answer.status, 200, "{encoding}");
    }
    let got = published_signals(&bus, "telemetry.east.shop.>").await;
    let is_in_order = matches!(got[..], [Metric(_), Span(_), Log(_), Metric(_)]);
    assert!(is_in_order, "{got:?}");
    assert_eq!(gateway.rejections().accepted_batches(), 4);
    assert!(gateway.rejection_counts().is_empty());
    gateway.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_json_from_specification() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let body = r#"{"resourceMetrics":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"cart"}}]},"scopeMetrics":[{"metrics":[
        {"name":"requests","unit":"1","sum":{"aggregationTemporality":2,"isMonotonic":true,"dataPoints":[{"asInt":"5","startTimeUnixNano":"1700000000000000000","timeUnixNano":"1700000005000000000"}]}},
        {"name":"queue","gauge":{"dataPoints":[{"asDouble":1.5,"timeUnixNano":"1700000005000000000"}]}}]}]}]}"#;
    assert_eq!(post(&gateway, "/v1/metrics", JSON, body).await.status, 200);
    let got = published_signals(&bus, "telemetry.east._.metrics").await;
    assert_eq!(got.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_get_matching_status_and_are_counted() {
    use RejectionReason::{
        Malformed, TooLarge, Unauthenticated, UnsupportedEncoding, UnsupportedType,
    };
    let (gateway, bus) = start_gateway_on_bus().await;
    let good = || request_with_one_gauge().encode_to_vec();
    let signed = |credentials| vec![AS_PROTOBUF, ("authorization", credentials)];
    let typed = |kind| vec![AUTH, ("content-type", kind)];
    let packed = |encoding| vec![AUTH, AS_PROTOBUF, ("content-encoding", encoding)];
    let zeros = vec![0; 8 << 20];
    let wrong_json = br#"{"resourceMetrics": 3}"#;
    for (headers, body, status, reason) in [
        (vec![AS_PROTOBUF], good(), 401, Unauthenticated),
        (signed("Bearer wrong"), good(), 401, Unauthenticated),
        (signed("Basic east-token"), good(), 401, Unauthenticated),
        (typed(PROTOBUF), vec![0xff; 3], 400, Malformed),
        (typed(JSON), wrong_json.to_vec(), 400, Malformed),
        (packed("gzip"), b"no gzip".to_vec(), 400, Malformed),
        (packed("zstd"), b"no zstd".to_vec(), 400, Malformed),
        (typed(PROTOBUF), vec![0; (1 << 20) + 1], 413, TooLarge),
        (packed("gzip"), gzip(&zeros), 413, TooLarge),
        (packed("zstd"), compress_zstd(&zeros), 413, TooLarge),
        (typed("text/plain"), good(), 415, UnsupportedType),
        (vec![AUTH], good(), 415, UnsupportedType),
        (packed("deflate"), good(), 415, UnsupportedEncoding),
    ] {
        let before = gateway.rejections().count_for(reason);
        let answer = post_with(&gateway, "/v1/metrics", &headers, body).await;
        let counted = gateway.rejections().count_for(reason) - before;
        assert_eq!((answer.status, counted), (status, 1), "{headers:?}");
    }
    assert!(published_batches(&bus, "telemetry.>").await.is_empty());
    assert_eq!(post_gauge(&gateway, "east-token").await.status, 200);
    assert_eq!(published_batches(&bus, "telemetry.east.>").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_old_token_after_rotation() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("token");
    std::fs::write(&path, "old").unwrap();
    let mut config = config_with("other");
    config.token_files = vec![(Arc::new(TokenFile::open(&path).unwrap()), east_grant())];
    std::fs::write(&path, "new").unwrap();
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    let earlier = SystemTime::now() - Duration::from_secs(60);
    file.set_modified(earlier).unwrap();
    let (gateway, bus) = serve_on_bus(config).await;
    assert_eq!(post_gauge(&gateway, "new").await.status, 200);
    assert_eq!(post_gauge(&gateway, "old").await.status, 401);
    assert_eq!(published_batches(&bus, "telemetry.east.>").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_some_bad_points_is_a_partial_success() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let sent = request_with_a_good_and_a_bad_point().encode_to_vec();
    let answer = post(&gateway, "/v1/metrics", PROTOBUF, sent).await;
    let response = ExportMetricsServiceResponse::decode(&answer.body[..]).unwrap();
    let partial = response.partial_success.unwrap();
    assert_eq!((answer.status, partial.rejected_data_points), (200, 1));
    assert_eq!(partial.error_message, "1 not_finite");
    assert_eq!(published_signals(&bus, "telemetry.>").await.len(), 1);
    assert_eq!(gateway.rejection_counts()["invalid"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn sender_is_asked_to_retry_when_bus_is_full_or_unavailable() {
    let gone = PortError::Unavailable {
        what: "the bus".into(),
        why: "gone".into(),
    };
    let away = start_gateway(FailingIngestor(gone), 1 << 20).await;
    for (gateway, status, retry_after, reason) in [
        (start_gateway_on_full_bus().await, 429, "3", "full"),
        (away, 503, "2", "unavailable"),
    ] {
        let answer = post_gauge(&gateway, "east-token").await;
        assert_eq!(answer.status, status, "{reason}");
        assert_eq!(answer.header("retry-after"), Some(retry_after), "{reason}");
        assert_eq!(gateway.rejection_counts()[reason], 1, "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deduplicates_retries_and_marks_replays() {
    let (gateway, bus) = start_gateway_on_bus().await;
    for token in ["east-token", "east-token", "east-token", "replay-token"] {
        assert_eq!(post_gauge(&gateway, token).await.status, 200, "{token}");
    }
    for filter in ["telemetry.>", "replay.recorded.shop.metrics"] {
        assert_eq!(published_batches(&bus, filter).await.len(), 1, "{filter}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_bus_returns_429() {
    let bus = Arc::new(InMemoryBus::new(1));
    let gateway = start_gateway(BusIngestor::new(bus, 4), 1 << 20).await;
    assert_eq!(post_gauge(&gateway, "east-token").await.status, 200);
    let log = request_with_one_log().encode_to_vec();
    assert_eq!(post(&gateway, "/v1/logs", PROTOBUF, log).await.status, 429);
}
