//! Symptoms that are too new, too old or already receding lead to no action.

use super::*;

#[test]
fn ignores_harmless_or_falling_load() {
    let carried = IncidentScene::new(160)
        .with_symptom("search", Symptom::TrafficHigh, 60)
        .with_symptom("search", Symptom::CpuHigh, 70)
        .edit_readings("search", |r| {
            r.request_rate = Some(180.0);
            r.cpu_utilization = Some(0.85);
        });
    assert!(
        matches!(carried.expect_abstention(), Abstention::SelfHealing { why } if why.contains("serves them normally"))
    );
    let ebbing = IncidentScene::new(160)
        .with_symptom("search", Symptom::TrafficHigh, 60)
        .with_symptom("search", Symptom::CpuHigh, 70)
        .with_symptom("search", Symptom::LatencyHigh, 70)
        .edit_readings("search", |r| r.request_rate = Some(110.0));
    assert!(
        matches!(ebbing.expect_abstention(), Abstention::SelfHealing { why } if why.contains("back to 1.1 times"))
    );
}

#[test]
fn does_not_scale_for_new_surge() {
    let scene = IncidentScene::new(80)
        .with_symptom("search", Symptom::TrafficHigh, 60)
        .with_symptom("search", Symptom::CpuHigh, 62)
        .edit_readings("search", |r| r.request_rate = Some(180.0));
    assert!(matches!(
        scene.expect_abstention(),
        Abstention::SelfHealing { .. }
    ));
}

#[test]
fn waits_minutes_for_load_peak_despite_frequent_reports() {
    let surge = |now_s: i64, every_ms: i64| {
        let reported = picket_core::time::Timestamp(now_s * 1000);
        IncidentScene::new(now_s)
            .with_symptom("search", Symptom::TrafficHigh, 60)
            .with_symptom("search", Symptom::CpuHigh, 62)
            .with_symptom("search", Symptom::LatencyHigh, 70)
            .edit_readings("search", |r| {
                (r.request_rate, r.cpu_utilization) = (Some(220.0), Some(0.95));
                r.requests_reported = Some((reported, every_ms));
            })
    };
    for every_ms in [10_000, 30_000, 60_000] {
        let early = surge(250, every_ms).expect_abstention();
        assert!(matches!(early, Abstention::SelfHealing { .. }), "{early:?}");
        let late = surge(270, every_ms).diagnose().verdict;
        assert!(late.certain_cause().is_some(), "{late:?}");
    }
}

#[test]
fn does_not_scale_before_surge_is_confirmed() {
    let scene = IncidentScene::new(80)
        .with_slow_dependency("web", "search", 60)
        .with_symptom("search", Symptom::CpuHigh, 62)
        .edit_readings("search", |r| {
            (r.request_rate, r.cpu_utilization) = (Some(180.0), Some(0.95))
        });
    assert!(
        matches!(scene.expect_abstention(), Abstention::SelfHealing { why } if why.contains("that the load has risen"))
    );
}

#[test]
fn does_not_blame_old_rollout() {
    let failing = |rolled_out: i64| {
        let scene = IncidentScene::new(640)
            .with_symptom("search", Symptom::ErrorRateHigh, 600)
            .with_rollout("search", rolled_out);
        scene.edit_last_anomaly(|a| a.value = 0.3)
    };
    assert!(failing(590).diagnose().verdict.certain_cause().is_some());
    failing(250).expect_abstention();
}

#[test]
fn waits_for_recent_rollout_to_settle() {
    let young = IncidentScene::new(75)
        .with_rollout("cart", 50)
        .with_symptom("cart", Symptom::ErrorRateHigh, 60);
    assert!(
        matches!(young.expect_abstention(), Abstention::SelfHealing { why } if why.contains("25 s old"))
    );
    let moving = IncidentScene::new(90)
        .with_rollout("cart", 50)
        .with_symptom("cart", Symptom::ErrorRateHigh, 60)
        .with_symptom("cart", Symptom::ReplicasUnavailable, 55);
    assert!(matches!(
        moving.expect_abstention(),
        Abstention::SelfHealing { .. }
    ));
}

#[test]
fn ended_anomaly_is_self_healing() {
    let mut scene = IncidentScene::new(160)
        .with_rollout("cart", 50)
        .with_symptom("cart", Symptom::ErrorRateHigh, 60);
    scene.anomalies[0].last_seen = timestamp_at_second(100);
    assert!(
        matches!(scene.expect_abstention(), Abstention::SelfHealing { why } if why.contains("60 s"))
    );
}

#[test]
fn missing_reports_are_not_recovery() {
    let scene = |reported_s: i64| {
        let mut scene = IncidentScene::new(500)
            .with_rollout("cart", 50)
            .with_symptom("cart", Symptom::ErrorRateHigh, 60)
            .edit_readings("cart", |r| {
                r.requests_reported = Some((timestamp_at_second(reported_s), 60_000))
            });
        scene.anomalies[0].last_seen = timestamp_at_second(360);
        scene
    };
    assert!(
        scene(360).diagnose().verdict.certain_cause().is_some(),
        "a service must not count as recovered before its next report"
    );
    assert!(
        matches!(
            scene(499).expect_abstention(),
            Abstention::SelfHealing { .. }
        ),
        "a later healthy report must count as recovery"
    );
}

#[test]
fn rollout_lookback_scales_with_reporting_interval() {
    // The rollout was 150 s before the first report that shows harm.
    let verdict = |every_ms: i64| {
        let scene = IncidentScene::new(480)
            .with_rollout("index", 50)
            .with_symptom("index", Symptom::LatencyHigh, 200);
        scene
            .edit_readings("index", |r| {
                r.requests_reported = Some((timestamp_at_second(479), every_ms))
            })
            .diagnose()
            .verdict
    };
    assert!(matches!(
        verdict(60_000).certain_cause(),
        Some((picket_core::cause::Cause::BadDeployment, _))
    ));
    assert!(
        matches!(verdict(5_000), Verdict::Abstained { .. }),
        "a rollout followed by thirty healthy reports must not be blamed"
    );
}

#[test]
fn long_reporting_interval_extends_rollout_grace_period() {
    let release = |now: i64| {
        let scene = IncidentScene::new(now)
            .with_rollout("cart", 50)
            .with_symptom("cart", Symptom::ErrorRateHigh, 110);
        scene.edit_readings("cart", |r| {
            r.requests_reported = Some((timestamp_at_second(now - 1), 60_000))
        })
    };
    assert!(
        matches!(release(400).expect_abstention(), Abstention::SelfHealing { why } if why.contains("350 s old"))
    );
    assert!(matches!(
        release(480).diagnose().verdict.certain_cause(),
        Some((Cause::BadDeployment, _))
    ));
    let receding = release(480).edit_readings("cart", |r| r.receding.errors = Some(0.55));
    assert!(
        matches!(receding.expect_abstention(), Abstention::SelfHealing { why } if why.contains("is recovering from"))
    );
    // Ten minutes after the rollout, the errors have subsided, but the incident is still open.
    let fading = release(900).edit_readings("cart", |r| r.receding.errors = Some(0.1));
    assert!(
        matches!(fading.expect_abstention(), Abstention::SelfHealing { why } if why.contains("is recovering from"))
    );
    // `cart` reports no request metrics, and its caller reports once a minute.
    let unmeasured = IncidentScene::new(200)
        .with_rollout("cart", 50)
        .with_symptom("web", Symptom::DependencyErrorsHigh, 110)
        .edit_last_anomaly(|a| a.peer = Some(service_id("cart")))
        .with_symptom("cart", Symptom::ErrorLogsHigh, 110)
        .edit_readings("web", |r| {
            r.requests_reported = Some((timestamp_at_second(199), 60_000))
        });
    assert!(
        matches!(unmeasured.expect_abstention(), Abstention::SelfHealing { why } if why.contains("150 s old"))
    );
    let load = |now: i64| {
        let scene = IncidentScene::new(now)
            .with_symptom("search", Symptom::TrafficHigh, 60)
            .with_symptom("search", Symptom::LatencyHigh, 60);
        scene.edit_readings("search", |r| {
            (r.request_rate, r.cpu_utilization) = (Some(190.0), Some(0.9));
            r.requests_reported = Some((timestamp_at_second(now - 1), 60_000));
        })
    };
    assert!(
        matches!(load(250).expect_abstention(), Abstention::SelfHealing { why } if why.contains("may fall again"))
    );
    assert!(matches!(
        load(270).diagnose().verdict,
        Verdict::Cause {
            cause: Cause::LoadSurge,
            ..
        }
    ));
}

#[test]
fn abstains_on_stale_evidence() {
    let mut scene = IncidentScene::new(1000).with_symptom("cart", Symptom::OomKilled, 40);
    scene.anomalies[0].last_seen = timestamp_at_second(40);
    assert_eq!(scene.expect_abstention(), Abstention::Stale);
}

#[test]
fn does_not_blame_rolled_back_release() {
    let scene = |rolled_back: bool| {
        let mut scene = IncidentScene::new(200)
            .with_rollout("index", 50)
            .with_symptom("index", Symptom::ErrorRateHigh, 160);
        if rolled_back {
            let what = "roll east/shop/index back to revision 3".to_owned();
            scene.context.changes.push(ChangeEvent {
                service: service_id("index"),
                kind: ChangeKind::PicketRollback,
                at: timestamp_at_second(90),
                what,
                release: None,
            });
        }
        scene
    };
    assert!(scene(false).diagnose().verdict.certain_cause().is_some());
    assert_no_cause(&scene(true));
}

#[test]
fn does_not_act_on_receding_symptoms() {
    let release = |errors: f64| {
        IncidentScene::new(100)
            .with_rollout("cart", 50)
            .with_symptom("cart", Symptom::ErrorRateHigh, 60)
            .edit_readings("cart", |r| r.receding.errors = Some(errors))
    };
    assert!(
        matches!(release(0.4).expect_abstention(), Abstention::SelfHealing { why } if why.contains("is recovering from"))
    );
    assert!(release(0.95).diagnose().verdict.certain_cause().is_some());
    let load = |of_peak: f64, now: i64| {
        IncidentScene::new(now)
            .with_symptom("search", Symptom::TrafficHigh, 60)
            .with_symptom("search", Symptom::LatencyHigh, 62)
            .edit_readings("search", |r| {
                r.request_rate = Some(190.0);
                r.cpu_utilization = Some(0.9);
                r.receding.request_rate = Some(of_peak);
            })
    };
    assert!(
        matches!(load(0.8, 120).expect_abstention(), Abstention::SelfHealing { why } if why.contains("is falling"))
    );
    assert!(
        matches!(load(1.0, 85).expect_abstention(), Abstention::SelfHealing { why } if why.contains("only 25 s"))
    );
    assert!(matches!(
        load(1.0, 120).diagnose().verdict,
        Verdict::Cause { .. }
    ));
    let busy_neighbour = load(0.8, 120)
        .with_symptom("cart", Symptom::TrafficHigh, 0)
        .edit_readings("cart", |r| r.request_rate = Some(190.0));
    assert!(
        matches!(busy_neighbour.expect_abstention(), Abstention::SelfHealing { why } if why.contains("search is falling"))
    );
}

#[test]
fn rollback_needs_persistent_impact() {
    let release = |every_ms: i64, errors: Option<f64>| {
        let rollout = if every_ms > 5_000 { 60 } else { 430 };
        let scene = IncidentScene::new(500)
            .with_rollout("cart", rollout)
            .with_symptom("cart", Symptom::ErrorRateHigh, rollout + 10);
        scene.edit_readings("cart", |r| {
            (r.requests_reported, r.receding.errors) =
                (Some((timestamp_at_second(499), every_ms)), errors)
        })
    };
    let is_rolled_back = |scene: IncidentScene| {
        let verdict = scene.diagnose().verdict;
        let cause = verdict.certain_cause().map(|(cause, _)| cause);
        assert_eq!(cause, Some(Cause::BadDeployment), "{verdict:?}");
        verdict.remedy().is_some()
    };
    for every_ms in [5_000, 60_000] {
        assert!(is_rolled_back(release(every_ms, Some(0.9))), "{every_ms}");
        assert!(
            matches!(release(every_ms, Some(0.6)).expect_abstention(), Abstention::SelfHealing { why } if why.contains("is recovering from"))
        );
        let unseen = release(every_ms, None);
        assert!(
            unseen
                .diagnose()
                .sentence
                .contains("an operator should decide"),
            "{}",
            unseen.diagnose().sentence
        );
        assert!(!is_rolled_back(unseen), "{every_ms}");
    }
    assert!(matches!(
        release(60_000, Some(0.7)).expect_abstention(),
        Abstention::SelfHealing { .. }
    ));
    assert!(
        matches!(release(10_000, Some(0.7)).expect_abstention(), Abstention::SelfHealing { why } if why.contains("is recovering from"))
    );
    // Persistent latency justifies a rollback even if the error rate is unknown.
    assert!(is_rolled_back(release(60_000, None).with_symptom(
        "cart",
        Symptom::LatencyHigh,
        70
    )));
    // Here only the callers' metrics show that `cart` fails.
    let called = |errors: Option<f64>| {
        let scene = IncidentScene::new(120)
            .with_rollout("cart", 50)
            .with_symptom("cart", Symptom::ErrorLogsHigh, 60);
        let scene = scene
            .with_symptom("web", Symptom::DependencyErrorsHigh, 60)
            .edit_last_anomaly(|a| a.peer = Some(service_id("cart")));
        scene.edit_readings("cart", |r| r.receding.errors = errors)
    };
    assert!(is_rolled_back(called(Some(1.0))) && !is_rolled_back(called(None)));
}

#[test]
fn ignores_expired_anomalies() {
    let scene = |last_seen: i64| {
        IncidentScene::new(300)
            .with_rollout("index", 50)
            .with_symptom("index", Symptom::ErrorRateHigh, 60)
            .edit_last_anomaly(|a| a.last_seen = timestamp_at_second(last_seen))
            .with_symptom("search", Symptom::LatencyHigh, 280)
    };
    let named = scene(290).diagnose();
    assert!(
        matches!(
            named.verdict.certain_cause(),
            Some((picket_core::cause::Cause::BadDeployment, _))
        ),
        "{}",
        named.sentence
    );
    assert_no_cause(&scene(100));
}

#[test]
fn ignores_events_newer_than_metrics() {
    // Metrics are complete up to 120 s. The OOM kill at 130 s is already known, but the rise in
    // memory before it is not.
    let scene = IncidentScene::new(120).with_symptom("cart", Symptom::OomKilled, 130);
    assert_eq!(scene.expect_abstention(), Abstention::Stale);
    assert_no_cause(
        &IncidentScene::new(120)
            .with_symptom("cart", Symptom::LatencyHigh, 100)
            .with_symptom("cart", Symptom::OomKilled, 130),
    );
}
