//! Runs all queries against Debian's Prometheus, with series from the exporters' documentation.

use crate::follower::PrometheusPoller;
use crate::http::HttpTransport;
use crate::server::{Prometheus, Transport as _};
use picket_adapters::in_memory::InMemoryBus;
use picket_adapters::outer_lock::server_child::{ServerChild, ServerProgram};
use picket_core::config::{Cluster, OwnRequestMetric, RequestMetricUnit};
use picket_core::ids::ServiceId;
use picket_core::lookup::{Course, Findings, Steps};
use picket_core::ports::{Bus as _, Subscription};
use picket_core::signal::{MetricPoint, MetricValue, Signal};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::fmt::Write as _;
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

/// A metric with its labels, and a function from the sample index to the value.
type SeriesSpec = (&'static str, fn(i64) -> Option<f64>);

const SHOP_SERIES: [SeriesSpec; 36] = [
    ("kube_deployment_spec_replicas deployment='cart'", |_| {
        Some(2.0)
    }),
    (
        "kube_deployment_status_replicas_available deployment='cart'",
        |n| Some(if n < OOM_KILL_SAMPLE { 2.0 } else { 1.0 }),
    ),
    (
        "kube_pod_container_status_restarts_total pod='cart-1',container='cart'",
        |n| Some(if n < OOM_KILL_SAMPLE { 4.0 } else { 5.0 }),
    ),
    (
        "kube_pod_container_status_restarts_total pod='cart-1',container='proxy'",
        |_| Some(1.0),
    ),
    (
        "kube_pod_container_status_restarts_total pod='db-0',container='db'",
        |_| Some(3.0),
    ),
    (
        "kube_pod_container_status_last_terminated_reason \
         pod='cart-1',container='cart',reason='OOMKilled'",
        |_| Some(1.0),
    ),
    (
        "kube_pod_container_status_last_terminated_reason \
         pod='db-0',container='db',reason='OOMKilled'",
        |_| Some(1.0),
    ),
    (
        "kube_pod_container_status_waiting_reason \
         pod='cart-1',container='cart',reason='CrashLoopBackOff'",
        |n| (n >= OOM_KILL_SAMPLE).then_some(1.0),
    ),
    (
        "kube_pod_container_status_ready pod='cart-1',container='cart'",
        |n| Some(if n < OOM_KILL_SAMPLE { 1.0 } else { 0.0 }),
    ),
    (
        "kube_pod_container_status_ready pod='cart-1',container='proxy'",
        |_| Some(1.0),
    ),
    (
        "kube_pod_container_status_ready pod='db-0',container='db'",
        |_| Some(1.0),
    ),
    (
        "kube_pod_container_resource_limits pod='cart-1',container='cart',resource='memory'",
        |_| Some(400.0),
    ),
    (
        "kube_pod_container_resource_limits pod='cart-1',container='proxy',resource='memory'",
        |_| Some(100.0),
    ),
    (
        "kube_pod_container_resource_limits pod='cart-1',container='cart',resource='cpu'",
        |_| Some(1.0),
    ),
    (
        "kube_pod_container_resource_requests pod='cart-1',container='cart',resource='cpu'",
        |_| Some(0.25),
    ),
    (
        "container_memory_working_set_bytes pod='cart-1',container='cart',prometheus_replica='a'",
        |_| Some(300.0),
    ),
    (
        "container_memory_working_set_bytes pod='cart-1',container='cart',prometheus_replica='b'",
        |_| Some(300.0),
    ),
    (
        "container_memory_working_set_bytes pod='cart-1',container='proxy'",
        |_| Some(50.0),
    ),
    (
        "container_memory_working_set_bytes pod='cart-1',container=''",
        |_| Some(999.0),
    ),
    (
        "container_memory_working_set_bytes pod='gone-1',container='gone'",
        |n| (n < OOM_KILL_SAMPLE).then_some(50.0),
    ),
    (
        "container_cpu_usage_seconds_total pod='cart-1',container='cart'",
        |n| Some(7.5 * n as f64),
    ),
    (
        "container_cpu_cfs_throttled_periods_total pod='cart-1',container='cart'",
        |n| Some(60.0 * n as f64),
    ),
    (
        "container_cpu_cfs_periods_total pod='cart-1',container='cart'",
        |n| Some(150.0 * n as f64),
    ),
    (
        "kubelet_volume_stats_available_bytes persistentvolumeclaim='data'",
        |_| Some(70.0),
    ),
    (
        "kubelet_volume_stats_capacity_bytes persistentvolumeclaim='data'",
        |_| Some(100.0),
    ),
    (
        "kube_pod_spec_volumes_persistentvolumeclaims_info pod='db-0',persistentvolumeclaim='data'",
        |_| Some(1.0),
    ),
    (
        "http_request_duration_seconds_count pod='cart-1',code='200'",
        |n| Some(10.0 * n as f64),
    ),
    (
        "http_request_duration_seconds_bucket pod='cart-1',code='200',le='0.1'",
        |n| Some(8.0 * n as f64),
    ),
    (
        "http_request_duration_seconds_bucket pod='cart-1',code='200',le='+Inf'",
        |n| Some(10.0 * n as f64),
    ),
    (
        "http_request_duration_seconds_bucket pod='cart-1',code='204',le='0.1'",
        |_| Some(5.0),
    ),
    (
        "http_request_duration_seconds_bucket pod='cart-1',code='204',le='+Inf'",
        |_| Some(5.0),
    ),
    (
        "http_request_duration_seconds_bucket pod='cart-1',code='503',le='0.1'",
        |_| Some(0.0),
    ),
    (
        "http_request_duration_seconds_bucket pod='cart-1',code='503',le='+Inf'",
        |n| Some(n as f64),
    ),
    ("kube_service_info service='search-api'", |_| Some(1.0)),
    ("kube_service_info service='web-front'", |_| Some(1.0)),
    (
        "kube_ingress_path ingress='find',service_name='search-api'",
        |_| Some(1.0),
    ),
];

/// The request histograms of proxies, as (labels, metric name).
const PROXY_HISTOGRAMS: [(&str, &str); 15] = [
    (
        "namespace='mesh',pod='waypoint-1',reporter='waypoint',response_code='503',source_workload='web',source_workload_namespace='shop',\
         destination_workload='pay-v2',destination_workload_namespace='money',destination_service_name='pay',destination_service_namespace='money'",
        "istio_request_duration_milliseconds",
    ),
    (
        "namespace='shop',pod='pay-1',reporter='destination',response_code='200',grpc_response_status='14'",
        "istio_request_duration_milliseconds",
    ),
    (
        "namespace='shop',pod='cart-1',reporter='destination',response_code='200'",
        "istio_request_duration_milliseconds",
    ),
    (
        "namespace='shop',pod='web-1',reporter='source',response_code='200',destination_service_name='pay',destination_service_namespace='money'",
        "istio_request_duration_milliseconds",
    ),
    (
        "namespace='emoji',pod='voting-1',direction='inbound',status_code='200'",
        "response_latency_ms",
    ),
    (
        "namespace='ingress',pod='nginx-1',service='metrics',controller_namespace='ingress',controller_pod='nginx-1',exported_namespace='shop',\
         exported_service='cart',status='502'",
        "nginx_ingress_controller_request_duration_seconds",
    ),
    // Traefik 3.7 service names for an Ingress with a numeric port and with a named port.
    (
        "namespace='traefik',pod='traefik-1',service='metrics',exported_service='shop-search-api-80@kubernetes',code='200',method='GET',\
         protocol='http'",
        "traefik_service_request_duration_seconds",
    ),
    (
        "namespace='traefik',pod='traefik-1',service='metrics',exported_service='shop-web-front-http-web@kubernetes',code='500',method='GET',\
         protocol='http'",
        "traefik_service_request_duration_seconds",
    ),
    // An IngressRoute with several Services, and one with a single Service, whose name is omitted.
    (
        "namespace='traefik',pod='traefik-1',service='metrics',exported_service='shop-web-front-80@kubernetescrd',code='200',method='GET',\
         protocol='http'",
        "traefik_service_request_duration_seconds",
    ),
    (
        "namespace='traefik',pod='traefik-1',service='metrics',exported_service='shop-search-api-0fbedf99fa946e2166ad@kubernetescrd',code='500',\
         method='GET',protocol='http'",
        "traefik_service_request_duration_seconds",
    ),
    // An HTTPRoute in Traefik 3.6 and 3.7, and the provider for those who leave ingress-nginx.
    (
        "namespace='traefik',pod='traefik-1',service='shop-search-api-http-80@kubernetesgateway',code='200',method='PUT'",
        "traefik_service_request_duration_seconds",
    ),
    (
        "namespace='traefik',pod='traefik-1',code='200',method='PUT',\
         service='httproute-shop-find-gw-shop-edge-ep-web-0-af329269dd38031b03e3-svc-shop-search-api-0@kubernetesgateway'",
        "traefik_service_request_duration_seconds",
    ),
    (
        "namespace='traefik',pod='traefik-1',service='shop-find-search-api-80@kubernetesingressnginx',code='200',method='PUT'",
        "traefik_service_request_duration_seconds",
    ),
    // Beyla measures other pods than its own.
    (
        "namespace='beyla',pod='beyla-x1',k8s_namespace_name='blog',k8s_pod_name='web-1',http_response_status_code='500'",
        "http_server_request_duration_seconds",
    ),
    (
        "namespace='kube-system',pod='coredns-1',zone='.'",
        "coredns_dns_request_duration_seconds",
    ),
];

/// Series of libraries, each with its growth per sample.
const LIBRARY_SERIES: [(&str, f64); 19] = [
    (
        "http_server_requests_seconds_count pod='spring-1',status='404',uri='/a'",
        1.0,
    ),
    (
        "http_server_requests_seconds_count pod='spring-1',status='404',uri='/b'",
        1.0,
    ),
    (
        "http_server_requests_seconds_sum pod='spring-1',status='404',uri='/a'",
        0.5,
    ),
    (
        "http_server_requests_seconds_sum pod='spring-1',status='404',uri='/b'",
        0.25,
    ),
    ("http_requests_total pod='fastapi-1',status='5xx'", 1.0),
    ("http_request_duration_seconds_count pod='fastapi-1'", 1.0),
    (
        "http_request_duration_seconds_bucket pod='fastapi-1',le='1'",
        1.0,
    ),
    (
        "http_request_duration_seconds_bucket pod='fastapi-1',le='+Inf'",
        1.0,
    ),
    (
        "http_request_duration_highr_seconds_count pod='fastapi-1'",
        1.0,
    ),
    (
        "http_request_duration_highr_seconds_bucket pod='fastapi-1',le='0.01'",
        0.0,
    ),
    (
        "http_request_duration_highr_seconds_bucket pod='fastapi-1',le='+Inf'",
        1.0,
    ),
    // The histogram of this pod counts the same requests.
    ("http_requests_total pod='cart-1',code='200'", 10.0),
    (
        "grpc_server_handled_total pod='cart-1',grpc_code='Internal'",
        1.0,
    ),
    (
        "grpc_server_handled_total pod='cart-1',grpc_code='Unknown'",
        2.0,
    ),
    (
        "envoy_http_downstream_rq_xx pod='edge-1',envoy_response_code_class='2',envoy_http_conn_manager_prefix='ingress_http'",
        1.0,
    ),
    (
        "envoy_http_downstream_rq_xx pod='edge-1',envoy_response_code_class='2',envoy_http_conn_manager_prefix='admin'",
        9.0,
    ),
    ("shop_calls pod='own-1',result='401'", 1.0),
    ("shop_calls pod='own-1',result='200'", 2.0),
    ("shop_calls result='200'", 9.0),
];

/// All series in the OpenMetrics format.
fn open_metrics_text() -> String {
    let mut text = String::new();
    let mut write = |metric: &str, labels: &str, value: &dyn Fn(i64) -> Option<f64>| {
        for (n, value) in (0..=SAMPLES_PER_SERIES).filter_map(|n| Some((n, value(n)?))) {
            writeln!(
                text,
                "{metric}{{{}}} {value} {}",
                labels.replace('\'', "\""),
                FIRST_SAMPLE_S + 15 * n
            )
            .unwrap();
        }
    };
    for (known, value) in SHOP_SERIES {
        let (metric, labels) = known.split_once(' ').unwrap();
        write(metric, &format!("namespace='shop',{labels}"), &value);
    }
    for (known, growth) in LIBRARY_SERIES {
        let (metric, labels) = known.split_once(' ').unwrap();
        write(metric, &format!("namespace='shop',{labels}"), &|n| {
            Some(growth * n as f64)
        });
    }
    for (labels, metric) in PROXY_HISTOGRAMS {
        write(&format!("{metric}_count"), labels, &|n| Some(n as f64));
        write(
            &format!("{metric}_bucket"),
            &format!("{labels},le='1'"),
            &|_| Some(0.0),
        );
        write(
            &format!("{metric}_bucket"),
            &format!("{labels},le='+Inf'"),
            &|n| Some(n as f64),
        );
    }
    text + "# EOF\n"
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

/// Starts a server with these series, which are in the OpenMetrics format.
pub(super) async fn start_prometheus(series: &str) -> (ServerChild, HttpTransport) {
    picket_tls::install();
    let at = |port: u16| {
        let cluster = Cluster {
            prometheus_url: format!("http://127.0.0.1:{port}"),
            ..Cluster::default()
        };
        HttpTransport::new(&cluster).unwrap()
    };
    let files = [("series", series), ("settings", "")];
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
    let (_server, transport) = start_prometheus(&open_metrics_text()).await;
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

    let all = Subscription {
        durable: "test".into(),
        filter: "telemetry.east.>".into(),
    };
    let mut newest = BTreeMap::new();
    let mut times = std::collections::BTreeSet::new();
    for delivery in bus.pull(&all, 10_000, 0).await.unwrap() {
        for signal in &delivery.batch().unwrap().signals {
            let Signal::Metric(point) = signal else {
                panic!("{signal:?}")
            };
            times.insert(point.at);
            if point.at == last {
                newest.extend([format_point(point)]);
            }
        }
    }
    assert_eq!(
        (times.len(), times.last()),
        (60, Some(&last)),
        "60 intervals of 15 s"
    );
    let expected = [
        (
            "http.server.request.duration money/pay-v2 503 waypoint-1/pay-v2",
            "[0, 80]",
        ),
        (
            "http.client.request.duration shop/web 503 money/pay waypoint-1/web",
            "[0, 80]",
        ),
        ("container.cpu.throttled shop/cart-1 cart", "0.40"),
        ("container.cpu.usage shop/cart-1 cart", "0.50"),
        ("http.server.request.duration shop/pay-1 503", "[0, 80]"),
        ("container.memory.working_set shop/cart-1 cart", "300.00"),
        ("container.memory.working_set shop/cart-1 proxy", "50.00"),
        (
            "http.client.request.duration shop/web-1 200 money/pay",
            "[0, 80]",
        ),
        (
            "http.server.request.duration shop/cart 502 ingress nginx-1 nginx-1/cart",
            "[0, 80]",
        ),
        (
            "http.server.request.duration shop/search-api 200 GET traefik traefik-1 traefik-1/search-api",
            "[0, 80]",
        ),
        (
            "http.server.request.duration shop/search-api 200 PUT traefik traefik-1 traefik-1/search-api",
            "[0, 240]",
        ),
        (
            "http.server.request.duration shop/web-front 200 GET traefik traefik-1 traefik-1/web-front",
            "[0, 80]",
        ),
        (
            "http.server.request.duration shop/web-front 500 GET traefik traefik-1 traefik-1/web-front",
            "[0, 80]",
        ),
        ("http.server.request.duration blog/web-1 500", "[0, 80]"),
        ("http.server.request.duration emoji/voting-1 200", "[0, 80]"),
        (
            "http.server.request.duration kube-system/coredns-1",
            "[0, 80]",
        ),
        // The counts must come from the application's histogram, not from its sidecar proxy's.
        ("http.server.request.duration shop/cart-1 200", "[640, 160]"),
        ("http.server.request.duration shop/cart-1 204", "[5, 0]"),
        ("rpc.server.duration shop/cart-1 500", "240"),
        (
            "http.server.request.duration shop/spring-1 404 /a",
            "80 in 40 s",
        ),
        (
            "http.server.request.duration shop/spring-1 404 /b",
            "80 in 20 s",
        ),
        ("http.server.request.duration shop/fastapi-1 500", "80"),
        (
            "http.server.request.duration shop/fastapi-1",
            "[0, 80], not counted",
        ),
        ("http.server.request.duration shop/edge-1 200", "80"),
        ("http.server.request.duration shop/own-1 200", "160"),
        ("http.server.request.duration shop/own-1 401", "80"),
        ("http.server.request.duration shop/cart-1 503", "[0, 80]"),
        ("k8s.container.cpu_limit shop/cart-1 cart", "1.00"),
        ("k8s.container.cpu_request shop/cart-1 cart", "0.25"),
        ("k8s.container.memory_limit shop/cart-1 cart", "400.00"),
        ("k8s.container.memory_limit shop/cart-1 proxy", "100.00"),
        (
            "k8s.container.ready shop/cart-1 cart CrashLoopBackOff",
            "0.00",
        ),
        ("k8s.container.ready shop/cart-1 proxy", "1.00"),
        ("k8s.container.ready shop/db-0 db", "1.00"),
        ("k8s.container.restarts shop/cart-1 cart OOMKilled", "5.00"),
        ("k8s.container.restarts shop/cart-1 proxy", "1.00"),
        ("k8s.container.restarts shop/db-0 db OOMKilled", "3.00"),
        ("k8s.deployment.available shop/cart", "1.00"),
        ("k8s.deployment.desired shop/cart", "2.00"),
        ("k8s.volume.available shop/db-0 data", "70.00"),
        ("k8s.volume.capacity shop/db-0 data", "100.00"),
    ];
    assert_eq!(
        newest,
        expected
            .map(|(what, value)| (what.to_owned(), value.to_owned()))
            .into()
    );
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn lookups_show_only_the_workloads_own_series_and_requests() {
    let (_server, transport) = start_prometheus(&open_metrics_text()).await;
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
