//! Replays recorded public telemetry through the real gateway and bus.

use crate::run::picket;
use serde_json::{Value, json};
use std::path::Path;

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
#[ignore = "needs nats-server, the model"]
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
#[ignore = "needs PICKET_DATA, nats-server, --thorough, the model"]
fn replays_nab_data_set() {
    assert_data_set_replays("nab/nab-dev.tar.xz");
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server, --thorough, the model"]
fn replays_petshop_data_set() {
    assert_data_set_replays("petshop/dataset.tar.xz");
}
