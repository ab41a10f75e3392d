//! Stores the metrics of each service, summarised over intervals of 1, 10 and 60 minutes.
//!
//! Rows are ordered by time first. Writes then append to the only index, and roll-ups and pruning
//! read ranges of it. A query for one series looks up each of its intervals.

mod roll_up;
mod summary;

pub use roll_up::roll_up;
pub use summary::ValueSummary;

use crate::backend::SqlBackend;
use crate::sql::{Cell, KEY_BYTES_MAX, Statement, damaged_store_error, json_cell, text_cell};
use crate::tables::{self, Table, TableRows};
use picket_core::action::Digest;
use picket_core::ids::ServiceId;
use picket_core::ports::PortResult;
use picket_core::time::{DAY_MS, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// Maximum number of intervals that one query returns for a metric series.
pub const INTERVALS_PER_QUERY_MAX: i64 = 1_500;

/// The resolution of stored metrics: the length of the interval that one [`MetricSummary`] covers.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SummaryInterval {
    Minute = 1,
    TenMinutes = 10,
    Hour = 60,
}

impl SummaryInterval {
    pub const ALL: [Self; 3] = [Self::Minute, Self::TenMinutes, Self::Hour];

    #[must_use]
    pub const fn ms(self) -> i64 {
        self as i64 * 60_000
    }

    /// Returns the start of the interval that contains `at`.
    #[must_use]
    pub const fn interval_start(self, at: Timestamp) -> Timestamp {
        at.plus_ms(-at.0.rem_euclid(self.ms()))
    }

    pub(crate) const fn table(self) -> &'static Table {
        match self {
            Self::Minute => &tables::METRIC_SUMMARIES_1M,
            Self::TenMinutes => &tables::METRIC_SUMMARIES_10M,
            Self::Hour => &tables::METRIC_SUMMARIES_60M,
        }
    }

    const fn next_longer(self) -> Option<Self> {
        match self {
            Self::Minute => Some(Self::TenMinutes),
            Self::TenMinutes => Some(Self::Hour),
            Self::Hour => None,
        }
    }
}

/// A summary of one metric series over one interval. Intervals without values are not stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MetricSummary {
    pub service: ServiceId,
    pub series: String,
    /// Start of the interval.
    pub at: Timestamp,
    pub summary: ValueSummary,
}

impl MetricSummary {
    /// Returns why this is not a valid one-minute summary, or `None` if it is valid.
    #[must_use]
    pub fn validation_error(&self) -> Option<&'static str> {
        if self.service.to_string().len() + self.series.len() > KEY_BYTES_MAX {
            Some("its service id and series name together exceed 1,024 bytes")
        } else if self.at.0 < 0 || SummaryInterval::Minute.interval_start(self.at) != self.at {
            Some("its time is not the start of a minute")
        } else if !self.summary.is_valid() {
            Some("its count, minimum, maximum and histogram are inconsistent")
        } else {
            None
        }
    }
}

/// Selects the summaries of one metric series for up to [`INTERVALS_PER_QUERY_MAX`] intervals,
/// starting with the one that contains `from`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MetricSummaryQuery {
    pub service: ServiceId,
    pub series: String,
    pub step: SummaryInterval,
    pub from: Timestamp,
    pub until: Timestamp,
}

/// Derives the id by hashing, so that all writers compute the same id without a database lookup.
fn series_id(service: &ServiceId, series: &str) -> i64 {
    let name = format!("{service}\n{series}").replace('\0', "");
    let Digest(hex) = Digest::of(name.as_bytes());
    i64::from_str_radix(&hex[..15], 16).expect("a digest is hexadecimal")
}

/// Converts one-minute metric summaries to table rows.
pub fn metric_summary_rows(measures: &[MetricSummary]) -> Vec<TableRows> {
    let (mut series, mut summaries) = (BTreeMap::new(), Vec::new());
    for measure in measures {
        let id = series_id(&measure.service, &measure.series);
        let newest = series.entry(id).or_insert(measure);
        if measure.at > newest.at {
            *newest = measure;
        }
        summaries.push((measure.at, id, &measure.summary));
    }
    let series = series.into_iter().map(|(id, newest)| {
        // Rounds up to the end of the day, so that the row is rewritten only once a day.
        let used_until = newest.at.plus_ms(DAY_MS - newest.at.0 % DAY_MS);
        vec![
            Cell::Number(id),
            text_cell(&newest.service),
            text_cell(&newest.series),
            Cell::Number(used_until.0),
        ]
    });
    let mut rows = vec![(&tables::SERIES, series.collect())];
    rows.extend(summary_and_stale_mark_rows(
        SummaryInterval::Minute,
        &summaries,
    ));
    rows
}

/// Returns the table rows for `summaries`, plus rows that mark the enclosing longer intervals as
/// due for another roll-up.
fn summary_and_stale_mark_rows(
    step: SummaryInterval,
    summaries: &[(Timestamp, i64, &ValueSummary)],
) -> Vec<TableRows> {
    let mut stale = BTreeMap::<_, DefaultHasher>::new();
    let mut rows = Vec::with_capacity(summaries.len());
    for &(at, series, summary) in summaries {
        if let Some(longer) = step.next_longer() {
            let write_id = stale
                .entry((longer as i64, longer.interval_start(at)))
                .or_default();
            (at.0, series, summary.count).hash(write_id);
        }
        rows.push(vec![
            Cell::Number(at.0),
            Cell::Number(series),
            Cell::Number(summary.count.into()),
            Cell::Real(summary.sum),
            Cell::Real(summary.min),
            Cell::Real(summary.max),
            json_cell(&summary.sketch),
        ]);
    }
    let stale = stale.into_iter().map(|((minutes, at), write_id)| {
        Vec::from([minutes, at.0, write_id.finish() as i64].map(Cell::Number))
    });
    vec![
        (step.table(), rows),
        (&tables::STALE_INTERVALS, stale.collect()),
    ]
}

/// Parses a row with all columns of a metric summary table.
fn summary_from_row(row: &[Cell]) -> PortResult<ValueSummary> {
    Ok(ValueSummary {
        count: row[2].number()?.try_into().map_err(damaged_store_error)?,
        sum: row[3].real()?,
        min: row[4].real()?,
        max: row[5].real()?,
        sketch: row[6].parse_json()?,
    })
}

pub async fn list_series(store: &impl SqlBackend, service: &ServiceId) -> PortResult<Vec<String>> {
    let sql = "SELECT name FROM series WHERE service = $1 ORDER BY name";
    let rows = store
        .rows(Statement::new(sql, [text_cell(service)]))
        .await?;
    rows.iter()
        .map(|row| Ok(row[0].text()?.to_owned()))
        .collect()
}

pub async fn read_metric_summaries(
    store: &impl SqlBackend,
    query: &MetricSummaryQuery,
) -> PortResult<Vec<MetricSummary>> {
    let (first, Table { name, columns, .. }) =
        (query.step.interval_start(query.from), query.step.table());
    let starts = (0..INTERVALS_PER_QUERY_MAX).map(|n| first.plus_ms(n * query.step.ms()));
    let starts = starts.take_while(|at| *at <= query.until);
    let starts: Vec<_> = starts.map(|at| at.0.to_string()).collect();
    if starts.is_empty() {
        return Ok(Vec::new());
    }
    let starts = starts.join(",");
    let sql =
        format!("SELECT {columns} FROM {name} WHERE at IN ({starts}) AND series = $1 ORDER BY at");
    let series = Cell::Number(series_id(&query.service, &query.series));
    let measure = |row: &Vec<Cell>| {
        Ok(MetricSummary {
            service: query.service.clone(),
            series: query.series.clone(),
            at: row[0].time()?,
            summary: summary_from_row(row)?,
        })
    };
    let rows = store.rows(Statement::new(sql, [series])).await?;
    rows.iter().map(measure).collect()
}
