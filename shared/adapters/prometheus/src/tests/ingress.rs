//! Runs the queries for the backends of ingress proxies against Debian's Prometheus. The series are
//! shaped as the proxies' sources write them.

use super::OpenMetrics;
use super::program::start_prometheus;
use crate::past::PastReader;
use crate::server::Prometheus;
use picket_core::signal::{MetricValue, Signal};
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

const FIRST_SAMPLE_S: i64 = 1_797_987_600;
const SAMPLES: i64 = 40;

/// Each is a name and its labels.
const COUNTERS: [&str; 4] = [
    "envoy_cluster_upstream_rq envoy_cluster_name='httproute/shop/site/rule/1',\
     envoy_response_code='503'",
    "envoy_cluster_upstream_rq envoy_cluster_name='xds_cluster',envoy_response_code='200'",
    "kong_http_requests_total service='kong',exported_service='shop.pay.80',code='502',\
     source='kong'",
    "haproxy_backend_http_responses_total proxy='shop_svc_search_http',code='5xx'",
];
const HISTOGRAMS: [&str; 8] = [
    "envoy_cluster_upstream_rq_time envoy_cluster_name='httproute/shop/site/rule/1'",
    "kong_request_latency_ms service='kong',exported_service='shop.pay.80'",
    "traefik_service_request_duration_seconds service='shop-web-80@kubernetes',protocol='http',\
     code='200'",
    "traefik_service_request_duration_seconds service='shop-web-80@kubernetes',protocol='sse',\
     code='200'",
    "traefik_service_request_duration_seconds service='shop-web-80@kubernetes',protocol='grpc',\
     code='2'",
    "traefik_service_request_duration_seconds service='shop-web-80@kubernetes',protocol='grpc',\
     code='5'",
    "traefik_service_request_duration_seconds service='shop-web-80@kubernetes',\
     protocol='grpc-web',code='14'",
    "nginx_ingress_controller_request_duration_seconds controller_namespace='edge',\
     controller_pod='proxy-0',exported_namespace='shop',exported_service='cart',\
     canary='shop-cart-next-80',status='500'",
];

/// In each sample, every series counts one more request, which takes half a unit of time.
fn series() -> OpenMetrics {
    let mut all = OpenMetrics::default();
    let samples = || (0..=SAMPLES).map(|n| (FIRST_SAMPLE_S + 30 * n, n as f64));
    let service = "kube_service_info{namespace='shop',service='web'}";
    all.add(service, samples().map(|(at_s, _)| (at_s, 1)));
    let mut add = |metric: &str, suffix: &str, le: &str, growth: f64| {
        let (name, labels) = metric.split_once(' ').unwrap();
        let series = format!("{name}{suffix}{{namespace='edge',pod='proxy-0',{labels}{le}}}");
        all.add(&series, samples().map(|(at_s, n)| (at_s, growth * n)));
    };
    for counter in COUNTERS {
        add(counter, "", "", 1.0);
    }
    for histogram in HISTOGRAMS {
        add(histogram, "_count", "", 1.0);
        add(histogram, "_sum", "", 0.5);
        add(histogram, "_bucket", ",le='1'", 1.0);
        add(histogram, "_bucket", ",le='+Inf'", 1.0);
    }
    all
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn queries_find_the_backend_status_and_duration_at_each_proxy() {
    let (_server, transport) = start_prometheus(series()).await;
    let time = |sample: i64| Timestamp(1_000 * (FIRST_SAMPLE_S + 30 * sample));
    let (server, range) = (Prometheus::new(transport), time(0)..time(SAMPLES));
    let reader = PastReader::open(server, "east".into(), "", &[], &[], &[], range);
    let (mut reader, mut found) = (reader.await.unwrap(), BTreeSet::new());
    while let Some((_, batches)) = reader.next().await.unwrap() {
        for signal in batches.into_iter().flat_map(|batch| batch.signals) {
            let Signal::Metric(point) = signal else {
                continue;
            };
            let value = match point.value {
                _ if point.at != time(20) => continue,
                MetricValue::Histogram { count, sum, .. } => format!("{count} in {sum}"),
                MetricValue::Sum { value, .. } | MetricValue::Gauge { value } => value.to_string(),
            };
            let status = point.attributes.value("http.response.status_code");
            let (backend, status) = (&point.resource.service, status.unwrap_or("-"));
            found.insert(format!("{backend} {status}: {value}"));
        }
    }
    let expected = [
        "east/shop/HTTPRoute/site -: 0 in 10",
        "east/shop/HTTPRoute/site 503: 20",
        "east/shop/cart-next 500: 20 in 10",
        "east/shop/pay -: 0 in 10",
        "east/shop/pay 502: 20",
        "east/shop/search 500: 20",
        "east/shop/web -: 20 in 10",
        "east/shop/web 200: 20 in 10",
        "east/shop/web 404: 20 in 10",
        "east/shop/web 503: 20 in 10",
    ];
    assert_eq!(Vec::from_iter(found), expected);
}
