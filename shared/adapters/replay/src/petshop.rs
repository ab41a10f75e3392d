//! Reads PetShop tables, which have three header rows (service, metric, statistic) and one row per
//! five minutes.

use super::recording::Point;
use super::{ReplayError, is_gap};
use picket_core::time::Timestamp;
use picket_files::table::{Table, parse_number};
use std::collections::BTreeMap;
use std::path::Path;

/// Name of the table's file.
pub(super) const TABLE_FILE_NAME: &str = "metrics.csv";
/// First cells of the header rows.
const HEADER_ROW_LABELS: [&str; 3] = ["microservice", "metric", "statistic"];
const NAMESPACE: &str = "petshop";

/// Returns true if the table has PetShop's header.
pub(super) fn has_petshop_header(table: &Table) -> bool {
    table
        .rows
        .first()
        .is_some_and(|row| row.column_index(HEADER_ROW_LABELS[0]) == Some(0))
}

/// Returns the points of one table.
pub(super) fn parse_points(path: &Path, table: &Table) -> Result<Vec<Point>, ReplayError> {
    let malformed = |line: usize, why: String| ReplayError::Malformed {
        path: path.to_owned(),
        line,
        why,
    };
    let rows = &table.rows;
    for (row, header) in HEADER_ROW_LABELS.iter().enumerate() {
        if rows.get(row).and_then(|row| row.column_index(header)) != Some(0) {
            return Err(malformed(
                rows.get(row).map_or(row + 1, |row| row.line),
                format!("expected the header row `{header}`"),
            ));
        }
    }
    let (services, metrics, statistics) = (&rows[0].cells, &rows[1].cells, &rows[2].cells);
    if metrics.len() != services.len() || statistics.len() != services.len() {
        return Err(malformed(2, "the header rows differ in length".to_owned()));
    }
    let mut first_ms = None;
    let mut points = Vec::new();
    // Skips the optional fourth header row, which names the index column `unix_timestamp`.
    for row in rows
        .iter()
        .skip(HEADER_ROW_LABELS.len())
        .filter(|row| row.column_index("unix_timestamp") != Some(0) && !row.cells[0].is_empty())
    {
        let at_s = parse_number(&row.cells[0]).map_err(|why| malformed(row.line, why))?;
        let at_ms = (at_s * 1_000.0) as i64;
        let offset_ms = at_ms - *first_ms.get_or_insert(at_ms);
        for (column, cell) in row
            .cells
            .iter()
            .enumerate()
            .skip(1)
            .filter(|(_, cell)| !is_gap(cell))
        {
            let value = parse_number(cell).map_err(|why| malformed(row.line, why))?;
            let (Some(service), Some(metric), Some(statistic)) = (
                services.get(column),
                metrics.get(column),
                statistics.get(column),
            ) else {
                return Err(malformed(
                    row.line,
                    "the row is longer than the header".to_owned(),
                ));
            };
            points.push(Point {
                at: Timestamp(at_ms),
                offset_ms,
                namespace: NAMESPACE.to_owned(),
                service: (*service).to_owned(),
                metric: format!("petshop.{metric}"),
                unit: unit_of_metric(metric),
                attributes: BTreeMap::from([("statistic".to_owned(), (*statistic).to_owned())]),
                value,
            });
        }
    }
    points.retain(|point| point.offset_ms >= 0);
    Ok(points)
}

fn unit_of_metric(metric: &str) -> &'static str {
    match metric {
        "latency" => "s",
        "requests" => "{request}",
        "availability" => "%",
        _ => "1",
    }
}
