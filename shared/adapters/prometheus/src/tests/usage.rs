//! Reads two days of usage from Debian's Prometheus, and from servers with limits.

use super::program::start_prometheus;
use super::{EMPTY_RESPONSE, OpenMetrics, ScriptedTransport, parameter_value, reply};
use crate::UsageReader;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::advice::WHOLE_POD;
use picket_core::config::Cluster;
use picket_core::ids::ServiceId;
use picket_core::ports::{Bus as _, PortError, PortResult};
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp};
use picket_core::topics;
use picket_core::usage_history::WorkloadHistory;
use picket_core::workload_names::WorkloadNames;
use serde_json::json;
use std::ops::Range;
use std::sync::Mutex;

/// Midnight.
const START: Timestamp = Timestamp(20_800 * DAY_MS);
const END: Timestamp = START.plus_ms(2 * DAY_MS);
const MINUTES: i64 = 2 * 24 * 60;
/// The minute in which the pod `new` replaces the pod `old`.
const ROLLOUT: i64 = 30 * 60 + 20;

fn east() -> Cluster {
    Cluster {
        name: "east".to_owned(),
        ..Cluster::default()
    }
}

/// Returns one sample for each of these minutes.
fn each_minute(
    minutes: Range<i64>,
    value: impl Fn(i64) -> i64,
) -> impl Iterator<Item = (i64, i64)> {
    minutes.map(move |minute| (START.0 / 1_000 + 60 * minute + 1, value(minute)))
}

/// Adds series that keep their value. Each row is a series and that value.
fn add_steady(all: &mut OpenMetrics, minutes: Range<i64>, rows: &[&str]) {
    for row in rows {
        let (series, value) = row.split_once(' ').unwrap();
        let value: i64 = value.parse().unwrap();
        all.add(series, each_minute(minutes.clone(), |_| value));
    }
}

/// A Deployment whose old pod is busy in every tenth minute and has one spike of memory. Its new pod
/// is busy only while it starts, is scraped twice, and has been killed for lack of memory.
fn series() -> OpenMetrics {
    let mut all = OpenMetrics::default();
    let cpu = "container_cpu_usage_seconds_total";
    let memory = "container_memory_working_set_bytes";
    let old = "{namespace='shop',pod='old',container='app'}";
    let busy_at_times = each_minute(0..ROLLOUT, |n| 6 * n + 24 * (n / 10));
    all.add(&format!("{cpu}{old}"), busy_at_times);
    let spike = each_minute(0..ROLLOUT, |n| if n == 77 { 900 } else { 100 });
    all.add(&format!("{memory}{old}"), spike);
    for replica in ["a", "b"] {
        let new = format!("{{namespace='shop',pod='new',container='app',replica='{replica}'}}");
        let busy_at_first = |n: i64| 6 * (n - ROLLOUT) + 114 * (n - ROLLOUT).min(4);
        for (name, value) in [(cpu, busy_at_first as fn(i64) -> i64), (memory, |_| 200)] {
            all.add(
                &format!("{name}{new}"),
                each_minute(ROLLOUT..MINUTES, value),
            );
        }
    }
    let before_rollout = [
        "container_memory_working_set_bytes{namespace='shop',pod='old'} 5000",
        "kube_pod_owner{namespace='shop',pod='old',owner_kind='ReplicaSet',owner_name='cart-1'} 1",
        "kube_pod_container_resource_requests{namespace='shop',pod='old',container='app',\
         resource='cpu'} 8",
    ];
    add_steady(&mut all, 0..ROLLOUT, &before_rollout);
    let after_rollout = [
        "kube_pod_owner{namespace='shop',pod='new',owner_kind='ReplicaSet',owner_name='two'} 1",
        "kube_replicaset_owner{namespace='shop',replicaset='two',owner_kind='Deployment',\
         owner_name='cart'} 1",
        "kube_pod_container_resource_requests{namespace='shop',pod='new',container='app',\
         resource='cpu'} 4",
        "kube_pod_container_resource_limits{namespace='shop',pod='new',container='app',\
         resource='memory'} 1000",
        "kube_pod_container_status_last_terminated_reason{namespace='shop',pod='new',\
         container='app',reason='OOMKilled'} 1",
        "jvm_memory_max_bytes{namespace='shop',pod='new',container='app',area='heap',id='old'} 700",
        "jvm_memory_max_bytes{namespace='shop',pod='new',container='app',area='heap',id='eden'} -1",
        "kube_horizontalpodautoscaler_info{namespace='shop',horizontalpodautoscaler='h',\
         scaletargetref_kind='Deployment',scaletargetref_name='cart'} 1",
        "kube_horizontalpodautoscaler_spec_target_metric{namespace='shop',\
         horizontalpodautoscaler='h',metric_name='cpu',metric_target_type='utilization'} 60",
    ];
    add_steady(&mut all, ROLLOUT..MINUTES, &after_rollout);
    all
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn imports_a_history_and_keeps_it_current() {
    let (_server, transport) = start_prometheus(series()).await;
    let mut reader = UsageReader::new(transport, &east(), START);
    let bus = InMemoryBus::default();
    let cart = ServiceId::new("east", "shop", "cart");
    let published = async || {
        let values = bus.latest(&WorkloadHistory::topic(&cart), 0).await.unwrap();
        let history: WorkloadHistory = serde_json::from_slice(&values[0].value).unwrap();
        assert_eq!(history.containers.len(), 1, "a whole pod is no container");
        history.containers["app"].clone()
    };
    let is_near =
        |value: Option<f64>, expected: f64| (value.unwrap() / expected - 1.0).abs() < 0.01;

    reader
        .catch_up_and_publish(&bus, START.plus_ms(DAY_MS))
        .await
        .unwrap();
    let app = published().await;
    assert_eq!(
        (app.hours.len(), app.startup_cpu_cores, app.oom_kill),
        (24, None, None)
    );

    reader.catch_up_and_publish(&bus, END).await.unwrap();
    let app = published().await;
    assert_eq!(
        (app.hours.len(), app.memory_peak_bytes()),
        (48, Some(900.0))
    );
    assert_eq!(
        (app.hours[1].start, app.hours[1].memory_peak_bytes),
        (START.plus_ms(HOUR_MS), 900.0)
    );
    assert_eq!(app.hours[40].pods, 1.0, "two series are one pod");
    assert!(is_near(app.cpu_percentile(50.0), 0.1), "{app:?}");
    assert!(is_near(app.cpu_percentile(95.0), 0.5), "{app:?}");
    assert!(is_near(app.startup_cpu_cores, 2.0), "{app:?}");
    assert_eq!(app.oom_kill.unwrap().limit_bytes, Some(1_000.0));

    let manifests = reader.read_manifests().await.unwrap();
    let container = json!({
        "name": "app",
        "resources": {"requests": {"cpu": "4"}, "limits": {"memory": "1000"}},
        "env": [{"name": "JAVA_TOOL_OPTIONS", "value": "-Xmx700"}],
    });
    assert_eq!(
        manifests[0]["spec"],
        json!({"replicas": 1, "template": {"spec": {"containers": [container]}}})
    );
    assert_eq!(
        manifests[1]["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"],
        60
    );

    // The old pod's hours, with its spike and its busy minutes, leave the history.
    reader
        .catch_up_and_publish(&bus, END.plus_ms(13 * DAY_MS + 12 * HOUR_MS))
        .await
        .unwrap();
    let app = published().await;
    assert_eq!(
        (app.hours.len(), app.memory_peak_bytes()),
        (12, Some(200.0))
    );
    assert!(is_near(app.cpu_percentile(95.0), 0.1), "{app:?}");
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn finds_usage_without_container_names_and_owners() {
    let name = "e".repeat(54);
    let (gone, present) = (format!("{name}-7d9x2k9q"), format!("{name}-5b6bbbbb"));
    let mut all = OpenMetrics::default();
    for (pod, labels, minutes, amount) in [
        (gone.as_str(), "", 0..ROLLOUT, 300),
        (present.as_str(), "", ROLLOUT..MINUTES, 200),
        ("db-0", "", 0..MINUTES, 900),
        ("db-0", r#",container="sql",image="sql""#, 0..MINUTES, 100),
    ] {
        let labels = format!("{{namespace='shop',pod='{pod}'{labels}}}");
        let cpu = format!("container_cpu_usage_seconds_total{labels}");
        all.add(&cpu, each_minute(minutes.clone(), |minute| minute));
        let memory = format!("container_memory_working_set_bytes{labels}");
        all.add(&memory, each_minute(minutes, |_| amount));
    }
    let labels = format!("namespace='shop',pod='{present}',container='app',resource='cpu'");
    let requests = format!("kube_pod_container_resource_requests{{{labels}}}");
    all.add(&requests, [(END.0 / 1_000 - 600, 1)]);
    let (_server, transport) = start_prometheus(all).await;
    let bus = InMemoryBus::default();
    let id = ServiceId::new("east", "shop", &name);
    let names = WorkloadNames {
        workload: id.clone(),
        pods: [(present, Default::default())].into(),
        ..WorkloadNames::default()
    };
    topics::NAMES
        .of_service(&id)
        .put(&bus, &names)
        .await
        .unwrap();
    let mut reader = UsageReader::new(transport, &east(), START);
    reader.catch_up_and_publish(&bus, END).await.unwrap();

    let histories = reader.histories();
    let peaks = |id: &ServiceId| -> Vec<_> {
        let containers = histories[id].containers.iter();
        containers
            .map(|(name, used)| (name.as_str(), used.hours.len(), used.memory_peak_bytes()))
            .collect()
    };
    assert_eq!(peaks(&id), [(WHOLE_POD, 48, Some(300.0))]);
    let db = ServiceId::of_workload("east", "shop", "StatefulSet", "db");
    assert_eq!(peaks(&db), [("sql", 48, Some(100.0))]);
    let manifests = reader.read_manifests().await.unwrap();
    assert_eq!(
        manifests[0]["spec"]["template"]["spec"]["containers"],
        json!([{"name": "app", "resources": {"requests": {"cpu": "1"}}}])
    );
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn reads_what_pods_requested_on_a_node_that_is_gone() {
    let mut all = OpenMetrics::default();
    let on_first_day = [
        "kube_node_info{node='a',provider_id='aws:///z/i-1'} 1",
        "kube_node_status_capacity{node='a',resource='cpu'} 8",
        "kube_pod_container_resource_requests{node='a',namespace='shop',pod='p',container='c',\
         resource='cpu'} 4",
        "kube_pod_owner{namespace='shop',pod='p',owner_kind='Job',owner_name='load'} 1",
    ];
    add_steady(&mut all, 0..MINUTES / 2, &on_first_day);
    let other_node = "kube_node_info{node='b',provider_id='aws:///z/i-2'} 1";
    add_steady(&mut all, 0..MINUTES, &[other_node]);
    let has_ended = "kube_pod_status_phase{namespace='shop',pod='p',phase='Succeeded'} 1";
    add_steady(&mut all, MINUTES / 4..MINUTES / 2, &[has_ended]);
    let (_server, transport) = start_prometheus(all).await;
    let nodes = crate::read_past_nodes(transport, "", (START, END), |id| id.ends_with('1'))
        .await
        .unwrap();
    let node = &nodes["aws:///z/i-1"];
    let requested = node.requests[&["shop", "Job", "load"].map(str::to_owned)][0];
    assert!(
        nodes.len() == 1 && (node.capacity[0] - 4.0).abs() < 0.05 && (requested - 1.0).abs() < 0.05,
        "{nodes:?}"
    );
}

#[tokio::test]
async fn asks_for_fewer_hours_until_the_server_answers_and_reads_each_once() {
    let hours = Mutex::new(0);
    let server = ScriptedTransport(|_: &str, parameters: &[(&str, String)]| -> PortResult<_> {
        if parameter_value(parameters, "query").starts_with("irate") {
            let seconds = |name: &str| parameter_value(parameters, name).parse::<f64>().unwrap();
            let asked = ((seconds("end") - seconds("start")) / 3_600.0).ceil() as i64;
            if asked > 5 {
                return Ok(reply(422, r#"{"error":"too many samples"}"#));
            }
            *hours.lock().unwrap() += asked;
        }
        Ok(reply(200, EMPTY_RESPONSE))
    });
    let mut reader = UsageReader::new(server, &east(), START);
    while reader.read_until() < END {
        reader.read_next(END).await.unwrap();
    }
    assert_eq!(*hours.lock().unwrap(), 48);
}

#[tokio::test]
async fn a_partial_answer_is_never_history() {
    let server = ScriptedTransport(|path: &str, _: &[(&str, String)]| -> PortResult<_> {
        let partial = r#"{"data":{"result":[]},"warnings":["a store is down"]}"#;
        let is_range = path.ends_with("range");
        Ok(reply(200, if is_range { partial } else { EMPTY_RESPONSE }))
    });
    let mut reader = UsageReader::new(server, &east(), START);
    let read = reader.read_next(END).await;
    assert!(
        matches!(read, Err(PortError::Unavailable { .. })),
        "{read:?}"
    );
    assert_eq!(reader.read_until(), START);
}
