//! Reads tables with the columns `timestamp` and `value`, one file per series, in the format of the
//! Numenta Anomaly Benchmark.

use super::recording::Point;
use super::{ReplayError, is_gap};
use picket_core::dates::{DayOrder, parse_start};
use picket_core::numbers::Numbers;
use picket_core::time::Timestamp;
use picket_files::table::{Row, Table};
use std::collections::BTreeMap;
use std::path::Path;

/// Maximum number of rows before the header. Spreadsheets may have a title there.
const ROWS_BEFORE_HEADER_MAX: usize = 5;

/// Indexes of the header row and of the columns.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct ColumnIndexes {
    header: usize,
    at: usize,
    value: usize,
}

/// Finds the header row and the columns. Returns `None` if the table has another format.
pub(super) fn find_columns(table: &Table) -> Option<ColumnIndexes> {
    let named = |(header, row): (usize, &Row)| {
        Some(ColumnIndexes {
            header,
            at: row.column_index("timestamp")?,
            value: row.column_index("value")?,
        })
    };
    table
        .rows
        .iter()
        .enumerate()
        .take(ROWS_BEFORE_HEADER_MAX + 1)
        .find_map(named)
}

/// Returns the points of one file. The file name gives the service, and the folder name gives the
/// namespace.
pub(super) fn parse_points(
    path: &Path,
    table: &Table,
    columns: ColumnIndexes,
) -> Result<Vec<Point>, ReplayError> {
    let name = |path: Option<&std::ffi::OsStr>| {
        path.map(|name| name.to_string_lossy().into_owned())
            .unwrap_or_default()
    };
    let service = name(path.file_stem());
    let namespace = name(path.parent().and_then(Path::file_name));
    let mut first_ms = None;
    let mut points = Vec::new();
    let rows = &table.rows[columns.header + 1..];
    let cells_in = |column: usize| rows.iter().filter_map(move |row| row.cells.get(column));
    let order = DayOrder::agreed(cells_in(columns.at).filter_map(|at| DayOrder::shown_by(at)));
    let mut numbers = Numbers::default();
    for value in cells_in(columns.value) {
        numbers.survey(value);
    }
    for row in rows {
        let malformed = |why: String| ReplayError::Malformed {
            path: path.to_owned(),
            line: row.line,
            why,
        };
        let (Some(at), Some(value)) = (row.cells.get(columns.at), row.cells.get(columns.value))
        else {
            return Err(malformed("the row is shorter than the header".to_owned()));
        };
        let mut beyond_header = row
            .cells
            .iter()
            .skip(table.rows[columns.header].cells.len());
        if beyond_header.any(|cell| !cell.trim().is_empty()) {
            let why = "the row is longer than the header: use a decimal point, and quote cells \
                       that contain the separator";
            return Err(malformed(why.to_owned()));
        }
        if is_gap(value) {
            continue;
        }
        let Timestamp(at) = parse_start(at, order).map_err(|why| {
            malformed(format!(
                "`{at}` is not a valid time: it {why}; write YYYY-MM-DD HH:MM:SS"
            ))
        })?;
        let plain = numbers
            .rewrite(value)
            .map_err(|why| malformed(why.to_string()))?;
        let value = plain
            .parse::<f64>()
            .map_err(|why| malformed(why.to_string()))?;
        let offset_ms = at - *first_ms.get_or_insert(at);
        points.push(Point {
            at: Timestamp(at),
            offset_ms,
            namespace: namespace.clone(),
            service: service.clone(),
            metric: "nab.value".to_owned(),
            unit: "1",
            attributes: BTreeMap::new(),
            value,
        });
    }
    numbers.finish().map_err(|why| ReplayError::Malformed {
        path: path.to_owned(),
        line: table.rows[columns.header].line,
        why: why.to_string(),
    })?;
    // Drops points that are earlier than the first row. In a few series, a clock change makes time
    // go backwards.
    points.retain(|point| point.offset_ms >= 0);
    Ok(points)
}
