//! Checks that every recorded metric point is read as the expected quantity, value and workload, or
//! has a stated reason for being unused.

use super::expected::{EXPECTED_WORKLOADS, MEASURED_METRICS, REQUEST_METRICS, UNUSED_METRICS};
use super::{detector, parse_otlp_request, read_data_file, workload_name};
use picket_core::signal::Signal;
use picket_detection::measure::{MetricMeaning, interpret_metric};
use serde_json::Value;

/// The recordings, each with the percentage of its points that detection must recognise.
const RECORDINGS_WITH_COVERAGE_PERCENT: [(&str, usize); 15] = [
    ("built-hostmetrics-filesystem", 0),
    ("built-oom-kill", 62),
    ("built-spanmetrics", 50),
    ("built-tlscheck", 100),
    ("hostmetrics-memory", 0),
    ("httpcheck", 0),
    ("k8s-cluster", 41),
    ("kubeletstats", 49),
    ("node-express", 35),
    ("node-grpc-server", 28),
    ("prometheus-envoy", 4),
    ("python-celery-worker", 100),
    ("python-fastapi", 55),
    ("python-flask", 100),
    ("servicegraph", 66),
];

fn json_array<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value[key].as_array().map_or(&[], Vec::as_slice)
}

/// Parses an OTLP/JSON number. Integers are encoded as strings.
fn parse_otlp_number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

/// Returns the workload that an OTLP resource should be attributed to, based on its attributes.
fn expected_workload(resource: &Value) -> &'static str {
    let names = [
        "k8s.pod.name",
        "k8s.deployment.name",
        "k8s.statefulset.name",
        "k8s.daemonset.name",
        "tlscheck.target",
        "service.name",
    ];
    let attribute = |name: &str| {
        json_array(resource, "attributes")
            .iter()
            .find(|pair| pair["key"] == name)?["value"]["stringValue"]
            .as_str()
    };
    let found = names
        .iter()
        .find_map(|name| attribute(name))
        .and_then(|name| EXPECTED_WORKLOADS.iter().find(|(known, _)| *known == name));
    found.map_or("nameless", |(_, workload)| workload)
}

/// Reads the workload, measured quantity and value of each point directly from the JSON. Also
/// counts the request metrics and all points.
fn expected_points_from_json(body: &str) -> (Vec<String>, usize, usize) {
    let body: Value = serde_json::from_str(body).unwrap();
    let (mut rows, mut calls, mut all) = (Vec::new(), 0, 0);
    for resource in json_array(&body, "resourceMetrics") {
        for metric in json_array(resource, "scopeMetrics")
            .iter()
            .flat_map(|scope| json_array(scope, "metrics"))
        {
            let name = metric["name"].as_str().unwrap();
            let measured = MEASURED_METRICS.iter().find(|(known, _)| *known == name);
            let is_call = REQUEST_METRICS.contains(&name);
            assert!(
                measured.is_some() || is_call || UNUSED_METRICS.contains(&name),
                "{name} is missing from expected.rs"
            );
            let points = ["gauge", "sum", "histogram"]
                .iter()
                .flat_map(|kind| json_array(&metric[*kind], "dataPoints"));
            for point in points {
                all += 1;
                calls += usize::from(is_call);
                if let Some((_, measure)) = measured {
                    let mut numbers = ["asDouble", "asInt", "sum"].into_iter();
                    let value = numbers.find_map(|key| parse_otlp_number(&point[key]));
                    let workload = expected_workload(&resource["resource"]);
                    rows.push(format!("{workload} {measure:?} {}", value.unwrap()));
                }
            }
        }
    }
    rows.sort();
    (rows, calls, all)
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn parsed_points_match_recordings() {
    let (detector, mut measured, mut total) = (detector(), 0, 0);
    for (file, least) in RECORDINGS_WITH_COVERAGE_PERCENT {
        let body = read_data_file(&format!("otel/metrics/{file}.json"));
        let (expected, expected_calls, all) = expected_points_from_json(&body);
        let (mut rows, mut calls) = (Vec::new(), 0);
        for signal in parse_otlp_request(&body) {
            let Signal::Metric(point) = &signal else {
                panic!("{signal:?}")
            };
            match interpret_metric(point) {
                MetricMeaning::Reading(reading) => rows.push(format!(
                    "{} {:?} {}",
                    workload_name(&detector, &signal),
                    reading.measure,
                    reading.value
                )),
                MetricMeaning::Calls(_) => calls += 1,
                MetricMeaning::Redundant | MetricMeaning::Unknown => {}
            }
        }
        rows.sort();
        assert_eq!(rows, expected, "{file}");
        assert_eq!(calls, expected_calls, "{file}");
        let share = 100 * (rows.len() + calls) / all;
        println!(
            "{file}: {} of {all} points have a measure, {share} %",
            rows.len() + calls
        );
        assert!(share >= least, "{file}: {share} %");
        (measured, total) = (measured + rows.len() + calls, total + all);
    }
    println!("all: {measured} of {total}, {} %", 100 * measured / total);
}
