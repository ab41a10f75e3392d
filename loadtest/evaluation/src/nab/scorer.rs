//! The benchmark's scoring, from section II of its paper and its published data. It assigns a value
//! to a detection in each row and finds the threshold with the highest total.

use super::corpus::{LabelledCorpus, LabelledSeries};
use super::cost::CostProfile;
use std::collections::BTreeMap;

/// Steepness of the scoring function.
const SIGMOID_STEEPNESS: f64 = 5.0;
/// A false positive has the full cost once it is this many window widths after the previous
/// labelled window.
const FALSE_POSITIVE_FULL_COST_DISTANCE: f64 = 3.0;

/// NAB's scaled sigmoid, which weights a detection by its position relative to a labelled window:
/// 0.98661 at -1 (window start), 0 at 0 (window end), and -1 long after the window.
fn scaled_sigmoid(position: f64) -> f64 {
    if position >= FALSE_POSITIVE_FULL_COST_DISTANCE {
        -1.0
    } else {
        2.0 / (1.0 + (SIGMOID_STEEPNESS * position).exp()) - 1.0
    }
}

/// A row of a time series, with the detector's score and the value of a detection there.
#[derive(Copy, Clone, Debug)]
struct ScoredRow {
    score: f64,
    /// The reward for a detection in this row. Inside an anomaly window it is 0 to 1, and earlier
    /// rows get more. Outside it is -1 to 0.
    weight: f64,
    /// Series and window that the row belongs to.
    window: Option<(usize, usize)>,
}

/// The benchmark result for one detection threshold.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct ThresholdResult {
    /// The raw score: the value of the detections minus the costs of misses and false positives.
    pub raw: f64,
    /// Number of detected windows.
    pub windows_hit: usize,
    /// Number of rows reported outside the windows.
    pub false_positive_rows: usize,
}

/// The detection threshold with the highest raw score, and its result.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct BestThreshold {
    /// Rows with at least this score are reported; infinite if it is best to report none.
    pub threshold: f64,
    pub tally: ThresholdResult,
}

/// A data set with a detector's score for each row.
#[derive(Clone, Debug)]
pub struct ScoredCorpus {
    series: Vec<(usize, Vec<ScoredRow>)>,
}

impl ScoredCorpus {
    /// Combines a data set with a detector's scores: one vector per series in the order of the data
    /// set, one score per row. Missing scores count as 0.
    #[must_use]
    pub fn new(corpus: &LabelledCorpus, scores: &[Vec<f64>]) -> Self {
        let empty = Vec::new();
        let of = |i: usize| scores.get(i).unwrap_or(&empty);
        Self {
            series: corpus
                .series
                .iter()
                .enumerate()
                .map(|(i, s)| (s.windows.len(), weigh_rows(i, s, of(i))))
                .collect(),
        }
    }

    /// Returns the number of labelled windows.
    #[must_use]
    pub fn window_count(&self) -> usize {
        self.series.iter().map(|(windows, _)| windows).sum()
    }

    /// Returns only the series for whose index `pick` returns true.
    #[must_use]
    pub fn filter_series(&self, pick: impl Fn(usize) -> bool) -> Self {
        let picked = self.series.iter().enumerate().filter(|(i, _)| pick(*i));
        Self {
            series: picked.map(|(_, one)| one.clone()).collect(),
        }
    }

    /// Computes the result for one threshold.
    #[must_use]
    pub fn result_at_threshold(&self, threshold: f64, cost: CostProfile) -> ThresholdResult {
        let mut count = ScoreAccumulator::new(self.window_count(), cost);
        self.series
            .iter()
            .flat_map(|(_, rows)| rows)
            .filter(|row| row.score >= threshold)
            .for_each(|row| count.add_detection(row));
        count.result()
    }

    /// Tries every score as the threshold and returns the best; of equally good ones, the highest.
    #[must_use]
    pub fn find_best_threshold(&self, cost: CostProfile) -> BestThreshold {
        let mut rows: Vec<&ScoredRow> = self.series.iter().flat_map(|(_, rows)| rows).collect();
        rows.sort_by(|a, b| b.score.total_cmp(&a.score));
        let mut count = ScoreAccumulator::new(self.window_count(), cost);
        let mut best = BestThreshold {
            threshold: f64::INFINITY,
            tally: count.result(),
        };
        for called in rows.chunk_by(|a, b| a.score == b.score) {
            called.iter().for_each(|row| count.add_detection(row));
            if count.raw > best.tally.raw {
                best = BestThreshold {
                    threshold: called[0].score,
                    tally: count.result(),
                };
            }
        }
        best
    }

    /// Returns the normalised score with two-fold cross-validation of the threshold. The series are
    /// assigned to the folds alternately, so that both folds contain all categories.
    #[must_use]
    pub fn cross_validated_score(&self, cost: CostProfile) -> f64 {
        let (even, odd) = (
            self.filter_series(|i| i % 2 == 0),
            self.filter_series(|i| i % 2 == 1),
        );
        let raw = even
            .result_at_threshold(odd.find_best_threshold(cost).threshold, cost)
            .raw
            + odd
                .result_at_threshold(even.find_best_threshold(cost).threshold, cost)
                .raw;
        cost.normalise_score(raw, self.window_count())
    }
}

/// Adds up the benchmark score as detections are added.
struct ScoreAccumulator {
    cost: CostProfile,
    windows: BTreeMap<(usize, usize), f64>,
    raw: f64,
    false_positive_rows: usize,
}

impl ScoreAccumulator {
    fn new(windows: usize, cost: CostProfile) -> Self {
        Self {
            cost,
            windows: BTreeMap::new(),
            raw: -cost.miss * windows as f64,
            false_positive_rows: 0,
        }
    }

    fn add_detection(&mut self, row: &ScoredRow) {
        let Some(window) = row.window else {
            self.false_positive_rows += 1;
            self.raw += self.cost.false_positive * row.weight;
            return;
        };
        // In a window only the earliest detection counts, which is the one with the highest value.
        let before = self.windows.insert(window, row.weight);
        match before {
            None => self.raw += self.cost.miss + row.weight,
            Some(before) if before < row.weight => self.raw += row.weight - before,
            Some(before) => {
                self.windows.insert(window, before);
            }
        }
    }

    fn result(&self) -> ThresholdResult {
        ThresholdResult {
            raw: self.raw,
            windows_hit: self.windows.len(),
            false_positive_rows: self.false_positive_rows,
        }
    }
}

fn weigh_rows(place: usize, series: &LabelledSeries, scores: &[f64]) -> Vec<ScoredRow> {
    let mut scored = Vec::new();
    let mut next = 0;
    for i in 0..series.rows.len() {
        while series.windows.get(next).is_some_and(|w| w.last < i) {
            next += 1;
        }
        let inside = series.windows.get(next).filter(|w| w.first <= i);
        let behind = next.checked_sub(1).map(|w| series.windows[w]);
        let (weight, window) = match (inside, behind) {
            (Some(w), _) => (
                scaled_sigmoid(-((w.last - i + 1) as f64) / w.row_count() as f64)
                    / scaled_sigmoid(-1.0),
                Some((place, next)),
            ),
            // The distance is measured in window widths from the window's last row. A window with a
            // single row has no width.
            (None, Some(w)) if w.row_count() > 1 => (
                scaled_sigmoid((i - w.last) as f64 / (w.row_count() - 1) as f64),
                None,
            ),
            (None, _) => (-1.0, None),
        };
        if i >= series.unscored_row_count() {
            scored.push(ScoredRow {
                score: scores.get(i).copied().unwrap_or(0.0),
                weight,
                window,
            });
        }
    }
    scored
}

#[cfg(test)]
mod tests;
