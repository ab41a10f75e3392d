//! The results of evaluating root-cause ranking. They are those of [`crate::series_ranking`]
//! unless a field names another ranking.

use crate::series_ranking::{MetricsPeriod, SuspectRanking};
use serde::Serialize;
use std::collections::BTreeMap;

/// The ranking result for one labelled incident of a data set.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct CaseResult {
    /// The case's name in the data set.
    pub case: String,
    /// The part of the data set that it belongs to.
    pub part: String,
    /// The true root cause.
    pub truth: String,
    /// Rank of the true cause, from 1; `None` if it is not among the suspects.
    pub position: Option<usize>,
    /// True if the top-ranked node deviated enough to be named as the cause.
    pub named: bool,
    /// The top-ranked node.
    pub first: Option<String>,
    /// Why that node was ranked first.
    pub reasons: Vec<String>,
    /// Rank of the true cause with the baseline method, which sorts nodes by their largest z-score.
    pub by_largest_z: Option<usize>,
    /// Rank of the true cause by the ranking that agents use.
    pub by_live_ranking: Option<usize>,
}

/// The scores of one part of a data set.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct SubsetScore {
    /// Number of cases.
    pub cases: usize,
    /// Share of cases with the true cause first.
    pub top1: f64,
    /// Share with the true cause among the first three.
    pub top3: f64,
    /// Share with the true cause among the first five.
    pub top5: f64,
    /// Share of normal windows in which no cause is named; `None` if the part has no normal
    /// windows.
    pub specificity: Option<f64>,
}

/// The scores of a data set.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RootCauseReport {
    /// Share of cases with the true cause first, whether or not it was named; see `top1_named`.
    pub top1: f64,
    /// Share with the true cause among the first three.
    pub top3: f64,
    /// Share with the true cause among the first five.
    pub top5: f64,
    /// Number of cases.
    pub cases: usize,
    /// Share of normal windows in which no cause is named.
    pub specificity: f64,
    /// Number of normal windows.
    pub normal_windows: usize,
    /// Share of cases in which the true cause is first and was named.
    pub top1_named: f64,
    /// Top-1, top-3 and top-5 accuracy of the baseline that sorts nodes by their largest z-score.
    pub largest_z: [f64; 3],
    /// Top-1, top-3 and top-5 accuracy of the ranking that agents use.
    pub live_ranking: [f64; 3],
    /// The scores of each part of the data set.
    pub parts: BTreeMap<String, SubsetScore>,
    /// The result of every case.
    pub placed: Vec<CaseResult>,
}

/// For each part: the number of normal windows, and the number of those in which a cause was named.
pub(crate) type NormalWindowCounts = BTreeMap<String, (usize, usize)>;

fn share_of_cases(placed: &[&CaseResult], within: impl Fn(&CaseResult) -> bool) -> f64 {
    placed.iter().filter(|p| within(p)).count() as f64 / placed.len().max(1) as f64
}

fn score_subset(placed: &[&CaseResult], (windows, named): (usize, usize)) -> SubsetScore {
    let top = |k: usize| share_of_cases(placed, |p| p.position.is_some_and(|at| at <= k));
    let specificity = (windows > 0).then(|| 1.0 - named as f64 / windows as f64);
    SubsetScore {
        cases: placed.len(),
        top1: top(1),
        top3: top(3),
        top5: top(5),
        specificity,
    }
}

impl RootCauseReport {
    pub(crate) fn new(placed: Vec<CaseResult>, normal: &NormalWindowCounts) -> Self {
        let all: Vec<_> = placed.iter().collect();
        let total = normal.values().fold((0, 0), |sum, (windows, named)| {
            (sum.0 + windows, sum.1 + named)
        });
        let whole = score_subset(&all, total);
        let names: std::collections::BTreeSet<_> = placed
            .iter()
            .map(|p| &p.part)
            .chain(normal.keys())
            .cloned()
            .collect();
        let parts = names.into_iter().map(|name| {
            let its: Vec<_> = placed.iter().filter(|p| p.part == name).collect();
            let score = score_subset(&its, normal.get(&name).copied().unwrap_or_default());
            (name, score)
        });
        let live = |k: usize| share_of_cases(&all, |p| p.by_live_ranking.is_some_and(|at| at <= k));
        let largest = |k: usize| share_of_cases(&all, |p| p.by_largest_z.is_some_and(|at| at <= k));
        Self {
            top1: whole.top1,
            top3: whole.top3,
            top5: whole.top5,
            cases: placed.len(),
            specificity: whole.specificity.unwrap_or(f64::NAN),
            normal_windows: total.0,
            top1_named: share_of_cases(&all, |p| p.named && p.position == Some(1)),
            largest_z: [largest(1), largest(3), largest(5)],
            live_ranking: [live(1), live(3), live(5)],
            parts: parts.collect(),
            placed,
        }
    }
}

/// Returns the rank of a node, counting only nodes for which `may_be` returns true.
pub(crate) fn rank_of_node(
    ranking: &SuspectRanking,
    truth: &str,
    may_be: impl Fn(&str) -> bool,
) -> Option<usize> {
    let mut suspects = ranking.suspects.iter().filter(|s| may_be(&s.node));
    suspects.position(|s| s.node == truth).map(|at| at + 1)
}

/// A series counts as constant if its standard deviation is below this share of its mean.
const CONSTANT_SERIES_TOLERANCE: f64 = 1e-9;

/// Returns the rank of the true cause by the largest z-score of each node's series: |mean
/// in the incident - normal mean| / normal standard deviation. Published methods are
/// compared with this baseline.
pub(crate) fn rank_by_largest_z_score(
    normal: &MetricsPeriod,
    window: &MetricsPeriod,
    before: usize,
    truth: &str,
) -> Option<usize> {
    let mut largest: BTreeMap<&str, f64> = BTreeMap::new();
    for (usual, shown) in normal.series.iter().zip(&window.series) {
        let usable = usual
            .readings
            .iter()
            .enumerate()
            .filter(|(row, v)| v.is_finite() && normal.are_rows_usable(*row..row + 1));
        let usual: Vec<_> = usable.map(|(_, v)| *v).collect();
        let during: Vec<_> = shown
            .readings
            .iter()
            .skip(before)
            .copied()
            .filter(|v| v.is_finite())
            .collect();
        if usual.len() < 2 || during.is_empty() {
            continue;
        }
        let mean = usual.iter().sum::<f64>() / usual.len() as f64;
        let deviation = (usual.iter().map(|v| (v - mean).powi(2)).sum::<f64>()
            / (usual.len() - 1) as f64)
            .sqrt();
        let z = (during.iter().sum::<f64>() / during.len() as f64 - mean).abs() / deviation;
        // Skip constant series, whose standard deviation is only rounding.
        if deviation > mean.abs() * CONSTANT_SERIES_TOLERANCE {
            let known = largest.entry(&shown.node).or_default();
            *known = known.max(z);
        }
    }
    let its = largest.get(truth)?;
    Some(1 + largest.values().filter(|z| *z > its).count())
}
