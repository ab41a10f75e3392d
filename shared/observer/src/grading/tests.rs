//! Tests the grades of actions with given samples.

mod damage;
mod reverts;
mod rollouts;
mod sufferers;
mod triggers;
mod undoing;

use super::*;
use picket_core::ids::ServiceId;

fn health(at_s: i64, p95_s: f64, error_ratio: f64, active: &[Symptom]) -> ServiceHealth {
    ServiceHealth {
        at: Timestamp(at_s * 1000),
        active: active.to_vec(),
        p95_s: Some(p95_s),
        p95_usual_s: Some(0.1),
        error_ratio: Some(error_ratio),
        error_ratio_usual: Some(0.0),
        ..ServiceHealth::default()
    }
}

fn sample_of_target(target: ServiceHealth) -> HealthSample {
    HealthSample {
        target,
        ..HealthSample::default()
    }
}

/// The health of a service that reports no figures.
fn without_figures(at_s: i64) -> ServiceHealth {
    ServiceHealth {
        at: Timestamp(at_s * 1000),
        ..ServiceHealth::default()
    }
}

/// Marks figures as those of a report at `reported_s`, from a service that reports every 5 s.
fn reported_at(reported_s: i64, health: ServiceHealth) -> ServiceHealth {
    ServiceHealth {
        reported: Some((Timestamp(reported_s * 1000), 5_000)),
        ..health
    }
}

/// A sample of a target without figures, and of one caller.
fn sample_of_caller(name: &str, at_s: i64, caller: ServiceHealth) -> HealthSample {
    HealthSample {
        callers: [(service(name), caller)].into(),
        ..sample_of_target(without_figures(at_s))
    }
}

fn watched_rollback(after: Vec<HealthSample>) -> WatchedAction {
    let symptoms = [Symptom::LatencyHigh, Symptom::ErrorRateHigh];
    WatchedAction {
        kind: RemediationKind::Rollback,
        pod_change: PodChange::Replaced,
        revert_for: None,
        put_back: Vec::new(),
        way_back: None,
        other_workloads: BTreeSet::new(),
        was_other_down: false,
        written: None,
        request_url: None,
        undo: false,
        is_requested: false,
        sufferers: None,
        trigger: None,
        symptoms: symptoms.into(),
        applied_at: Timestamp(0),
        before: sample_of_target(health(0, 0.5, 0.2, &symptoms)),
        after,
    }
}

fn grade_of(watch: &WatchedAction, now_s: i64) -> Option<&'static str> {
    watch
        .grade(Timestamp(now_s * 1000), 60_000)
        .map(|o| o.as_str())
}

/// Adds a sample every 5 s, in a window of ten minutes. Returns the second of the first grade, and
/// the grade.
fn watch_until_graded(
    mut watch: WatchedAction,
    after: impl Fn(i64) -> HealthSample,
) -> (i64, Outcome) {
    let grade = (5..=600).step_by(5).find_map(|at_s| {
        watch.after.push(after(at_s));
        Some((at_s, watch.grade(Timestamp(at_s * 1000), 600_000)?))
    });
    grade.expect("the action must have a grade by the end of the window")
}

fn good(at_s: i64) -> ServiceHealth {
    health(at_s, 0.1, 0.0, &[])
}

fn worse(at_s: i64) -> ServiceHealth {
    health(at_s, 0.5, 0.4, &[Symptom::ErrorRateHigh])
}

fn grade_rollback(after: &[ServiceHealth], now_s: i64) -> Option<&'static str> {
    let after = after.iter().cloned().map(sample_of_target).collect();
    grade_of(&watched_rollback(after), now_s)
}

#[test]
fn larger_volume_is_watched_until_its_forecast_has_enough_points() {
    let grade_after = |later: &[Symptom], now_s: i64| {
        let sample = |at| sample_of_target(health(at, 0.1, 0.0, if at < 45 { &[] } else { later }));
        let expansion = WatchedAction {
            kind: RemediationKind::ExpandVolume,
            pod_change: PodChange::None,
            symptoms: vec![Symptom::DiskFilling],
            ..watched_rollback((15..=now_s).step_by(5).map(sample).collect())
        };
        grade_of(&expansion, now_s)
    };
    assert_eq!(grade_after(&[], 40), None);
    assert_eq!(grade_after(&[], 45), Some("recovered"));
    assert_eq!(grade_after(&[Symptom::DiskFilling], 60), Some("no_effect"));
}

#[test]
fn three_healthy_samples_mean_recovery() {
    assert_eq!(grade_rollback(&[5, 10, 15, 20].map(good), 20), None);
    let grade = grade_rollback(&[15, 20, 25].map(good), 25);
    assert_eq!(grade, Some("recovered"));
}

#[test]
fn lost_metrics_show_no_recovery() {
    let sample = |at| HealthSample {
        has_lost_metrics: true,
        ..sample_of_target(health(at, 0.1, 0.0, &[]))
    };
    let watch = watched_rollback((15..60).step_by(5).map(sample).collect());
    assert_eq!(
        [55, 60].map(|s| grade_of(&watch, s)),
        [None, Some("inconclusive")]
    );
}

#[test]
fn three_worse_samples_mean_regression() {
    assert_eq!(grade_rollback(&[15, 20].map(worse), 20), None);
    let in_a_row = [15, 20, 25].map(worse);
    assert_eq!(grade_rollback(&in_a_row, 25), Some("regressed"));
    let interrupted = [worse(15), worse(20), good(25), worse(30)];
    assert_eq!(grade_rollback(&interrupted, 30), Some("regressed"));
}

#[test]
fn time_of_a_shared_fault_counts_against_no_action() {
    let sample = |at| HealthSample {
        is_amid_shared_fault: true,
        ..sample_of_target(worse(at))
    };
    let watch = watched_rollback((15..=60).step_by(5).map(sample).collect());
    assert_eq!(grade_of(&watch, 60), Some("inconclusive"));
}

#[test]
fn served_requests_may_take_longer_than_failed_ones() {
    let grade = |errors_before, p95_s| {
        let served = [15, 20, 25].map(|at| sample_of_target(health(at, p95_s, 0.0, &[])));
        let watch = WatchedAction {
            before: sample_of_target(health(0, 0.008, errors_before, &[])),
            ..watched_rollback(served.into())
        };
        grade_of(&watch, 25)
    };
    assert_eq!(grade(0.34, 0.25), Some("recovered"));
    assert_eq!(grade(0.0, 0.25), Some("regressed"));
    assert_eq!(grade(0.0, 0.09), Some("recovered"), "as fast as usual");
}

#[test]
fn transient_harm_is_not_undone() {
    let samples = [worse(15), worse(20), good(25), good(30), good(35)];
    assert_eq!(grade_rollback(&samples, 35), Some("recovered"));
}

#[test]
fn detects_harm_of_cost_saving_action_after_good_grade() {
    let worse = |at| health(at, 0.9, 0.6, &[Symptom::ErrorRateHigh]);
    let late = |symptom: Symptom, samples: Vec<ServiceHealth>| {
        let act = WatchedAction {
            symptoms: vec![symptom],
            ..watched_rollback(samples.into_iter().map(sample_of_target).collect())
        };
        act.detect_late_harm(60_000).map(|o| o.as_str())
    };
    let samples = [[15, 20, 25].map(good), [30, 35, 40].map(worse)].concat();
    assert_eq!(late(Symptom::OverRequested, samples[..5].to_vec()), None);
    assert_eq!(
        late(Symptom::OverRequested, samples.clone()),
        Some("regressed")
    );
    assert_eq!(
        late(Symptom::ErrorRateHigh, samples),
        None,
        "late harm must not undo an action that fixed a fault"
    );
}

#[test]
fn unchanged_health_means_no_effect() {
    use Symptom::{ErrorRateHigh, LatencyHigh};
    let failing = |i: i64| health(i * 5, 0.5, 0.2, &[ErrorRateHigh]);
    let failing_less = |i: i64| health(i * 5, 0.5, 0.2 - 0.015 * i as f64, &[ErrorRateHigh]);
    let slow = |i: i64| health(i * 5, 0.5, 0.0, &[LatencyHigh]);
    let faster = |i: i64| health(i * 5, 0.5 - 0.025 * i as f64, 0.0, &[LatencyHigh]);
    let symptom_only = |i: i64| health(i * 5, 0.1, 0.0, &[LatencyHigh]);
    let grade = |after: &dyn Fn(i64) -> ServiceHealth, samples: i64, now_s| {
        grade_rollback(&(3..3 + samples).map(after).collect::<Vec<_>>(), now_s)
    };
    assert_eq!(grade(&failing, 4, 20), None, "too few samples");
    assert_eq!(grade(&failing, 9, 59), Some("no_effect"));
    assert_eq!(grade(&failing_less, 7, 50), None, "it may still recover");
    assert_eq!(grade(&slow, 4, 34), None, "too few samples");
    assert_eq!(grade(&slow, 5, 39), Some("no_effect"));
    assert_eq!(grade(&faster, 5, 39), None, "it may still recover");
    // A service with a symptom but normal latency and errors is watched for the whole window.
    assert_eq!(grade(&symptom_only, 9, 59), None);
    assert_eq!(grade(&symptom_only, 9, 60), Some("no_effect"));
    assert_eq!(grade_rollback(&[], 60), Some("inconclusive"));
}

fn service(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

fn with_peers(mut sample: HealthSample, p95_s: f64, count: usize) -> HealthSample {
    let at_s = sample.target.at.0 / 1000;
    sample.peers = (0..count)
        .map(|n| (service(&format!("peer-{n}")), health(at_s, p95_s, 0.0, &[])))
        .collect();
    sample
}

#[test]
fn cluster_wide_harm_is_not_blamed_on_action() {
    let worse = |at| sample_of_target(health(at, 2.0, 0.4, &[Symptom::ErrorRateHigh]));
    for (peers_p95_s, count, samples, now_s, expected) in [
        (0.1, 4, 5, 40, Some("regressed")),
        (3.0, 4, 5, 40, None),
        (3.0, 2, 5, 40, Some("regressed")),
        // The whole cluster stays worse.
        (3.0, 4, 9, 60, Some("inconclusive")),
    ] {
        let after = (3..3 + samples).map(|i| with_peers(worse(i * 5), peers_p95_s, count));
        let mut watch = watched_rollback(after.collect());
        watch.before = with_peers(watch.before, 0.1, count);
        let grade = grade_of(&watch, now_s);
        assert_eq!(grade, expected, "{count} peers at {peers_p95_s} s");
    }
}

#[test]
fn harm_to_healthy_caller_means_regression() {
    let caller = |sample: HealthSample, error_ratio| {
        let at_s = sample.target.at.0 / 1000;
        HealthSample {
            callers: [(service("frontend"), health(at_s, 0.1, error_ratio, &[]))].into(),
            ..sample
        }
    };
    let after = [15, 20, 25].map(|at| caller(sample_of_target(good(at)), 0.3));
    let mut watch = watched_rollback(after.into());
    watch.before = caller(watch.before, 0.0);
    let graded = watch.grade(Timestamp(25_000), 60_000);
    assert!(
        matches!(&graded, Some(Outcome::Regressed { why }) if why.contains("frontend")),
        "{graded:?}"
    );
    watch.before = caller(watch.before, 0.3);
    assert_eq!(
        grade_of(&watch, 25),
        Some("recovered"),
        "a caller that was already failing must not count against the action"
    );
}

#[test]
fn cost_saving_action_is_watched_longer() {
    let good = |i: i64| sample_of_target(health(i * 5, 0.1, 0.0, &[]));
    let saving = |samples: i64| WatchedAction {
        symptoms: vec![Symptom::OverRequested],
        before: good(0),
        ..watched_rollback((3..3 + samples).map(good).collect())
    };
    assert_eq!(grade_of(&saving(5), 40), None);
    assert_eq!(grade_of(&saving(6), 45), Some("recovered"));
}

/// Grades an action on a service that reports every `every_s` seconds, in a window of ten minutes.
/// `after` returns whether the report of a given second is healthy. Returns the second of the
/// grade, and the grade.
fn time_and_result_of_grading(
    every_s: i64,
    before_s: i64,
    after: impl Fn(i64) -> bool,
) -> (i64, &'static str) {
    let sample = |at_s: i64| {
        let reported_s = at_s - (at_s - before_s).rem_euclid(every_s);
        let (p95_s, errors, active) = if reported_s > 0 && after(reported_s) {
            (0.1, 0.0, vec![])
        } else {
            (0.9, 0.5, vec![Symptom::LatencyHigh])
        };
        let reported = Some((Timestamp(reported_s * 1000), every_s * 1000));
        sample_of_target(ServiceHealth {
            reported,
            ..health(at_s, p95_s, errors, &active)
        })
    };
    let watch = WatchedAction {
        before: sample_of_target(ServiceHealth {
            p95_s: Some(0.5),
            error_ratio: Some(0.2),
            ..sample(0).target
        }),
        ..watched_rollback(Vec::new())
    };
    let (at_s, outcome) = watch_until_graded(watch, sample);
    (at_s, outcome.as_str())
}

#[test]
fn counts_each_report_once() {
    // Reports that cover any time before the action do not count.
    for (every_s, before_s, healthy_after_s, expected) in [
        (5, 0, 0, (25, "recovered")),
        // Recovery takes three healthy reports: at 160, 220 and 280 s.
        (60, -20, 0, (280, "recovered")),
        (60, -20, 600, (280, "regressed")),
        // A single unhealthy report is no regression.
        (60, -20, 160, (340, "recovered")),
        // A single report is not enough for a conclusive grade.
        (300, -20, 0, (600, "inconclusive")),
    ] {
        let grade = time_and_result_of_grading(every_s, before_s, |at_s| at_s > healthy_after_s);
        assert_eq!(grade, expected, "every {every_s} s");
    }
}

#[test]
fn missing_reports_are_inconclusive() {
    let silent = |at_s| sample_of_target(reported_at(-5, good(at_s)));
    let mut watch = watched_rollback((1..13).map(|i| silent(i * 5)).collect());
    watch.before = sample_of_target(reported_at(-5, watch.before.target));
    assert_eq!(grade_of(&watch, 59), None);
    assert_eq!(grade_of(&watch, 60), Some("inconclusive"));
    // New symptoms count even if the service sends no reports.
    let looping = |at_s| {
        sample_of_target(ServiceHealth {
            active: vec![Symptom::CrashLoop],
            ..silent(at_s).target
        })
    };
    watch.after = (3..6).map(|i| looping(i * 5)).collect();
    assert_eq!(grade_of(&watch, 25), Some("regressed"));
}
