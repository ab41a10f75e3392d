//! Formats a section's table.

use super::sections::{CellFormat, Column, EvalSection};
use serde_json::Value;
use std::fmt::Write as _;
use std::time::Duration;

/// The result of one run.
pub struct RowResult {
    pub label: String,
    /// The JSON that the command printed.
    pub report: Value,
    pub took: Duration,
}

/// Formats a section's results as Markdown: the commands, the machine and the table.
pub fn section_markdown(
    section: &EvalSection,
    rows: &[RowResult],
    machine: &str,
    profile: &str,
    revision: &str,
) -> String {
    let mut text = String::new();
    for run in &section.runs {
        _ = writeln!(
            text,
            "    picket {}",
            redact_data_path(&run.arguments, section)
        );
    }
    _ = writeln!(
        text,
        "\nRevision {revision}, profile {profile}. Machine: {machine}.\n"
    );
    let heads: Vec<_> = section.columns.iter().map(|column| column.head).collect();
    _ = writeln!(
        text,
        "| | {} | took |\n|---|{}---|",
        heads.join(" | "),
        "---|".repeat(heads.len())
    );
    for row in rows {
        let cells: Vec<_> = section
            .columns
            .iter()
            .map(|column| format_cell(column, &row.report))
            .collect();
        _ = writeln!(
            text,
            "| {} | {} | {:.0} s |",
            row.label,
            cells.join(" | "),
            row.took.as_secs_f64()
        );
    }
    text
}

/// Replaces the path of the data folder with `DIR`, to keep local paths out of the documentation.
fn redact_data_path(arguments: &[String], section: &EvalSection) -> String {
    let folder = section
        .needs
        .as_ref()
        .and_then(|path| path.parent())
        .map(|path| path.to_string_lossy().into_owned());
    let shown = |text: &String| {
        folder
            .as_ref()
            .filter(|f| !f.is_empty())
            .map_or_else(|| text.clone(), |f| text.replace(f.as_str(), "DIR"))
    };
    arguments.iter().map(shown).collect::<Vec<_>>().join(" ")
}

fn format_cell(column: &Column, report: &Value) -> String {
    let value = |key: &str| {
        if key.starts_with('/') {
            report.pointer(key)
        } else {
            report.get(key)
        }
    };
    let number = |key: &str, decimals: usize| {
        value(key)
            .and_then(Value::as_f64)
            .map_or_else(|| "-".to_owned(), |number| format!("{number:.decimals$}"))
    };
    match column.show {
        CellFormat::Number(key, decimals) => number(key, decimals),
        CellFormat::Of(part, whole) => format!("{} of {}", number(part, 0), number(whole, 0)),
        CellFormat::Sum(key) => {
            let all = value(key).and_then(Value::as_object);
            all.map_or_else(
                || "-".to_owned(),
                |all| {
                    all.values()
                        .filter_map(Value::as_u64)
                        .sum::<u64>()
                        .to_string()
                },
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sections::RowCommand;
    use super::*;
    use serde_json::json;

    #[test]
    fn formats_columns_and_missing_values() {
        let section = EvalSection {
            name: "x",
            needs: Some("/somewhere/sets/nab".into()),
            runs: vec![RowCommand {
                label: "one".into(),
                arguments: vec!["eval".into(), "--data".into(), "/somewhere/sets/nab".into()],
            }],
            columns: vec![
                Column {
                    head: "a",
                    show: CellFormat::Number("a", 2),
                },
                Column {
                    head: "b",
                    show: CellFormat::Of("part", "whole"),
                },
                Column {
                    head: "c",
                    show: CellFormat::Sum("violations"),
                },
                Column {
                    head: "d",
                    show: CellFormat::Number("/list/1", 0),
                },
                Column {
                    head: "e",
                    show: CellFormat::Number("none", 0),
                },
            ],
        };
        let report = json!({"a": 0.126, "part": 3, "whole": 4, "violations": {"I1": 2, "I2": 1}, "list": [1, 9], "none": null});
        let rows = [RowResult {
            label: "one".into(),
            report,
            took: Duration::from_secs(7),
        }];
        let text = section_markdown(&section, &rows, "machine", "release", "abc");
        assert!(
            text.contains("| one | 0.13 | 3 of 4 | 3 | 9 | - | 7 s |"),
            "{text}"
        );
        assert!(
            text.contains("    picket eval --data DIR/nab\n") && !text.contains("somewhere"),
            "{text}"
        );
    }
}
