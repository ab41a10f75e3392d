//! Tests the grades of reverts, whose target is silent while the fault lasts.

use super::*;
use picket_core::cluster_problem::Impact;

const DOWN: ApiHealth = ApiHealth::Problem(Impact::Down);

/// Returns a sample whose caller last reported at `reported_s`.
fn with_caller(at_s: i64, reported_s: i64, error_ratio: f64) -> HealthSample {
    // Served requests take longer than refused ones.
    let caller = health(at_s, 1.0 - error_ratio, error_ratio, &[]);
    HealthSample {
        api: ApiHealth::Well,
        ..sample_of_caller("front", at_s, reported_at(reported_s, caller))
    }
}

fn with_api(at_s: i64, api: ApiHealth) -> HealthSample {
    HealthSample {
        api,
        ..sample_of_target(without_figures(at_s))
    }
}

/// Returns the second of the first grade and the grade.
fn first_grade(before: HealthSample, after: impl Fn(i64) -> HealthSample) -> (i64, &'static str) {
    first_grade_of(Vec::new(), before, after)
}

fn first_grade_of(
    put_back: Vec<ChangedObject>,
    before: HealthSample,
    after: impl Fn(i64) -> HealthSample,
) -> (i64, &'static str) {
    let watch = WatchedAction {
        put_back,
        pod_change: PodChange::None,
        kind: RemediationKind::RevertChange,
        revert_for: Some(BTreeSet::new()),
        symptoms: Vec::new(),
        before,
        ..watched_rollback(Vec::new())
    };
    let (at_s, outcome) = watch_until_graded(watch, after);
    (at_s, outcome.as_str())
}

#[test]
fn the_callers_requests_decide() {
    for (before, after, expected) in [
        (1.0, 0.0, (25, "recovered")),
        (1.0, 1.0, (180, "no_effect")),
        (0.3, 1.0, (55, "regressed")),
    ] {
        let grade = first_grade(with_caller(0, 0, before), |at| with_caller(at, at, after));
        assert_eq!(grade, expected);
    }
}

#[test]
fn late_failures_of_the_fault_are_no_regression() {
    let before = HealthSample {
        api: DOWN,
        ..with_caller(0, 0, 0.0)
    };
    let after = |at| with_caller(at, at, if at < 40 { 0.6 } else { 0.0 });
    assert_eq!(first_grade(before, after), (55, "recovered"));
}

#[test]
fn mounted_config_map_gets_time_to_reach_the_pods() {
    let flags = crate::samples::edit("ConfigMap", "flags", None, Timestamp(0)).object;
    for (fails_until_s, expected) in [(100, "recovered"), (600, "regressed")] {
        let after = |at| with_caller(at, at, if at < fails_until_s { 0.9 } else { 0.0 });
        let (_, grade) = first_grade_of(vec![flags.clone()], with_caller(0, 0, 0.55), after);
        assert_eq!(grade, expected);
    }
}

#[test]
fn without_telemetry_the_api_decides() {
    let risk = ApiHealth::Problem(Impact::AtRisk);
    for (before, after, expected) in [
        (DOWN, ApiHealth::Well, "recovered"),
        (DOWN, DOWN, "no_effect"),
        (risk, DOWN, "regressed"),
        (DOWN, ApiHealth::Unknown, "inconclusive"),
        (ApiHealth::Well, ApiHealth::Well, "inconclusive"),
    ] {
        let (_, grade) = first_grade(with_api(0, before), |at| with_api(at, after));
        assert_eq!(grade, expected, "{before:?} {after:?}");
    }
}

#[test]
fn a_caller_that_falls_silent_has_not_recovered() {
    let grade = first_grade(with_caller(0, 0, 1.0), |at| with_caller(at, 0, 1.0));
    assert_eq!(grade, (600, "inconclusive"));
}
