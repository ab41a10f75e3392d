//! Reads the files of one day and tells them apart by their headers: each pod's metrics, the
//! metrics that users see, the call graph, the latency of each call at its source and at its
//! destination, and the list of faults.
//!
//! Times come from the `Time` column, because the `TimeStamp` column of one pod is off by years. In
//! the list of faults, `inject_time` is UTC, while `inject_timestamp` is off by a time zone offset.

use super::clock::parse_unix_seconds;
use crate::csv::CsvTable;
use crate::deviations::{CallGraph, MetricKind, MetricsPeriod, Series};
use crate::{Dataset, DatasetError};
use std::collections::BTreeMap;
use std::path::Path;

/// Length of a step in seconds.
const STEP_S: f64 = 60.0;
/// Upper limit on the time steps of one day. Exceeding it indicates a wrong timestamp.
const ROWS_MAX: usize = 100_000;

/// An injected fault.
pub(super) struct InjectedFault {
    pub what: String,
    pub service: String,
    /// The first row at or after the injection.
    pub row: usize,
}

/// The data of one day.
pub(super) struct DayData {
    pub graph: CallGraph,
    /// Services that have pods; only these can be the cause.
    pub services: Vec<String>,
    pub period: MetricsPeriod,
    pub faults: Vec<InjectedFault>,
}

/// Returns the service of a pod: `name` for `name-5b67c48447-mv5hb`.
fn service_of_pod(pod: &str) -> String {
    let parts: Vec<_> = pod.split('-').collect();
    parts[..parts.len().saturating_sub(2).max(1)].join("-")
}

fn pod_metric_kind(column: &str) -> Option<MetricKind> {
    match column {
        "CpuUsage(m)" => Some(MetricKind::Cpu),
        "MemoryUsage(Mi)" => Some(MetricKind::Memory),
        "NetworkTransmitBytes" => Some(MetricKind::Sent),
        "PodWorkload(Ops)" => Some(MetricKind::Traffic),
        // Only used for the comparison with the largest z-score.
        "NetworkReceiveBytes" | "PodClientLatencyP90(s)" | "PodSuccessRate(%)" => {
            Some(MetricKind::Other)
        }
        _ if column.starts_with("PodServerLatency") => Some(MetricKind::Latency),
        _ => None,
    }
}

fn frontend_metric_kind(column: &str) -> Option<MetricKind> {
    if column.starts_with("SuccessRate") {
        return Some(MetricKind::Availability);
    }
    column.starts_with("Latency").then_some(MetricKind::Latency)
}

/// Maps times to rows: one row per step since `begin`.
struct TimeGrid {
    begin: f64,
    rows: usize,
}

impl TimeGrid {
    fn steps_since_start(&self, at: f64) -> f64 {
        (at - self.begin) / STEP_S
    }

    fn resample_column(&self, table: &CsvTable, column: usize) -> Result<Vec<f64>, DatasetError> {
        let mut readings = vec![f64::NAN; self.rows];
        for row in 1..table.rows.len() {
            let step = self.steps_since_start(parse_row_time(table, row)?).round();
            if step >= 0.0 && (step as usize) < self.rows {
                readings[step as usize] = table.parse_number(row, column)?;
            }
        }
        Ok(readings)
    }
}

fn parse_row_time(table: &CsvTable, row: usize) -> Result<f64, DatasetError> {
    let cell = &table.rows[row][0];
    parse_unix_seconds(cell).ok_or_else(|| {
        table.error_at(
            row,
            &format!("`{cell}` is not a time like `2022-08-22 03:51:19 +0000`"),
        )
    })
}

#[derive(Default)]
struct DayTables {
    pods: Vec<CsvTable>,
    front: Option<CsvTable>,
    calls: Option<CsvTable>,
    at_source: Option<CsvTable>,
    at_destination: Option<CsvTable>,
}

fn read_tables(set: &Dataset, day: &str) -> Result<DayTables, DatasetError> {
    let mut found = DayTables::default();
    let of_day = |path: &Path| {
        path.strip_prefix(set.folder())
            .unwrap_or(path)
            .to_string_lossy()
            .contains(day)
    };
    for path in set
        .files()?
        .into_iter()
        .filter(|p| of_day(p) && p.extension().is_some_and(|e| e == "csv"))
    {
        let table = CsvTable::read(&path)?;
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        match (
            table.rows[0][0].trim(),
            table.rows[0].get(2).map_or("", |c| c.trim()),
        ) {
            ("Source", _) => found.calls = Some(table),
            (_, "PodName") => found.pods.push(table),
            (_, "ServiceName") => found.front = Some(table),
            _ if name.contains("source") => found.at_source = Some(table),
            _ if name.contains("destination") => found.at_destination = Some(table),
            _ => {
                return Err(table.error_at(
                    0,
                    "unknown table; expected pod metrics, front-end metrics, calls or call \
                     latencies",
                ));
            }
        }
    }
    Ok(found)
}

fn read_faults(
    set: &Dataset,
    day: &str,
    grid: &TimeGrid,
) -> Result<Vec<InjectedFault>, DatasetError> {
    // Prefer a file with the day in its path. Fall back to one whose text mentions the day.
    let (mut named, mut timed) = (None, None);
    for path in set
        .files()?
        .into_iter()
        .filter(|p| p.extension().is_some_and(|e| e == "json"))
    {
        let text = picket_files::read_text_up_to(&path, picket_files::table::TABLE_BYTES_MAX)
            .map_err(|error| DatasetError::Io {
                path: path.clone(),
                error,
            })?;
        let place = path
            .strip_prefix(set.folder())
            .unwrap_or(&path)
            .to_string_lossy()
            .contains(day);
        if place && named.is_none() {
            named = Some((path, text));
        } else if timed.is_none() && text.contains("inject_time") && text.contains(day) {
            timed = Some((path, text));
        }
    }
    let missing = || DatasetError::Missing {
        path: set.folder().to_owned(),
        what: format!("fault list of {day}"),
    };
    let (path, text) = named.or(timed).ok_or_else(missing)?;
    let wrong = |line: usize, why: String| DatasetError::Malformed {
        path: path.clone(),
        line,
        why,
    };
    let hours: BTreeMap<String, Vec<BTreeMap<String, serde_json::Value>>> =
        serde_json::from_str(&text).map_err(|e| wrong(e.line(), e.to_string()))?;
    let mut faults = Vec::new();
    for fault in hours.values().flatten() {
        let get = |key: &str| {
            fault
                .get(key)
                .and_then(|v| v.as_str())
                .ok_or_else(|| wrong(0, format!("a fault without `{key}`")))
        };
        let (at, pod) = (get("inject_time")?, get("inject_pod")?);
        let step = grid
            .steps_since_start(
                parse_unix_seconds(at)
                    .ok_or_else(|| wrong(0, format!("`{at}` is not a valid time")))?,
            )
            .ceil();
        if step < 0.0 || step as usize >= grid.rows {
            return Err(wrong(
                0,
                format!("the fault at {at} is outside the metrics' time range"),
            ));
        }
        let what = format!("{at} {} {pod}", get("inject_type")?);
        faults.push(InjectedFault {
            what,
            service: service_of_pod(pod),
            row: step as usize,
        });
    }
    faults.sort_by_key(|f| f.row);
    Ok(faults)
}

/// Returns each call's latency at its source minus that at its destination, which is the
/// time spent in the network.
fn network_latencies(
    source: &CsvTable,
    destination: &CsvTable,
    grid: &TimeGrid,
    services: &[String],
) -> Result<Vec<Series>, DatasetError> {
    let mut series = Vec::new();
    for (column, name) in source.rows[0].iter().enumerate().skip(2) {
        let known = |(caller, callee): (&str, &str)| {
            [caller, callee]
                .iter()
                .all(|s| services.iter().any(|known| known == s))
        };
        let split = name
            .match_indices('_')
            .map(|(at, _)| (&name[..at], &name[at + 1..]))
            .find(|pair| known(*pair));
        let (Some((caller, callee)), Some(other)) = (split, destination.column_index(name)) else {
            continue;
        };
        let (there, here) = (
            grid.resample_column(source, column)?,
            grid.resample_column(destination, other)?,
        );
        let readings = there.iter().zip(&here).map(|(s, d)| {
            if s.is_nan() || d.is_nan() {
                f64::NAN
            } else {
                (s - d).max(0.0)
            }
        });
        series.push(Series {
            node: callee.to_owned(),
            instance: String::new(),
            metric: format!("time on the way from {caller}"),
            kind: MetricKind::Network,
            readings: readings.collect(),
        });
    }
    Ok(series)
}

pub(super) fn read_day(set: &Dataset, day: &str) -> Result<DayData, DatasetError> {
    let found = read_tables(set, day)?;
    let missing = |what: &str| DatasetError::Missing {
        path: set.folder().to_owned(),
        what: format!("{what} of {day}"),
    };
    let front_table = found
        .front
        .ok_or_else(|| missing("front-end metrics (a table with ServiceName)"))?;
    let (mut begin, mut end) = (f64::INFINITY, f64::NEG_INFINITY);
    for table in found
        .pods
        .iter()
        .chain([&front_table])
        .filter(|t| t.rows.len() > 1)
    {
        begin = begin.min(parse_row_time(table, 1)?);
        end = end.max(parse_row_time(table, table.rows.len() - 1)?);
    }
    let rows = ((end - begin) / STEP_S).round();
    if found.pods.is_empty() || !(0.0..ROWS_MAX as f64).contains(&rows) {
        return Err(missing("metrics of pods, within one day,"));
    }
    let grid = TimeGrid {
        begin,
        rows: rows as usize + 1,
    };
    let (mut series, mut services) = (Vec::new(), Vec::new());
    for table in &found.pods {
        let pod = table
            .rows
            .get(1)
            .map(|row| row[2].clone())
            .ok_or_else(|| table.error_at(0, "no readings"))?;
        services.push(service_of_pod(&pod));
        for (column, name) in table.rows[0].iter().enumerate() {
            if let Some(kind) = pod_metric_kind(name.trim()) {
                let readings = grid.resample_column(table, column)?;
                series.push(Series {
                    node: service_of_pod(&pod),
                    instance: pod.clone(),
                    metric: name.clone(),
                    kind,
                    readings,
                });
            }
        }
    }
    services.sort();
    services.dedup();
    let mut graph = CallGraph::default();
    for row in found.calls.iter().flat_map(|t| t.rows.iter().skip(1)) {
        // The other rows say on which host a service runs.
        if [&row[0], &row[1]]
            .iter()
            .all(|name| services.contains(name))
        {
            graph.add_call(&row[0], &row[1]);
        }
    }
    let label = front_table
        .rows
        .get(1)
        .map(|row| row[2].clone())
        .ok_or_else(|| front_table.error_at(0, "no readings"))?;
    let front = services
        .iter()
        .find(|s| s.eq_ignore_ascii_case(&label))
        .cloned()
        .unwrap_or_else(|| label.clone());
    if !services.contains(&front) {
        let entries: Vec<_> = graph.entry_nodes().map(str::to_owned).collect();
        entries
            .iter()
            .for_each(|entry| graph.add_call(&front, entry));
    }
    for (column, name) in front_table.rows[0].iter().enumerate() {
        if let Some(kind) = frontend_metric_kind(name.trim()) {
            let readings = grid.resample_column(&front_table, column)?;
            series.push(Series {
                node: front.clone(),
                instance: label.clone(),
                metric: name.clone(),
                kind,
                readings,
            });
        }
    }
    if let (Some(source), Some(destination)) = (&found.at_source, &found.at_destination) {
        series.extend(network_latencies(source, destination, &grid, &services)?);
    }
    let faults = read_faults(set, day, &grid)?;
    Ok(DayData {
        graph,
        services,
        period: MetricsPeriod {
            series,
            usable: Vec::new(),
        },
        faults,
    })
}
