//! `picket eval itbench`: runs the live diagnosis with nothing but the alerts of ITBench's
//! incidents.

use super::print_evaluation;
use picket_evaluation::itbench::{ItBenchReport, ScenarioOutcome, evaluate};
use std::fmt::Write as _;
use std::path::PathBuf;

/// Options of the ITBench evaluation.
#[derive(Clone, Debug, clap::Args)]
pub struct ItBenchOptions {
    /// The data set: a folder with `groundtruth` and `scenarios`, an archive of it, or a folder of
    /// archives.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

/// Diagnoses every scenario and prints the results.
///
/// # Errors
/// Returns an error if the data cannot be read or the diagnosis fails.
pub async fn run(options: &ItBenchOptions) -> anyhow::Result<()> {
    print_evaluation(
        options.json,
        &options.data,
        |set, progress| Ok(evaluate(set, progress)?),
        format_table,
    )
    .await
}

/// Formats the report as text: the score, the ignored alerts, and every case whose cause is not
/// ranked first.
fn format_table(report: &ItBenchReport) -> String {
    let percent = |share: f64| format!("{:.1} %", share * 100.0);
    let rows = [
        ("scenarios", report.scenarios.to_string()),
        ("cases: the cause is a service", report.cases.to_string()),
        ("other cause, not ranked", report.not_rankable.to_string()),
        ("no alert on a service", report.no_alerts.to_string()),
        ("no ground truth", report.no_truth.to_string()),
        (
            "true cause in top 1, 3",
            format!("{}, {}", percent(report.top1), percent(report.top3)),
        ),
        ("top 1 by chance", percent(report.top1_by_chance)),
        (
            "causes named, wrong",
            format!("{}, {}", report.named, report.named_wrong),
        ),
        ("abstained", report.abstained.to_string()),
        (
            "actions proposed, wrong",
            format!("{}, {}", report.acts_proposed, report.acts_wrong),
        ),
        ("alerts", report.alerts.to_string()),
        (
            "alerts skipped: unknown symptom",
            report.alerts_unknown.to_string(),
        ),
        (
            "alerts skipped: no service",
            report.alerts_unplaced.to_string(),
        ),
    ];
    let mut text: String = rows
        .iter()
        .map(|(what, value)| format!("  {what:<32} {value}\n"))
        .collect();
    let mut line = |what: String| {
        let fitting: String = what.chars().take(76).collect();
        let _ = writeln!(text, "  {fitting}");
    };
    for (id, count) in &report.unknown {
        line(format!("no symptom: {id} ({count})"));
    }
    for one in report
        .judged
        .iter()
        .filter(|one| one.outcome == ScenarioOutcome::Case && one.position != Some(1))
    {
        let place = one.position.map_or_else(
            || "not among the suspects".to_owned(),
            |at| format!("rank {at} of {}", one.ranked),
        );
        let first = one.first.as_deref().unwrap_or("none");
        line(format!(
            "{}: {} at {place}; first {first}",
            one.scenario,
            one.right.join(" or ")
        ));
    }
    for one in report.judged.iter().filter(|one| one.act_wrong) {
        line(format!(
            "{}: wrong action: {}",
            one.scenario,
            one.act.as_deref().unwrap_or_default()
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_evaluation::itbench::ScenarioResult;

    #[test]
    fn table_is_complete_and_fits_terminal() {
        let missed = ScenarioResult {
            scenario: "41".to_owned(),
            outcome: ScenarioOutcome::Case,
            right: vec!["cart".to_owned(), "c".repeat(200)],
            position: Some(3),
            ranked: 6,
            first: Some("ad".to_owned()),
            act: Some("rollout_restart ad".to_owned()),
            act_wrong: true,
            ..ScenarioResult::default()
        };
        let report = ItBenchReport {
            scenarios: 134,
            cases: 110,
            not_rankable: 21,
            no_alerts: 1,
            no_truth: 2,
            top1: 0.705,
            top3: 0.912,
            top1_by_chance: 0.198,
            named: 9,
            named_wrong: 5,
            abstained: 122,
            acts_proposed: 7,
            acts_wrong: 6,
            alerts: 1_212,
            alerts_unknown: 19,
            alerts_unplaced: 14,
            unknown: [("NoRequestsOpened".to_owned(), 3)].into(),
            judged: vec![missed],
        };
        let table = format_table(&report);
        assert!(table.lines().all(|line| line.len() <= 80), "{table}");
        for part in [
            "134",
            "110",
            "21",
            "70.5 %, 91.2 %",
            "19.8 %",
            "9, 5",
            "122",
            "7, 6",
            "1212",
            "19",
            "14",
            "NoRequestsOpened (3)",
        ] {
            assert!(table.contains(part), "{part} is missing from {table}");
        }
        assert!(
            table.contains("41: cart or c")
                && table.contains("41: wrong action: rollout_restart ad"),
            "{table}"
        );
    }
}
