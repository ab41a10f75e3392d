//! Tests log records: both formats of Kubernetes events, and log lines without a severity.

use super::incidents::DetectionPipeline;
use super::{detector, read_signals, workload_name};
use picket_core::anomaly::Symptom;
use picket_core::signal::Signal;
use picket_detection::measure::is_error_log;

/// Returns the workload, reason and count of each event.
fn summarise_events_in_file(file: &str) -> Vec<String> {
    let detector = detector();
    let row = |signal: &Signal| {
        let Signal::Log(log) = signal else {
            panic!("{signal:?}")
        };
        let of = |key: &str| log.attributes.get(key).map_or("", String::as_str);
        format!(
            "{} {} {}",
            workload_name(&detector, signal),
            of("k8s.event.reason"),
            of("k8s.event.count")
        )
    };
    read_signals(&format!("otel/logs/{file}.json"))
        .iter()
        .map(row)
        .collect()
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn attributes_event_object_to_workload() {
    let expected = [
        "Pulled 1",
        "Created 1",
        "Started 1",
        "BackOff 1",
        "BackOff 4",
    ]
    .map(|event| format!("shop/checkout {event}"));
    assert_eq!(summarise_events_in_file("built-kubelet-events"), expected);
    assert_eq!(
        summarise_events_in_file("k8sobjects-events")[0],
        "default/test-k8sobjects-receiver TestEvent "
    );
    let watch = DetectionPipeline::after(read_signals("otel/logs/built-kubelet-events.json"));
    watch.assert_opened("shop/checkout", Symptom::CrashLoop);
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn detects_errors_without_severity() {
    let detector = detector();
    let errors = read_signals("otel/logs/filelog.json")
        .into_iter()
        .filter_map(|signal| {
            let Signal::Log(log) = &signal else {
                panic!("{signal:?}")
            };
            is_error_log(log).then(|| {
                format!(
                    "{}: {}",
                    workload_name(&detector, &signal),
                    log.body.chars().take(34).collect::<String>()
                )
            })
        });
    assert_eq!(
        errors.collect::<Vec<_>>(),
        [
            r#"shop/checkout: {"level":"error", "msg":"payment f"#,
            "shop/checkout: Traceback (most recent call last):",
            "shop/StatefulSet/orders-db: 2026-12-18 00:58:02.311 UTC [71] E",
        ]
    );
    let of_program = read_signals("otel/logs/python-flask-dependency-down.json");
    assert_eq!(
        of_program
            .iter()
            .filter(|signal| matches!(signal, Signal::Log(log) if is_error_log(log)))
            .count(),
        3,
        "log records with an error severity must count as errors"
    );
}
