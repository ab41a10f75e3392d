//! Tests the Nezha evaluation with one day of synthetic data.

use super::evaluate;
use crate::{Dataset, DatasetError};
use std::fmt::Write as _;
use std::path::Path;

const DAY: &str = "2020-02-29";
/// The row in which the fault is injected.
const FAULT_INJECTION_ROW: usize = 200;

fn time_of_row(row: usize) -> String {
    format!(
        "{DAY} {:02}:{:02}:19.5 +0000 UTC m=+{row}",
        row / 60,
        row % 60
    )
}

fn pod_csv(name: &str, busy: f64, slow: f64) -> String {
    let mut text =
        "Time,TimeStamp,PodName,CpuUsage(m),PodServerLatencyP90(s),PodWorkload(Ops),Unknown\n"
            .to_owned();
    for row in 0..400 {
        let noise = 1.0 + ((row * 37 + name.len() * 11) % 29) as f64 / 500.0;
        let (busy, slow) = if (FAULT_INJECTION_ROW..FAULT_INJECTION_ROW + 3).contains(&row) {
            (busy, slow)
        } else {
            (1.0, 1.0)
        };
        // The second column's clock is wrong by years, as in the real data.
        writeln!(
            text,
            "{},{},{name},{},{},{},x",
            time_of_row(row),
            5 + row,
            noise * busy,
            noise * slow,
            2.0 * noise
        )
        .unwrap();
    }
    text
}

fn write_dataset(home: &Path, calls: bool) {
    let folder = home.join(DAY).join("metric");
    std::fs::create_dir_all(&folder).unwrap();
    for (name, busy, slow) in [
        ("front-1a-x", 1.0, 1.5),
        ("cart-2b-y", 1.0, 1.0),
        ("big-store-3c-z", 9.0, 3.0),
    ] {
        std::fs::write(
            folder.join(format!("{name}_metric.csv")),
            pod_csv(name, busy, slow),
        )
        .unwrap();
    }
    let mut front = "Time,TimeStamp,ServiceName,SuccessRate(%),LatencyP90(s)\n".to_owned();
    for row in 0..400 {
        let slow = if (FAULT_INJECTION_ROW..FAULT_INJECTION_ROW + 3).contains(&row) {
            1.5
        } else {
            1.0
        };
        writeln!(
            front,
            "{},{row},Front,100,{}",
            time_of_row(row),
            slow * (1.0 + (row % 13) as f64 / 300.0)
        )
        .unwrap();
    }
    std::fs::write(folder.join("front_service.csv"), front).unwrap();
    if calls {
        let text = "Source,Target,Weight\nfront,cart,1\ncart,big-store,1\ncart,10.0.0.1,1\n";
        std::fs::write(folder.join("dependency.csv"), text).unwrap();
    }
    let faults = format!(
        r#"{{"03": [{{"inject_time": "{DAY} 03:19:30", "inject_timestamp": "7", "inject_pod": "big-store-3c-z", "inject_type": "cpu"}}]}}"#
    );
    std::fs::write(home.join(format!("{DAY}-fault_list.json")), faults).unwrap();
    std::fs::write(home.join("root_cause.json"), "{}").unwrap();
}

#[test]
fn finds_busy_pod_with_and_without_graph() {
    for calls in [true, false] {
        let home = tempfile::tempdir().unwrap();
        write_dataset(home.path(), calls);
        let report = evaluate(&Dataset::open(home.path()).unwrap(), DAY, |_, _| ()).unwrap();
        assert_eq!((report.live_ranking, report.cases), ([1.0; 3], 1));
        assert_eq!(report.placed[0].truth, "big-store");
    }
}

#[test]
fn errors_include_line_number() {
    let corrupt = |file: &str, from: &str, to: &str| {
        let home = tempfile::tempdir().unwrap();
        write_dataset(home.path(), true);
        let path = home.path().join(file);
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.contains(from), "{text}");
        std::fs::write(&path, text.replacen(from, to, 1)).unwrap();
        match evaluate(&Dataset::open(home.path()).unwrap(), DAY, |_, _| ()).unwrap_err() {
            DatasetError::Malformed { line, .. } => line,
            other => panic!("{other}"),
        }
    };
    let (store, faults) = (
        format!("{DAY}/metric/big-store-3c-z_metric.csv"),
        format!("{DAY}-fault_list.json"),
    );
    assert_eq!(
        corrupt(&store, ",5,big-store-3c-z,", ",5,big-store-3c-z,much"),
        2
    );
    assert_eq!(corrupt(&store, " 00:03:19.5", " soon"), 5);
    assert_eq!(corrupt(&store, ",x\n", "\n"), 2);
    assert_eq!(corrupt(&store, "PodName", "Nothing"), 1);
    assert_eq!(corrupt(&faults, "inject_time\"", "time\""), 0);
    assert_eq!(
        corrupt(&faults, "03:19:30", "23:19:30"),
        0,
        "a fault outside the metrics' time range should be an error for the whole file"
    );
    assert_eq!(corrupt(&faults, "]}", "]"), 1);
}

#[test]
fn reports_missing_day() {
    let home = tempfile::tempdir().unwrap();
    write_dataset(home.path(), true);
    let set = Dataset::open(home.path()).unwrap();
    assert!(matches!(
        evaluate(&set, "1999-01-01", |_, _| ()),
        Err(DatasetError::Missing { .. })
    ));
    let list = home.path().join(format!("{DAY}-fault_list.json"));
    std::fs::rename(&list, home.path().join("list.json")).unwrap();
    assert_eq!(
        evaluate(&set, DAY, |_, _| ()).unwrap().cases,
        1,
        "a renamed fault list should be found by the dates in it"
    );
    std::fs::remove_file(home.path().join("list.json")).unwrap();
    assert!(matches!(
        evaluate(&set, DAY, |_, _| ()),
        Err(DatasetError::Missing { .. })
    ));
}
