use super::requests::{
    gauge, metrics_request, number_point, request_with_one_gauge, request_with_one_log,
    request_with_one_span,
};
use super::{
    FailingIngestor, compress_zstd, published_batches, published_signals, start_gateway,
    start_gateway_on_bus,
};
use crate::{BusIngestor, GatewayConfig, GatewayHandle, RejectionReason, TokenGrant, serve};
use flate2::Compression;
use flate2::write::GzEncoder;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceResponse;
use picket_adapters::clock::RunClock;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::ports::PortError;
use picket_core::signal::Signal;
use picket_files::TokenFile;
use prost::Message;
use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const PROTOBUF: &str = "application/x-protobuf";

struct TestResponse {
    status: u16,
    retry_after: Option<String>,
    content_type: String,
    body: Vec<u8>,
}

async fn send(
    gateway: &GatewayHandle,
    path: &str,
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> TestResponse {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let mut request = client
        .post(format!("http://{}{path}", gateway.http_addr))
        .timeout(Duration::from_secs(20))
        .body(body);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = request.send().await.unwrap();
    let header = |name: &str| {
        response
            .headers()
            .get(name)
            .map(|value| value.to_str().unwrap().to_owned())
    };
    let (retry_after, content_type) = (
        header("retry-after"),
        header("content-type").unwrap_or_default(),
    );
    TestResponse {
        status: response.status().as_u16(),
        retry_after,
        content_type,
        body: response.bytes().await.unwrap().to_vec(),
    }
}

async fn post(
    gateway: &GatewayHandle,
    path: &str,
    content_type: &str,
    body: Vec<u8>,
) -> TestResponse {
    send(
        gateway,
        path,
        &[
            ("authorization", "Bearer east-token"),
            ("content-type", content_type),
        ],
        body,
    )
    .await
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn protobuf_json_gzip_and_zstd_reach_the_bus() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let sent = post(
        &gateway,
        "/v1/metrics",
        PROTOBUF,
        request_with_one_gauge().encode_to_vec(),
    )
    .await;
    assert_eq!((sent.status, sent.content_type.as_str()), (200, PROTOBUF));
    assert_eq!(
        ExportMetricsServiceResponse::decode(sent.body.as_slice())
            .unwrap()
            .partial_success,
        None
    );
    let sent = post(
        &gateway,
        "/v1/traces",
        "application/json; charset=utf-8",
        serde_json::to_vec(&request_with_one_span()).unwrap(),
    )
    .await;
    assert_eq!(
        (sent.status, sent.content_type.as_str()),
        (200, "application/json")
    );
    let headers = [
        ("authorization", "bearer east-token"),
        ("content-type", PROTOBUF),
        ("content-encoding", "gzip"),
    ];
    assert_eq!(
        send(
            &gateway,
            "/v1/logs",
            &headers,
            gzip(&request_with_one_log().encode_to_vec())
        )
        .await
        .status,
        200
    );
    // Some encoders write several frames.
    let body = metrics_request(vec![gauge("frames", vec![number_point(2.0, &[])])]).encode_to_vec();
    let frames: Vec<u8> = body.chunks(20).flat_map(compress_zstd).collect();
    let headers = [
        ("authorization", "bearer east-token"),
        ("content-type", PROTOBUF),
        ("content-encoding", "zstd"),
    ];
    assert_eq!(
        send(&gateway, "/v1/metrics", &headers, frames).await.status,
        200
    );
    let got = published_signals(&bus, "telemetry.east.shop.>").await;
    assert!(
        matches!(
            got.as_slice(),
            [
                Signal::Metric(_),
                Signal::Span(_),
                Signal::Log(_),
                Signal::Metric(_)
            ]
        ),
        "{got:?}"
    );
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
    assert_eq!(
        post(&gateway, "/v1/metrics", "application/json", body.into())
            .await
            .status,
        200
    );
    assert_eq!(
        published_signals(&bus, "telemetry.east._.metrics")
            .await
            .len(),
        2
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_get_matching_status_and_are_counted() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let good = request_with_one_gauge().encode_to_vec();
    let auth = ("authorization", "Bearer east-token");
    let protobuf = ("content-type", PROTOBUF);
    let bomb = gzip(&vec![0; 8 << 20]);
    type InvalidRequestCase<'a> = (Vec<(&'a str, &'a str)>, Vec<u8>, u16, RejectionReason);
    let table: Vec<InvalidRequestCase<'_>> = vec![
        (
            vec![protobuf],
            good.clone(),
            401,
            RejectionReason::Unauthenticated,
        ),
        (
            vec![protobuf, ("authorization", "Bearer wrong")],
            good.clone(),
            401,
            RejectionReason::Unauthenticated,
        ),
        (
            vec![protobuf, ("authorization", "Basic east-token")],
            good.clone(),
            401,
            RejectionReason::Unauthenticated,
        ),
        (
            vec![auth, protobuf],
            b"\xff\xff\xff".to_vec(),
            400,
            RejectionReason::Malformed,
        ),
        (
            vec![auth, ("content-type", "application/json")],
            b"{\"resourceMetrics\": 3}".to_vec(),
            400,
            RejectionReason::Malformed,
        ),
        (
            vec![auth, protobuf, ("content-encoding", "gzip")],
            b"no gzip".to_vec(),
            400,
            RejectionReason::Malformed,
        ),
        (
            vec![auth, protobuf],
            vec![0; (1 << 20) + 1],
            413,
            RejectionReason::TooLarge,
        ),
        (
            vec![auth, protobuf, ("content-encoding", "gzip")],
            bomb,
            413,
            RejectionReason::TooLarge,
        ),
        (
            vec![auth, protobuf, ("content-encoding", "zstd")],
            b"no zstd".to_vec(),
            400,
            RejectionReason::Malformed,
        ),
        (
            vec![auth, protobuf, ("content-encoding", "zstd")],
            compress_zstd(&[0; 8 << 20]),
            413,
            RejectionReason::TooLarge,
        ),
        (
            vec![auth, ("content-type", "text/plain")],
            good.clone(),
            415,
            RejectionReason::UnsupportedType,
        ),
        (
            vec![auth],
            good.clone(),
            415,
            RejectionReason::UnsupportedType,
        ),
        (
            vec![auth, protobuf, ("content-encoding", "deflate")],
            good.clone(),
            415,
            RejectionReason::UnsupportedEncoding,
        ),
    ];
    for (headers, body, status, reason) in table {
        let before = gateway.rejections().count_for(reason);
        assert_eq!(
            send(&gateway, "/v1/metrics", &headers, body).await.status,
            status,
            "{headers:?}"
        );
        assert_eq!(
            gateway.rejections().count_for(reason),
            before + 1,
            "{reason:?}"
        );
    }
    assert!(published_batches(&bus, "telemetry.>").await.is_empty());
    assert_eq!(
        post(&gateway, "/v1/metrics", PROTOBUF, good).await.status,
        200,
        "a valid request should still succeed after the invalid ones"
    );
    assert_eq!(published_batches(&bus, "telemetry.east.>").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_old_token_after_rotation() {
    picket_tls::install();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("token");
    std::fs::write(&path, "old").unwrap();
    let token_files = vec![(
        Arc::new(TokenFile::open(&path).unwrap()),
        TokenGrant {
            cluster: "east".into(),
            replay: false,
            may_alert: true,
        },
    )];
    std::fs::write(&path, "new").unwrap();
    std::fs::File::options()
        .write(true)
        .open(&path)
        .unwrap()
        .set_modified(SystemTime::now() - Duration::from_secs(60))
        .unwrap();
    let bus = Arc::new(InMemoryBus::default());
    let config = GatewayConfig {
        token_files,
        ..GatewayConfig::local(BTreeMap::new(), RunClock::real())
    };
    let gateway = serve(config, Arc::new(BusIngestor::new(Arc::clone(&bus), 64)))
        .await
        .unwrap();
    for (token, status) in [("Bearer new", 200), ("Bearer old", 401)] {
        let headers = [("authorization", token), ("content-type", PROTOBUF)];
        assert_eq!(
            send(
                &gateway,
                "/v1/metrics",
                &headers,
                request_with_one_gauge().encode_to_vec()
            )
            .await
            .status,
            status,
            "{token}"
        );
    }
    assert_eq!(published_batches(&bus, "telemetry.east.>").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_some_bad_points_is_a_partial_success() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let sent = metrics_request(vec![gauge(
        "x",
        vec![number_point(1.0, &[]), number_point(f64::NAN, &[])],
    )]);
    let answer = post(&gateway, "/v1/metrics", PROTOBUF, sent.encode_to_vec()).await;
    let partial = ExportMetricsServiceResponse::decode(answer.body.as_slice())
        .unwrap()
        .partial_success
        .unwrap();
    assert_eq!(
        (
            answer.status,
            partial.rejected_data_points,
            partial.error_message.as_str()
        ),
        (200, 1, "1 not_finite")
    );
    assert_eq!(published_signals(&bus, "telemetry.>").await.len(), 1);
    assert_eq!(gateway.rejection_counts()["invalid"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn sender_is_asked_to_retry_when_bus_is_full_or_unavailable() {
    let full = start_gateway(
        FailingIngestor(PortError::Full {
            what: "the bus".into(),
            retry_after_ms: 2_500,
        }),
        1 << 20,
    )
    .await;
    let sent = post(
        &full,
        "/v1/metrics",
        PROTOBUF,
        request_with_one_gauge().encode_to_vec(),
    )
    .await;
    assert_eq!((sent.status, sent.retry_after.as_deref()), (429, Some("3")));
    let away = start_gateway(
        FailingIngestor(PortError::Unavailable {
            what: "the bus".into(),
            why: "gone".into(),
        }),
        1 << 20,
    )
    .await;
    let sent = post(
        &away,
        "/v1/metrics",
        PROTOBUF,
        request_with_one_gauge().encode_to_vec(),
    )
    .await;
    assert_eq!((sent.status, sent.retry_after.as_deref()), (503, Some("2")));
    assert_eq!(
        (
            full.rejection_counts()["full"],
            away.rejection_counts()["unavailable"]
        ),
        (1, 1)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn deduplicates_retries_and_marks_replays() {
    let (gateway, bus) = start_gateway_on_bus().await;
    for _ in 0..3 {
        assert_eq!(
            post(
                &gateway,
                "/v1/metrics",
                PROTOBUF,
                request_with_one_gauge().encode_to_vec()
            )
            .await
            .status,
            200
        );
    }
    assert_eq!(published_batches(&bus, "telemetry.>").await.len(), 1);
    let headers = [
        ("authorization", "Bearer replay-token"),
        ("content-type", PROTOBUF),
    ];
    assert_eq!(
        send(
            &gateway,
            "/v1/metrics",
            &headers,
            request_with_one_gauge().encode_to_vec()
        )
        .await
        .status,
        200
    );
    assert_eq!(
        published_batches(&bus, "replay.recorded.shop.metrics")
            .await
            .len(),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn full_bus_returns_429() {
    let bus = Arc::new(InMemoryBus::new(1));
    let gateway = start_gateway(BusIngestor::new(Arc::clone(&bus), 4), 1 << 20).await;
    assert_eq!(
        post(
            &gateway,
            "/v1/metrics",
            PROTOBUF,
            request_with_one_gauge().encode_to_vec()
        )
        .await
        .status,
        200
    );
    assert_eq!(
        post(
            &gateway,
            "/v1/logs",
            PROTOBUF,
            request_with_one_log().encode_to_vec()
        )
        .await
        .status,
        429
    );
}
