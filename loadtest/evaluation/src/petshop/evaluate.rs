//! Ranks the root-cause candidates for each PetShop incident.

use super::read::{Incident, MetricsTable, Scenario, read_scenarios};
use crate::deviations::{IncidentWindowSize, MetricKind, MetricsPeriod, NormalRanges, Series};
use crate::root_cause::{CaseResult, RootCauseReport, rank_by_largest_z_score};
use crate::{Dataset, DatasetError, live_ranking};
use std::collections::{BTreeMap, BTreeSet};

/// The metric that raised the alarm: node, metric and statistic.
type AlarmMetric = (String, String, String);

fn metric_kind(metric: &str) -> MetricKind {
    match metric {
        "latency" => MetricKind::Latency,
        "availability" => MetricKind::Availability,
        "requests" => MetricKind::Traffic,
        _ => MetricKind::Other,
    }
}

/// Returns each node's series for the given metric and statistic, and its request counts.
fn select_series_for_metric(
    metrics: &MetricsTable,
    metric: &str,
    statistic: &str,
) -> MetricsPeriod {
    let wanted = metrics
        .columns
        .iter()
        .filter(|((_, m, s), _)| (m == metric && s == statistic) || m == "requests");
    let series = wanted.map(|((node, metric, _), readings)| Series {
        node: node.clone(),
        instance: String::new(),
        metric: metric.clone(),
        kind: metric_kind(metric),
        readings: readings.clone(),
    });
    MetricsPeriod {
        series: series.collect(),
        usable: Vec::new(),
    }
}

/// Splits the incident's rows into those before the alarm (at least one) and the rest.
fn steps_before_and_after_alarm(incident: &Incident) -> IncidentWindowSize {
    let rows = incident.metrics.times.len();
    let begun = incident
        .metrics
        .times
        .partition_point(|time| *time <= incident.at);
    let before = begun
        .saturating_sub(1)
        .clamp(1, rows.saturating_sub(1).max(1));
    IncidentWindowSize {
        before,
        during: rows.saturating_sub(before).max(1),
    }
}

fn rank_incident(
    scenario: &Scenario,
    incident: &Incident,
    learned: &mut BTreeMap<(IncidentWindowSize, AlarmMetric), NormalRanges>,
) -> CaseResult {
    let shape = steps_before_and_after_alarm(incident);
    let alarm = (
        incident.node.clone(),
        incident.metric.clone(),
        incident.statistic.clone(),
    );
    let normal = select_series_for_metric(&scenario.normal, &incident.metric, &incident.statistic);
    let normality = learned
        .entry((shape, alarm))
        .or_insert_with(|| NormalRanges::learn(&normal, shape));
    let window = select_series_for_metric(&incident.metrics, &incident.metric, &incident.statistic);
    let evidence = normality.measure_deviations(&window);
    // The z-score baseline needs the same series in the normal period and in the incident.
    let common: BTreeSet<_> = window.series.iter().map(|s| (&s.node, &s.metric)).collect();
    let usual: Vec<_> = normal
        .series
        .iter()
        .filter(|s| common.contains(&(&s.node, &s.metric)))
        .cloned()
        .collect();
    let known: BTreeSet<_> = usual
        .iter()
        .map(|s| (s.node.clone(), s.metric.clone()))
        .collect();
    let mut shown = window.clone();
    shown
        .series
        .retain(|s| known.contains(&(s.node.clone(), s.metric.clone())));
    let usual = MetricsPeriod {
        series: usual,
        usable: Vec::new(),
    };
    CaseResult {
        case: incident.name.clone(),
        part: incident.part.clone(),
        truth: incident.root_cause.clone(),
        by_live_ranking: live_ranking::rank_of_true_cause(
            &evidence,
            &scenario.graph,
            &incident.root_cause,
            |_| true,
        ),
        by_largest_z: rank_by_largest_z_score(&usual, &shown, shape.before, &incident.root_cause),
    }
}

/// Ranks every incident of the data set. `progress` gets the number of finished incidents and
/// their total.
///
/// The window of an incident is its whole file. The steps before the alarm show the level just
/// before, and the rest is the incident. The scenario's whole normal period defines what is normal.
///
/// # Errors
/// Returns an error if a file cannot be read or has the wrong format.
pub fn evaluate(
    set: &Dataset,
    mut progress: impl FnMut(usize, usize),
) -> Result<RootCauseReport, DatasetError> {
    let scenarios = read_scenarios(set)?;
    let total = scenarios.iter().map(|s| s.incidents.len()).sum();
    let mut placed = Vec::new();
    for scenario in &scenarios {
        let mut learned = BTreeMap::new();
        for incident in &scenario.incidents {
            placed.push(rank_incident(scenario, incident, &mut learned));
            progress(placed.len(), total);
        }
    }
    Ok(RootCauseReport::new(placed))
}
