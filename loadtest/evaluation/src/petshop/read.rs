//! Reads the files: `graph.csv` (the row's node calls the column's node), `metrics.csv` (three
//! header rows with node, metric and statistic, then one row per step that begins with a Unix
//! time), and `target.json` beside an incident's metrics. Files are told apart by their
//! content, not by their names.

use crate::csv::CsvTable;
use crate::deviations::CallGraph;
use crate::{Dataset, DatasetError};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Identifies a column of `metrics.csv` by its node, metric and statistic.
pub(super) type ColumnKey = (String, String, String);

/// The contents of a `metrics.csv`: values at regular time steps, by column.
pub(super) struct MetricsTable {
    /// The start of each step in Unix seconds, ascending.
    pub times: Vec<f64>,
    /// The readings of each column; NaN for an empty cell.
    pub columns: BTreeMap<ColumnKey, Vec<f64>>,
}

/// An incident with its alarm and root cause.
pub(super) struct Incident {
    pub name: String,
    /// Parent folder of the incident, relative to the data set.
    pub part: String,
    pub node: String,
    pub metric: String,
    pub statistic: String,
    /// Time of the alarm, in Unix seconds.
    pub at: f64,
    pub root_cause: String,
    pub metrics: MetricsTable,
}

/// A call graph with its normal period and its incidents.
pub(super) struct Scenario {
    pub graph: CallGraph,
    pub normal: MetricsTable,
    pub incidents: Vec<Incident>,
}

fn parse_graph(table: &CsvTable) -> Result<CallGraph, DatasetError> {
    let mut graph = CallGraph::default();
    let name = |row: usize, column: usize| table.rows[row][column].trim();
    // Reject inconsistent spellings, which would split a node in two.
    let callers: BTreeSet<&str> = (1..table.rows.len()).map(|row| name(row, 0)).collect();
    if let Some(column) = (1..table.rows[0].len())
        .find(|column| !callers.is_empty() && !callers.contains(name(0, *column)))
    {
        return Err(table.error_at(
            0,
            &format!(
                "column {} refers to `{}`, which has no row",
                column + 1,
                name(0, column)
            ),
        ));
    }
    for row in 1..table.rows.len() {
        for column in 1..table.rows[row].len() {
            if table.parse_number(row, column)? > 0.0 {
                graph.add_call(name(row, 0), name(0, column));
            }
        }
    }
    if graph.is_empty() {
        Err(table.error_at(0, "the graph has no edges"))
    } else {
        Ok(graph)
    }
}

fn parse_metrics(table: &CsvTable) -> Result<MetricsTable, DatasetError> {
    if table.rows.len() < 4 {
        return Err(table.error_at(
            table.rows.len().saturating_sub(1),
            "expected three header rows followed by readings",
        ));
    }
    // The time column may have its name in a row of its own.
    let is_time = |row: usize| table.rows[row][0].trim().parse::<f64>().is_ok();
    let first = if is_time(3) { 3 } else { 4 };
    let mut times: Vec<f64> = Vec::new();
    for row in first..table.rows.len() {
        let time = table.parse_number(row, 0)?;
        if time.is_nan() || times.last().is_some_and(|last| *last >= time) {
            return Err(table.error_at(
                row,
                "the time is missing or not later than in the previous row",
            ));
        }
        times.push(time);
    }
    if times.is_empty() {
        return Err(table.error_at(table.rows.len() - 1, "no readings"));
    }
    let mut columns = BTreeMap::new();
    for column in 1..table.rows[0].len() {
        let [node, metric, statistic] =
            [0, 1, 2].map(|row| table.rows[row][column].trim().to_owned());
        let key = (node, metric, statistic);
        let readings: Result<Vec<_>, _> = (first..table.rows.len())
            .map(|row| table.parse_number(row, column))
            .collect();
        columns.insert(key, readings?);
    }
    Ok(MetricsTable { times, columns })
}

/// The contents of a `target.json`: the alarm's node, metric, statistic and time, and the true root
/// cause.
struct IncidentLabel(String, String, String, f64, String);

fn read_incident_label(path: &Path) -> Result<IncidentLabel, DatasetError> {
    let text = picket_files::read_text_up_to(path, picket_files::table::TABLE_BYTES_MAX).map_err(
        |error| DatasetError::Io {
            path: path.to_owned(),
            error,
        },
    )?;
    let wrong = |line: usize, why: String| DatasetError::Malformed {
        path: path.to_owned(),
        line,
        why,
    };
    let json: serde_json::Value =
        serde_json::from_str(&text).map_err(|e| wrong(e.line(), e.to_string()))?;
    let text = |at: &str| {
        json.pointer(at)
            .and_then(serde_json::Value::as_str)
            .map(str::to_owned)
    };
    let need = |at: &str| text(at).ok_or_else(|| wrong(0, format!("no text at {at}")));
    let at = json
        .pointer("/target/timestamp")
        .and_then(serde_json::Value::as_f64);
    let at = at.ok_or_else(|| wrong(0, "no number at /target/timestamp".to_owned()))?;
    let statistic = text("/target/agg").unwrap_or_else(|| "Average".to_owned());
    Ok(IncidentLabel(
        need("/target/node")?,
        need("/target/metric")?,
        statistic,
        at,
        need("/root_cause/node")?,
    ))
}

/// Returns the metrics table for a `target.json`: the only table in its folder, or the one with the
/// same file name.
fn metrics_for_target<'a>(
    target: &Path,
    tables: &'a BTreeMap<PathBuf, CsvTable>,
) -> Option<&'a CsvTable> {
    let near: Vec<_> = tables
        .values()
        .filter(|t| t.path.parent() == target.parent())
        .collect();
    match near.as_slice() {
        [only] => Some(*only),
        several => several
            .iter()
            .copied()
            .find(|t| t.path.file_stem() == target.file_stem()),
    }
}

/// Reads every scenario of the data set.
pub(super) fn read_scenarios(set: &Dataset) -> Result<Vec<Scenario>, DatasetError> {
    let (mut graphs, mut tables, mut targets) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for path in set.files()? {
        match path.extension().and_then(|e| e.to_str()) {
            Some("csv") => {
                let table = CsvTable::read(&path)?;
                match table.rows[0][0].trim().to_ascii_lowercase().as_str() {
                    "" => graphs.insert(path, table),
                    "microservice" => tables.insert(path, table),
                    other => {
                        return Err(table.error_at(
                            0,
                            &format!("begins with `{other}`: neither a graph nor metrics"),
                        ));
                    }
                };
            }
            Some("json") => targets.push(path),
            _ => {}
        }
    }
    let missing = |what: &str| DatasetError::Missing {
        path: set.folder().to_owned(),
        what: what.to_owned(),
    };
    let folder = |path: &Path| path.parent().unwrap_or_else(|| Path::new("")).to_owned();
    let relative = |path: &Path| {
        path.strip_prefix(set.folder())
            .unwrap_or(path)
            .display()
            .to_string()
    };
    let mut scenarios = Vec::new();
    for (path, table) in &graphs {
        let home = folder(path);
        let mut incidents = Vec::new();
        for path in targets.iter().filter(|t| t.starts_with(&home)) {
            let found = metrics_for_target(path, &tables)
                .ok_or_else(|| missing(&format!("metrics beside {}", path.display())))?;
            let IncidentLabel(node, metric, statistic, at, root_cause) = read_incident_label(path)?;
            let place = folder(path);
            let (part, name) = (relative(&folder(&place)), relative(&place));
            let metrics = parse_metrics(found)?;
            let alarm = (node, metric, statistic);
            if !metrics.columns.contains_key(&alarm) {
                let (node, metric, statistic) = alarm;
                return Err(found.error_at(
                    0,
                    &format!(
                        "missing column `{node}`, `{metric}`, `{statistic}`, named in {}",
                        path.display()
                    ),
                ));
            }
            let (node, metric, statistic) = alarm;
            incidents.push(Incident {
                name,
                part,
                node,
                metric,
                statistic,
                at,
                root_cause,
                metrics,
            });
        }
        let has_target = |t: &CsvTable| {
            targets
                .iter()
                .any(|target| target.parent() == t.path.parent())
        };
        let normal = tables
            .values()
            .find(|t| t.path.starts_with(&home) && !has_target(t));
        let normal = normal.ok_or_else(|| {
            missing(&format!(
                "metrics of a normal period below {}",
                home.display()
            ))
        })?;
        scenarios.push(Scenario {
            graph: parse_graph(table)?,
            normal: parse_metrics(normal)?,
            incidents,
        });
    }
    if scenarios.iter().all(|s| s.incidents.is_empty()) {
        return Err(missing("graph with incidents"));
    }
    Ok(scenarios)
}
