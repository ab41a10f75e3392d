//! Tests with samples as exporters and proxies produce them, in the orders in which they arrive.

use super::{PrometheusSampleConverter, raw_queried_series_names, supported_series_names};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Symptom;
use picket_core::ids::ServiceId;
use picket_core::signal::{MetricPoint, MetricValue, Resource, Signal};
use picket_core::time::Timestamp;
use picket_core::workload_names::WorkloadNames;
use std::collections::BTreeSet;

/// Returns a sample at `at_s` seconds. `series` has the form `SERIES LABEL=VALUE …`.
pub(super) fn sample(series: &str, at_s: i64, value: f64) -> Signal {
    let (name, labels) = series.split_once(' ').unwrap_or((series, ""));
    let labels = labels
        .split_whitespace()
        .map(|label| label.split_once('=').unwrap());
    let attributes = labels
        .chain([("__name__", name)])
        .map(|(label, value)| (label.to_owned(), value.to_owned()))
        .collect();
    let resource = Resource {
        service: ServiceId::new("east", "", ""),
        ..Resource::default()
    };
    let value = MetricValue::Gauge { value };
    Signal::Metric(MetricPoint {
        resource,
        name: name.to_owned(),
        unit: String::new(),
        attributes,
        at: Timestamp(at_s * 1_000),
        value,
    })
}

/// Returns the points that result from all samples, one line per point.
fn convert_to_lines(samples: &[(&str, i64, f64)]) -> Vec<String> {
    let mut exporters = PrometheusSampleConverter::default();
    let points = samples.iter().flat_map(|(series, at_s, value)| {
        exporters
            .convert_signal(&sample(series, *at_s, *value))
            .unwrap()
    });
    points.map(|point| format_point(&point)).collect()
}

/// Like `convert_to_lines`, for samples of the form `SECOND SERIES LABEL=VALUE … VALUE`.
fn convert_lines(lines: &[&str]) -> Vec<String> {
    let samples = lines.iter().map(|line| {
        let (at_s, rest) = line.split_once(' ').unwrap();
        let (series, value) = rest.rsplit_once(' ').unwrap();
        (series, at_s.parse().unwrap(), value.parse().unwrap())
    });
    convert_to_lines(&samples.collect::<Vec<_>>())
}

fn format_point(point: &MetricPoint) -> String {
    let resource = &point.resource;
    let who = format!(
        "{}/{}",
        resource.service.namespace,
        resource.pod.as_deref().unwrap_or(&resource.service.name)
    );
    let attributes = point
        .attributes
        .iter()
        .chain(&resource.attributes)
        .filter(|(name, _)| *name != "prometheus.metric");
    let reported: String = attributes.map(|(_, value)| format!(" {value}")).collect();
    let value = match &point.value {
        MetricValue::Histogram { counts, .. } => format!("{counts:?}"),
        MetricValue::Gauge { value } | MetricValue::Sum { value, .. } => format!("{value}"),
    };
    format!(
        "{} {} {who}{reported} {value}",
        point.at.0 / 1_000,
        point.name
    )
}

const FAST_BUCKET: &str =
    "http_request_duration_seconds_bucket namespace=shop pod=cart-1 code=200 path=/1 le=0.1";
const INF_BUCKET: &str =
    "http_request_duration_seconds_bucket namespace=shop pod=cart-1 code=200 path=/1 le=+Inf";
const PATH_B_FAST_BUCKET: &str =
    "http_request_duration_seconds_bucket namespace=shop pod=cart-1 code=200 path=/2 le=0.1";
const PATH_B_INF_BUCKET: &str =
    "http_request_duration_seconds_bucket namespace=shop pod=cart-1 code=200 path=/2 le=+Inf";
const FAILED_INF_BUCKET: &str =
    "http_request_duration_seconds_bucket namespace=shop pod=cart-1 code=500 path=/2 le=+Inf";

#[test]
fn passes_through_other_signals() {
    let Signal::Metric(mut point) = sample("kube_deployment_spec_replicas", 1, 1.0) else {
        unreachable!()
    };
    point.attributes.clear();
    assert_eq!(
        PrometheusSampleConverter::default().convert_signal(&Signal::Metric(point)),
        None
    );
    assert!(
        convert_to_lines(&[("go_goroutines pod=cart-1", 1, 5.0)]).is_empty(),
        "unknown series are dropped"
    );
}

#[test]
fn buckets_come_in_any_order_and_paths_are_added_up() {
    let got = convert_to_lines(&[
        (FAST_BUCKET, 30, 100.0),
        (INF_BUCKET, 30, 120.0),
        (PATH_B_INF_BUCKET, 30, 10.0),
        (PATH_B_FAST_BUCKET, 30, 10.0),
        // The next scrape arrives in another order.
        (PATH_B_INF_BUCKET, 60, 14.0),
        (INF_BUCKET, 60, 125.0),
        (PATH_B_FAST_BUCKET, 60, 13.0),
        (FAST_BUCKET, 60, 103.0),
    ]);
    assert_eq!(
        got,
        ["60 http.server.request.duration shop/cart-1 200 /{id} [6, 3]"]
    );
}

#[test]
fn late_bucket_is_counted_once_in_next_histogram() {
    let got = convert_to_lines(&[
        (FAST_BUCKET, 30, 10.0),
        (INF_BUCKET, 30, 10.0),
        (FAST_BUCKET, 60, 12.0),
        (INF_BUCKET, 60, 12.0),
        // One sample arrives one scrape late.
        (INF_BUCKET, 90, 14.0),
        (INF_BUCKET, 120, 16.0),
        (FAST_BUCKET, 90, 14.0),
        (FAST_BUCKET, 120, 15.0),
        // This sample is a duplicate.
        (FAST_BUCKET, 120, 15.0),
        (INF_BUCKET, 150, 16.0),
        (FAST_BUCKET, 150, 15.0),
    ]);
    let expected = [(60, "[2, 0]"), (120, "[5, 1]"), (150, "[5, 1]")];
    assert_eq!(
        got,
        expected.map(|(at, counts)| format!(
            "{at} http.server.request.duration shop/cart-1 200 /{{id}} {counts}"
        ))
    );
}

#[test]
fn counts_new_series_and_handles_restart() {
    let mut samples: Vec<_> = [30, 60, 90]
        .into_iter()
        .flat_map(|at| [(FAST_BUCKET, at, 10.0), (INF_BUCKET, at, 10.0)])
        .collect();
    samples.extend([
        (FAILED_INF_BUCKET, 120, 7.0),
        (FAST_BUCKET, 120, 10.0),
        (INF_BUCKET, 120, 10.0),
    ]);
    // The program has restarted and has not served a failure yet.
    samples.extend([
        (FAST_BUCKET, 150, 3.0),
        (INF_BUCKET, 150, 4.0),
        (FAST_BUCKET, 180, 3.0),
        (INF_BUCKET, 180, 5.0),
    ]);
    let got = convert_to_lines(&samples);
    let line = |at: i64, class, counts| {
        format!("{at} http.server.request.duration shop/cart-1 {class} /{{id}} {counts}")
    };
    let expected = [
        line(60, "200", "[0, 0]"),
        line(90, "200", "[0, 0]"),
        line(120, "200", "[0, 0]"),
        line(120, "500", "7"),
        line(180, "200", "[3, 2]"),
        line(180, "500", "7"),
    ];
    assert_eq!(got, expected);
}

#[test]
fn uses_one_replica_until_it_is_silent() {
    let a =
        "kube_deployment_spec_replicas namespace=shop deployment=cart job=ksm prometheus_replica=a";
    let b =
        "kube_deployment_spec_replicas namespace=shop deployment=cart job=ksm prometheus_replica=b";
    let times = |samples: &[(&str, i64, f64)]| {
        convert_to_lines(samples)
            .iter()
            .map(|l| l.split(' ').next().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        times(&[
            (a, 30, 2.0),
            (b, 40, 2.0),
            (a, 60, 2.0),
            (b, 70, 2.0),
            (b, 100, 2.0),
            (b, 160, 2.0)
        ]),
        ["30", "60", "160"]
    );
    // These servers share the targets among them.
    let other = "kube_deployment_spec_replicas namespace=shop deployment=web job=other \
                 prometheus_replica=b";
    assert_eq!(times(&[(a, 30, 2.0), (other, 30, 1.0)]), ["30", "30"]);
}

#[test]
fn prefers_application_metrics_to_proxy() {
    let proxy = "istio_request_duration_milliseconds_bucket namespace=shop reporter=destination \
                 response_code=200 le=+Inf";
    let (cart, web) = (format!("{proxy} pod=cart-1"), format!("{proxy} pod=web-1"));
    let mut samples = Vec::new();
    for at in [30, 60, 90, 120] {
        samples.extend([
            (INF_BUCKET, at, 10.0),
            (cart.as_str(), at, 10.0),
            (web.as_str(), at, 10.0),
        ]);
    }
    let got = convert_to_lines(&samples);
    for pod in ["cart-1", "web-1"] {
        let of_pod = got.iter().filter(|line| line.contains(pod));
        assert_eq!(of_pod.count(), 3, "{pod}: {got:?}");
    }
}

#[test]
fn client_histogram_includes_callee_name() {
    let call = "istio_request_duration_milliseconds_bucket namespace=shop pod=web-1 \
                reporter=source response_code=503 destination_service_name=pay \
                destination_service_namespace=money le=+Inf";
    assert_eq!(
        convert_to_lines(&[(call, 30, 9.0), (call, 60, 9.0)])[0],
        "60 http.client.request.duration shop/web-1 503 money/pay 0"
    );
}

#[test]
fn restart_includes_reason_in_either_order() {
    let restarts =
        "kube_pod_container_status_restarts_total namespace=shop pod=cart-1 container=cart";
    let ended = "kube_pod_container_status_last_terminated_reason namespace=shop pod=cart-1 \
                 container=cart reason=OOMKilled";
    let expected = [
        "30 k8s.container.restarts shop/cart-1 cart 4",
        "60 k8s.container.restarts shop/cart-1 cart OOMKilled 5",
    ];
    assert_eq!(
        convert_to_lines(&[(restarts, 30, 4.0), (restarts, 60, 5.0), (ended, 60, 1.0)]),
        expected
    );
    assert_eq!(
        convert_to_lines(&[(restarts, 30, 4.0), (ended, 60, 1.0), (restarts, 60, 5.0)]),
        expected
    );
    let without = convert_to_lines(&[
        (restarts, 30, 4.0),
        (restarts, 60, 5.0),
        (restarts, 90, 5.0),
    ]);
    assert_eq!(
        without[1], "60 k8s.container.restarts shop/cart-1 cart 5",
        "a restart must be emitted at the next scrape even if its reason is missing"
    );
}

#[test]
fn converts_container_series() {
    let got = convert_lines(&[
        "30 container_memory_working_set_bytes namespace=shop pod=cart-1 container=cart 300",
        "30 container_memory_working_set_bytes namespace=shop pod=cart-1 999",
        "30 container_cpu_usage_seconds_total namespace=shop pod=cart-1 container=cart \
         cpu=total 100",
        "60 container_cpu_usage_seconds_total namespace=shop pod=cart-1 container=cart \
         cpu=total 115",
        "90 container_cpu_usage_seconds_total namespace=shop pod=cart-1 container=cart \
         cpu=total 1",
        "60 kube_pod_container_resource_limits exported_namespace=shop exported_pod=cart-1 \
         exported_container=cart namespace=monitoring pod=ksm-1 container=ksm resource=memory \
         400",
        "60 kube_pod_container_status_waiting_reason namespace=shop pod=cart-1 container=cart \
         reason=CrashLoopBackOff 1",
        "60 kube_pod_container_status_ready namespace=shop pod=cart-1 container=cart 0",
    ]);
    let expected = [
        "30 container.memory.working_set shop/cart-1 cart 300",
        "60 container.cpu.usage shop/cart-1 cart 0.5",
        "60 k8s.container.memory_limit shop/cart-1 cart 400",
        "60 k8s.container.ready shop/cart-1 cart CrashLoopBackOff 0",
    ];
    assert_eq!(got, expected);
}

#[test]
fn cadvisor_gives_the_throttled_share() {
    let of_cart = |name| format!("container_{name} namespace=shop pod=cart-1 container=cart");
    let [throttled, all] =
        ["cpu_cfs_throttled_periods_total", "cpu_cfs_periods_total"].map(of_cart);
    let got = convert_to_lines(&[
        (&throttled, 30, 100.0),
        (&all, 30, 1_000.0),
        (&all, 60, 1_300.0),
        (&throttled, 60, 250.0),
        // The container restarts.
        (&throttled, 90, 5.0),
        (&all, 90, 50.0),
    ]);
    let expected = ["60 container.cpu.throttled shop/cart-1 cart 0.5"];
    assert_eq!(got, expected);
}

#[test]
fn volumes_belong_to_the_pods_that_use_them_and_disks_to_their_node() {
    let got = convert_lines(&[
        "30 kubelet_volume_stats_available_bytes namespace=shop persistentvolumeclaim=data 60",
        "30 kube_pod_spec_volumes_persistentvolumeclaims_info namespace=shop \
         persistentvolumeclaim=data pod=db-0 1",
        "60 kubelet_volume_stats_available_bytes namespace=shop persistentvolumeclaim=data 50",
        "60 node_uname_info instance=10.0.0.5:9100 nodename=worker-1 1",
        "60 node_filesystem_avail_bytes instance=10.0.0.5:9100 device=/dev/sda1 fstype=ext4 \
         mountpoint=/ 7",
        "60 node_filesystem_avail_bytes instance=10.0.0.5:9100 device=/dev/sda2 fstype=vfat \
         mountpoint=/boot/efi 0",
        "60 node_filesystem_avail_bytes instance=10.0.0.5:9100 device=tmpfs fstype=tmpfs \
         mountpoint=/tmp 0",
    ]);
    assert_eq!(
        got,
        [
            "60 k8s.volume.available shop/db-0 data 50",
            "60 system.filesystem.available /Node/worker-1 / 7"
        ]
    );
}

#[test]
fn databases_and_queues_belong_to_the_server_that_the_exporter_names() {
    let got = convert_lines(&[
        "30 pg_stat_database_numbackends namespace=shop pod=db-0 datname=orders 5",
        "30 pg_stat_database_numbackends namespace=monitoring pod=exporter-1 \
         server=db.shop:5432 datname=orders 6",
        "30 kafka_consumergroup_lag_sum namespace=shop pod=exporter-1 consumergroup=invoice \
         topic=orders 7",
    ]);
    let expected = [
        "30 pg_stat_database_numbackends shop/db-0 orders 5",
        "30 pg_stat_database_numbackends shop/db orders pg_stat_database_numbackends 6",
        "30 kafka_consumergroup_lag_sum shop/exporter-1 invoice orders 7",
    ];
    assert_eq!(got, expected);
}

#[test]
fn reads_sloth_and_pyrra_burn_rates() {
    let got = convert_lines(&[
        "30 slo:current_burn_rate:ratio sloth_service=cart sloth_slo=availability 3",
        "30 pyrra_objective slo=cart-errors namespace=shop service=cart 0.99",
        "30 pyrra_requests:rate5m slo=cart-errors namespace=shop service=cart 50",
        "30 pyrra_errors:rate5m slo=cart-errors namespace=shop service=cart 2",
    ]);
    assert_eq!(
        got[0],
        "30 slo.burn_rate /cart availability slo:current_burn_rate:ratio 3"
    );
    assert!(
        got[1].starts_with("30 slo.burn_rate shop/cart cart-errors pyrra_errors:rate5m 4.0")
            || got[1].contains(" 3.99"),
        "{got:?}"
    );
    assert_eq!(got.len(), 2);
}

#[test]
fn every_queried_series_has_a_conversion_rule() {
    let read = supported_series_names(&[]);
    assert!(
        raw_queried_series_names()
            .iter()
            .map(|selector| selector.split('{').next().unwrap())
            .all(|series| read.iter().any(|name| name == series))
    );
    assert!(read.len() > 30 && !read.contains(&"up".to_owned()));
}

/// Passes the same samples, of the form `SERIES LABEL=VALUE … VALUE`, to a detector ten times, every
/// 30 s. Returns the services and symptoms that it reports.
fn detect_symptoms(detector: &mut Detector, exposed: &[&str]) -> BTreeSet<(String, Symptom)> {
    let mut exporters = PrometheusSampleConverter::default();
    let mut reported = BTreeSet::new();
    for at_s in (0..10).map(|scrape| 1_000 + 30 * scrape) {
        let points = exposed.iter().flat_map(|line| {
            let (series, value) = line.rsplit_once(' ').unwrap();
            let signal = sample(series, at_s, value.parse().unwrap());
            exporters.convert_signal(&signal).unwrap()
        });
        points.for_each(|point| detector.observe(&Signal::Metric(point)));
        reported.extend(
            detector
                .tick(Timestamp(at_s * 1_000))
                .into_iter()
                .map(|one| (one.service.to_string(), one.symptom)),
        );
    }
    reported
}

#[test]
fn detects_full_node_disk_and_missing_pods() {
    let mut detector = Detector::new(DetectionSettings::default());
    let exposed = [
        "node_uname_info instance=10.0.0.5:9100 nodename=worker-1 1",
        "node_filesystem_size_bytes instance=10.0.0.5:9100 device=/dev/sda1 fstype=ext4 \
         mountpoint=/ 100",
        "node_filesystem_avail_bytes instance=10.0.0.5:9100 device=/dev/sda1 fstype=ext4 \
         mountpoint=/ 3",
        "kube_statefulset_replicas namespace=shop statefulset=db 3",
        "kube_statefulset_status_replicas_ready namespace=shop statefulset=db 2",
        "kube_daemonset_status_desired_number_scheduled namespace=shop daemonset=agent 4",
        "kube_daemonset_status_number_ready namespace=shop daemonset=agent 4",
    ];
    let reported = detect_symptoms(&mut detector, &exposed);
    let expected = [
        ("east//Node/worker-1", Symptom::DiskFilling),
        ("east/shop/StatefulSet/db", Symptom::ReplicasUnavailable),
    ];
    assert_eq!(
        reported,
        expected
            .map(|(service, symptom)| (service.to_owned(), symptom))
            .into()
    );
}

#[test]
fn slo_burn_rate_is_attributed_to_the_named_workload() {
    let mut detector = Detector::new(DetectionSettings::default());
    let cart = ServiceId::new("east", "shop", "cart");
    detector.register_workload(WorkloadNames {
        workload: cart.clone(),
        aliases: ["cart".to_owned()].into(),
        ..WorkloadNames::default()
    });
    let exposed = [
        "slo:current_burn_rate:ratio sloth_service=cart sloth_slo=latency 3",
        "slo:current_burn_rate:ratio sloth_service=cart sloth_slo=errors 14",
        "slo:current_burn_rate:ratio sloth_service=a-team sloth_slo=errors 50",
    ];
    let reported = detect_symptoms(&mut detector, &exposed);
    assert_eq!(
        reported,
        BTreeSet::new(),
        "a burn rate only raises the severity"
    );
    assert_eq!(detector.burn_rate(&cart, Timestamp(1_270_000)), Some(14.0));
    assert_eq!(detector.services().collect::<Vec<_>>(), [&cart]);
    assert_eq!(detector.unattributed_signals().count(), 0);
    let spots = detector.blind_spots();
    assert!(
        matches!(&spots[..], [spot] if spot.is_notice && spot.what.contains("a-team")),
        "{spots:?}"
    );
}
