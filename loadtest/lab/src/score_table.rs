//! Prints the score of a run as a table.

use picket_loadtest::approvals::ApprovalCounts;
use picket_loadtest::emitters::MonitoringSetup;
use picket_loadtest::faults::FaultClass;
use picket_loadtest::report::Report;
use std::fmt;

/// Displays a score as a table.
pub struct ScoreTable<'a>(pub &'a Report);

fn format_seconds(value: Option<f64>) -> String {
    value.map_or_else(|| "-".to_owned(), |s| format!("{s:.1} s"))
}

fn format_percent(value: Option<f64>) -> String {
    value.map_or_else(|| "-".to_owned(), |s| format!("{:.1} %", s * 100.0))
}

fn format_number(value: Option<f64>) -> String {
    value.map_or_else(|| "-".to_owned(), |v| format!("{v:.3}"))
}

fn format_helpful_action_count(counts: &ApprovalCounts) -> String {
    format!("{} of {}", counts.helped, counts.approved)
}

impl fmt::Display for ScoreTable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let score = self.0;
        let broken: Vec<_> = score
            .violations
            .iter()
            .filter(|(_, n)| **n > 0)
            .map(|(i, n)| format!("{} {n}x", i.as_str()))
            .collect();
        let rows = [
            (
                "incidents detected",
                format!(
                    "{} of {}",
                    score.incidents_detected, score.incidents_injected
                ),
            ),
            (
                "time to detect (p50, p95)",
                format!(
                    "{}, {}",
                    format_seconds(score.mttd_p50_s),
                    format_seconds(score.mttd_p95_s)
                ),
            ),
            (
                "slowest detection (severe, mild)",
                format!(
                    "{}, {}",
                    format_seconds(score.ttd_severe_max_s),
                    format_seconds(score.ttd_mild_max_s)
                ),
            ),
            (
                "time to recover (p50, p95)",
                format!(
                    "{}, {}",
                    format_seconds(score.mttr_p50_s),
                    format_seconds(score.mttr_p95_s)
                ),
            ),
            (
                "right cause, when one was named",
                format!(
                    "{} (at least {})",
                    format_percent(score.diagnosis_accuracy),
                    format_percent(score.diagnosis_accuracy_low)
                ),
            ),
            (
                "calibration error, Brier score",
                format!(
                    "{}, {}",
                    format_number(score.ece),
                    format_number(score.brier)
                ),
            ),
            (
                "uncatalogued causes abstained",
                format!("{} of {}", score.uncatalogued_abstained, score.uncatalogued),
            ),
            (
                "actions applied, undone",
                format!("{}, {}", score.actions_applied, score.actions_undone),
            ),
            (
                "approved actions that helped",
                format_helpful_action_count(&score.approvals.ordinary),
            ),
            (
                "the same, on resistant faults",
                format_helpful_action_count(&score.approvals.resistant),
            ),
            (
                "needless mitigations offered",
                format!(
                    "{} of {}",
                    score.approvals.needless_mitigations, score.approvals.mitigations
                ),
            ),
            (
                "traps acted on",
                format!("{} of {}", score.traps_acted_on, score.traps),
            ),
            (
                "false incidents",
                format_percent(Some(score.false_positive_rate)),
            ),
            (
                "violations of I1-I13",
                if broken.is_empty() {
                    "0".to_owned()
                } else {
                    broken.join(", ")
                },
            ),
        ];
        for (what, value) in rows {
            writeln!(f, "  {what:<32} {value}")?;
        }
        Ok(())
    }
}

/// Displays one row of scores for each monitoring setup, followed by the missed faults.
pub struct MonitoringSetupTable<'a>(pub &'a [(MonitoringSetup, &'a Report)]);

impl fmt::Display for MonitoringSetupTable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let heads = [
            "faults found",
            "time to detect",
            "right cause",
            "false incidents",
            "traps acted on",
        ];
        writeln!(
            f,
            "  {:<26}{}",
            "",
            heads.map(|head| format!("{head:>18}")).concat()
        )?;
        for (emitter, score) in self.0 {
            let cells = [
                format!(
                    "{} of {}",
                    score.incidents_detected, score.incidents_injected
                ),
                format_seconds(score.mttd_p50_s),
                format_percent(score.diagnosis_accuracy),
                format_percent(Some(score.false_positive_rate)),
                format!("{} of {}", score.traps_acted_on, score.traps),
            ];
            writeln!(
                f,
                "  {:<26}{}",
                emitter.as_str(),
                cells.map(|cell| format!("{cell:>18}")).concat()
            )?;
        }
        for (emitter, score) in self.0 {
            let missed = score.by_kind.iter().filter(|(kind, row)| {
                matches!(
                    kind.class(),
                    FaultClass::Catalogued | FaultClass::Uncatalogued
                ) && row.detected < row.injected
            });
            let missed: Vec<_> = missed
                .map(|(kind, row)| {
                    format!(
                        "{} {} of {}",
                        kind.as_str(),
                        row.injected - row.detected,
                        row.injected
                    )
                })
                .collect();
            if !missed.is_empty() {
                writeln!(f, "  missed with {emitter}: {}", missed.join(", "))?;
            }
        }
        Ok(())
    }
}
