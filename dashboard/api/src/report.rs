//! The report of a period.

use serde::{Deserialize, Serialize};

/// The query string of the report and of its downloads.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct ReportRequest {
    /// The length of the period; `7d` if it is empty.
    pub since: String,
    /// Its end; now if it is absent.
    pub until: Option<i64>,
    pub cluster: String,
    /// Names, separated by commas.
    pub namespace: String,
    /// Where it is night, such as `Europe/Berlin`; UTC if it is empty.
    pub zone: String,
    /// Lists the records of this figure, as its link names it.
    pub figure: String,
    /// The value of [`ReportPage::next`] on the previous page.
    pub after: usize,
    /// The dashboard's address, which a download puts before its links.
    pub base: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReportPage {
    pub description: String,
    /// Why figures may be too low.
    pub gaps: Vec<String>,
    /// The figures, or one table with the records of the figure that was asked for.
    pub tables: Vec<Table>,
    /// Empty on the last page of records.
    pub next: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Table {
    pub title: String,
    /// Empty if each row is a name and a value.
    pub headers: Vec<String>,
    pub rows: Vec<Vec<Cell>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Cell {
    pub text: String,
    /// A path of the dashboard; empty for plain text.
    pub link: String,
    /// Set if the cell is a time.
    pub at_ms: Option<i64>,
}
