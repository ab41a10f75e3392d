//! Tests of remote write, with constructed requests and with Debian's Prometheus.

use super::{
    FailingIngestor, published_batches, published_signals, start_gateway, start_gateway_on_bus,
};
use crate::remote_write::messages::{Label, Sample, TimeSeries, WriteRequest};
use crate::{GatewayHandle, RejectionReason};
use picket_adapters::outer_lock::server_child::{ServerChild, ServerProgram};
use picket_core::ports::PortError;
use picket_core::signal::{MetricPoint, MetricValue, Signal};
use picket_core::time::Timestamp;
use picket_detection::exporters::{PrometheusSampleConverter, supported_series_names};
use prost::Message as _;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Creates a series from labels (`NAME=VALUE …`) and samples (seconds, value).
fn time_series(labels: &str, samples: &[(i64, f64)]) -> TimeSeries {
    let labels = labels
        .split_whitespace()
        .map(|label| label.split_once('=').unwrap());
    TimeSeries {
        labels: labels
            .map(|(name, value)| Label {
                name: name.into(),
                value: value.into(),
            })
            .collect(),
        samples: samples
            .iter()
            .map(|(at_s, value)| Sample {
                value: *value,
                timestamp: at_s * 1_000,
            })
            .collect(),
        histograms: Vec::new(),
    }
}

fn compressed_request(timeseries: Vec<TimeSeries>) -> Vec<u8> {
    snap::raw::Encoder::new()
        .compress_vec(
            &WriteRequest {
                timeseries,
                of_version_2: Vec::new(),
            }
            .encode_to_vec(),
        )
        .unwrap()
}

pub async fn post_write_request(
    gateway: &GatewayHandle,
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> reqwest::Response {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let mut request = client
        .post(format!("http://{}/api/v1/write", gateway.http_addr))
        .timeout(Duration::from_secs(20))
        .body(body);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.send().await.unwrap()
}

/// Sends a request. Returns the status, the first line of the answer, and whether the answer has a
/// `Retry-After` header.
async fn send_and_summarise_response(
    gateway: &GatewayHandle,
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> (u16, String, bool) {
    let response = post_write_request(gateway, headers, body).await;
    let (status, retry) = (
        response.status().as_u16(),
        response.headers().contains_key("retry-after"),
    );
    (
        status,
        response
            .text()
            .await
            .unwrap()
            .lines()
            .next()
            .unwrap_or_default()
            .to_owned(),
        retry,
    )
}

pub const PROMETHEUS_HEADERS: [(&str, &str); 4] = [
    ("authorization", "Bearer east-token"),
    ("content-type", "application/x-protobuf"),
    ("content-encoding", "snappy"),
    ("x-prometheus-remote-write-version", "0.1.0"),
];

pub fn as_metric_point(signal: &Signal) -> &MetricPoint {
    let Signal::Metric(point) = signal else {
        panic!("{signal:?}")
    };
    point
}

#[tokio::test(flavor = "multi_thread")]
async fn samples_reach_the_bus_as_they_were_scraped() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let body = compressed_request(vec![
        // The samples are old, like those of a Prometheus server that was disconnected and catches
        // up.
        time_series(
            "__name__=kube_deployment_spec_replicas namespace=monitoring exported_namespace=shop \
             deployment=cart",
            &[(5, 2.0), (35, 3.0)],
        ),
        time_series("__name__=up namespace=shop cluster=west", &[(5, f64::NAN)]),
    ]);
    assert_eq!(
        send_and_summarise_response(&gateway, &PROMETHEUS_HEADERS, body).await,
        (204, String::new(), false)
    );
    let got = published_signals(&bus, "telemetry.east.shop.metrics").await;
    let values: Vec<_> = got
        .iter()
        .map(|signal| {
            (
                as_metric_point(signal).at,
                as_metric_point(signal).value.clone(),
            )
        })
        .collect();
    assert_eq!(
        values,
        [
            (Timestamp(5_000), MetricValue::Gauge { value: 2.0 }),
            (Timestamp(35_000), MetricValue::Gauge { value: 3.0 })
        ]
    );
    let first = as_metric_point(&got[0]);
    assert_eq!(
        (first.name.as_str(), first.attributes["deployment"].as_str()),
        ("kube_deployment_spec_replicas", "cart")
    );
    assert_eq!(first.attributes["exported_namespace"], "shop");
    assert_eq!(
        published_batches(&bus, "telemetry.>").await.len(),
        1,
        "a stale marker is no measurement"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_and_counts_invalid_requests() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let good = compressed_request(vec![time_series("__name__=up", &[(5, 1.0)])]);
    let with = |name: &str, value: &'static str| {
        PROMETHEUS_HEADERS.map(|(known, usual)| (known, if known == name { value } else { usual }))
    };
    let too_long = snap::raw::Encoder::new()
        .compress_vec(&vec![0; 2 << 20])
        .unwrap();
    for (headers, body, status, why, reason) in [
        (
            with("authorization", "Bearer wrong"),
            good.clone(),
            401,
            "token of your cluster",
            RejectionReason::Unauthenticated,
        ),
        (
            PROMETHEUS_HEADERS,
            b"no snappy".to_vec(),
            400,
            "snappy",
            RejectionReason::Malformed,
        ),
        (
            PROMETHEUS_HEADERS,
            snap::raw::Encoder::new().compress_vec(b"\xff\xff").unwrap(),
            400,
            "invalid prometheus.WriteRequest",
            RejectionReason::Malformed,
        ),
        (
            PROMETHEUS_HEADERS,
            too_long,
            413,
            "bytes",
            RejectionReason::TooLarge,
        ),
        (
            with("content-encoding", "zstd"),
            good.clone(),
            415,
            "zstd",
            RejectionReason::UnsupportedEncoding,
        ),
        (
            with(
                "content-type",
                "application/x-protobuf;proto=io.prometheus.write.v3.Request",
            ),
            good.clone(),
            415,
            "io.prometheus.write.v2.Request",
            RejectionReason::UnsupportedType,
        ),
    ] {
        let before = gateway.rejections().count_for(reason);
        let (got, said, _) = send_and_summarise_response(&gateway, &headers, body).await;
        assert!(got == status && said.contains(why), "{got} {said}");
        assert_eq!(
            gateway.rejections().count_for(reason),
            before + 1,
            "{reason:?}"
        );
    }
    assert!(published_batches(&bus, "telemetry.>").await.is_empty());
    let nameless = compressed_request(vec![
        time_series("job=x", &[(5, 1.0)]),
        time_series("__name__=up", &[(5, 1.0)]),
    ]);
    let (status, said, _) =
        send_and_summarise_response(&gateway, &PROMETHEUS_HEADERS, nameless).await;
    assert_eq!(
        (status, said.as_str()),
        (400, "1 series have no label __name__")
    );
    assert_eq!(
        published_signals(&bus, "telemetry.>").await.len(),
        1,
        "the others are taken"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn full_gateway_asks_sender_to_retry() {
    let full = start_gateway(
        FailingIngestor(PortError::Full {
            what: "the bus".into(),
            retry_after_ms: 2_500,
        }),
        1 << 20,
    )
    .await;
    let (status, said, retry) = send_and_summarise_response(
        &full,
        &PROMETHEUS_HEADERS,
        compressed_request(vec![time_series("__name__=up", &[(5, 1.0)])]),
    )
    .await;
    assert!(
        status == 503 && said.contains("the bus") && retry,
        "{status} {said}"
    );
}

const NODE_EXPORTER: ServerProgram = ServerProgram {
    program: "prometheus-node-exporter",
    debian: "prometheus-node-exporter",
    ports: 1,
    arguments: |_, ports| vec![format!("--web.listen-address=127.0.0.1:{}", ports[0])],
};

/// A Prometheus server that scrapes the configured target and writes to the configured gateway.
const SENDING_PROMETHEUS: ServerProgram = ServerProgram {
    program: "prometheus",
    debian: "prometheus",
    ports: 1,
    arguments: |_, ports| {
        let listen = format!("--web.listen-address=127.0.0.1:{}", ports[0]);
        [
            "--config.file=settings",
            "--storage.tsdb.path=data",
            &listen,
        ]
        .map(str::to_owned)
        .to_vec()
    },
};

async fn is_responding(address: String) -> bool {
    let client = reqwest::Client::builder()
        .no_proxy()
        .timeout(Duration::from_secs(2))
        .build()
        .unwrap();
    client
        .get(address)
        .send()
        .await
        .is_ok_and(|response| response.status().is_success())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs prometheus, node-exporter"]
async fn receives_node_disks_from_real_prometheus() {
    let (gateway, bus) = start_gateway_on_bus().await;
    let exporter = ServerChild::start(&NODE_EXPORTER, &[], async |ports: &[u16]| {
        is_responding(format!("http://127.0.0.1:{}/", ports[0])).await
    })
    .await;
    // Uses the same keys and regular expression as the `remote_write` configuration that Picket
    // prints for users.
    let settings = format!(
        "global: {{scrape_interval: 1s, external_labels: {{prometheus_replica: a}}}}\n\
         scrape_configs:\n- job_name: node\n  static_configs: [{{targets: ['127.0.0.1:{}']}}]\n\
         remote_write:\n- url: http://{}/api/v1/write\n  authorization: {{credentials: east-token}}\n\
         \x20 write_relabel_configs:\n  - {{source_labels: [__name__], regex: '{}', action: keep}}\n",
        exporter.port(0),
        gateway.http_addr,
        supported_series_names(&[]).join("|")
    );
    let files = [("settings", settings.as_str())];
    let _sender = ServerChild::start(&SENDING_PROMETHEUS, &files, async |ports: &[u16]| {
        is_responding(format!("http://127.0.0.1:{}/-/ready", ports[0])).await
    })
    .await;
    let mut exporters = PrometheusSampleConverter::default();
    let mut disks = BTreeSet::new();
    let end = Instant::now() + Duration::from_secs(60);
    let mut beat = tokio::time::interval(Duration::from_millis(200));
    // Waits for both disk metrics, with more than one scrape each.
    while disks.len() < 4 {
        assert!(
            Instant::now() < end,
            "timed out waiting for disk metrics; received {disks:?}, rejected {:?}",
            gateway.rejection_counts()
        );
        beat.tick().await;
        for signal in published_signals(&bus, "telemetry.east.>").await {
            assert!(
                supported_series_names(&[]).contains(&as_metric_point(&signal).name),
                "{signal:?} is not read"
            );
            let told = exporters.convert_signal(&signal).unwrap().into_iter();
            disks.extend(
                told.map(|point| (point.resource.service.name, point.name, point.at))
                    .filter(|(name, ..)| name.starts_with("Node/")),
            );
        }
    }
    assert!(
        gateway.rejection_counts().is_empty(),
        "{:?}",
        gateway.rejection_counts()
    );
}
