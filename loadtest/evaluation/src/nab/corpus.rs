//! Reads the data set: `data/<category>/<file>.csv` and `labels/combined_windows.json`.

use crate::csv::CsvTable;
use crate::{Dataset, DatasetError};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The file that lists the labelled anomaly windows of each series.
const WINDOWS_FILE: &str = "combined_windows.json";

/// A labelled range of rows in which an anomaly must be detected.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct AnomalyWindow {
    pub first: usize,
    /// The last row, inclusive.
    pub last: usize,
}

impl AnomalyWindow {
    /// Returns the number of rows.
    #[must_use]
    pub const fn row_count(self) -> usize {
        self.last - self.first + 1
    }
}

/// A time series with its labels.
#[derive(Clone, Debug, PartialEq)]
pub struct LabelledSeries {
    /// Category and file name.
    pub name: String,
    /// Time and value of each row.
    pub rows: Vec<(Timestamp, f64)>,
    /// The labelled windows in order; they do not overlap.
    pub windows: Vec<AnomalyWindow>,
}

impl LabelledSeries {
    /// Returns the number of initial rows that are not scored, so that detectors can warm up: 15 %,
    /// at most 750. The benchmark calls them the probationary period.
    #[must_use]
    pub fn unscored_row_count(&self) -> usize {
        (self.rows.len() * 15 / 100).min(750)
    }
}

/// All labelled series of a data set, by name.
#[derive(Clone, Debug, PartialEq)]
pub struct LabelledCorpus {
    pub series: Vec<LabelledSeries>,
}

impl LabelledCorpus {
    /// Reads a data set.
    ///
    /// # Errors
    /// Returns an error if the labels or a labelled series are missing or have the wrong format.
    pub fn read(set: &Dataset) -> Result<Self, DatasetError> {
        let files = set.files()?;
        let labels = files
            .iter()
            .find(|p| p.file_name().is_some_and(|n| n == WINDOWS_FILE));
        let labels = labels.ok_or_else(|| DatasetError::Missing {
            path: set.folder().to_owned(),
            what: WINDOWS_FILE.to_owned(),
        })?;
        let text = read_file(labels)?;
        let spans: BTreeMap<String, Vec<(String, String)>> = serde_json::from_str(&text)
            .map_err(|e| malformed_error(labels, e.line(), e.to_string()))?;
        let mut series = Vec::new();
        for (name, spans) in spans {
            let path = files
                .iter()
                .find(|p| p.ends_with(Path::new("data").join(&name)));
            let path = path.ok_or_else(|| DatasetError::Missing {
                path: set.folder().to_owned(),
                what: format!("data/{name}"),
            })?;
            let rows = read_series_rows(path)?;
            let windows = spans.iter().map(|span| {
                window_between(&rows, span).ok_or_else(|| invalid_window_error(labels, &name, span))
            });
            let mut windows: Vec<AnomalyWindow> = windows.collect::<Result<_, _>>()?;
            windows.sort_by_key(|w| w.first);
            if let Some(pair) = windows
                .windows(2)
                .find(|pair| pair[0].last >= pair[1].first)
            {
                return Err(malformed_error(
                    labels,
                    0,
                    format!("{name}: windows share row {}", pair[1].first),
                ));
            }
            series.push(LabelledSeries {
                name,
                rows,
                windows,
            });
        }
        if series.iter().all(|s| s.windows.is_empty()) {
            return Err(malformed_error(
                labels,
                0,
                "no window in any series".to_owned(),
            ));
        }
        Ok(Self { series })
    }
}

fn read_file(path: &Path) -> Result<String, DatasetError> {
    picket_files::read_text_up_to(path, picket_files::table::TABLE_BYTES_MAX).map_err(|error| {
        DatasetError::Io {
            path: path.to_owned(),
            error,
        }
    })
}

fn malformed_error(path: &Path, line: usize, why: String) -> DatasetError {
    DatasetError::Malformed {
        path: PathBuf::from(path),
        line,
        why,
    }
}

fn invalid_window_error(path: &Path, name: &str, (from, to): &(String, String)) -> DatasetError {
    malformed_error(path, 0, format!("{name}: no rows from {from:?} to {to:?}"))
}

/// Reads the rows after the header.
fn read_series_rows(path: &Path) -> Result<Vec<(Timestamp, f64)>, DatasetError> {
    let table = CsvTable::read(path)?;
    let (Some(at), Some(value)) = (table.column_index("timestamp"), table.column_index("value"))
    else {
        return Err(table.error_at(0, "no header with the columns `timestamp` and `value`"));
    };
    let row = |row: usize| {
        let cell = &table.rows[row][at];
        let time = Timestamp::parse(cell.trim())
            .ok_or_else(|| table.error_at(row, &format!("`{cell}` is not a timestamp")))?;
        Ok((time, table.parse_number(row, value)?))
    };
    let rows: Vec<_> = (1..table.rows.len()).map(row).collect::<Result<_, _>>()?;
    if rows.iter().all(|(_, value)| value.is_nan()) {
        return Err(table.error_at(0, "no values in the column `value`"));
    }
    Ok(rows)
}

/// Returns the rows between two times: from the first row at or after `from` to the row at `to`, or
/// to the last row before `to`. After a clock was set back, a time occurs twice; the first one
/// counts, as in the published scorer.
fn window_between(
    rows: &[(Timestamp, f64)],
    (from, to): &(String, String),
) -> Option<AnomalyWindow> {
    let (from, to) = (Timestamp::parse(from)?, Timestamp::parse(to)?);
    let first = rows.iter().position(|(at, _)| *at >= from)?;
    let last = match rows[first..].iter().position(|(at, _)| *at >= to) {
        Some(after) if rows[first + after].0 == to => first + after,
        Some(after) => (first + after).checked_sub(1)?,
        None => rows.len() - 1,
    };
    (from <= to && last >= first).then_some(AnomalyWindow { first, last })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERIES: &str = "timestamp,value\n2014-01-01 00:00:00,1\n2014-01-01 00:05:00,2.5\n2014-01-01 00:10:00,-3e1\n";

    fn read_test_corpus(labels: &str, data: &str) -> Result<LabelledCorpus, DatasetError> {
        let set = crate::sample_set::SampleSet::of([("data/a/x.csv", data)]);
        set.write(&format!("labels/{WINDOWS_FILE}"), labels);
        LabelledCorpus::read(&set.open())
    }

    /// Returns the labels of one window on that day.
    fn window(day: &str, from: &str, to: &str) -> String {
        format!(r#"{{"a/x.csv": [["{day} {from}", "{day} {to}"]]}}"#)
    }

    #[test]
    fn series_and_windows_are_read() {
        for (from, to, last) in [
            ("00:05:00.000000", "00:10:00.000000", 2),
            ("00:01:00", "00:07:00", 1),
        ] {
            let corpus = read_test_corpus(&window("2014-01-01", from, to), SERIES).unwrap();
            let series = &corpus.series[0];
            assert_eq!(series.name, "a/x.csv");
            assert_eq!((series.rows.len(), series.rows[2].1), (3, -30.0));
            assert_eq!(series.windows, [AnomalyWindow { first: 1, last }], "{from}");
        }
    }

    #[test]
    fn reports_invalid_input() {
        let [good, late] = ["2014-01-01", "2015-01-01"].map(|d| window(d, "00:05:00", "00:10:00"));
        let undated = "timestamp,value\n2014-01-01 00:00:00,1\nyesterday,2\n";
        let blank = "timestamp,value\n2014-01-01 00:00:00,\n";
        for (labels, data, expected) in [
            (good.as_str(), undated, "line 3"),
            (&good, undated, "yesterday"),
            (&good, blank, "x.csv, line 1: no value"),
            (&good, "timestamp,value\n", "x.csv, line 1: no value"),
            (r#"{"a/y.csv": []}"#, SERIES, "data/a/y.csv"),
            (&late, SERIES, "no rows"),
        ] {
            let error = read_test_corpus(labels, data).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        let without_windows = read_test_corpus(r#"{"a/x.csv": []}"#, SERIES);
        assert!(without_windows.is_err());
    }
}
