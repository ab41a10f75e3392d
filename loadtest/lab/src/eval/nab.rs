//! `picket eval nab`: runs the streaming detector on the Numenta Anomaly Benchmark.

use super::print_evaluation;
use picket_evaluation::nab::{NabReport, evaluate};
use std::path::PathBuf;

/// Options of the NAB evaluation.
#[derive(Clone, Debug, clap::Args)]
pub struct NabOptions {
    /// The benchmark: a folder with `data` and `labels`, an archive of it, or a folder of archives.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// Scores the detector and prints the results.
///
/// # Errors
/// Returns an error if the data cannot be read.
pub async fn run(options: &NabOptions) -> anyhow::Result<()> {
    print_evaluation(
        options.json,
        &options.data,
        |set, progress| Ok(evaluate(set, progress)?),
        format_table,
    )
    .await
}

/// Formats the report as a text table.
fn format_table(report: &NabReport) -> String {
    let rows = [
        ("standard profile", format!("{:.1}", report.standard)),
        (
            "rewarding few false positives",
            format!("{:.1}", report.low_fp),
        ),
        ("rewarding few misses", format!("{:.1}", report.low_fn)),
        (
            "standard, threshold of the other half",
            format!("{:.1}", report.standard_split_half),
        ),
        (
            "windows hit",
            format!("{} of {}", report.windows_hit, report.windows),
        ),
        (
            "false positive rows",
            report.false_positive_rows.to_string(),
        ),
    ];
    rows.iter()
        .map(|(what, value)| format!("  {what:<40} {value}\n"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_complete_and_fits_terminal() {
        let report = NabReport {
            standard: 71.2,
            low_fp: 62.5,
            low_fn: 75.0,
            standard_split_half: 68.5,
            windows: 80,
            windows_hit: 66,
            false_positive_rows: 1_203,
        };
        let table = format_table(&report);
        assert!(table.lines().all(|line| line.len() <= 80), "{table}");
        for number in ["71.2", "62.5", "75.0", "68.5", "66 of 80", "1203"] {
            assert!(table.contains(number), "{number} is missing from {table}");
        }
    }
}
