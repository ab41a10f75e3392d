//! Runs all queries against Debian's Prometheus, with series from the exporters' documentation.

use super::{OpenMetrics, published_points};
use crate::follower::PrometheusPoller;
use crate::http::HttpTransport;
use crate::server::{Prometheus, Transport as _};
use picket_adapters::in_memory::InMemoryBus;
use picket_adapters::outer_lock::server_child::{ServerChild, ServerProgram};
use picket_core::config::{Cluster, OwnRequestMetric, RequestMetricUnit};
use picket_core::ids::ServiceId;
use picket_core::lookup::{Course, Findings, Steps};
use picket_core::signal::{MetricPoint, MetricValue};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A Prometheus server that first imports the series from an OpenMetrics file.
const PROMETHEUS: ServerProgram = ServerProgram {
    program: "sh",
    debian: "prometheus",
    ports: 1,
    arguments: |_, ports| {
        let script = format!(
            "promtool tsdb create-blocks-from openmetrics series data && exec prometheus \
             --config.file=settings --storage.tsdb.path=data --storage.tsdb.retention.time=100y \
             --web.listen-address=127.0.0.1:{}",
            ports[0]
        );
        vec!["-c".to_owned(), script]
    },
};

/// When the first samples were taken. They are 15 s apart.
const FIRST_SAMPLE_S: i64 = 1_797_987_600;
const SAMPLES_PER_SERIES: i64 = 80;
/// The index of the sample at which a container is OOM-killed.
const OOM_KILL_SAMPLE: i64 = 78;

/// Series of the namespace `shop` that never change: a name, its labels and the value.
const STEADY_SERIES: [&str; 24] = [
    "kube_deployment_spec_replicas deployment='cart' 2",
    "kube_pod_container_status_restarts_total pod='cart-1',container='proxy' 1",
    "kube_pod_container_status_restarts_total pod='db-0',container='db' 3",
    "kube_pod_container_status_last_terminated_reason pod='cart-1',container='cart',\
     reason='OOMKilled' 1",
    "kube_pod_container_status_last_terminated_reason pod='db-0',container='db',\
     reason='OOMKilled' 1",
    "kube_pod_container_status_ready pod='cart-1',container='proxy' 1",
    "kube_pod_container_status_ready pod='db-0',container='db' 1",
    "kube_pod_container_resource_limits pod='cart-1',container='cart',resource='memory' 400",
    "kube_pod_container_resource_limits pod='cart-1',container='proxy',resource='memory' 100",
    "kube_pod_container_resource_limits pod='cart-1',container='cart',resource='cpu' 1",
    "kube_pod_container_resource_requests pod='cart-1',container='cart',resource='cpu' 0.25",
    "container_memory_working_set_bytes pod='cart-1',container='cart',prometheus_replica='a' 300",
    "container_memory_working_set_bytes pod='cart-1',container='cart',prometheus_replica='b' 300",
    "container_memory_working_set_bytes pod='cart-1',container='proxy' 50",
    "container_memory_working_set_bytes pod='cart-1',container='' 999",
    "kubelet_volume_stats_available_bytes persistentvolumeclaim='data' 70",
    "kubelet_volume_stats_capacity_bytes persistentvolumeclaim='data' 100",
    "kube_pod_spec_volumes_persistentvolumeclaims_info pod='db-0',persistentvolumeclaim='data' 1",
    "http_request_duration_seconds_bucket pod='cart-1',code='204',le='0.1' 5",
    "http_request_duration_seconds_bucket pod='cart-1',code='204',le='+Inf' 5",
    "http_request_duration_seconds_bucket pod='cart-1',code='503',le='0.1' 0",
    "kube_service_info service='search-api' 1",
    "kube_service_info service='web-front' 1",
    "kube_ingress_path ingress='find',service_name='search-api' 1",
];

/// Series of the namespace `shop` that grow: a name, its labels and the growth per sample.
const GROWING_SERIES: [&str; 26] = [
    "container_cpu_usage_seconds_total pod='cart-1',container='cart' 7.5",
    "container_cpu_cfs_throttled_periods_total pod='cart-1',container='cart' 60",
    "container_cpu_cfs_periods_total pod='cart-1',container='cart' 150",
    "http_request_duration_seconds_count pod='cart-1',code='200' 10",
    "http_request_duration_seconds_bucket pod='cart-1',code='200',le='0.1' 8",
    "http_request_duration_seconds_bucket pod='cart-1',code='200',le='+Inf' 10",
    "http_request_duration_seconds_bucket pod='cart-1',code='503',le='+Inf' 1",
    "http_server_requests_seconds_count pod='spring-1',status='404',uri='/a' 1",
    "http_server_requests_seconds_count pod='spring-1',status='404',uri='/b' 1",
    "http_server_requests_seconds_sum pod='spring-1',status='404',uri='/a' 0.5",
    "http_server_requests_seconds_sum pod='spring-1',status='404',uri='/b' 0.25",
    "http_requests_total pod='fastapi-1',status='5xx' 1",
    "http_request_duration_seconds_count pod='fastapi-1' 1",
    "http_request_duration_seconds_bucket pod='fastapi-1',le='1' 1",
    "http_request_duration_seconds_bucket pod='fastapi-1',le='+Inf' 1",
    "http_request_duration_highr_seconds_count pod='fastapi-1' 1",
    "http_request_duration_highr_seconds_bucket pod='fastapi-1',le='0.01' 0",
    "http_request_duration_highr_seconds_bucket pod='fastapi-1',le='+Inf' 1",
    // The histogram of this pod counts the same requests.
    "http_requests_total pod='cart-1',code='200' 10",
    "grpc_server_handled_total pod='cart-1',grpc_code='Internal' 1",
    "grpc_server_handled_total pod='cart-1',grpc_code='Unknown' 2",
    "envoy_http_downstream_rq_xx pod='edge-1',envoy_response_code_class='2',\
     envoy_http_conn_manager_prefix='ingress_http' 1",
    "envoy_http_downstream_rq_xx pod='edge-1',envoy_response_code_class='2',\
     envoy_http_conn_manager_prefix='admin' 9",
    "shop_calls pod='own-1',result='401' 1",
    "shop_calls pod='own-1',result='200' 2",
    "shop_calls result='200' 9",
];

/// Series of the namespace `shop` with one value before the OOM kill and one from then on. `-` is no
/// sample.
const CHANGING_SERIES: [&str; 5] = [
    "kube_deployment_status_replicas_available deployment='cart' 2 1",
    "kube_pod_container_status_restarts_total pod='cart-1',container='cart' 4 5",
    "kube_pod_container_status_waiting_reason pod='cart-1',container='cart',\
     reason='CrashLoopBackOff' - 1",
    "kube_pod_container_status_ready pod='cart-1',container='cart' 1 0",
    "container_memory_working_set_bytes pod='gone-1',container='gone' 50 -",
];

/// The request histograms of proxies: a name and its labels.
const PROXY_HISTOGRAMS: [&str; 15] = [
    "istio_request_duration_milliseconds namespace='mesh',pod='waypoint-1',reporter='waypoint',\
     response_code='503',source_workload='web',source_workload_namespace='shop',\
     destination_workload='pay-v2',destination_workload_namespace='money',\
     destination_service_name='pay',destination_service_namespace='money'",
    "istio_request_duration_milliseconds namespace='shop',pod='pay-1',reporter='destination',\
     response_code='200',grpc_response_status='14'",
    "istio_request_duration_milliseconds namespace='shop',pod='cart-1',reporter='destination',\
     response_code='200'",
    "istio_request_duration_milliseconds namespace='shop',pod='web-1',reporter='source',\
     response_code='200',destination_service_name='pay',destination_service_namespace='money'",
    "response_latency_ms namespace='emoji',pod='voting-1',direction='inbound',status_code='200'",
    "nginx_ingress_controller_request_duration_seconds namespace='ingress',pod='nginx-1',\
     service='metrics',controller_namespace='ingress',controller_pod='nginx-1',\
     exported_namespace='shop',exported_service='cart',status='502'",
    // Traefik 3.7 service names for an Ingress with a numeric port and with a named port.
    "traefik_service_request_duration_seconds namespace='traefik',pod='traefik-1',\
     service='metrics',exported_service='shop-search-api-80@kubernetes',code='200',method='GET',\
     protocol='http'",
    "traefik_service_request_duration_seconds namespace='traefik',pod='traefik-1',\
     service='metrics',exported_service='shop-web-front-http-web@kubernetes',code='500',\
     method='GET',protocol='http'",
    // An IngressRoute with several Services, and one with a single Service, whose name is omitted.
    "traefik_service_request_duration_seconds namespace='traefik',pod='traefik-1',\
     service='metrics',exported_service='shop-web-front-80@kubernetescrd',code='200',\
     method='GET',protocol='http'",
    "traefik_service_request_duration_seconds namespace='traefik',pod='traefik-1',\
     service='metrics',exported_service='shop-search-api-0fbedf99fa946e2166ad@kubernetescrd',\
     code='500',method='GET',protocol='http'",
    // An HTTPRoute in Traefik 3.6 and 3.7, and the provider for those who leave ingress-nginx.
    "traefik_service_request_duration_seconds namespace='traefik',pod='traefik-1',\
     service='shop-search-api-http-80@kubernetesgateway',code='200',method='PUT'",
    "traefik_service_request_duration_seconds namespace='traefik',pod='traefik-1',code='200',\
     method='PUT',\
     service='httproute-shop-find-gw-shop-edge-ep-web-0-af329269dd38031b03e3-svc-shop-search-api-0@kubernetesgateway'",
    "traefik_service_request_duration_seconds namespace='traefik',pod='traefik-1',\
     service='shop-find-search-api-80@kubernetesingressnginx',code='200',method='PUT'",
    // Beyla measures other pods than its own.
    "http_server_request_duration_seconds namespace='beyla',pod='beyla-x1',\
     k8s_namespace_name='blog',k8s_pod_name='web-1',http_response_status_code='500'",
    "coredns_dns_request_duration_seconds namespace='kube-system',pod='coredns-1',zone='.'",
];

/// Splits a row into its series and its values.
fn series_of_shop(row: &str) -> (String, Vec<Option<f64>>) {
    let mut words = row.split(' ');
    let (name, labels) = (words.next().unwrap(), words.next().unwrap());
    let values = words.map(|word| word.parse().ok()).collect();
    (format!("{name}{{namespace='shop',{labels}}}"), values)
}

fn series() -> OpenMetrics {
    let mut all = OpenMetrics::default();
    let mut add = |series: &str, value: &dyn Fn(i64) -> Option<f64>| {
        let samples =
            (0..=SAMPLES_PER_SERIES).filter_map(|n| Some((FIRST_SAMPLE_S + 15 * n, value(n)?)));
        all.add(series, samples);
    };
    for (series, values) in STEADY_SERIES.map(series_of_shop) {
        add(&series, &|_| values[0]);
    }
    for (series, values) in GROWING_SERIES.map(series_of_shop) {
        add(&series, &|n| Some(values[0]? * n as f64));
    }
    for (series, values) in CHANGING_SERIES.map(series_of_shop) {
        add(&series, &|n| values[usize::from(n >= OOM_KILL_SAMPLE)]);
    }
    for histogram in PROXY_HISTOGRAMS {
        let (name, labels) = histogram.split_once(' ').unwrap();
        for (part, le, growth) in [
            ("count", "", 1.0),
            ("bucket", ",le='1'", 0.0),
            ("bucket", ",le='+Inf'", 1.0),
        ] {
            let series = format!("{name}_{part}{{{labels}{le}}}");
            add(&series, &|n| Some(growth * n as f64));
        }
    }
    all
}

/// Formats the identity and the value of a point.
fn format_point(point: &MetricPoint) -> (String, String) {
    let resource = &point.resource;
    let who = format!(
        "{}/{}",
        resource.service.namespace,
        resource.pod.as_deref().unwrap_or(&resource.service.name)
    );
    let attributes = point.attributes.iter().chain(&resource.attributes);
    let told = attributes
        .filter(|(name, _)| !["prometheus.metric", "k8s.deployment.name"].contains(&name.as_str()));
    let told: String = told.map(|(_, value)| format!(" {value}")).collect();
    let value = match &point.value {
        MetricValue::Gauge { value } => format!("{value:.2}"),
        MetricValue::Histogram {
            counts, count: 0, ..
        } => format!("{counts:?}, not counted"),
        MetricValue::Histogram {
            bounds, count, sum, ..
        } if bounds.is_empty() => format!("{count} in {sum} s"),
        MetricValue::Histogram { counts, .. } => format!("{counts:?}"),
        MetricValue::Sum { value, .. } => format!("{value}"),
    };
    (format!("{} {who}{told}", point.name), value)
}

/// Starts a server with these series.
pub(super) async fn start_prometheus(series: OpenMetrics) -> (ServerChild, HttpTransport) {
    picket_tls::install();
    let at = |port: u16| {
        let cluster = Cluster {
            prometheus_url: format!("http://127.0.0.1:{port}"),
            ..Cluster::default()
        };
        HttpTransport::new(&cluster).unwrap()
    };
    let series = series.into_text();
    let files = [("series", series.as_str()), ("settings", "")];
    let ready = async |ports: &[u16]| {
        at(ports[0])
            .get("/-/ready", &[])
            .await
            .is_ok_and(|reply| reply.status == 200)
    };
    let server = ServerChild::start(&PROMETHEUS, &files, ready).await;
    let transport = at(server.port(0));
    (server, transport)
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn converts_exporter_series_to_detection_metrics() {
    let (_server, transport) = start_prometheus(series()).await;
    let bus = InMemoryBus::default();
    let own = OwnRequestMetric {
        name: "shop_calls".to_owned(),
        unit: RequestMetricUnit::Requests,
        status_label: "result".to_owned(),
    };
    let mut follower =
        PrometheusPoller::new(Prometheus::new(transport), bus.clone(), "east".into(), "")
            .with_metrics(&[own], &[]);
    let last = Timestamp((FIRST_SAMPLE_S + 15 * SAMPLES_PER_SERIES) * 1_000);
    while follower.step(last.plus_ms(5_000)).await.unwrap() < Duration::from_secs(1) {}

    let points = published_points(&bus).await;
    let times: BTreeSet<_> = points.iter().map(|point| point.at).collect();
    let newest = points.iter().filter(|point| point.at == last);
    let newest: BTreeMap<_, _> = newest.map(format_point).collect();
    assert_eq!(
        (times.len(), times.last()),
        (60, Some(&last)),
        "60 intervals of 15 s"
    );
    let expected = [
        "http.server.request.duration money/pay-v2 503 waypoint-1/pay-v2 = [0, 80]",
        "http.client.request.duration shop/web 503 money/pay waypoint-1/web = [0, 80]",
        "container.cpu.throttled shop/cart-1 cart = 0.40",
        "container.cpu.usage shop/cart-1 cart = 0.50",
        "http.server.request.duration shop/pay-1 503 = [0, 80]",
        "container.memory.working_set shop/cart-1 cart = 300.00",
        "container.memory.working_set shop/cart-1 proxy = 50.00",
        "http.client.request.duration shop/web-1 200 money/pay = [0, 80]",
        "http.server.request.duration shop/cart 502 ingress nginx-1 nginx-1/cart = [0, 80]",
        "http.server.request.duration shop/search-api 200 GET traefik traefik-1 \
         traefik-1/search-api = [0, 80]",
        "http.server.request.duration shop/search-api 200 PUT traefik traefik-1 \
         traefik-1/search-api = [0, 240]",
        "http.server.request.duration shop/web-front 200 GET traefik traefik-1 \
         traefik-1/web-front = [0, 80]",
        "http.server.request.duration shop/web-front 500 GET traefik traefik-1 \
         traefik-1/web-front = [0, 80]",
        "http.server.request.duration blog/web-1 500 = [0, 80]",
        "http.server.request.duration emoji/voting-1 200 = [0, 80]",
        "http.server.request.duration kube-system/coredns-1 = [0, 80]",
        // The counts must come from the application's histogram, not from its sidecar proxy's.
        "http.server.request.duration shop/cart-1 200 = [640, 160]",
        "http.server.request.duration shop/cart-1 204 = [5, 0]",
        "rpc.server.duration shop/cart-1 500 = 240",
        "http.server.request.duration shop/spring-1 404 /a = 80 in 40 s",
        "http.server.request.duration shop/spring-1 404 /b = 80 in 20 s",
        "http.server.request.duration shop/fastapi-1 500 = 80",
        "http.server.request.duration shop/fastapi-1 = [0, 80], not counted",
        "http.server.request.duration shop/edge-1 200 = 80",
        "http.server.request.duration shop/own-1 200 = 160",
        "http.server.request.duration shop/own-1 401 = 80",
        "http.server.request.duration shop/cart-1 503 = [0, 80]",
        "k8s.container.cpu_limit shop/cart-1 cart = 1.00",
        "k8s.container.cpu_request shop/cart-1 cart = 0.25",
        "k8s.container.memory_limit shop/cart-1 cart = 400.00",
        "k8s.container.memory_limit shop/cart-1 proxy = 100.00",
        "k8s.container.ready shop/cart-1 cart CrashLoopBackOff = 0.00",
        "k8s.container.ready shop/cart-1 proxy = 1.00",
        "k8s.container.ready shop/db-0 db = 1.00",
        "k8s.container.restarts shop/cart-1 cart OOMKilled = 5.00",
        "k8s.container.restarts shop/cart-1 proxy = 1.00",
        "k8s.container.restarts shop/db-0 db OOMKilled = 3.00",
        "k8s.deployment.available shop/cart = 1.00",
        "k8s.deployment.desired shop/cart = 2.00",
        "k8s.volume.available shop/db-0 data = 70.00",
        "k8s.volume.capacity shop/db-0 data = 100.00",
    ];
    let found = newest
        .iter()
        .map(|(what, value)| format!("{what} = {value}"));
    assert_eq!(
        found.collect::<BTreeSet<_>>(),
        expected.map(str::to_owned).into()
    );
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn lookups_show_only_the_workloads_own_series_and_requests() {
    let (_server, transport) = start_prometheus(series()).await;
    let source = crate::series_source(transport, r#"cluster!="other""#, &[]);
    let last = Timestamp((FIRST_SAMPLE_S + 15 * SAMPLES_PER_SERIES) * 1_000);
    let steps = Steps::minutes_until(last);
    let cart = ServiceId::new("east", "shop", "StatefulSet/cart");
    let text = |found: Findings| {
        let newest = |course: &Course| course.values[Steps::COUNT - 1].unwrap_or(f64::NAN);
        let courses = found.courses.iter();
        let courses = courses.map(|course| format!("{} = {:.1}", course.name, newest(course)));
        Vec::from_iter(courses.chain(found.lines.clone())).join("\n")
    };
    let series = async |name| text(source.series(&cart, name, steps).await.unwrap());
    let overview = series("").await;
    for line in [
        "volume in % persistentvolumeclaim=data = 30.0",
        "cores container=cart = 0.5",
        "throttled CPU container=cart = 0.4",
        "grpc_server_handled_total",
    ] {
        assert!(overview.contains(line), "{overview}");
    }
    assert!(!overview.contains("gone") && !overview.contains("shop_calls"));
    let counter = series("http_requests_total").await;
    assert_eq!(counter, "http_requests_total per second code=200 = 0.7");
    assert!(
        series("seconds_bucket")
            .await
            .contains("p95 of http_request")
    );
    assert_eq!(series("up} or {namespace=~\".+\"").await, "");
    let forged = ServiceId::new("east", "shop", "x\", namespace=~\".+");
    assert!(source.series(&forged, "", steps).await.is_err());

    let hosts = ["web-front", "cart"].map(str::to_owned).into();
    let requests = text(source.requests(&cart, hosts, steps).await.unwrap());
    for line in [
        "http_request_duration_seconds: (any route) 503 = 4.0",
        "http_request_duration_seconds: (any route) 200 = 40.0",
        "nginx_ingress_controller_request_duration_seconds: (any route) 502 = 4.0",
        "traefik_service_request_duration_seconds: GET 500 = 4.0",
    ] {
        assert!(requests.contains(line), "{requests}");
    }
    assert!(!requests.contains("PUT"), "{requests}");
}
