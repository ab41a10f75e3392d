use super::{Recording, ReplayError, open_recordings};
use picket_core::signal::{MetricValue, Signal};
use picket_core::time::Timestamp;
use std::path::Path;

const NAB_CSV: &str = "timestamp,value\n2015-09-01 13:45:00,3.06\n2015-09-01 13:50:00,6.44\n";
const PETSHOP_CSV: &str = "microservice,PetSite,PetSite,pay_AWS::ECS\nmetric,latency,requests,latency\nstatistic,p90,Sum,Average\nunix_timestamp,,,\n1681849920.0,0.5,,0.02\n1681850220.0,0.7,12,\n";

fn write_file(dir: &Path, name: &str, text: &str) {
    let path = dir.join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, text).unwrap();
}

/// Returns the time and the value of each gauge, moment by moment.
fn gauges(recording: &Recording, start: Timestamp) -> Vec<Vec<(i64, f64)>> {
    let gauge = |signal: Signal| match signal {
        Signal::Metric(point) => match point.value {
            MetricValue::Gauge { value } => (point.at.0, value),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    };
    let cluster = picket_core::ids::ClusterName::from("recorded");
    let moments = recording.moments(&cluster, start).map(|moment| {
        let batches = moment.unwrap().batches.into_iter();
        Vec::from_iter(batches.flat_map(|batch| batch.signals).map(gauge))
    });
    moments.collect()
}

#[test]
fn cell_without_a_measurement_is_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    for gap in ["", " ", "n/a", "#N/A", "NaN"] {
        write_file(dir.path(), "a.csv", &NAB_CSV.replace("3.06", gap));
        write_file(dir.path(), "metrics.csv", &PETSHOP_CSV.replace("0.5", gap));
        let recordings = open_recordings(dir.path(), dir.path()).unwrap();
        let points = recordings.iter().flat_map(|recording| &recording.points);
        let values: Vec<_> = points.map(|point| point.value).collect();
        assert_eq!(values, [6.44, 0.02, 0.7, 12.0], "{gap}");
    }
}

#[test]
fn finds_and_reads_nab_and_petshop_files() {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("data/realTraffic/occupancy.csv", NAB_CSV),
        ("dataset/low/train/issue_1/metrics.csv", PETSHOP_CSV),
        ("dataset/low/zz_noissue/metrics.csv", PETSHOP_CSV),
        ("graph.csv", "a,b\n1,0\n"),
    ] {
        write_file(dir.path(), name, text);
    }
    let recordings = open_recordings(dir.path(), dir.path()).unwrap();
    assert_eq!(
        recordings
            .iter()
            .map(|r| r.name.as_str())
            .collect::<Vec<_>>(),
        ["nab", "dataset/low/zz_noissue", "dataset/low/train/issue_1"]
    );
    let nab = &recordings[0].points[1];
    assert_eq!((nab.offset_ms, nab.value), (300_000, 6.44));
    assert_eq!(nab.service, "occupancy");
    assert_eq!(nab.namespace, "realTraffic");
    assert_eq!(
        recordings[1].points.len(),
        4,
        "empty cells should be skipped"
    );
    let (first, second) = (1_681_849_920_000, 1_681_850_220_000);
    assert_eq!(
        gauges(&recordings[1], recordings[1].began_at()),
        [
            [(first, 0.5), (first, 0.02)],
            [(second, 0.7), (second, 12.0)]
        ]
    );
}

#[test]
fn reads_all_spreadsheet_formats() {
    let dir = tempfile::tempdir().unwrap();
    let points = |bytes: &[u8]| {
        let file = dir.path().join("queue.csv");
        std::fs::write(&file, bytes).unwrap();
        open_recordings(&file, dir.path()).map(|recordings| {
            recordings[0]
                .points
                .iter()
                .map(|p| (p.offset_ms, p.value))
                .collect::<Vec<_>>()
        })
    };
    let plain = "timestamp,value\n2026-12-01 09:00:00,7\n2026-12-01 09:05:00,8.5\n";
    let expected = vec![(0, 7.0), (300_000, 8.5)];
    let utf16: Vec<u8> = "\u{feff}"
        .encode_utf16()
        .chain(plain.encode_utf16())
        .flat_map(u16::to_le_bytes)
        .collect();
    for saved in [
        plain.to_owned().into_bytes(),
        format!("\u{feff}{plain}").into_bytes(),
        utf16,
        plain.replace('\n', "\r").into_bytes(),
        plain
            .replace("timestamp,value", "Timestamp, VALUE")
            .into_bytes(),
        plain.replace(',', ";").into_bytes(),
        plain.replace(',', "\t").into_bytes(),
        plain
            .replace("timestamp", "Queue\n\ntimestamp")
            .into_bytes(),
        b"timestamp;value\n1 Dec 2026 9:00;7\n1.12.2026 9:05;8,5\n".to_vec(),
        b"value,host,timestamp\n7,a,\"2026-12-01 09:00\"\n8.5,a,\"2026-12-01 09:05\"\n".to_vec(),
    ] {
        assert_eq!(
            points(&saved).unwrap(),
            expected,
            "{}",
            String::from_utf8_lossy(&saved)
        );
    }
    for (bad, named) in [
        ("at,value\n1,2\n", "begins with `at, value`"),
        ("timestamp;value\n2026-12-01 09:00;8,500\n", "decimal point"),
        ("timestamp,value\n2026-12-01 09:00,8,5\n", "decimal point"),
        (
            "timestamp,value\n01/12/2026 09:00,7\n",
            "line 2: `01/12/2026 09:00` is not a valid time",
        ),
    ] {
        let said = points(bad.as_bytes()).unwrap_err().to_string();
        assert!(said.contains(named), "{said}");
    }
}

#[test]
fn unpacks_archive_and_reports_invalid_input() {
    let dir = tempfile::tempdir().unwrap();
    write_file(dir.path(), "in/data/a/s.csv", NAB_CSV);
    let mut tar = std::process::Command::new("tar");
    tar.args(["-cf", "nab.tar", "-C", "in", "data"]);
    assert!(tar.current_dir(dir.path()).status().unwrap().success());
    let open = |name: &str| {
        let scratch = tempfile::tempdir_in(dir.path()).unwrap().keep();
        open_recordings(&dir.path().join(name), &scratch.join("scratch"))
    };
    assert_eq!(open("nab.tar").unwrap()[0].points.len(), 2);
    write_file(dir.path(), "broken.tar.xz", "no archive");
    let broken = open("broken.tar.xz");
    assert!(matches!(broken, Err(ReplayError::Unpack { .. })));
    let no_number = "timestamp,value\n2015-09-01 13:45:00,x\n";
    write_file(dir.path(), "bad/a/s.csv", no_number);
    let bad = open("bad");
    assert!(matches!(bad, Err(ReplayError::Malformed { line: 2, .. })));
    write_file(dir.path(), "empty/readme.md", "x");
    assert!(matches!(open("empty"), Err(ReplayError::Unknown { .. })));
}

/// Returns a request in the format of the Collector's file exporter. It contains one gauge,
/// `second` seconds after the first request.
fn exported_request(second: u64, value: u64) -> String {
    let point = format!(
        r#"{{"startTimeUnixNano":"1700000000000000000","timeUnixNano":"{}","asInt":"{value}"}}"#,
        (1_796_115_600 + second) * 1_000_000_000
    );
    let metric = format!(r#"{{"name":"queue.length","gauge":{{"dataPoints":[{point}]}}}}"#);
    format!(
        r#"{{"resourceMetrics":[{{"resource":{{}},"scopeMetrics":[{{"metrics":[{metric}]}}]}}]}}"#
    )
}

#[test]
fn reads_recorded_requests_in_every_json_layout() {
    let dir = tempfile::tempdir().unwrap();
    let pretty = |text: &str| {
        serde_json::to_string_pretty(&serde_json::from_str::<serde_json::Value>(text).unwrap())
            .unwrap()
    };
    let (first, second) = (exported_request(0, 7), exported_request(60, 8));
    let wide: Vec<u8> = format!("\u{feff}{first}\r\n{second}\r\n")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for (name, text) in [
        (
            "a-line-each.jsonl",
            format!("{first}\n{second}\n").into_bytes(),
        ),
        (
            "newest-first.json",
            format!("{second}\n\n{first}").into_bytes(),
        ),
        (
            "pretty.json",
            format!("{}\n{}\n", pretty(&first), pretty(&second)).into_bytes(),
        ),
        ("list.json", format!("[{first},\n{second}]").into_bytes()),
        ("powershell.json", wide),
        ("no-extension", format!("{first}{second}").into_bytes()),
    ] {
        let file = dir.path().join(name);
        std::fs::write(&file, text).unwrap();
        let recording = open_recordings(&file, dir.path())
            .unwrap_or_else(|error| panic!("{name}: {error}"))
            .remove(0);
        assert_eq!(
            (recording.signal_count(), recording.length_ms()),
            (2, 60_000),
            "{name}"
        );
        assert_eq!(
            gauges(&recording, Timestamp(5_000)),
            [[(5_000, 7.0)], [(65_000, 8.0)]],
            "{name}"
        );
    }
}

#[test]
fn reports_damaged_line() {
    let dir = tempfile::tempdir().unwrap();
    let whole = exported_request(0, 7);
    let cut = &whole[..whole.len() - 9];
    for (text, damaged) in [
        (format!("{whole}\n{cut}\n{whole}\n"), 2),
        (format!("{cut}\n{whole}\n"), 1),
        (format!("{whole}\n{whole}\n{cut}"), 3),
        (format!("{whole}\n\n{{\"resourceMetrics\":7}}\n"), 3),
        (format!("{whole}\n{{\"level\":\"info\"}}\n"), 2),
    ] {
        write_file(dir.path(), "export.jsonl", &text);
        match open_recordings(&dir.path().join("export.jsonl"), dir.path()) {
            Err(ReplayError::Malformed { line, .. }) => assert_eq!(line, damaged, "{text}"),
            other => panic!("{text}: {other:?}"),
        }
    }
}
