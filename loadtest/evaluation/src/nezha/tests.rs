//! Tests the Nezha evaluation with one day of synthetic data.

use super::evaluate;
use crate::DatasetError;
use crate::sample_set::SampleSet;
use std::fmt::Write as _;

const DAY: &str = "2020-02-29";
const FAULTS: &str = "2020-02-29-fault_list.json";

fn time_of_row(row: usize) -> String {
    let (hour, minute) = (row / 60, row % 60);
    format!("{DAY} {hour:02}:{minute:02}:19.5 +0000 UTC m=+{row}")
}

/// Returns `factor` for the rows of the fault, and otherwise 1.
fn during_fault(row: usize, factor: f64) -> f64 {
    if (200..203).contains(&row) {
        factor
    } else {
        1.0
    }
}

fn pod_csv(name: &str, busy: f64, slow: f64) -> String {
    let mut text =
        "Time,TimeStamp,PodName,CpuUsage(m),PodServerLatencyP90(s),PodWorkload(Ops),Unknown\n"
            .to_owned();
    for row in 0..400 {
        let noise = 1.0 + ((row * 37 + name.len() * 11) % 29) as f64 / 500.0;
        let factors = [during_fault(row, busy), during_fault(row, slow), 2.0];
        let [cpu, latency, load] = factors.map(|factor| noise * factor);
        // The second column's clock is wrong by years, as in the real data.
        let (time, stamp) = (time_of_row(row), 5 + row);
        writeln!(text, "{time},{stamp},{name},{cpu},{latency},{load},x").unwrap();
    }
    text
}

fn sample(has_calls: bool) -> SampleSet {
    let faults = r#"{"03": [{"inject_time": "2020-02-29 03:19:30", "inject_timestamp": "7", "inject_pod": "big-store-3c-z", "inject_type": "cpu"}]}"#;
    let set = SampleSet::of([(FAULTS, faults), ("root_cause.json", "{}")]);
    for (name, busy, slow) in [
        ("front-1a-x", 1.0, 1.5),
        ("cart-2b-y", 1.0, 1.0),
        ("big-store-3c-z", 9.0, 3.0),
    ] {
        let file = format!("{DAY}/metric/{name}_metric.csv");
        set.write(&file, pod_csv(name, busy, slow));
    }
    let mut front = "Time,TimeStamp,ServiceName,SuccessRate(%),LatencyP90(s)\n".to_owned();
    for row in 0..400 {
        let latency = during_fault(row, 1.5) * (1.0 + (row % 13) as f64 / 300.0);
        writeln!(front, "{},{row},Front,100,{latency}", time_of_row(row)).unwrap();
    }
    set.write(&format!("{DAY}/metric/front_service.csv"), front);
    if has_calls {
        let text = "Source,Target,Weight\nfront,cart,1\ncart,big-store,1\ncart,10.0.0.1,1\n";
        set.write(&format!("{DAY}/metric/dependency.csv"), text);
    }
    set
}

#[test]
fn finds_busy_pod_with_and_without_graph() {
    for has_calls in [true, false] {
        let report = evaluate(&sample(has_calls).open(), DAY, |_, _| ()).unwrap();
        assert_eq!((report.live_ranking, report.cases), ([1.0; 3], 1));
        assert_eq!(report.placed[0].truth, "big-store");
    }
}

#[test]
fn errors_include_line_number() {
    let store = "2020-02-29/metric/big-store-3c-z_metric.csv";
    for (file, from, to, expected) in [
        (store, ",5,big-store-3c-z,", ",5,big-store-3c-z,much", 2),
        (store, " 00:03:19.5", " soon", 5),
        (store, ",x\n", "\n", 2),
        (store, "PodName", "Nothing", 1),
        (FAULTS, "inject_time\"", "time\"", 0),
        // A fault outside the metrics' time range is an error of the whole file.
        (FAULTS, "03:19:30", "23:19:30", 0),
        (FAULTS, "]}", "]", 1),
    ] {
        let set = sample(true).replacing(file, from, to);
        let error = evaluate(&set.open(), DAY, |_, _| ()).unwrap_err();
        let is_right = matches!(error, DatasetError::Malformed { line, .. } if line == expected);
        assert!(is_right, "{to}: {error}");
    }
}

#[test]
fn reports_missing_day() {
    let set = sample(true);
    let cases_of = |day| evaluate(&set.open(), day, |_, _| ()).map(|report| report.cases);
    let is_missing = |day| matches!(cases_of(day), Err(DatasetError::Missing { .. }));
    assert!(is_missing("1999-01-01"));
    // A renamed fault list is found by the dates in it.
    std::fs::rename(set.path(FAULTS), set.path("list.json")).unwrap();
    assert_eq!(cases_of(DAY).unwrap(), 1);
    std::fs::remove_file(set.path("list.json")).unwrap();
    assert!(is_missing(DAY));
}
