//! The expected values were computed by hand with the formulas of the benchmark's paper.

use super::*;
use crate::nab::corpus::AnomalyWindow;
use picket_core::time::Timestamp;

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
    ScoredCorpus::new(
        &LabelledCorpus {
            series: vec![labelled_series(rows, windows)],
        },
        &[scores],
    )
}

fn assert_close(a: f64, b: f64) {
    assert!((a - b).abs() < 1e-4, "{a} is not {b}");
}

#[test]
fn scores_range_from_0_to_100() {
    for cost in [
        CostProfile::STANDARD,
        CostProfile::LOW_FP,
        CostProfile::LOW_FN,
    ] {
        let none = scored_corpus(100, &[(40, 49), (80, 89)], &[]).result_at_threshold(0.5, cost);
        assert_close(cost.normalise_score(none.raw, 2), 0.0);
        let all = scored_corpus(100, &[(40, 49), (80, 89)], &[(40, 1.0), (80, 1.0)])
            .result_at_threshold(0.5, cost);
        assert_close(cost.normalise_score(all.raw, 2), 100.0);
        assert_eq!((all.windows_hit, all.false_positive_rows), (2, 0));
    }
}

#[test]
fn earliest_detection_in_window_counts() {
    // Row 45 of 40..=49 is at -(49 - 45 + 1) / 10 = -0.5, which is worth (2 / (1 + e^-2.5) - 1) /
    // 0.98661 = 0.85981; row 49 is at -0.1, worth 0.24824.
    assert_close(
        scored_corpus(100, &[(40, 49)], &[(45, 1.0)])
            .result_at_threshold(0.5, CostProfile::STANDARD)
            .raw,
        0.859_81,
    );
    assert_close(
        scored_corpus(100, &[(40, 49)], &[(49, 1.0)])
            .result_at_threshold(0.5, CostProfile::STANDARD)
            .raw,
        0.248_24,
    );
    assert_close(
        scored_corpus(100, &[(40, 49)], &[(45, 0.6), (46, 0.9), (49, 1.0)])
            .result_at_threshold(0.5, CostProfile::STANDARD)
            .raw,
        0.859_81,
    );
}

#[test]
fn false_positive_cost_grows_with_distance() {
    // Before the first window: full cost. Row 52: (52 - 49) / 9 widths behind, 2 / (1 + e^(5/3)) -
    // 1 = -0.68226. Row 90: more than 3 widths behind.
    for (row, weight) in [(30, -1.0), (52, -0.682_26), (90, -1.0)] {
        let tally = scored_corpus(100, &[(40, 49)], &[(row, 1.0)])
            .result_at_threshold(0.5, CostProfile::STANDARD);
        assert_close(tally.raw, -1.0 + 0.11 * weight);
        assert_eq!(tally.false_positive_rows, 1);
    }
    assert_close(
        scored_corpus(100, &[(40, 49)], &[(30, 1.0)])
            .result_at_threshold(0.5, CostProfile::LOW_FN)
            .raw,
        -2.0 - 0.11,
    );
    assert_close(
        scored_corpus(100, &[(40, 49)], &[(30, 1.0)])
            .result_at_threshold(0.5, CostProfile::LOW_FP)
            .raw,
        -1.0 - 0.22,
    );
}

#[test]
fn ignores_detections_in_warm_up_rows() {
    let tally = scored_corpus(100, &[(40, 49)], &[(14, 1.0), (15, 1.0)])
        .result_at_threshold(0.5, CostProfile::STANDARD);
    assert_eq!(
        tally.false_positive_rows, 1,
        "detections in the first 15 of 100 rows should not be scored"
    );
    assert_eq!(labelled_series(20_000, &[]).unscored_row_count(), 750);
}

#[test]
fn finds_best_threshold() {
    let corpus = scored_corpus(
        200,
        &[(100, 119)],
        &[(30, 0.9), (100, 0.8), (50, 0.7), (60, 0.7)],
    );
    let best = corpus.find_best_threshold(CostProfile::STANDARD);
    assert!(best.threshold == 0.8);
    assert_close(best.tally.raw, 1.0 - 0.11);
    for threshold in [0.9, 0.8, 0.7, 0.1] {
        assert!(
            corpus
                .result_at_threshold(threshold, CostProfile::STANDARD)
                .raw
                <= best.tally.raw
        );
    }
    let hopeless =
        scored_corpus(200, &[(100, 119)], &[(30, 0.9)]).find_best_threshold(CostProfile::STANDARD);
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
    assert_close(alike.cross_validated_score(CostProfile::STANDARD), 100.0);
    // The threshold 0.8 reports nothing in the second series; 0.5 also reports the
    // false row of the first.
    let apart = ScoredCorpus::new(&corpus, &[one(0.8), one(0.5)]);
    assert_close(
        apart.cross_validated_score(CostProfile::STANDARD),
        CostProfile::STANDARD.normalise_score(-1.0 + 1.0 - 0.11, 2),
    );
}
