//! Runs the Numenta Anomaly Benchmark on its data set in the folder that `PICKET_DATA` names.
//!
//! The tests are ignored without `PICKET_DATA`, and fail if it is set and the data is missing.

use crate::dataset_path;
use flate2::read::GzDecoder;
use picket_detection::StreamProfile;
use picket_evaluation::Dataset;
use picket_evaluation::nab::{
    CostProfile, LabelledCorpus, NabReport, ScoredCorpus, build_report, evaluate, score_series,
};
use std::io::Read as _;

fn open_dataset() -> Dataset {
    Dataset::open(&dataset_path("nab")).unwrap()
}

/// Reads the published scores of a detector by series and row; rows that are not listed scored 0.
fn read_published_scores(set: &Dataset, corpus: &LabelledCorpus, detector: &str) -> Vec<Vec<f64>> {
    let name = format!("{detector}_anomaly_scores.csv.gz");
    let path = set
        .files()
        .unwrap()
        .into_iter()
        .find(|p| p.ends_with(&name))
        .unwrap();
    let mut text = String::new();
    GzDecoder::new(std::fs::File::open(path).unwrap())
        .read_to_string(&mut text)
        .unwrap();
    let mut scores: Vec<Vec<f64>> = corpus
        .series
        .iter()
        .map(|s| vec![0.0; s.rows.len()])
        .collect();
    for line in text.lines().skip(1) {
        let [file, row, score] = line.split(',').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let series = corpus.series.iter().position(|s| s.name == file).unwrap();
        scores[series][row.parse::<usize>().unwrap()] = score.parse().unwrap();
    }
    scores
}

/// Scores from a second implementation of the published scorer's rules in another language:
/// standard, low FP, low FN.
const REFERENCE_SCORES: [(&str, [f64; 3]); 3] = [
    ("relativeEntropy", [57.4705, 51.4764, 61.2304]),
    ("twitterADVec", [53.3106, 37.8973, 60.1237]),
    ("skyline", [39.2652, 28.8333, 49.9268]),
];

#[test]
#[ignore = "needs PICKET_DATA"]
fn reproduces_published_scores() {
    let set = open_dataset();
    let corpus = LabelledCorpus::read(&set).unwrap();
    for (detector, expected) in REFERENCE_SCORES {
        let scored = ScoredCorpus::new(&corpus, &read_published_scores(&set, &corpus, detector));
        for (cost, expected) in [
            CostProfile::STANDARD,
            CostProfile::LOW_FP,
            CostProfile::LOW_FN,
        ]
        .into_iter()
        .zip(expected)
        {
            let score = cost.normalise_score(
                scored.find_best_threshold(cost).tally.raw,
                scored.window_count(),
            );
            assert!(
                (score - expected).abs() < 0.005,
                "{detector}: {score}, not {expected}, at {cost:?}"
            );
        }
    }
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn detector_beats_published_baseline() {
    let set = open_dataset();
    let report = evaluate(&set, |_, _| ()).unwrap();
    println!("{}", serde_json::to_string_pretty(&report).unwrap());
    let (_, [standard, low_fp, low_fn]) = REFERENCE_SCORES[0];
    assert!(
        report.standard > standard + 10.0
            && report.low_fp > low_fp + 10.0
            && report.low_fn > low_fn + 10.0,
        "{report:?}"
    );
    assert!(
        report.standard - report.standard_split_half < 6.0,
        "{report:?}"
    );
}

fn run_detector(corpus: &LabelledCorpus) -> NabReport {
    let scores: Vec<Vec<f64>> = corpus
        .series
        .iter()
        .map(|s| score_series(s, &StreamProfile::default()))
        .collect();
    build_report(&ScoredCorpus::new(corpus, &scores))
}

/// The scores must not depend on the unit, the zero point or the start time of a series.
#[test]
#[ignore = "needs PICKET_DATA"]
fn score_is_independent_of_unit_and_time() {
    let set = open_dataset();
    let plain = LabelledCorpus::read(&set).unwrap();
    let moved = |factor: f64, offset: f64, ms: i64| {
        let mut corpus = plain.clone();
        for (at, value) in corpus.series.iter_mut().flat_map(|s| &mut s.rows) {
            (*at, *value) = (at.plus_ms(ms), factor * *value + offset);
        }
        run_detector(&corpus)
    };
    let base = run_detector(&plain);
    for (factor, offset, hours) in [
        (0.37, 0.0, 0),
        (1_000.0, -5e4, 0),
        (1.0, 0.0, 24 * 7 * 100),
        (0.02, 3.0, 5),
        (7.3, 0.0, 77),
    ] {
        let report = moved(
            factor,
            offset,
            hours * 3_600_000 + if hours % 24 == 0 { 0 } else { 1_020_000 },
        );
        println!("x {factor} + {offset}, {hours} h later: {report:?}");
        assert!(
            (report.standard - base.standard).abs() < 3.0,
            "the scores should differ by less than 3: {report:?} and {base:?}"
        );
    }
}
