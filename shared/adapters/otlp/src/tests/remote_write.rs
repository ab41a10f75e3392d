//! Tests of remote write, with constructed requests and with Debian's Prometheus.

use super::client::{Answer, client, post_with};
use super::{
    compress_snappy, published_batches, published_signals, start_gateway_on_bus,
    start_gateway_on_full_bus,
};
use crate::remote_write::messages::{Label, Sample, TimeSeries, WriteRequest};
use crate::{GatewayHandle, RejectionReason};
use picket_adapters::outer_lock::server_child::{ServerChild, ServerProgram};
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
    let request = WriteRequest {
        timeseries,
        of_version_2: Vec::new(),
    };
    compress_snappy(&request.encode_to_vec())
}

/// Sends a request as Prometheus does, but with the `changed` values of its headers.
pub async fn write(gateway: &GatewayHandle, changed: &[(&str, &str)], body: Vec<u8>) -> Answer {
    let headers = PROMETHEUS_HEADERS.map(|usual| {
        let own = changed.iter().find(|(name, _)| *name == usual.0);
        own.copied().unwrap_or(usual)
    });
    post_with(gateway, "/api/v1/write", &headers, body).await
}

const PROMETHEUS_HEADERS: [(&str, &str); 4] = [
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
    let answer = write(&gateway, &[], body).await;
    assert_eq!(answer.summary(), (204, ""));
    assert_eq!(answer.header("retry-after"), None);
    let got = published_signals(&bus, "telemetry.east.shop.metrics").await;
    let values: Vec<_> = got
        .iter()
        .map(as_metric_point)
        .map(|point| (point.at, point.value.clone()))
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
    use RejectionReason::{
        Malformed, TooLarge, Unauthenticated, UnsupportedEncoding, UnsupportedType,
    };
    let (gateway, bus) = start_gateway_on_bus().await;
    let good = compressed_request(vec![time_series("__name__=up", &[(5, 1.0)])]);
    let (no_snappy, no_request) = (b"no snappy".to_vec(), compress_snappy(b"\xff\xff"));
    let too_long = compress_snappy(&vec![0; 2 << 20]);
    let token = Some(("authorization", "Bearer wrong"));
    let zstd = Some(("content-encoding", "zstd"));
    let version_3 = Some((
        "content-type",
        "application/x-protobuf;proto=io.prometheus.write.v3.Request",
    ));
    let (name_1, name_2) = (
        "invalid prometheus.WriteRequest",
        "io.prometheus.write.v2.Request",
    );
    for (header, body, status, why, reason) in [
        (token, &good, 401, "token of your cluster", Unauthenticated),
        (None, &no_snappy, 400, "snappy", Malformed),
        (None, &no_request, 400, name_1, Malformed),
        (None, &too_long, 413, "bytes", TooLarge),
        (zstd, &good, 415, "zstd", UnsupportedEncoding),
        (version_3, &good, 415, name_2, UnsupportedType),
    ] {
        let before = gateway.rejections().count_for(reason);
        let answer = write(&gateway, header.as_slice(), body.clone()).await;
        let (got, said) = answer.summary();
        assert!(got == status && said.contains(why), "{why}: {got} {said}");
        assert_eq!(gateway.rejections().count_for(reason), before + 1, "{why}");
    }
    assert!(published_batches(&bus, "telemetry.>").await.is_empty());
    let nameless = compressed_request(vec![
        time_series("job=x", &[(5, 1.0)]),
        time_series("__name__=up", &[(5, 1.0)]),
    ]);
    let answer = write(&gateway, &[], nameless).await;
    assert_eq!(answer.summary(), (400, "1 series have no label __name__"));
    assert_eq!(
        published_signals(&bus, "telemetry.>").await.len(),
        1,
        "the others are taken"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn full_gateway_asks_sender_to_retry() {
    let full = start_gateway_on_full_bus().await;
    let body = compressed_request(vec![time_series("__name__=up", &[(5, 1.0)])]);
    let answer = write(&full, &[], body).await;
    let (status, said) = answer.summary();
    assert!(status == 503 && said.contains("the bus"), "{status} {said}");
    assert!(answer.header("retry-after").is_some());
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
    let client = client().timeout(Duration::from_secs(2)).build().unwrap();
    let answer = client.get(address).send().await;
    answer.is_ok_and(|answer| answer.status().is_success())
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
