//! Runs Picket's streaming detector on the benchmark.

use super::corpus::{LabelledCorpus, LabelledSeries};
use super::cost::CostProfile;
use super::scorer::ScoredCorpus;
use crate::{Dataset, DatasetError};
use picket_detection::{StreamDetector, StreamProfile};
use serde::Serialize;

/// The scores of one detector on one data set. They are normalised: 0 for reporting
/// nothing, 100 for perfect.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct NabReport {
    /// Score with the standard profile and the threshold that is best for this data set,
    /// as in published scores.
    pub standard: f64,
    /// Score with the profile that rewards few false positives.
    pub low_fp: f64,
    /// Score with the profile that rewards few misses.
    pub low_fn: f64,
    /// Score with the standard profile, where each half of the series is scored with the threshold
    /// that is best for the other half.
    pub standard_split_half: f64,
    /// Number of labelled windows.
    pub windows: usize,
    /// Number of anomaly windows that are detected at the best threshold for the standard profile.
    pub windows_hit: usize,
    /// Number of false positives at the best threshold for the standard profile, counted in rows.
    pub false_positive_rows: usize,
}

/// Scores every row of a series with the detector that is also used for live telemetry. Each score
/// depends only on the rows up to it.
#[must_use]
pub fn score_series(series: &LabelledSeries, profile: &StreamProfile) -> Vec<f64> {
    let mut detector = StreamDetector::new(profile);
    series
        .rows
        .iter()
        .map(|(at, value)| detector.observe(*at, *value).score)
        .collect()
}

/// Computes the report from a detector's scores.
#[must_use]
pub fn build_report(scored: &ScoredCorpus) -> NabReport {
    let windows = scored.window_count();
    let best = |cost: CostProfile| {
        cost.normalise_score(scored.find_best_threshold(cost).tally.raw, windows)
    };
    let standard = scored.find_best_threshold(CostProfile::STANDARD).tally;
    NabReport {
        standard: best(CostProfile::STANDARD),
        low_fp: best(CostProfile::LOW_FP),
        low_fn: best(CostProfile::LOW_FN),
        standard_split_half: scored.cross_validated_score(CostProfile::STANDARD),
        windows,
        windows_hit: standard.windows_hit,
        false_positive_rows: standard.false_positive_rows,
    }
}

/// Runs the detector with its default profile on a data set. `progress` gets the number of
/// finished series and their total.
///
/// # Errors
/// Returns an error if the data set cannot be read.
pub fn evaluate(set: &Dataset, progress: impl Fn(usize, usize)) -> Result<NabReport, DatasetError> {
    let corpus = LabelledCorpus::read(set)?;
    let profile = StreamProfile::default();
    let mut scores = Vec::with_capacity(corpus.series.len());
    for series in &corpus.series {
        scores.push(score_series(series, &profile));
        progress(scores.len(), corpus.series.len());
    }
    Ok(build_report(&ScoredCorpus::new(&corpus, &scores)))
}
