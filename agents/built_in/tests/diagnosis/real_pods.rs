//! Services as they usually are: metrics once a minute, no connection pools, and the cluster's API
//! in place of exporters.

use super::*;
use picket_core::mitigation::MITIGATION;
use picket_core::pods::WorkloadPods;
use picket_core::revert::BAD_CHANGE;
use picket_diagnosis::signs::DiagnosticSignEvaluator;

/// Returns a scene in which `index` has answered nine times as slowly since second 60.
fn slow_index(now: i64) -> IncidentScene {
    IncidentScene::new(now)
        .with_symptom("index", Symptom::LatencyHigh, 60)
        .with_symptom("search", Symptom::LatencyHigh, 60)
        .with_slow_dependency("search", "index", 60)
        .with_reports("index", now - 1, 60_000)
        .degraded_since("index", 60)
}

fn surge(now: i64, throttled: f64) -> IncidentScene {
    slow_index(now)
        .with_symptom("index", Symptom::TrafficHigh, 60)
        .edit_readings("index", |r| {
            (r.request_rate, r.cpu_throttled) = (Some(400.0), Some(throttled));
        })
}

fn remedy(scene: &IncidentScene) -> Option<(Cause, Remediation)> {
    let verdict = scene.diagnose().verdict;
    let (cause, action) = verdict.remedy()?;
    assert_eq!(action.service, service_id("index"));
    Some((cause, action.remediation.clone()))
}

fn is_offered(scene: &IncidentScene) -> bool {
    let verdict = scene.diagnose().verdict;
    matches!(verdict, Verdict::Offer { .. }) && verdict.certain_cause().is_none()
}

#[test]
fn no_sign_has_a_value_without_data() {
    let mut scene = IncidentScene::new(120).with_symptom("mail", Symptom::LatencyHigh, 60);
    scene.context.readings.clear();
    let (incident, service) = (scene.incident(), service_id("unmeasured"));
    let signs = DiagnosticSignEvaluator::new(&service, &incident, &scene.context);
    for row in built_in_catalogue().profiles().flat_map(|c| c.rows) {
        assert_eq!(signs.observe(row.sign).present, None, "{:?}", row.sign);
    }
}

#[test]
fn lasting_slowness_gets_an_offer_to_restart() {
    assert!(slow_index(200).is_waiting());
    let scene = slow_index(250);
    assert!(is_offered(&scene));
    assert_eq!(
        remedy(&scene),
        Some((MITIGATION, Remediation::RolloutRestart))
    );
    let with_free_pools =
        slow_index(250).edit_readings("index", |r| r.pools_full = Some((0, 2, None)));
    assert_eq!(remedy(&with_free_pools), None);
    let after_peak = scene.edit_readings("index", |r| r.receding.request_rate = Some(0.3));
    assert!(after_peak.is_waiting());
}

#[test]
fn throttling_shows_and_sizes_a_surge() {
    let scale = |replicas| Some((Cause::LoadSurge, Remediation::Scale { replicas, from: 3 }));
    assert!(surge(250, 0.8).is_waiting() && !is_offered(&surge(270, 0.8)));
    assert_eq!(remedy(&surge(270, 0.8)), scale(12));
    assert_eq!(remedy(&surge(270, 0.2)), scale(6));
    let scaled_before = surge(270, 0.2).with_change("index", ChangeKind::Picket, 200, "scale");
    assert_eq!(remedy(&scaled_before), scale(5));
    let unmeasured = surge(270, 0.0).edit_readings("index", |r| {
        (r.cpu_utilization, r.cpu_throttled) = (None, None)
    });
    assert!(is_offered(&unmeasured));
    assert_eq!(
        remedy(&unmeasured),
        scale(6).map(|(_, more)| (MITIGATION, more))
    );
}

#[test]
fn load_in_spans_must_outlast_a_peak_of_two_minutes() {
    let traced = |now| {
        surge(now, 0.8)
            .edit_readings("index", |r| r.metrics_interval_ms = Some(60_000))
            .with_reports("index", now, 5_000)
    };
    assert!(traced(190).is_waiting());
    assert!(matches!(remedy(&traced(200)), Some((Cause::LoadSurge, _))));
}

/// The report that began at second 60 is the first to show a release at second 95.
#[test]
fn release_during_the_first_slow_report_is_its_cause() {
    let release = |at, now| {
        let scene = slow_index(now).with_rollout("index", at);
        scene.edit_readings("index", |r| {
            r.receding = PeakRatios::default();
            r.requests_reported = Some((timestamp_at_second(now), 5_000));
            r.metrics_interval_ms = Some(60_000);
        })
    };
    assert!(release(95, 125).is_waiting());
    assert_eq!(remedy(&release(95, 160)).unwrap().0, Cause::BadDeployment);
    let mut seen_by_caller = release(95, 125);
    seen_by_caller.anomalies.remove(0);
    assert_eq!(remedy(&seen_by_caller), None);
    let later = remedy(&release(130, 190)).map(|(cause, _)| cause);
    assert_ne!(later, Some(Cause::BadDeployment));
}

#[test]
fn release_with_severe_harm_is_rolled_back_once_it_outlasts_two_reports() {
    let release = |now| {
        slow_index(now)
            .with_rollout("index", 45)
            .edit_readings("index", |r| r.receding = PeakRatios::default())
    };
    assert!(release(220).is_waiting());
    assert_eq!(
        remedy(&release(230)),
        Some((Cause::BadDeployment, ROLLBACK))
    );
    let mut after_hiccup = release(230);
    for of_caller in &mut after_hiccup.anomalies[1..] {
        of_caller.onset = timestamp_at_second(-60);
    }
    assert_eq!(remedy(&after_hiccup).unwrap().0, Cause::BadDeployment);
    let mut mild = release(230);
    mild.anomalies[0].value = 1.6 * mild.anomalies[0].expected;
    assert!(mild.is_waiting());
}

#[test]
fn zero_replicas_explain_more_than_slow_calls() {
    let scene = slow_index(90).edit_readings("index", |r| {
        (r.replicas_desired, r.replicas_last_seen, r.request_rate) = (Some(0), Some(6), None);
    });
    assert_eq!(remedy(&scene), Some((Cause::ScaledToZero, scale(0, 6))));
    assert!(scene.diagnose().sentence.contains("needs approval"));
}

#[test]
fn failed_connections_alone_show_a_scale_to_zero() {
    let counts = "20 of 20 connections from search to port 80 of index failed in 40 s";
    let scene = IncidentScene::new(120)
        .with_symptom("search", Symptom::DependencyErrorsHigh, 90)
        .edit_last_anomaly(|a| {
            a.detector = DetectorKind::Direct;
            (a.peer, a.object) = (Some(service_id("index")), Some("port 80".into()));
            (a.series, a.value) = (counts.into(), 1.0);
        })
        .edit_readings("search", |r| r.request_rate = None)
        .edit_readings("index", |r| {
            (r.replicas_desired, r.replicas_before_zero, r.request_rate) = (Some(0), Some(2), None);
        });
    assert!(matches!(remedy(&scene), Some((Cause::ScaledToZero, _))));
    let diagnosis = scene.diagnose();
    let expected = "search cannot connect to index because index was scaled to zero";
    assert_begins(&diagnosis, expected);
    assert_cites(&diagnosis, counts);
}

#[test]
fn limit_is_raised_only_for_kills_of_current_pods() {
    let killed = |edit: fn(&mut WorkloadPods)| {
        let scene = IncidentScene::new(70).with_symptom("index", Symptom::OomKilled, 60);
        remedy(&scene.edit_readings("index", |r| edit(r.pods.insert(WorkloadPods::default()))))
    };
    let current = killed(|pods| pods.current.oom_killed_at = Some(Timestamp(1)));
    assert!(matches!(current, Some((Cause::MemoryLimitTooLow, _))));
    assert_eq!(
        killed(|pods| pods.old.oom_killed_at = Some(Timestamp(1))),
        None
    );
}

#[test]
fn crashes_explain_a_silent_service_whose_callers_time_out() {
    let silent = || {
        IncidentScene::new(100)
            .with_symptom("search", Symptom::LatencyHigh, 65)
            .with_symptom("search", Symptom::ErrorRateHigh, 65)
            .with_slow_dependency("search", "index", 65)
            .with_failing_calls("search", "index", 65)
            .with_symptom("index", Symptom::Restarts, 60)
            .edit_readings("index", |r| {
                (r.request_rate, r.receding) = (None, PeakRatios::default());
                let pods = &mut r.pods.insert(WorkloadPods::default()).current;
                (pods.crashed_at, pods.oom_killed_at) = (Some(Timestamp(1)), Some(Timestamp(1)));
            })
    };
    let cause = |scene: IncidentScene| remedy(&scene).map(|(cause, _)| cause);
    let killed = silent().with_symptom("index", Symptom::OomKilled, 60);
    assert_eq!(cause(killed), Some(Cause::MemoryLimitTooLow));
    let release = || silent().with_rollout("index", 40);
    assert_eq!(cause(release()), Some(Cause::BadDeployment));
    let looping = release().with_symptom("index", Symptom::CrashLoop, 80);
    assert_eq!(cause(looping), Some(Cause::CrashLoop));
}

#[test]
fn release_that_no_request_reaches_is_rolled_back_without_asking_a_model() {
    let failure = serde_json::json!({"since": timestamp_at_second(60), "suspects": [{
        "change": {
            "object": {"kind": "Deployment", "namespace": "shop", "name": "index", "uid": "1"},
            "change_type": "edited",
            "at": timestamp_at_second(50),
            "fields": [{
                "path": [{"key": "spec"}, {"key": "template"}],
                "before": "absent",
                "after": {"json": "{}"},
            }],
        },
        "workload": service_id("index"),
        "why": "search calls it",
        "way_back": "own_remedy",
    }]});
    let unreached = |now, share| {
        IncidentScene::new(now)
            .with_symptom("search", Symptom::DependencyErrorsHigh, 60)
            .edit_last_anomaly(|a| (a.peer, a.value) = (Some(service_id("index")), share))
            .with_rollout("index", 50)
            .edit_readings("index", |r| {
                r.receding = PeakRatios::default();
                r.failure = Some(serde_json::from_value(failure.clone()).unwrap());
            })
    };
    assert!(unreached(100, 1.0).is_waiting());
    assert_eq!(remedy(&unreached(110, 0.3)), None);
    let scene = unreached(110, 1.0);
    assert_eq!(remedy(&scene), Some((BAD_CHANGE, ROLLBACK)));
}

#[test]
fn release_is_not_blamed_for_blocked_calls_before_the_observer_has_looked() {
    let blocked = |now| {
        IncidentScene::new(now)
            .with_symptom("search", Symptom::ErrorRateHigh, 60)
            .with_symptom("search", Symptom::DependencyErrorsHigh, 60)
            .edit_last_anomaly(|a| (a.peer, a.value) = (Some(service_id("index")), 0.6))
            .with_rollout("index", 20)
            .edit_readings("index", |r| r.receding = PeakRatios::default())
    };
    let waits = |now| (blocked(now).diagnose().sentence).contains("calls do not reach index");
    assert!(blocked(130).is_waiting() && waits(130));
    assert!(!waits(140));
}
