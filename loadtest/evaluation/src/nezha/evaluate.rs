//! Ranks the root-cause candidates for each fault of one day of the Nezha data set, and checks that
//! no cause is reported for fault-free windows.

use super::read::{DayData, read_day};
use crate::root_cause::{
    CaseResult, NormalWindowCounts, RootCauseReport, rank_by_largest_z_score, rank_of_node,
};
use crate::series_ranking::{
    Alert, IncidentWindowSize, MetricKind, MetricsPeriod, NormalRanges, rank_suspects,
};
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
    let of_pods = |s: &&crate::series_ranking::Series| {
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

/// Ranks the services for every fault of a day and checks the fault-free windows for false alarms.
/// `progress` gets the number of finished steps and their total.
///
/// A case counts for top 1, 3 or 5 if the service with the injected fault ranks that high among the
/// services that have pods. The fault-free windows of each half of the day are checked against the
/// normal ranges learned from the other half.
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
    let total = day.faults.len() + 2;
    let normality = NormalRanges::learn(&day.period, STEPS_BEFORE_AND_DURING_FAULT);
    let alert = Alert {
        node: day.front.clone(),
        kind: None,
    };
    let is_service = |node: &str| day.services.iter().any(|s| s == node);
    let mut placed = Vec::new();
    let usual = baseline_metrics(&day.period, &day.services);
    for fault in &day.faults {
        let window = day.period.window(
            fault.row as i64 - STEPS_BEFORE_AND_DURING_FAULT.before as i64,
            STEPS_BEFORE_AND_DURING_FAULT.length(),
        );
        let evidence = normality.measure_deviations(&window);
        let ranking = rank_suspects(&evidence, &day.graph, &alert);
        let first = ranking.suspects.iter().find(|s| is_service(&s.node));
        let shown = baseline_metrics(&window, &day.services);
        placed.push(CaseResult {
            case: fault.what.clone(),
            part: day_name.to_owned(),
            truth: fault.service.clone(),
            position: rank_of_node(&ranking, &fault.service, is_service),
            named: ranking.stands_out,
            first: first.map(|s| s.node.clone()),
            reasons: first.map(|s| s.reasons.clone()).unwrap_or_default(),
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
        progress(placed.len(), total);
    }
    let rows = day.period.row_count();
    let mut count = (0, 0);
    for (done, half) in [0..rows / 2, rows / 2..rows].into_iter().enumerate() {
        let usable = day
            .period
            .usable
            .iter()
            .enumerate()
            .map(|(row, usable)| *usable && !half.contains(&row))
            .collect();
        let normality = NormalRanges::learn(
            &MetricsPeriod {
                usable,
                ..day.period.clone()
            },
            STEPS_BEFORE_AND_DURING_FAULT,
        );
        for from in
            half.start..(half.end + 1).saturating_sub(STEPS_BEFORE_AND_DURING_FAULT.length())
        {
            if !day
                .period
                .are_rows_usable(from..from + STEPS_BEFORE_AND_DURING_FAULT.length())
            {
                continue;
            }
            let evidence = normality.measure_deviations(
                &day.period
                    .window(from as i64, STEPS_BEFORE_AND_DURING_FAULT.length()),
            );
            count.0 += 1;
            count.1 += usize::from(rank_suspects(&evidence, &day.graph, &alert).stands_out);
        }
        progress(day.faults.len() + done + 1, total);
    }
    Ok(RootCauseReport::new(
        placed,
        &NormalWindowCounts::from([(day_name.to_owned(), count)]),
    ))
}
