//! Tests that an action is undone only into a state that was seen to serve better.

use super::*;
use picket_core::pods::{PodGroup, WorkloadPods};

fn pods(ready: u32) -> WorkloadPods {
    WorkloadPods {
        desired: 1,
        current: PodGroup {
            total: 1,
            ready,
            ..PodGroup::default()
        },
        ..WorkloadPods::default()
    }
}

fn crashing(ready: u32, at_s: i64) -> WorkloadPods {
    let mut pods = pods(ready);
    pods.current.restarts = 4;
    pods.current.crashed_at = Some(Timestamp(at_s * 1000));
    pods.current.ran_ms = Some(15_000);
    pods
}

fn report(at_s: i64, reported_s: i64, error_ratio: f64) -> ServiceHealth {
    reported_at(reported_s, health(at_s, 0.1, error_ratio, &[]))
}

fn sample(target: ServiceHealth, pods: WorkloadPods) -> HealthSample {
    HealthSample {
        pods: Some((target.at, pods)),
        ..sample_of_target(target)
    }
}

fn failing(at_s: i64) -> HealthSample {
    sample(report(at_s, at_s, 0.85), pods(1))
}

fn rollback(symptom: Symptom, before: HealthSample) -> WatchedAction {
    WatchedAction {
        symptoms: vec![symptom],
        before,
        ..watched_rollback(Vec::new())
    }
}

fn first_grade(watch: WatchedAction, after: impl Fn(i64) -> HealthSample) -> Outcome {
    watch_until_graded(watch, after).1
}

#[test]
fn failing_requests_are_undone_only_if_earlier_ones_were_seen_to_succeed() {
    use Symptom::{CrashLoop, ErrorRateHigh, OverRequested};
    let (fresh, stale) = (|| report(0, 0, 0.0), || report(0, -300, 0.0));
    let beside_old_pod = WorkloadPods {
        old: pods(1).current,
        ..crashing(0, -20)
    };
    let idle = HealthSample {
        request_rate: Some(0.0),
        ..sample(fresh(), pods(1))
    };
    let unmeasured = ServiceHealth::default();
    for (symptom, before, expected) in [
        (CrashLoop, sample(stale(), crashing(0, -20)), "inconclusive"),
        (CrashLoop, sample(fresh(), crashing(1, -20)), "inconclusive"),
        (ErrorRateHigh, sample(fresh(), pods(0)), "inconclusive"),
        (ErrorRateHigh, sample(stale(), pods(1)), "inconclusive"),
        (ErrorRateHigh, sample(unmeasured, pods(1)), "inconclusive"),
        (ErrorRateHigh, idle, "inconclusive"),
        (ErrorRateHigh, sample(fresh(), pods(1)), "regressed"),
        (CrashLoop, sample(fresh(), beside_old_pod), "regressed"),
        (OverRequested, sample(stale(), pods(1)), "regressed"),
    ] {
        let grade = first_grade(rollback(symptom, before.clone()), failing);
        assert_eq!(grade.as_str(), expected, "{grade:?} after {before:?}");
    }
}

#[test]
fn crashes_are_not_undone_into_pods_that_served_nothing() {
    for (error_ratio, ready, expected) in [
        (0.0, 0, "inconclusive"),
        (1.0, 1, "inconclusive"),
        (0.6, 1, "regressed"),
    ] {
        let before = sample(report(0, 0, error_ratio), pods(ready));
        let grade = first_grade(rollback(Symptom::ErrorRateHigh, before), |at_s| {
            sample(report(at_s, 0, error_ratio), crashing(0, at_s))
        });
        assert_eq!(grade.as_str(), expected, "{error_ratio} {ready}");
    }
}

#[test]
fn caller_that_served_nothing_before_is_no_reason_to_undo() {
    let with_caller = |caller: ServiceHealth| {
        let at_s = caller.at.0 / 1000;
        HealthSample {
            callers: [(service("front"), caller)].into(),
            ..sample(report(at_s, at_s, 0.0), pods(1))
        }
    };
    let down = ServiceHealth {
        active: vec![Symptom::ReplicasUnavailable],
        ..report(0, 0, 0.0)
    };
    for (caller, is_undone) in [
        (down, false),
        (report(0, -300, 0.0), false),
        (report(0, 0, 0.0), true),
    ] {
        for revert_for in [None, Some(BTreeSet::new())] {
            let watch = WatchedAction {
                revert_for,
                ..rollback(Symptom::ErrorRateHigh, with_caller(caller.clone()))
            };
            let grade = first_grade(watch, |at_s| with_caller(report(at_s, at_s, 0.85)));
            assert_eq!(grade.as_str() == "regressed", is_undone, "{grade:?}");
        }
    }
}

/// Grades the rollback of a crashing workload. Another one is down until `down_s`, and the workload
/// fails its requests until `fails_s`.
fn grade_amid(outages: &Outages, down_s: i64, fails_s: i64) -> &'static str {
    let before = sample(report(0, -300, 0.0), crashing(0, -20));
    let grade = first_grade(rollback(Symptom::CrashLoop, before), |at_s| {
        let mut sample = failing(at_s);
        if at_s >= fails_s {
            sample.target = report(at_s, at_s, 0.0);
        }
        if at_s < down_s {
            sample.outages = outages.clone();
        }
        sample
    });
    grade.as_str()
}

#[test]
fn workload_that_runs_again_is_repaired_although_a_dependency_is_down() {
    let dependency = Outages {
        dependency: Some(service("search")),
        nearby: None,
    };
    let caller = Outages {
        dependency: None,
        nearby: Some(service("front")),
    };
    assert_eq!(grade_amid(&dependency, 900, 900), "recovered");
    assert_eq!(grade_amid(&dependency, 30, 100), "recovered");
    // The failures outlast the outage, or do not come from it.
    assert_eq!(grade_amid(&dependency, 30, 900), "inconclusive");
    assert_eq!(grade_amid(&caller, 900, 900), "inconclusive");
}

#[test]
fn workload_without_requests_is_repaired_if_it_keeps_running_while_its_caller_is_down() {
    for (runs_s, expected) in [(900, "recovered"), (40, "no_effect")] {
        let before = sample(report(0, -10, 0.0), crashing(0, -5));
        let grade = first_grade(rollback(Symptom::CrashLoop, before), |at_s| {
            let pods = if at_s < runs_s {
                pods(1)
            } else {
                crashing(0, at_s)
            };
            let mut sample = sample(report(at_s, -10, 0.0), pods);
            sample.outages.nearby = Some(service("front"));
            sample
        });
        assert_eq!(grade.as_str(), expected);
    }
}

#[test]
fn repair_is_not_undone_for_the_outage_of_a_dependency() {
    for (symptom, expected) in [
        (Symptom::ErrorRateHigh, "inconclusive"),
        (Symptom::OverRequested, "regressed"),
    ] {
        let before = sample(report(0, 0, 0.2), pods(1));
        let grade = first_grade(rollback(symptom, before), |at_s| {
            let mut sample = failing(at_s);
            sample.outages.dependency = Some(service("search"));
            sample
        });
        assert_eq!(grade.as_str(), expected);
    }
}

#[test]
fn action_that_turns_a_partial_outage_into_a_total_one_has_regressed() {
    let down = Outages {
        dependency: Some(service("search")),
        nearby: None,
    };
    for (outages_before, now, expected) in [
        (down.clone(), crashing(0, 10), "regressed"),
        (down.clone(), pods(0), "regressed"),
        // The old pods might not have outlasted this outage either.
        (Outages::default(), crashing(0, 10), "inconclusive"),
    ] {
        let before = HealthSample {
            outages: outages_before,
            ..sample(report(0, 0, 0.4), pods(1))
        };
        // The symptom is that of the dependency.
        let watch = rollback(Symptom::ReplicasUnavailable, before);
        let grade = first_grade(watch, |at_s| HealthSample {
            outages: down.clone(),
            ..sample(report(at_s, at_s, 1.0), now)
        });
        assert_eq!(grade.as_str(), expected, "{grade:?}");
    }
}

#[test]
fn return_of_a_dependency_is_not_the_actions_success() {
    let down = Outages {
        dependency: Some(service("db")),
        nearby: None,
    };
    for (pods_before, down_s, expected) in [
        (pods(0), 240, "no_effect"),
        (pods(0), 30, "inconclusive"),
        (crashing(0, -20), 240, "inconclusive"),
    ] {
        let amid_outage = |at_s, pods| HealthSample {
            outages: down.clone(),
            ..sample(report(at_s, at_s, 1.0), pods)
        };
        let watch = rollback(Symptom::ErrorRateHigh, amid_outage(0, pods_before));
        let grade = first_grade(watch, |at_s| {
            if at_s < down_s {
                amid_outage(at_s, pods(0))
            } else {
                sample(report(at_s, at_s, 0.0), pods(1))
            }
        });
        assert_eq!(grade.as_str(), expected, "{grade:?}");
    }
}

#[test]
fn restart_whose_pod_fails_for_minutes_has_not_ended_the_fault() {
    for (ready_s, crashes, expected) in [
        (225, true, "no_effect"),
        (225, false, "recovered"),
        (40, true, "recovered"),
    ] {
        let watch = WatchedAction {
            kind: RemediationKind::RolloutRestart,
            sufferers: Some(Sufferers {
                has_target: true,
                ..Sufferers::default()
            }),
            ..rollback(Symptom::ErrorRateHigh, failing(0))
        };
        let grade = first_grade(watch, |at_s| {
            let is_ready = at_s >= ready_s;
            let mut now = pods(u32::from(is_ready));
            now.current.crashed_at = crashes.then_some(Timestamp(5_000));
            if !is_ready {
                now.is_rolling_out = true;
                now.old = pods(1).current;
            }
            sample(report(at_s, at_s, if is_ready { 0.0 } else { 0.85 }), now)
        });
        assert_eq!(grade.as_str(), expected, "{grade:?}");
    }
}
