//! Tests grades while two pods are replaced, one after the other.

use super::*;
use RemediationKind as R;
use picket_core::pods::{PodGroup, WorkloadPods};

fn group(total: u32, ready: u32) -> PodGroup {
    PodGroup {
        total,
        ready,
        ..PodGroup::default()
    }
}

fn pods(current: PodGroup, old: PodGroup) -> WorkloadPods {
    WorkloadPods {
        desired: 2,
        is_rolling_out: old.total > 0,
        current,
        old,
        startup_ms: Some(90_000),
        newest_at: None,
    }
}

/// The pods at a second of a rollout in which each new pod needs 90 seconds.
fn rolling(at_s: i64, are_old_ready: bool) -> WorkloadPods {
    let old = |total| group(total, total * u32::from(are_old_ready));
    match at_s {
        0 => pods(old(2), group(0, 0)),
        1..90 => pods(group(1, 0), old(2)),
        90..180 => pods(group(2, 1), old(1)),
        _ => pods(group(2, 2), group(0, 0)),
    }
}

fn stuck(at_s: i64, old: PodGroup) -> WorkloadPods {
    match at_s {
        0 => rolling(0, true),
        _ => pods(group(1, 0), old),
    }
}

fn sample(target: ServiceHealth, pods: WorkloadPods) -> HealthSample {
    HealthSample {
        pods: Some((target.at, pods)),
        request_rate: Some(10.0),
        ..sample_of_target(target)
    }
}

/// Returns the second of the first grade and the grade. Second 0 is the state before the action.
fn first_grade(
    kind: RemediationKind,
    symptom: Symptom,
    state: impl Fn(i64) -> HealthSample,
) -> (i64, Outcome) {
    let watch = WatchedAction {
        kind,
        pod_change: match kind {
            R::Scale => PodChange::Scaled,
            R::SetReplicaBounds => PodChange::Autoscaled,
            _ => PodChange::Replaced,
        },
        symptoms: vec![symptom],
        before: state(0),
        ..watched_rollback(Vec::new())
    };
    watch_until_graded(watch, state)
}

fn timed(
    kind: RemediationKind,
    symptom: Symptom,
    state: impl Fn(i64) -> HealthSample,
) -> (i64, &'static str) {
    let (at_s, outcome) = first_grade(kind, symptom, state);
    (at_s, outcome.as_str())
}

#[test]
fn old_pods_that_still_crash_are_no_regression() {
    for kind in [R::SetMemoryLimit, R::Rollback, R::RolloutRestart] {
        let grade = timed(kind, Symptom::OomKilled, |at_s| {
            let target = match at_s {
                1..180 => health(at_s, 3.0, 0.9, &[Symptom::ReplicasUnavailable]),
                _ => health(at_s, 0.1, 0.0, &[]),
            };
            sample(target, rolling(at_s, at_s == 0))
        });
        assert_eq!(grade, (190, "recovered"), "{kind}");
    }
}

#[test]
fn hardening_is_undone_if_its_pods_crash_or_never_start() {
    let crashing = |at_s: i64| PodGroup {
        restarts: (at_s / 10) as u32,
        crashed_at: (at_s >= 10).then_some(Timestamp(at_s * 1000)),
        ..group(1, 0)
    };
    let grade = |state: &dyn Fn(i64) -> WorkloadPods| {
        // Earlier restarts of the workload do not excuse the new pods.
        timed(RemediationKind::Harden, Symptom::SecurityFinding, |at_s| {
            let active: &[_] = if at_s == 0 { &[Symptom::Restarts] } else { &[] };
            sample(health(at_s, 0.1, 0.0, active), state(at_s))
        })
    };
    let crashes = grade(&|at_s| match at_s {
        0 => rolling(0, true),
        _ => pods(crashing(at_s), group(2, 2)),
    });
    assert_eq!(crashes, (20, "regressed"));
    assert_eq!(grade(&|at_s| stuck(at_s, group(2, 2))).1, "regressed");
    assert_eq!(grade(&|at_s| rolling(at_s, true)).1, "recovered");
}

#[test]
fn slow_pods_are_better_than_crashing_ones() {
    let grade = timed(R::SetMemoryLimit, Symptom::OomKilled, |at_s| {
        let p95_s = if at_s == 0 { 0.1 } else { 0.9 };
        sample(health(at_s, p95_s, 0.0, &[]), rolling(at_s, false))
    });
    assert_eq!(grade.1, "no_effect");
}

#[test]
fn new_pods_that_fail_more_requests_are_undone() {
    let grade = timed(RemediationKind::Rollback, Symptom::ErrorRateHigh, |at_s| {
        let errors = if at_s < 90 { 0.2 } else { 0.6 };
        sample(health(at_s, 0.1, errors, &[]), rolling(at_s, true))
    });
    assert_eq!(grade, (190, "regressed"));
}

#[test]
fn fault_that_grew_before_the_new_pods_served_is_not_blamed_on_them() {
    let (_, outcome) = first_grade(RemediationKind::Rollback, Symptom::LatencyHigh, |at_s| {
        let p95_s = match at_s {
            0 => 0.2,
            1..180 => 2.0,
            _ => 0.6,
        };
        sample(health(at_s, p95_s, 0.0, &[]), rolling(at_s, true))
    });
    assert!(
        matches!(&outcome, Outcome::NoEffect { why } if why.contains("helped, but not enough")),
        "{outcome:?}"
    );
}

#[test]
fn crashes_of_new_pods_are_undone_only_if_the_old_pods_did_not_crash() {
    for (kind, symptom, expected) in [
        (R::SetResources, Symptom::OverRequested, "regressed"),
        (R::Rollback, Symptom::LatencyHigh, "regressed"),
        (R::Rollback, Symptom::CrashLoop, "no_effect"),
        (R::SetMemoryLimit, Symptom::MemoryHigh, "no_effect"),
    ] {
        let grade = timed(kind, symptom, |at_s| {
            let mut pods = rolling(at_s, true);
            pods.current.oom_killed_at = (at_s >= 40).then_some(Timestamp(40_000));
            sample(health(at_s, 0.1, 0.0, &[]), pods)
        });
        assert_eq!(grade, (40, expected), "{kind} for {symptom:?}");
    }
}

#[test]
fn stalled_rollout_is_undone_only_into_a_state_that_was_better() {
    use Symptom::{LatencyHigh, OomKilled, OverRequested};
    for (kind, symptom, old_ready, expected) in [
        (R::SetResources, OverRequested, 2, (600, "regressed")),
        // Lost pods are missed after three start-up times.
        (R::Rollback, LatencyHigh, 1, (270, "regressed")),
        (R::Rollback, LatencyHigh, 2, (600, "inconclusive")),
        (R::SetMemoryLimit, OomKilled, 0, (600, "inconclusive")),
    ] {
        let grade = timed(kind, symptom, |at_s| {
            let pods = stuck(at_s, group(2, old_ready));
            sample(health(at_s, 0.1, 0.0, &[]), pods)
        });
        assert_eq!(grade, expected, "{kind} for {symptom:?}");
    }
}

#[test]
fn scale_up_is_undone_only_if_the_load_does_not_explain_the_harm() {
    for (rate, expected) in [(10.0, "regressed"), (25.0, "no_effect")] {
        let grade = timed(RemediationKind::Scale, Symptom::LatencyHigh, |at_s| {
            if at_s == 0 {
                return sample(health(0, 0.5, 0.0, &[]), rolling(0, true));
            }
            let pods = WorkloadPods {
                desired: 4,
                ..pods(group(4, 4), group(0, 0))
            };
            HealthSample {
                request_rate: Some(rate),
                ..sample(health(at_s, 2.0, 0.0, &[]), pods)
            }
        });
        assert_eq!(grade.1, expected, "{rate} requests per second");
    }
}

#[test]
fn without_telemetry_pods_must_outlast_twice_their_earlier_run() {
    let grade = |ran_ms: Option<i64>| {
        timed(R::SetMemoryLimit, Symptom::OomKilled, |at_s| HealthSample {
            is_blind: true,
            quiet_needed_ms: ran_ms.map(|ms| 2 * ms),
            ..sample(without_figures(at_s), rolling(at_s, true))
        })
    };
    assert_eq!(grade(Some(2_000)), (240, "recovered"));
    assert_eq!(grade(Some(100_000)), (380, "recovered"));
    assert_eq!(grade(Some(1_300_000)), (600, "inconclusive"), "a slow leak");
    assert_eq!(grade(None), (600, "inconclusive"));
}

#[test]
fn workloads_of_one_restore_may_crash_until_the_others_are_up() {
    let down = ApiHealth::Problem(picket_core::cluster_problem::Impact::Down);
    for (crashes_until_s, expected) in [(60, "recovered"), (600, "no_effect")] {
        let state = |at_s: i64| {
            let is_up = at_s > crashes_until_s;
            let both = PodGroup {
                restarts: 3,
                crashed_at: Some(Timestamp(at_s.min(crashes_until_s) * 1000)),
                ..group(2, if is_up { 2 } else { 1 })
            };
            HealthSample {
                api: if is_up { ApiHealth::Well } else { down },
                ..sample(without_figures(at_s), pods(both, group(0, 0)))
            }
        };
        let watch = WatchedAction {
            kind: R::Change,
            revert_for: Some(BTreeSet::new()),
            other_workloads: [service("db")].into(),
            symptoms: vec![Symptom::CrashLoop],
            before: HealthSample {
                quiet_needed_ms: Some(0),
                ..state(0)
            },
            ..watched_rollback(Vec::new())
        };
        let (at_s, grade) = watch_until_graded(watch, state);
        assert_eq!((grade.as_str(), at_s > 60), (expected, true), "{grade:?}");
    }
}
