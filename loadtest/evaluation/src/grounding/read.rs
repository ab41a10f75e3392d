//! Reads alerts with their texts, names and severities.

use super::AlertText;
use crate::{DatasetError, retrieval};
use picket_core::severity::Severity;
use serde::Deserialize;
use std::path::Path;

#[derive(Deserialize)]
struct AlertLine {
    query: String,
    query_no_name: String,
    alert: String,
    severity: String,
}

/// Reads the alerts in a file of queries. `named` selects the texts that contain the alert's name.
///
/// # Errors
/// Returns an error if the file cannot be read or a line is not an alert.
pub fn alerts(path: &Path, named: bool) -> Result<Vec<AlertText>, DatasetError> {
    let severity = |word: &str| match word {
        "critical" => Severity::Two,
        "warning" => Severity::Three,
        _ => Severity::Four,
    };
    let alert = |a: AlertLine| AlertText {
        severity: severity(&a.severity),
        text: if named { a.query } else { a.query_no_name },
        alert: a.alert,
    };
    Ok(retrieval::lines(path, "alert")?
        .into_iter()
        .map(|(_, line)| alert(line))
        .collect())
}
