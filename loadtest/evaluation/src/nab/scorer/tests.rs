//! The expected values were computed by hand with the formulas of the benchmark's paper.

use super::*;
use crate::nab::corpus::AnomalyWindow;
use picket_core::time::Timestamp;

const STANDARD: CostProfile = CostProfile::STANDARD;

fn labelled_series(rows: usize, windows: &[(usize, usize)]) -> LabelledSeries {
    LabelledSeries {
        name: "a/x.csv".to_owned(),
        rows: (0..rows)
            .map(|i| (Timestamp(i as i64 * 300_000), 0.0))
            .collect(),
        windows: windows
            .iter()
            .map(|(first, last)| AnomalyWindow {
                first: *first,
                last: *last,
            })
            .collect(),
    }
}

fn scored_corpus(rows: usize, windows: &[(usize, usize)], calls: &[(usize, f64)]) -> ScoredCorpus {
    let mut scores = vec![0.0; rows];
    calls.iter().for_each(|(row, score)| scores[*row] = *score);
    let series = vec![labelled_series(rows, windows)];
    ScoredCorpus::new(&LabelledCorpus { series }, &[scores])
}

#[track_caller]
fn assert_close(a: f64, b: f64) {
    assert!((a - b).abs() < 1e-4, "{a} is not {b}");
}

#[test]
fn scores_range_from_0_to_100() {
    for cost in [STANDARD, CostProfile::LOW_FP, CostProfile::LOW_FN] {
        let none = scored_corpus(100, &[(40, 49), (80, 89)], &[]).result_at_threshold(0.5, cost);
        assert_close(cost.normalise_score(none.raw, 2), 0.0);
        let all = scored_corpus(100, &[(40, 49), (80, 89)], &[(40, 1.0), (80, 1.0)])
            .result_at_threshold(0.5, cost);
        assert_close(cost.normalise_score(all.raw, 2), 100.0);
        assert_eq!((all.windows_hit, all.false_positive_rows), (2, 0));
    }
}

#[test]
fn earliest_detection_in_window_counts_and_false_ones_cost_more_with_distance() {
    for (calls, cost, raw, false_rows) in [
        // Row 45 of 40..=49 is at -(49 - 45 + 1) / 10 = -0.5, which is worth
        // (2 / (1 + e^-2.5) - 1) / 0.98661 = 0.85981; row 49 is at -0.1, worth 0.24824.
        (&[(45, 1.0)][..], STANDARD, 0.859_81, 0),
        (&[(49, 1.0)], STANDARD, 0.248_24, 0),
        (&[(45, 0.6), (46, 0.9), (49, 1.0)], STANDARD, 0.859_81, 0),
        // Before the first window: full cost. Row 52: (52 - 49) / 9 widths behind,
        // 2 / (1 + e^(5/3)) - 1 = -0.68226. Row 90: more than 3 widths behind.
        (&[(30, 1.0)], STANDARD, -1.0 - 0.11, 1),
        (&[(52, 1.0)], STANDARD, -1.0 - 0.11 * 0.682_26, 1),
        (&[(90, 1.0)], STANDARD, -1.0 - 0.11, 1),
        (&[(30, 1.0)], CostProfile::LOW_FN, -2.0 - 0.11, 1),
        (&[(30, 1.0)], CostProfile::LOW_FP, -1.0 - 0.22, 1),
        // The first 15 of 100 rows are not scored.
        (&[(14, 1.0), (15, 1.0)], STANDARD, -1.0 - 0.11, 1),
    ] {
        let tally = scored_corpus(100, &[(40, 49)], calls).result_at_threshold(0.5, cost);
        assert!((tally.raw - raw).abs() < 1e-4, "{calls:?}: {}", tally.raw);
        assert_eq!(tally.false_positive_rows, false_rows, "{calls:?}");
    }
}

#[test]
fn warm_up_has_at_most_750_rows() {
    assert_eq!(labelled_series(20_000, &[]).unscored_row_count(), 750);
}

#[test]
fn finds_best_threshold() {
    let corpus = scored_corpus(
        200,
        &[(100, 119)],
        &[(30, 0.9), (100, 0.8), (50, 0.7), (60, 0.7)],
    );
    let best = corpus.find_best_threshold(STANDARD);
    assert!(best.threshold == 0.8);
    assert_close(best.tally.raw, 1.0 - 0.11);
    for threshold in [0.9, 0.8, 0.7, 0.1] {
        assert!(corpus.result_at_threshold(threshold, STANDARD).raw <= best.tally.raw);
    }
    let hopeless = scored_corpus(200, &[(100, 119)], &[(30, 0.9)]).find_best_threshold(STANDARD);
    assert!(hopeless.threshold.is_infinite() && hopeless.tally.raw == -1.0);
}

#[test]
fn cross_validation_uses_threshold_of_other_fold() {
    let one = |score| {
        let mut scores = vec![0.0; 200];
        scores[100] = score;
        scores[30] = score - 0.1;
        scores
    };
    let corpus = LabelledCorpus {
        series: vec![
            labelled_series(200, &[(100, 119)]),
            labelled_series(200, &[(100, 119)]),
        ],
    };
    // If both halves have the same scores, the result is perfect.
    let alike = ScoredCorpus::new(&corpus, &[one(0.8), one(0.8)]);
    assert_close(alike.cross_validated_score(STANDARD), 100.0);
    // The threshold 0.8 reports nothing in the second series; 0.5 also reports the
    // false row of the first.
    let apart = ScoredCorpus::new(&corpus, &[one(0.8), one(0.5)]);
    assert_close(
        apart.cross_validated_score(STANDARD),
        STANDARD.normalise_score(-1.0 + 1.0 - 0.11, 2),
    );
}
