//! The results of evaluating root-cause ranking.

use crate::deviations::MetricsPeriod;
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
    /// Rank of the true cause with the baseline method, which sorts nodes by their largest z-score.
    pub by_largest_z: Option<usize>,
    /// Rank of the true cause by the ranking that agents use, from 1; `None` if it is no suspect.
    pub by_live_ranking: Option<usize>,
}

/// The scores of a data set.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RootCauseReport {
    /// Number of cases.
    pub cases: usize,
    /// Top-1, top-3 and top-5 accuracy of the baseline that sorts nodes by their largest z-score.
    pub largest_z: [f64; 3],
    /// Top-1, top-3 and top-5 accuracy of the ranking that agents use.
    pub live_ranking: [f64; 3],
    /// The result of every case.
    pub placed: Vec<CaseResult>,
}

impl RootCauseReport {
    pub(crate) fn new(placed: Vec<CaseResult>) -> Self {
        let accuracies = |rank: fn(&CaseResult) -> Option<usize>| {
            [1, 3, 5].map(|top| {
                let within = placed.iter().filter_map(rank).filter(|at| *at <= top);
                within.count() as f64 / placed.len().max(1) as f64
            })
        };
        Self {
            cases: placed.len(),
            largest_z: accuracies(|case| case.by_largest_z),
            live_ranking: accuracies(|case| case.by_live_ranking),
            placed,
        }
    }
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
