//! Runs `picket replay` on files and on a real Prometheus.

use crate::run::{free_port, picket};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, BufReader};

fn assert_data_set_replays(set: &str) {
    let data = Path::new(&std::env::var_os("PICKET_DATA").expect("PICKET_DATA is set")).join(set);
    let out = picket()
        .arg("replay")
        .arg(&data)
        .args(["--speed", "200000", "--seconds", "15", "--json"])
        .output()
        .unwrap();
    assert!(
        out.status.success(),
        "{}",
        String::from_utf8_lossy(&out.stderr)
    );
    let found: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
    assert!(found["points"].as_u64().unwrap() > 1000, "{found}");
    assert_eq!(
        found["permitted"], 0,
        "recorded telemetry is forced to Observe"
    );
}

/// Replays a file written by the Collector's file exporter.
#[test]
fn replays_otlp_file_and_reports_damaged_line() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("export.jsonl");
    let request = |second: u64, value: u64| {
        let point = json!({"timeUnixNano": (1_796_115_600 + second).to_string() + "000000000", "asInt": value.to_string()});
        let metric = json!({"name": "queue.length", "gauge": {"dataPoints": [point]}});
        let resource =
            json!({"attributes": [{"key": "service.name", "value": {"stringValue": "cart"}}]});
        json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [metric]}]}]}).to_string()
    };
    let play = || {
        picket()
            .arg("replay")
            .arg(&file)
            .arg("--json")
            .output()
            .unwrap()
    };
    std::fs::write(&file, format!("{}\n{}\n", request(0, 7), request(60, 8))).unwrap();
    let out = play();
    assert!(
        out.status.success(),
        "{}",
        String::from_utf8_lossy(&out.stderr)
    );
    let found: Value = serde_json::from_slice(&out.stdout).unwrap();
    assert_eq!(
        (&found["recordings"], &found["moments"], &found["points"]),
        (&1.into(), &2.into(), &2.into())
    );
    std::fs::write(
        &file,
        format!("{}\n{}\n", request(0, 7), &request(60, 8)[..40]),
    )
    .unwrap();
    let printed = play();
    assert!(!printed.status.success());
    assert!(
        String::from_utf8_lossy(&printed.stderr).contains("export.jsonl, line 2: "),
        "{}",
        String::from_utf8_lossy(&printed.stderr)
    );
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

fn assert_fails(arguments: &[&str], code: i32, text: &str) {
    let out = picket().arg("replay").args(arguments).output().unwrap();
    let said = String::from_utf8_lossy(&out.stderr);
    assert_eq!(out.status.code(), Some(code), "{arguments:?}: {said}");
    assert!(said.contains(text), "{arguments:?}: {said}");
}

#[test]
fn explains_wrong_options() {
    assert_fails(&[], 2, "--prometheus");
    assert_fails(&["file", "--speed", "0"], 2, "above 0");
    assert_fails(&["--prometheus", "x", "--since", "0d"], 2, "from 1m to 90d");
    assert_fails(&["--prometheus", "x"], 1, "--prometheus: invalid URL");
    assert_fails(&["http://x"], 1, "put --prometheus before");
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

/// Starts a server with these series, which are in the OpenMetrics format. Returns it and its URL.
async fn start_prometheus(folder: &Path, series: &str) -> (tokio::process::Child, String) {
    std::fs::write(folder.join("past"), series).unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    let script = "promtool tsdb create-blocks-from openmetrics past data && \
                  exec prometheus --config.file=/dev/null --storage.tsdb.path=data --web.listen-address=$0";
    let mut server = tokio::process::Command::new("sh")
        .args(["-c", script, &address])
        .current_dir(folder)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut log = BufReader::new(server.stderr.take().unwrap()).lines();
    let mut line = String::new();
    while !line.contains("ready to receive web requests") {
        let next = tokio::time::timeout(Duration::from_secs(60), log.next_line());
        line = next.await.unwrap().unwrap().expect(&line);
    }
    // The server would die of a closed pipe.
    tokio::spawn(async move { while let Ok(Some(_)) = log.next_line().await {} });
    (server, format!("http://{address}"))
}

#[tokio::test]
#[ignore = "needs prometheus"]
async fn lists_past_incidents_beside_alerts_and_compares_a_policy() {
    let folder = tempfile::tempdir().unwrap();
    let start_s = (picket_adapters::clock::wall_clock().0 / 60_000 - 180) * 60;
    let (_server, url) = start_prometheus(folder.path(), &three_hours(start_s)).await;
    let guide = include_str!("../../docs/guides/replay.md");
    let example = guide
        .split("```")
        .find_map(|part| part.strip_prefix("yaml"));
    let policy = folder.path().join("policy");
    std::fs::write(&policy, example.unwrap().replace("0.5", "0.1")).unwrap();
    let replay = |more: &[&str]| {
        let all = ["replay", "--prometheus", &url, "--since", "6h"];
        let out = picket().args(all).args(more).output().unwrap();
        assert!(out.status.success(), "{out:?}");
        String::from_utf8(out.stdout).unwrap()
    };

    let found = replay(&["--json", "--policy", policy.to_str().unwrap()]);
    let found: Value = serde_json::from_str(&found).unwrap();
    let column = |list: &str, key: &str| {
        let rows = found[list].as_array().unwrap().iter();
        Value::from_iter(rows.map(|row| row[key].clone()))
    };
    let outage = &found["incidents"][0];
    for (seen, expected) in [
        (found["services"].clone(), json!(3)),
        (found["pages"].clone(), json!(1)),
        (
            found["without_requests"].clone(),
            json!(["shop/StatefulSet/db"]),
        ),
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
    let after_s = outage["opened_at"].as_i64().unwrap() - start_s - 3_600;
    assert!((0..=120).contains(&after_s), "{after_s}");

    let text = replay(&["--namespace", "shop", "typo"]);
    assert!(text.contains("in the namespace typo"), "{text}");
    for part in ["1 incident, 1 page", "your alerts: Errors", "longest gap"] {
        assert!(text.contains(part), "{text}");
    }
    std::fs::write(&policy, example.unwrap().replace("detection_", "")).unwrap();
    let misspelt = ["--prometheus", &url, "--policy", policy.to_str().unwrap()];
    assert_fails(&misspelt, 1, "is unknown");
    let nothing = ["--prometheus", &url, "--namespace", "other"];
    assert_fails(&nothing, 1, "no metrics of workloads");
}

/// Returns the series of a case's `traffic.json`, scraped every 30 s from `start_s` on.
fn series_of_traffic(traffic: &Value, start_s: i64) -> String {
    let list = |value: &Value| value.as_array().unwrap().clone();
    let number = |value: &Value| value.as_f64().unwrap();
    let mut series: BTreeMap<String, String> = BTreeMap::new();
    for (service, loads) in traffic["services"].as_object().unwrap() {
        for step in 0..120 * traffic["hours"].as_i64().unwrap() {
            // The number of requests so far, by their duration.
            let served = Vec::from_iter(list(loads).iter().map(|load| {
                let minutes = list(&load["minutes"]).into_iter().map(|period| {
                    let (from, until) = (number(&period[0]), number(&period[1]));
                    (step as f64 / 2.0).clamp(from, until) - from
                });
                (
                    number(&load["seconds"]),
                    minutes.sum::<f64>() * number(&load["a_minute"]),
                )
            }));
            let up_to = |bound: f64| {
                served
                    .iter()
                    .filter(|(s, _)| *s <= bound)
                    .map(|(_, count)| count)
                    .sum::<f64>()
            };
            for metric in list(&traffic["metrics"]) {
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
                add(
                    format!("{name}_sum"),
                    "",
                    served.iter().map(|(s, count)| s * count).sum(),
                );
                add(format!("{name}_bucket"), r#",le="+Inf""#, all);
                for bound in list(&metric["bounds"]) {
                    add(
                        format!("{name}_bucket"),
                        &format!(r#",le="{bound}""#),
                        up_to(number(&bound)),
                    );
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
    let start_s = (picket_adapters::clock::wall_clock().0 / 60_000 - 120) * 60;
    let series = series_of_traffic(&serde_json::from_str(traffic).unwrap(), start_s);
    let folder = tempfile::tempdir().unwrap();
    let (_server, url) = start_prometheus(folder.path(), &series).await;
    let arguments = ["replay", "--prometheus", &url, "--since", "2h"];
    let out = picket().args(arguments).output().unwrap();
    assert!(out.status.success(), "{out:?}");
    let text = String::from_utf8(out.stdout).unwrap();
    for part in ["1 incident, 1 page", "prices slowed to 1.2 s for 10 min"] {
        assert!(text.contains(part), "{text}");
    }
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
    let start_s = (picket_adapters::clock::wall_clock().0 / 60_000 - 480) * 60;
    let series = series_of_ingress(&serde_json::from_str(traffic).unwrap(), start_s);
    let folder = tempfile::tempdir().unwrap();
    let (_server, url) = start_prometheus(folder.path(), &series).await;
    for more in [&[][..], &["--namespace", "shop"]] {
        let arguments = ["replay", "--prometheus", &url, "--since", "8h"];
        let out = picket().args(arguments).args(more).output().unwrap();
        assert!(out.status.success(), "{out:?}");
        let text = String::from_utf8(out.stdout).unwrap();
        for part in ["1 incident, 1 page", "catalog failed"] {
            assert!(text.contains(part), "{text}");
        }
        assert!(
            !text.contains("chat") && !text.contains("No requests"),
            "{text}"
        );
    }
}

#[test]
fn looks_for_prometheus_in_the_cluster_of_the_context() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kubeconfig");
    let server = format!("http://127.0.0.1:{}", crate::run::free_port());
    let config = serde_json::json!({
        "clusters": [{"name": "c", "cluster": {"server": server}}],
        "users": [{"name": "u", "user": {}}],
        "contexts": [{"name": "east", "context": {"cluster": "c", "user": "u"}}],
    });
    std::fs::write(&file, config.to_string()).unwrap();
    let arguments = ["--kubeconfig", file.to_str().unwrap(), "--context", "east"];
    assert_fails(&arguments, 1, "name a server with --prometheus URL");
}
