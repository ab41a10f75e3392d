//! Runs `picket replay` on files and on a real Prometheus.

use crate::json::{column, items};
use crate::prometheus::start_prometheus;
use crate::up_run::kubeconfig;
use picket_adapters::clock::wall_clock;
use picket_test_kit::{Launcher, Run as _, assert_has, assert_lacks, free_address, picket};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

fn assert_data_set_replays(set: &str) {
    let data = Path::new(&std::env::var_os("PICKET_DATA").expect("PICKET_DATA is set")).join(set);
    let mut replay = picket("replay --speed 200000 --seconds 15 --json");
    let found = replay.arg(data).json();
    assert!(found["points"].as_u64().unwrap() > 1000, "{found}");
    assert_eq!(
        found["permitted"], 0,
        "recorded telemetry is forced to Observe"
    );
}

/// Replays a file written by the Collector's file exporter.
#[test]
fn replays_otlp_file_and_reports_damaged_line() {
    let folder = Launcher::default();
    let request = |second: u64, value: u64| {
        let point = json!({"timeUnixNano": (1_796_115_600 + second).to_string() + "000000000", "asInt": value.to_string()});
        let metric = json!({"name": "queue.length", "gauge": {"dataPoints": [point]}});
        let resource =
            json!({"attributes": [{"key": "service.name", "value": {"stringValue": "cart"}}]});
        json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [metric]}]}]}).to_string()
    };
    let (first, second) = (request(0, 7), request(60, 8));
    let mut replay = folder.bare_picket("replay export.jsonl --json");
    folder.write("export.jsonl", format!("{first}\n{second}\n"));
    let found = replay.json();
    let counts = ["recordings", "moments", "points"].map(|key| &found[key]);
    assert_eq!(counts, [1, 2, 2]);
    folder.write("export.jsonl", format!("{first}\n{}\n", &second[..40]));
    replay.fails("export.jsonl, line 2: ");
}

#[test]
#[ignore = "needs PICKET_DATA, --thorough"]
fn replays_nab_data_set() {
    assert_data_set_replays("nab/nab-dev.tar.xz");
}

#[test]
#[ignore = "needs PICKET_DATA, --thorough"]
fn replays_petshop_data_set() {
    assert_data_set_replays("petshop/dataset.tar.xz");
}

#[test]
fn explains_wrong_options() {
    picket("replay").exits(2, "--prometheus");
    picket("replay file --speed 0").exits(2, "above 0");
    picket("replay --prometheus x --since 0d").exits(2, "from 1m to 90d");
    picket("replay --prometheus x").fails("--prometheus: invalid URL");
    picket("replay http://x").fails("put --prometheus before");
}

/// Returns three hours in which `cart` fails every request for ten minutes from minute 60 on, and
/// `report` 6 % for eight minutes from minute 120 on. The pods' names do not tell their workloads.
fn three_hours(start_s: i64) -> String {
    let mut lines = Vec::<String>::new();
    let mut add = |series: &str, minutes: (i64, i64), value: &dyn Fn(i64) -> i64| {
        let steps = 2 * minutes.0..2 * minutes.1;
        lines.extend(
            steps.map(|step| format!("{series} {} {}\n", value(step), start_s + 30 * step)),
        );
    };
    let always = (0, 180);
    for (namespace, name, from, minutes, bad) in [
        ("shop", "cart", 60_i64, 10_i64, 300_i64),
        ("batch", "report", 120, 8, 18),
    ] {
        let pod = format!(r#"namespace="{namespace}",pod="one""#);
        let failed = |step: i64| (step - 2 * from).clamp(0, 2 * minutes) * bad;
        let requests = |code: u16| format!(r#"http_requests_total{{{pod},code="{code}"}}"#);
        add(&requests(200), always, &|step| 300 * step - failed(step));
        add(&requests(500), always, &failed);
        let owner = format!(r#"owner_kind="ReplicaSet",owner_name="{name}-7d4b9c6f5""#);
        add(&format!("kube_pod_owner{{{pod},{owner}}}"), always, &|_| 1);
    }
    let memory =
        r#"container_memory_working_set_bytes{namespace="shop",pod="db-0",container="db"}"#;
    add(memory, always, &|_| 1 << 20);
    for (labels, minutes) in [
        (r#"alertname="Watchdog""#, always),
        (r#"alertname="Errors",namespace="shop""#, (63, 72)),
        (r#"alertname="Backup",pod="db-0""#, (65, 70)),
    ] {
        let series = format!(r#"ALERTS{{alertstate="firing",{labels}}}"#);
        add(&series, minutes, &|_| 1);
    }
    lines.concat() + "# EOF\n"
}

/// A real Prometheus with series of the last hours.
struct Past {
    launcher: Launcher,
    address: String,
    start_s: i64,
}

impl Past {
    /// `series` gets the time of the start, and returns the OpenMetrics format.
    async fn of_hours(hours: i64, series: impl Fn(i64) -> String) -> Self {
        let start_s = (wall_clock().0 / 60_000 - 60 * hours) * 60;
        let (launcher, address) = (Launcher::default(), free_address());
        start_prometheus(&launcher, &address, &series(start_s), &json!({})).await;
        Self {
            launcher,
            address,
            start_s,
        }
    }

    fn replay(&self, options: &str) -> Command {
        let line = format!("replay --prometheus http://{} {options}", self.address);
        self.launcher.bare_picket(&line)
    }
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn lists_past_incidents_beside_alerts_and_compares_a_policy() {
    let past = Past::of_hours(3, three_hours).await;
    let mut blocks = include_str!("../../docs/guides/replay.md").split("```");
    let example = blocks.find_map(|part| part.strip_prefix("yaml")).unwrap();
    past.launcher.write("policy", example.replace("0.5", "0.1"));

    let found = past.replay("--since 6h --json --policy policy").json();
    let column = |list: &str, key: &str| column(&found[list], key);
    let outage = &found["incidents"][0];
    assert_eq!([&found["services"], &found["pages"]], [3, 1], "{found:#}");
    assert_eq!(found["without_requests"], json!(["shop/StatefulSet/db"]));
    for (seen, expected) in [
        (column("incidents", "service"), json!(["shop/cart"])),
        (column("incidents", "paged"), json!([true])),
        (column("incidents", "resolved"), json!([true])),
        (column("alerts", "name"), json!(["Errors", "Backup"])),
        (column("alerts", "incidents"), json!([[outage["id"]], []])),
        (column("differences", "service"), json!(["batch/report"])),
        (column("differences", "change"), json!(["no incident"])),
    ] {
        assert_eq!(seen, expected, "{found:#}");
    }
    let after_s = outage["opened_at"].as_i64().unwrap() - past.start_s - 3_600;
    assert!((0..=120).contains(&after_s), "{after_s}");

    let mut replay = past.replay("--since 6h --namespace shop typo");
    let parts = ["1 incident, 1 page", "your alerts: Errors", "longest gap"];
    assert_has(&replay.prints("in the namespace typo"), &parts);
    let misspelt = example.replace("detection_", "");
    past.launcher.write("policy", misspelt);
    past.replay("--policy policy").fails("is unknown");
    let mut nothing = past.replay("--namespace other");
    nothing.fails("no metrics of workloads");
}

/// Returns the series of a case's `traffic.json`, scraped every 30 s from `start_s` on.
fn series_of_traffic(traffic: &Value, start_s: i64) -> String {
    let number = |value: &Value| value.as_f64().unwrap();
    let mut series: BTreeMap<String, String> = BTreeMap::new();
    for (service, loads) in traffic["services"].as_object().unwrap() {
        for step in 0..120 * traffic["hours"].as_i64().unwrap() {
            // The number of requests so far, by their duration.
            let served = Vec::from_iter(items(loads).iter().map(|load| {
                let minutes = items(&load["minutes"]).iter().map(|period| {
                    let (from, until) = (number(&period[0]), number(&period[1]));
                    (step as f64 / 2.0).clamp(from, until) - from
                });
                let count = minutes.sum::<f64>() * number(&load["a_minute"]);
                (number(&load["seconds"]), count)
            }));
            let up_to = |bound: f64| {
                let within = served.iter().filter(|(seconds, _)| *seconds <= bound);
                within.map(|(_, count)| count).sum::<f64>()
            };
            for metric in items(&traffic["metrics"]) {
                let mut labels =
                    format!(r#"namespace="shop",pod="{service}-7d4b9c6f5-x2x9k",job="{service}""#);
                for (name, value) in metric["labels"].as_object().unwrap() {
                    labels += &format!(",{name}={value}");
                }
                let mut add = |name: String, le: &str, value: f64| {
                    let name = format!("{name}{{{labels}{le}}}");
                    let line = format!("{name} {value} {}\n", start_s + 30 * step);
                    series.entry(name).or_default().push_str(&line);
                };
                let all = up_to(f64::INFINITY);
                let Some(name) = metric["histogram"].as_str() else {
                    add(metric["counter"].as_str().unwrap().to_owned(), "", all);
                    continue;
                };
                add(format!("{name}_count"), "", all);
                let sum = served.iter().map(|(seconds, count)| seconds * count).sum();
                add(format!("{name}_sum"), "", sum);
                add(format!("{name}_bucket"), r#",le="+Inf""#, all);
                for bound in items(&metric["bounds"]) {
                    let le = format!(r#",le="{bound}""#);
                    add(format!("{name}_bucket"), &le, up_to(number(bound)));
                }
            }
        }
    }
    String::from_iter(series.into_values()) + "# EOF\n"
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn a_slow_service_pages_although_only_a_counter_has_the_status() {
    let traffic = include_str!("../fixtures/cases/68-slow-service-with-two-metrics/traffic.json");
    let traffic: Value = serde_json::from_str(traffic).unwrap();
    let past = Past::of_hours(2, |start_s| series_of_traffic(&traffic, start_s)).await;
    let text = past.replay("--since 2h").prints("1 incident, 1 page");
    assert_has(&text, &["prices slowed to 1.2 s for 10 min"]);
}

/// Returns the histograms of ingress-nginx for this traffic, with the Prometheus Operator's labels.
fn series_of_ingress(traffic: &Value, start_s: i64) -> String {
    const BOUNDS: [&str; 5] = ["0.005", "0.05", "0.1", "10", "+Inf"];
    let name = "nginx_ingress_controller_request_duration_seconds";
    let mut series = BTreeMap::<String, Vec<f64>>::new();
    let minutes = 60 * traffic["hours"].as_u64().unwrap() as usize;
    for (service, parts) in traffic["services"].as_object().unwrap() {
        for part in parts.as_array().unwrap() {
            let labels = format!(
                r#"namespace="ingress",pod="nginx-1",controller_namespace="ingress",controller_pod="nginx-1",exported_namespace="shop",exported_service="{service}",method="GET",status="{}""#,
                part["status"]
            );
            let seconds = part["seconds"].as_f64().unwrap();
            let periods: Vec<[usize; 2]> =
                serde_json::from_value(part["minutes"].clone()).unwrap_or(vec![[0, minutes]]);
            let buckets = BOUNDS.map(|bound| {
                let is_within = seconds <= bound.parse().unwrap();
                (
                    format!(r#"{name}_bucket{{{labels},le="{bound}"}}"#),
                    f64::from(is_within),
                )
            });
            let totals = [("count", 1.0), ("sum", seconds)]
                .map(|(end, each)| (format!("{name}_{end}{{{labels}}}"), each));
            for (key, each) in buckets.into_iter().chain(totals) {
                let growth = series.entry(key).or_insert_with(|| vec![0.0; minutes]);
                for minute in periods.iter().flat_map(|[from, to]| *from..*to) {
                    growth[minute] += each * part["a_minute"].as_f64().unwrap();
                }
            }
        }
    }
    let mut lines = Vec::new();
    for (key, growth) in series {
        let mut total = 0.0;
        for (at, more) in (start_s..).step_by(60).zip(growth) {
            total += more;
            lines.push(format!("{key} {total} {at}\n"));
        }
    }
    lines.concat() + "# EOF\n"
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn an_ingress_measures_its_backends_and_a_websocket_is_never_late() {
    let traffic = include_str!("../fixtures/cases/63-websockets-behind-an-ingress/traffic.json");
    let traffic: Value = serde_json::from_str(traffic).unwrap();
    let past = Past::of_hours(8, |start_s| series_of_ingress(&traffic, start_s)).await;
    for options in ["--since 8h", "--since 8h --namespace shop"] {
        let text = past.replay(options).succeeds();
        assert_has(&text, &["1 incident, 1 page", "catalog failed"]);
        assert_lacks(&text, &["chat", "No requests"]);
    }
}

#[test]
fn looks_for_prometheus_in_the_cluster_of_the_context() {
    let folder = Launcher::default();
    let config = kubeconfig(&format!("http://{}", free_address()));
    folder.write("file", config.replace("current-context", "unused"));
    let mut replay = folder.bare_picket("replay --kubeconfig file --context lab");
    replay.fails("name a server with --prometheus URL");
}
