//! Tests for whom the requests of ingress proxies count. The series are shaped as the sources of the
//! proxies and their controllers write them.

use super::PrometheusSampleConverter;
use super::tests::sample;
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Symptom::{self, ErrorRateHigh, LatencyHigh};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use picket_core::workload_names::{
    NetworkNames, PodNames, RouteRule, ServiceAddresses, WorkloadNames,
};
use std::collections::{BTreeMap, BTreeSet};

const PROXY: &str = "namespace=edge pod=proxy-0";
const NGINX: &str = "nginx_ingress_controller_request_duration_seconds";
const OF_NGINX: &str =
    "controller_namespace=edge controller_pod=proxy-0 namespace=shop service=web";

/// A series, and its growth from one scrape to the next.
type Growth = (String, f64);

fn id(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

fn counter(name: &str, labels: &str, count: f64) -> Vec<Growth> {
    vec![(format!("{name} {labels}"), count)]
}

/// Has a few wide buckets, as many proxies do.
fn histogram(name: &str, labels: &str, count: f64, ms: f64) -> Vec<Growth> {
    let scale = if name.ends_with("seconds") { 1e-3 } else { 1.0 };
    let bucket = |bound: f64| {
        let le = (bound * scale).to_string().replace("inf", "+Inf");
        let within = if ms <= bound { count } else { 0.0 };
        (format!("{name}_bucket {labels} le={le}"), within)
    };
    let mut all = Vec::from([100.0, 300.0, 1_200.0, f64::INFINITY].map(bucket));
    all.push((format!("{name}_sum {labels}"), count * ms * scale));
    all
}

fn haproxy(served: f64, failed: f64) -> Vec<Growth> {
    let of = |code: &str, count: f64| {
        let labels = format!("{PROXY} proxy=shop_svc_web_http code={code}");
        counter("haproxy_backend_http_responses_total", &labels, count)
    };
    [of("2xx", served), of("5xx", failed)].concat()
}

fn own(pod: &str, status: u16, count: f64) -> Vec<Growth> {
    let labels = format!("namespace=shop pod={pod} code={status}");
    counter("http_requests_total", &labels, count)
}

/// The Service `web` leads to the workload `web-primary`, and not to the one with its own name.
#[derive(Clone)]
struct Cluster {
    converter: PrometheusSampleConverter,
    detector: Detector,
    totals: BTreeMap<String, f64>,
    second: i64,
}

impl Cluster {
    fn new() -> Self {
        let mut detector = Detector::new(DetectionSettings::default());
        let proxy = ServiceId::new("east", "edge", "proxy");
        for (workload, pods) in [(proxy, 1), (id("web"), 1), (id("web-primary"), 2)] {
            detector.register_workload(with_pods(workload, pods));
        }
        let mut cluster = Self {
            converter: PrometheusSampleConverter::default(),
            detector,
            totals: BTreeMap::new(),
            second: 0,
        };
        cluster.select(&["web-primary"]);
        cluster
    }

    fn select(&mut self, workloads: &[&str]) {
        let rule = RouteRule {
            namespace: "shop".to_owned(),
            route: "site".to_owned(),
            index: 1,
        };
        let service = ServiceAddresses {
            workloads: workloads.iter().map(|name| (*name).to_owned()).collect(),
            rules: [rule].into(),
            ..ServiceAddresses::default()
        };
        self.detector.register_workload(WorkloadNames {
            workload: id("Service/web"),
            network: Some(NetworkNames::Service(service)),
            ..WorkloadNames::default()
        });
    }

    /// Returns the harm during these scrapes, by the name of the workload.
    fn run(&mut self, scrapes: usize, growth: &[Growth]) -> Vec<(String, Symptom)> {
        let mut found = BTreeSet::new();
        for _ in 0..scrapes {
            self.second += 30;
            for (series, more) in growth {
                *self.totals.entry(series.clone()).or_default() += more;
            }
            for (series, total) in &self.totals {
                let (signal, detector) = (sample(series, self.second, *total), &mut self.detector);
                self.converter
                    .convert(&signal, &mut |point| detector.observe(point));
            }
            let anomalies = self.detector.tick(Timestamp(1_000 * (self.second + 5)));
            let harmful = anomalies.iter().filter(|a| a.confirmed_harm().is_some());
            let of_requests = harmful.filter(|a| [ErrorRateHigh, LatencyHigh].contains(&a.symptom));
            found.extend(of_requests.map(|a| (a.service.name.clone(), a.symptom)));
        }
        found.into_iter().collect()
    }
}

fn with_pods(workload: ServiceId, pods: usize) -> WorkloadNames {
    let pod = |number| (format!("{}-{number}", workload.name), PodNames::default());
    WorkloadNames {
        pods: (0..pods).map(pod).collect(),
        workload,
        ..WorkloadNames::default()
    }
}

fn of_primary(symptom: Symptom) -> [(String, Symptom); 1] {
    [("web-primary".to_owned(), symptom)]
}

/// Returns the series of 300 requests at a proxy.
fn series_of(proxy: &str, backend: &str, failed: f64, ms: f64) -> Vec<Growth> {
    let by_status =
        |of: &dyn Fn(u16, f64) -> Vec<Growth>| [of(200, 300.0 - failed), of(500, failed)].concat();
    match proxy {
        "envoy" => {
            let cluster = format!("{PROXY} envoy_cluster_name={backend}");
            let listener = format!("{PROXY} envoy_http_conn_manager_prefix=http-10080");
            let counts = by_status(&|status, count| {
                let code = format!("{cluster} envoy_response_code={status}");
                let class = format!("{listener} envoy_response_code_class={}", status / 100);
                let upstream = counter("envoy_cluster_upstream_rq", &code, count);
                [
                    upstream,
                    counter("envoy_http_downstream_rq_xx", &class, count),
                ]
                .concat()
            });
            let upstream = histogram("envoy_cluster_upstream_rq_time", &cluster, 300.0, ms);
            let downstream = histogram("envoy_http_downstream_rq_time", &listener, 300.0, ms);
            [counts, upstream, downstream].concat()
        }
        "kong" => {
            let labels = format!("{PROXY} service=kong exported_service={backend} route=r");
            let counts = by_status(&|status, count| {
                counter(
                    "kong_http_requests_total",
                    &format!("{labels} code={status}"),
                    count,
                )
            });
            [
                counts,
                histogram("kong_request_latency_ms", &labels, 300.0, ms),
            ]
            .concat()
        }
        "nginx" => by_status(&|status, count| {
            histogram(NGINX, &format!("{OF_NGINX} status={status}"), count, ms)
        }),
        _ => haproxy(300.0 - failed, failed),
    }
}

#[test]
fn harm_counts_for_the_workload_behind_the_service_and_not_for_the_proxy() {
    for (proxy, backend) in [
        ("envoy", "httproute/shop/site/rule/1"),
        ("envoy", "shop_web_80"),
        ("kong", "shop.web.80"),
        ("kong", "httproute.shop.site.1"),
        ("nginx", ""),
        ("haproxy", ""),
    ] {
        let series = |failed, ms| series_of(proxy, backend, failed, ms);
        let mut cluster = Cluster::new();
        assert_eq!(
            cluster.run(30, &series(0.0, 310.0)),
            [],
            "{proxy} {backend}"
        );
        let failing = cluster.clone().run(6, &series(100.0, 310.0));
        assert_eq!(failing, of_primary(ErrorRateHigh), "{proxy} {backend}");
        if proxy != "haproxy" {
            // The requests stay in their bucket.
            let slow = cluster.run(10, &series(0.0, 1_190.0));
            assert_eq!(slow, of_primary(LatencyHigh), "{proxy} {backend}");
        }
    }
}

#[test]
fn an_envoy_without_known_backends_keeps_its_listener() {
    let series = |failed| series_of("envoy", "local_app_8080", failed, 20.0);
    let mut cluster = Cluster::new();
    assert_eq!(cluster.run(30, &series(0.0)), []);
    let failing = cluster.run(6, &series(100.0));
    assert_eq!(failing, [("proxy".to_owned(), ErrorRateHigh)]);
}

#[test]
fn a_shared_service_counts_once_and_stays_with_its_first_workload() {
    let mut cluster = Cluster::new();
    cluster.select(&["web", "web-primary"]);
    assert_eq!(cluster.run(30, &haproxy(300.0, 0.0)), []);
    cluster.detector.register_workload(with_pods(id("web"), 5));
    let failing = cluster.run(6, &haproxy(200.0, 100.0));
    assert_eq!(failing, of_primary(ErrorRateHigh));
    let siblings = cluster.detector.siblings(&id("web-primary"));
    assert_eq!(siblings, [id("web")].into());
}

#[test]
fn failures_between_a_switch_and_its_undo_do_not_follow_the_service() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.run(30, &haproxy(300.0, 0.0)), []);
    cluster.select(&["web"]);
    let failing = cluster.run(8, &haproxy(0.0, 300.0));
    assert_eq!(failing, [("web".to_owned(), ErrorRateHigh)]);
    cluster.select(&["web-primary"]);
    cluster.run(1, &haproxy(300.0, 0.0));
    assert_eq!(
        cluster.detector.recent_harm(&id("web-primary")),
        Some([0.0; 2])
    );
}

#[test]
fn a_proxy_adds_only_the_failures_that_no_workload_reports() {
    let at_nginx = |status: u16, count: f64| {
        histogram(NGINX, &format!("{OF_NGINX} status={status}"), count, 20.0)
    };
    let served = |count| [own("web-primary-0", 200, count), at_nginx(200, count)].concat();
    let mut cluster = Cluster::new();
    cluster.select(&["web", "web-primary"]);
    let healthy = [served(200.0), own("web-0", 200, 100.0)].concat();
    assert_eq!(cluster.run(30, &healthy), []);
    let harm = |parts: &[Vec<Growth>]| cluster.clone().run(10, &parts.concat());

    let unreported = harm(&[served(200.0), at_nginx(500, 100.0)]);
    assert_eq!(unreported, of_primary(ErrorRateHigh));
    let of_canary = harm(&[
        served(200.0),
        at_nginx(500, 100.0),
        own("web-0", 500, 100.0),
    ]);
    assert_eq!(of_canary, [("web".to_owned(), ErrorRateHigh)]);
    let abandoned = harm(&[served(100.0), at_nginx(499, 150.0)]);
    assert_eq!(abandoned, of_primary(ErrorRateHigh));
    assert_eq!(
        harm(&[served(200.0), at_nginx(499, 100.0)]),
        [],
        "long polls"
    );
}
