//! Tests with a small handwritten data set.

use super::evaluate;
use crate::DatasetError;
use crate::sample_set::SampleSet;
use std::fmt::Write as _;

const NODES: [&str; 3] = ["front", "cart", "store"];
const GRAPH: &str = "shop/graph.csv";
const USUAL: &str = "shop/usual/metrics.csv";
const INCIDENT: &str = "shop/kept/one/metrics.csv";
const TARGET: &str = "shop/kept/one/target.json";

/// Writes rows of five minutes; `slow` multiplies each node's latency from the third row on.
fn metrics_csv(rows: usize, begin: usize, slow: [f64; 3]) -> String {
    let mut text = String::new();
    for (label, name) in [("microservice", 0), ("metric", 1), ("statistic", 2)] {
        text.push_str(label);
        for node in NODES {
            for column in [
                [node, "latency", "Average"],
                [node, "latency", "p99"],
                [node, "requests", "Sum"],
            ] {
                write!(text, ",{}", column[name]).unwrap();
            }
        }
        text.push('\n');
    }
    writeln!(text, "unix_timestamp{}", ",".repeat(9)).unwrap();
    for row in 0..rows {
        write!(text, "{}.0", begin + row * 300).unwrap();
        for (n, factor) in slow.iter().enumerate() {
            let noise = 1.0 + ((row * 37 + begin + n * 11) % 29) as f64 / 1000.0;
            let latency = noise * if row >= 2 { *factor } else { 1.0 };
            // Some cells are empty, as in the real data.
            let tail = if row % 7 == 0 {
                String::new()
            } else {
                format!("{latency}")
            };
            write!(text, ",{latency},{tail},{}", 100.0 * noise).unwrap();
        }
        text.push('\n');
    }
    text
}

fn sample() -> SampleSet {
    let graph = ",front,cart,store\nfront,0.0,1.0,0.0\ncart,0.0,0.0,1.0\nstore,0.0,0.0,0.0\n";
    let target = r#"{"target": {"node": "front", "metric": "latency", "agg": "Average", "timestamp": 2000650},
        "root_cause": {"node": "store", "metric": null}}"#;
    let set = SampleSet::of([(GRAPH, graph), (TARGET, target)]);
    set.write(USUAL, metrics_csv(200, 1_000_000, [1.0; 3]));
    set.write(INCIDENT, metrics_csv(5, 2_000_000, [1.5, 3.0, 6.0]));
    set
}

fn error_of(set: &SampleSet) -> DatasetError {
    evaluate(&set.open(), |_, _| ()).unwrap_err()
}

#[test]
fn finds_slow_callee() {
    let mut progress = Vec::new();
    let report = evaluate(&sample().open(), |done, total| progress.push((done, total))).unwrap();
    assert_eq!((report.live_ranking, report.cases), ([1.0; 3], 1));
    assert_eq!(progress, [(1, 1)]);
}

#[test]
fn errors_include_file_and_line() {
    for (file, from, to, expected) in [
        (USUAL, "\n1000000.0,", "\n1000000.0,slow", 5),
        (USUAL, "\n1000300.0,", "\n999.0,", 6),
        (USUAL, "microservice,", "microservice,,", 2),
        (GRAPH, "cart,0.0", "cart,yes", 3),
        (TARGET, "\"target\"", "\"goal\"", 0),
        (TARGET, "}}", "}", 2),
        (INCIDENT, "microservice", "service", 1),
    ] {
        let error = error_of(&sample().replacing(file, from, to));
        let DatasetError::Malformed { path, line, .. } = &error else {
            panic!("{to}: {error}");
        };
        assert!(path.ends_with(file) && *line == expected, "{to}: {error}");
    }
}

#[test]
fn reports_missing_files() {
    for gone in [GRAPH, USUAL, TARGET, INCIDENT] {
        let set = sample();
        std::fs::remove_file(set.path(gone)).unwrap();
        let error = error_of(&set);
        let is_missing = matches!(error, DatasetError::Missing { .. });
        assert!(is_missing, "{gone}: {error}");
    }
}

#[test]
fn rejects_inconsistent_node_spelling() {
    let error = error_of(&sample().replacing(GRAPH, "cart", "Cart")).to_string();
    let expected = "graph.csv, line 1: column 3 refers to `Cart`";
    assert!(error.contains(expected), "{error}");
}
