//! Ranks the root-cause candidates for each fault of one day of the Nezha data set.

use super::read::{DayData, read_day};
use crate::deviations::{IncidentWindowSize, MetricKind, MetricsPeriod, NormalRanges, Series};
use crate::root_cause::{CaseResult, RootCauseReport, rank_by_largest_z_score};
use crate::{Dataset, DatasetError, live_ranking};

/// The evaluated window, in one-minute steps: five before the fault as a baseline, and the three
/// that a fault lasts.
const STEPS_BEFORE_AND_DURING_FAULT: IncidentWindowSize = IncidentWindowSize {
    before: 5,
    during: 3,
};
/// Rows before and after a fault injection that are excluded from the normal period. The rows after
/// it cover the fault and five steps of recovery.
const ROWS_EXCLUDED_BEFORE_FAULT: usize = 1;
const ROWS_EXCLUDED_AFTER_FAULT: usize = 8;

fn fault_free_row_mask(day: &DayData) -> Vec<bool> {
    let disturbed = |row: usize| {
        day.faults.iter().any(|f| {
            (f.row.saturating_sub(ROWS_EXCLUDED_BEFORE_FAULT)..f.row + ROWS_EXCLUDED_AFTER_FAULT)
                .contains(&row)
        })
    };
    (0..day.period.row_count())
        .map(|row| !disturbed(row))
        .collect()
}

/// Returns the eight pod metrics that the largest-z-score baseline uses.
fn baseline_metrics(period: &MetricsPeriod, services: &[String]) -> MetricsPeriod {
    let drop = ["PodServerLatencyP95(s)", "PodServerLatencyP99(s)"];
    let of_pods = |s: &&Series| {
        services.contains(&s.node)
            && s.kind != MetricKind::Network
            && !drop.contains(&s.metric.as_str())
            && s.instance.starts_with(&s.node)
    };
    MetricsPeriod {
        series: period.series.iter().filter(of_pods).cloned().collect(),
        usable: period.usable.clone(),
    }
}

/// Ranks the services for every fault of a day. `progress` gets the number of finished faults and
/// their total.
///
/// A case counts for top 1, 3 or 5 if the service with the injected fault ranks that high among the
/// services that have pods.
///
/// # Errors
/// Returns an error if a file cannot be read or has the wrong format, or if the
/// data set has no such day.
pub fn evaluate(
    set: &Dataset,
    day: &str,
    mut progress: impl FnMut(usize, usize),
) -> Result<RootCauseReport, DatasetError> {
    let mut read = read_day(set, day)?;
    read.period.usable = fault_free_row_mask(&read);
    let day_name = day;
    let day = &read;
    let normality = NormalRanges::learn(&day.period, STEPS_BEFORE_AND_DURING_FAULT);
    let is_service = |node: &str| day.services.iter().any(|s| s == node);
    let mut placed = Vec::new();
    let usual = baseline_metrics(&day.period, &day.services);
    for fault in &day.faults {
        let window = day.period.window(
            fault.row as i64 - STEPS_BEFORE_AND_DURING_FAULT.before as i64,
            STEPS_BEFORE_AND_DURING_FAULT.length(),
        );
        let evidence = normality.measure_deviations(&window);
        let shown = baseline_metrics(&window, &day.services);
        placed.push(CaseResult {
            case: fault.what.clone(),
            part: day_name.to_owned(),
            truth: fault.service.clone(),
            by_live_ranking: live_ranking::rank_of_true_cause(
                &evidence,
                &day.graph,
                &fault.service,
                is_service,
            ),
            by_largest_z: rank_by_largest_z_score(
                &usual,
                &shown,
                STEPS_BEFORE_AND_DURING_FAULT.before,
                &fault.service,
            ),
        });
        progress(placed.len(), day.faults.len());
    }
    Ok(RootCauseReport::new(placed))
}
