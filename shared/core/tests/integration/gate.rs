//! Measures how often an agent is wrongly promoted, and how soon a good agent is promoted, if the
//! requirements are checked after every reviewed diagnosis.

use picket_core::episodes::EpisodeGroups;
use picket_core::phase::{ACCURACY_TEST_SIGNIFICANCE_LEVEL, GateRule};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

const SIMULATION_RUNS: usize = 10_000;
const SEED: u64 = 20_261_127;
/// Three standard deviations of a share of 0.05 in this number of runs.
const SAMPLING_ERROR: f64 = 0.0066;

/// How the five simulated diagnoses of one day depend on each other.
enum DailyCorrelation {
    /// Each diagnosis has a different cause.
    Independent,
    /// The diagnoses have the same cause, and are either all correct or all wrong.
    OfOneCause,
    /// The diagnoses have the same cause, and each repeats the previous result with probability
    /// 0.8.
    MostlyAlike,
}

/// Returns true if the agent meets the accuracy requirement at any time within `episodes` reviewed
/// diagnoses.
fn is_promoted(
    days: &DailyCorrelation,
    accuracy: f64,
    episodes: u32,
    rule: &GateRule,
    rng: &mut ChaCha8Rng,
) -> bool {
    let mut groups = EpisodeGroups::default();
    let mut right = true;
    for n in 0..episodes {
        let (day, place) = (i64::from(n / 5), n % 5);
        let (cause, again) = match days {
            DailyCorrelation::Independent => (["a", "b", "c", "d", "e"][place as usize], 0.0),
            DailyCorrelation::OfOneCause => ("a", 1.0),
            DailyCorrelation::MostlyAlike => ("a", 0.8),
        };
        if place == 0 || !rng.random_bool(again) {
            right = rng.random_bool(accuracy);
        }
        groups.record_episode(day, cause, right);
        // The accuracy bounds ignore the current day's diagnoses, so the result only changes at the
        // end of a day.
        if place == 4 {
            groups.end_days_before(day + 1);
            if n + 1 >= rule.episodes_min
                && groups.proves_accuracy_above(
                    rule.accuracy_threshold,
                    ACCURACY_TEST_SIGNIFICANCE_LEVEL,
                )
            {
                return true;
            }
        }
    }
    false
}

fn promotion_rate(days: &DailyCorrelation, accuracy: f64, episodes: u32, runs: usize) -> f64 {
    let (rule, mut rng) = (GateRule::default(), ChaCha8Rng::seed_from_u64(SEED));
    let promoted = (0..runs)
        .filter(|_| is_promoted(days, accuracy, episodes, &rule, &mut rng))
        .count();
    promoted as f64 / runs as f64
}

#[test]
fn agent_at_threshold_is_rarely_promoted() {
    assert_rarely_promoted(SIMULATION_RUNS / 9, SAMPLING_ERROR * 3.0);
}

#[test]
#[ignore = "needs --thorough"]
fn agent_at_threshold_is_rarely_promoted_in_all_runs() {
    assert_rarely_promoted(SIMULATION_RUNS, SAMPLING_ERROR);
}

fn assert_rarely_promoted(runs: usize, sampling_error: f64) {
    for (name, days) in [
        ("independent", DailyCorrelation::Independent),
        ("of one cause", DailyCorrelation::OfOneCause),
        ("mostly alike", DailyCorrelation::MostlyAlike),
    ] {
        let promoted = promotion_rate(&days, GateRule::default().accuracy_threshold, 1500, runs);
        println!(
            "{name}: promoted in {:.2} % of {runs} runs of 1,500 episodes",
            promoted * 100.0
        );
        assert!(
            promoted <= ACCURACY_TEST_SIGNIFICANCE_LEVEL + sampling_error,
            "{name}: {promoted}"
        );
    }
}

#[test]
fn a_good_agent_is_promoted_soon() {
    let promoted = promotion_rate(&DailyCorrelation::Independent, 0.97, 250, SIMULATION_RUNS);
    println!(
        "promoted within 250 episodes in {:.1} % of {SIMULATION_RUNS} runs",
        promoted * 100.0
    );
    assert!(promoted >= 0.80, "{promoted}");
}

#[test]
fn ungrouped_correlated_episodes_promote_too_often() {
    // Shows that correlated diagnoses must be grouped by day and cause, and that this simulation
    // would detect it if they were not.
    let (rule, mut rng) = (GateRule::default(), ChaCha8Rng::seed_from_u64(SEED));
    let mut promoted = 0;
    for _ in 0..1000 {
        let (mut right, mut wrong) = (0, 0);
        promoted += u32::from((0..300).any(|day| {
            if rng.random_bool(rule.accuracy_threshold) {
                right += 5
            } else {
                wrong += 5
            }
            day >= 20
                && EpisodeGroups::from_independent_episodes(right, wrong).proves_accuracy_above(
                    rule.accuracy_threshold,
                    ACCURACY_TEST_SIGNIFICANCE_LEVEL,
                )
        }));
    }
    assert!(
        promoted > 150,
        "expected over 150 wrong promotions in 1000 runs, got {promoted}"
    );
}
