//! Tests small bodies that would unpack to much memory, on every route.

use super::client::{self, Answer, JSON, PROTOBUF, grpc_export, grpc_frame};
use super::requests::{key_values, request_with_one_log, resource, string_value};
use super::{compress_snappy, start_gateway};
use crate::GatewayHandle;
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use picket_core::ports::{PortResult, TelemetryIngestor};
use picket_core::signal::SignalBatch;
use prost::Message as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const BODY_BYTES_MAX: usize = 64 << 10;
/// So many fields of two bytes fill a body.
const FULL: usize = 32_500;
const LIMIT: &str = "1048576 bytes in memory, which is 16 times gateway.body_max_bytes";
const WRITE_2: &str = "application/x-protobuf;proto=io.prometheus.write.v2.Request";

#[derive(Clone, Default)]
struct SignalCount(Arc<AtomicUsize>);

impl TelemetryIngestor for SignalCount {
    async fn ingest(&self, batches: Vec<SignalBatch>) -> PortResult<()> {
        let signals = batches.iter().map(|batch| batch.signals.len()).sum();
        self.0.fetch_add(signals, Ordering::Relaxed);
        Ok(())
    }
}

/// Wraps `content` in the protobuf fields of `path`, from the outermost.
fn nested(path: &[u32], content: &[u8]) -> Vec<u8> {
    path.iter().rfold(content.to_vec(), |content, number| {
        let mut field = Vec::new();
        prost::encoding::bytes::encode(*number, &content, &mut field);
        field
    })
}

/// Returns a message with `count` empty fields at the end of `path`.
fn empty_fields(path: &[u32], count: usize) -> Vec<u8> {
    let (outer, last) = path.split_at(path.len() - 1);
    nested(outer, &nested(last, &[]).repeat(count))
}

async fn post(gateway: &GatewayHandle, path: &str, kind: &str, body: &[u8]) -> Answer {
    let body = match path {
        "/api/v1/write" => compress_snappy(body),
        _ => body.to_vec(),
    };
    client::post(gateway, path, kind, body).await
}

async fn assert_refused(path: &str, kind: &str, body: &[u8], case: &str) {
    let published = SignalCount::default();
    let gateway = start_gateway(published.clone(), BODY_BYTES_MAX).await;
    let Answer { status, text, .. } = post(&gateway, path, kind, body).await;
    assert!(
        status == 413 && text.contains(LIMIT),
        "{path} {case}: {status} {text}"
    );
    assert_eq!(published.0.load(Ordering::Relaxed), 0, "{path} {case}");
}

/// Most of these lists become no signals, so only the estimate before decoding can refuse them.
#[tokio::test]
async fn refuses_every_long_list_of_otlp() {
    let shared: &[&[u32]] = &[
        &[1],
        &[1, 1, 1],
        &[1, 1, 3],
        &[1, 2],
        &[1, 2, 1, 3],
        &[1, 2, 2],
    ];
    let logs: &[&[u32]] = &[&[6], &[5, 5, 1], &[5, 6, 1], &[6, 2, 5, 1, 6, 1, 2, 5, 1]];
    let spans: &[&[u32]] = &[&[9], &[11], &[11, 3], &[13], &[13, 4]];
    let metrics: &[&[u32]] = &[
        &[12],
        &[5, 1],
        &[5, 1, 7],
        &[7, 1, 5],
        &[7, 1, 5, 7],
        &[9, 1],
        &[9, 1, 9],
        &[9, 1, 8],
        &[10, 1],
        &[10, 1, 1],
        &[10, 1, 11],
        &[11, 1],
        &[11, 1, 7],
    ];
    for (route, of_record) in [
        ("/v1/logs", logs),
        ("/v1/traces", spans),
        ("/v1/metrics", metrics),
    ] {
        let own = of_record.iter().map(|path| [&[1, 2, 2], *path].concat());
        for path in own.chain(shared.iter().map(|path| path.to_vec())) {
            let body = empty_fields(&path, FULL);
            assert_refused(route, PROTOBUF, &body, &format!("{path:?}")).await;
        }
    }
    let buckets = nested(&[1, 2, 2, 10, 1, 8, 2], &vec![0; 2 * FULL]);
    assert_refused("/v1/metrics", PROTOBUF, &buckets, "buckets").await;
}

#[tokio::test]
async fn refuses_what_is_copied_to_each_record() {
    // Redaction would shorten one long word.
    let value = "word ".repeat(200);
    let keys: Vec<_> = (0..30).map(|n| format!("key{n}")).collect();
    let large: Vec<_> = keys
        .iter()
        .map(|key| (key.as_str(), value.as_str()))
        .collect();
    let mut logs = request_with_one_log();
    logs.resource_logs[0].resource = resource(&large);
    logs.resource_logs[0].scope_logs[0].log_records = vec![LogRecord::default(); 100];
    assert_refused("/v1/logs", PROTOBUF, &logs.encode_to_vec(), "resource").await;

    let point = [empty_fields(&[7], 1_000), empty_fields(&[6], 100)].concat();
    let summary = [nested(&[1], b"name"), nested(&[11, 1], &point)].concat();
    let body = nested(&[1, 2, 2], &summary);
    assert_refused("/v1/metrics", PROTOBUF, &body, "quantiles").await;

    let name = [nested(&[1], b"__name__"), nested(&[2], value.as_bytes())].concat();
    for (case, field, count) in [("samples", 2, 1_000), ("histograms", 4, 100)] {
        let series = [nested(&[1], &name), empty_fields(&[field], count)].concat();
        assert_refused("/api/v1/write", PROTOBUF, &nested(&[1], &series), case).await;
    }
    let symbol = [nested(&[4], value.as_bytes()), nested(&[5, 1], &[0; 2_000])].concat();
    assert_refused("/api/v1/write", WRITE_2, &symbol, "symbol").await;
}

#[tokio::test]
async fn refuses_long_lists_of_remote_write_and_json() {
    for (kind, body) in [
        (PROTOBUF, empty_fields(&[1, 1], FULL)),
        (PROTOBUF, empty_fields(&[1, 4], FULL)),
        (PROTOBUF, nested(&[1, 4, 12], &vec![0; 2 * FULL])),
        (WRITE_2, empty_fields(&[5, 3], FULL)),
        (WRITE_2, nested(&[5, 1], &vec![0; 2 * FULL])),
    ] {
        assert_refused("/api/v1/write", kind, &body, &format!("{:?}", &body[..12])).await;
    }
    let (objects, numbers) = ("{},".repeat(20_000), "0,".repeat(FULL));
    for (route, body) in [
        ("/v1/logs", format!(r#"{{"resourceLogs":[{objects}{{}}]}}"#)),
        ("/alertmanager", format!(r#"{{"alerts":[{objects}{{}}]}}"#)),
        (
            "/grafana",
            format!(r#"{{"alerts":[],"more":[{numbers}0]}}"#),
        ),
        ("/falco", format!(r#"{{"rule":"r","tags":[{numbers}0]}}"#)),
        ("/falco", "00:00:00: Info a\n".repeat(3_800)),
    ] {
        assert_refused(route, JSON, body.as_bytes(), &body[..16]).await;
    }
}

#[tokio::test]
async fn refuses_over_grpc_without_asking_for_a_retry() {
    let gateway = start_gateway(SignalCount::default(), BODY_BYTES_MAX).await;
    let client = client::client().http2_prior_knowledge().build().unwrap();
    let server = format!("http://{}", gateway.grpc_addr);
    for (service, path) in [
        ("logs.v1.LogsService", [1, 2, 2, 6]),
        ("trace.v1.TraceService", [1, 2, 2, 11]),
        ("metrics.v1.MetricsService", [1, 2, 2, 12]),
    ] {
        let frame = grpc_frame(0, &empty_fields(&path, FULL));
        let request = grpc_export(&client, &server, service).body(frame);
        let answer = request.send().await.unwrap();
        let status = tonic::Status::from_header_map(answer.headers()).unwrap();
        assert_eq!(status.code(), tonic::Code::ResourceExhausted, "{service}");
        // Exporters retry after this code only if the details name a delay.
        assert!(status.details().is_empty() && status.message().contains(LIMIT));
    }
}

#[tokio::test]
async fn accepts_the_largest_usual_batches() {
    let published = SignalCount::default();
    let gateway = start_gateway(published.clone(), 8 << 20).await;
    let keys: Vec<_> = (0..20).map(|n| format!("k8s.label.{n}")).collect();
    let value = "a-value-as-long-as-the-name-of-a-pod";
    let pairs: Vec<_> = keys.iter().map(|key| (key.as_str(), value)).collect();
    let line = LogRecord {
        body: Some(string_value(&"x".repeat(200))),
        attributes: key_values(&pairs[..5]),
        ..LogRecord::default()
    };
    let mut logs = request_with_one_log();
    logs.resource_logs[0].resource = resource(&pairs);
    logs.resource_logs[0].scope_logs[0].log_records = vec![line; 8_192];
    let label = |(name, value): &(&str, &str)| {
        nested(
            &[1],
            &[
                nested(&[1], name.as_bytes()),
                nested(&[2], value.as_bytes()),
            ]
            .concat(),
        )
    };
    let labels = [("__name__", "up")].iter().chain(&pairs[..10]);
    let series: Vec<_> = labels.flat_map(label).chain(nested(&[2], &[])).collect();
    for (route, kind, body, signals) in [
        ("/v1/logs", PROTOBUF, logs.encode_to_vec(), 8_192),
        ("/v1/logs", JSON, serde_json::to_vec(&logs).unwrap(), 8_192),
        (
            "/api/v1/write",
            PROTOBUF,
            nested(&[1], &series).repeat(10_000),
            10_000,
        ),
    ] {
        let answer = post(&gateway, route, kind, &body).await;
        assert!(
            matches!(answer.status, 200 | 204),
            "{route} {kind}: {answer:?}"
        );
        assert_eq!(published.0.swap(0, Ordering::Relaxed), signals);
    }
}
