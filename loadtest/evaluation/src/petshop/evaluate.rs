//! Ranks the root-cause candidates for each PetShop incident, and checks that no cause is reported
//! for fault-free windows.

use super::read::{Incident, MetricsTable, Scenario, read_scenarios};
use crate::root_cause::{
    CaseResult, NormalWindowCounts, RootCauseReport, rank_by_largest_z_score, rank_of_node,
};
use crate::series_ranking::{
    Alert, IncidentWindowSize, MetricKind, MetricsPeriod, NormalRanges, Series, rank_suspects,
};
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
    let alert = Alert {
        node: incident.node.clone(),
        kind: Some(metric_kind(&incident.metric)),
    };
    let evidence = normality.measure_deviations(&window);
    let ranking = rank_suspects(&evidence, &scenario.graph, &alert);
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
        position: rank_of_node(&ranking, &incident.root_cause, |_| true),
        named: ranking.stands_out,
        first: ranking.suspects.first().map(|s| s.node.clone()),
        reasons: ranking
            .suspects
            .first()
            .map(|s| s.reasons.clone())
            .unwrap_or_default(),
        by_live_ranking: live_ranking::rank_of_true_cause(
            &evidence,
            &scenario.graph,
            &incident.root_cause,
            |_| true,
        ),
        by_largest_z: rank_by_largest_z_score(&usual, &shown, shape.before, &incident.root_cause),
    }
}

/// Evaluates every window of the normal period for every alarm metric of the incidents. The windows
/// have the shape that most incidents have. What is normal is learned from the other half of the
/// period, so that no window is compared with itself.
fn evaluate_normal_windows(scenario: &Scenario, count: &mut (usize, usize)) {
    let mut shapes: BTreeMap<IncidentWindowSize, usize> = BTreeMap::new();
    scenario
        .incidents
        .iter()
        .for_each(|i| *shapes.entry(steps_before_and_after_alarm(i)).or_default() += 1);
    let Some((shape, _)) = shapes.into_iter().max_by_key(|(_, count)| *count) else {
        return;
    };
    let alarms: BTreeSet<AlarmMetric> = scenario
        .incidents
        .iter()
        .map(|i| (i.node.clone(), i.metric.clone(), i.statistic.clone()))
        .collect();
    let rows = scenario.normal.times.len();
    for (node, metric, statistic) in alarms {
        let whole = select_series_for_metric(&scenario.normal, &metric, &statistic);
        let alert = Alert {
            node,
            kind: Some(metric_kind(&metric)),
        };
        for half in [0..rows / 2, rows / 2..rows] {
            let other = MetricsPeriod {
                usable: (0..rows).map(|row| !half.contains(&row)).collect(),
                ..whole.clone()
            };
            let normality = NormalRanges::learn(&other, shape);
            for from in half.start..(half.end + 1).saturating_sub(shape.length()) {
                let evidence =
                    normality.measure_deviations(&whole.window(from as i64, shape.length()));
                count.0 += 1;
                count.1 +=
                    usize::from(rank_suspects(&evidence, &scenario.graph, &alert).stands_out);
            }
        }
    }
}

/// Ranks every incident of the data set and evaluates its normal windows. `progress` gets the
/// number of finished steps and their total.
///
/// The window of an incident is its whole file. The steps before the alarm show the level just
/// before, and the rest is the incident. The scenario's whole normal period defines what is normal.
/// Specificity is the share of normal windows in which no cause is named. A window begins at every
/// step of the normal period; each is evaluated for every alarm metric (node, metric, statistic) of
/// the scenario's incidents, and compared with the other half of the period.
///
/// # Errors
/// Returns an error if a file cannot be read or has the wrong format.
pub fn evaluate(
    set: &Dataset,
    mut progress: impl FnMut(usize, usize),
) -> Result<RootCauseReport, DatasetError> {
    let scenarios = read_scenarios(set)?;
    let total = scenarios.iter().map(|s| s.incidents.len() + 1).sum();
    let (mut placed, mut normal, mut done) = (Vec::new(), NormalWindowCounts::new(), 0);
    for scenario in &scenarios {
        let mut learned = BTreeMap::new();
        for incident in &scenario.incidents {
            placed.push(rank_incident(scenario, incident, &mut learned));
            done += 1;
            progress(done, total);
        }
        evaluate_normal_windows(scenario, normal.entry(scenario.name.clone()).or_default());
        done += 1;
        progress(done, total);
    }
    Ok(RootCauseReport::new(placed, &normal))
}
