//! Symptoms that are too new, too old or already receding lead to no action.

use super::*;

/// `cart` has had errors since ten seconds after its rollout.
fn failing_release(now: i64) -> IncidentScene {
    IncidentScene::new(now)
        .with_rollout("cart", 50)
        .with_symptom("cart", Symptom::ErrorRateHigh, 60)
}

#[test]
fn ignores_harmless_or_falling_load() {
    let carried = IncidentScene::new(160)
        .with_symptom("search", Symptom::TrafficHigh, 60)
        .with_symptom("search", Symptom::CpuHigh, 70)
        .with_load("search", 180.0, 0.85);
    carried.assert_waits("serves them normally");
    let ebbing = IncidentScene::new(160)
        .with_symptom("search", Symptom::TrafficHigh, 60)
        .with_symptom("search", Symptom::CpuHigh, 70)
        .with_symptom("search", Symptom::LatencyHigh, 70)
        .edit_readings("search", |r| r.request_rate = Some(110.0));
    ebbing.assert_waits("back to 1.1 times");
}

#[test]
fn does_not_scale_for_new_surge() {
    let scene = IncidentScene::new(80)
        .with_symptom("search", Symptom::TrafficHigh, 60)
        .with_symptom("search", Symptom::CpuHigh, 62)
        .edit_readings("search", |r| r.request_rate = Some(180.0));
    assert!(scene.is_waiting());
}

#[test]
fn waits_minutes_for_load_peak_despite_frequent_reports() {
    let surge = |now_s: i64, every_ms: i64| {
        let reported = Timestamp(now_s * 1000);
        IncidentScene::new(now_s)
            .with_symptom("search", Symptom::TrafficHigh, 60)
            .with_symptom("search", Symptom::CpuHigh, 62)
            .with_symptom("search", Symptom::LatencyHigh, 70)
            .with_load("search", 220.0, 0.95)
            .edit_readings("search", |r| {
                r.requests_reported = Some((reported, every_ms))
            })
    };
    for every_ms in [10_000, 30_000, 60_000] {
        assert!(surge(250, every_ms).is_waiting(), "{every_ms}");
        assert!(surge(270, every_ms).certain_cause().is_some(), "{every_ms}");
    }
}

#[test]
fn does_not_scale_before_surge_is_confirmed() {
    let scene = IncidentScene::new(80)
        .with_slow_dependency("web", "search", 60)
        .with_symptom("search", Symptom::CpuHigh, 62)
        .with_load("search", 180.0, 0.95);
    scene.assert_waits("that the load has risen");
}

#[test]
fn does_not_blame_old_rollout() {
    let failing = |rolled_out: i64| {
        IncidentScene::new(640)
            .with_symptom("search", Symptom::ErrorRateHigh, 600)
            .with_rollout("search", rolled_out)
            .edit_last_anomaly(|a| a.value = 0.3)
    };
    assert!(failing(590).certain_cause().is_some());
    failing(250).expect_abstention();
}

#[test]
fn waits_for_recent_rollout_to_settle() {
    let young = failing_release(75);
    young.assert_waits("25 s old");
    let moving = failing_release(90).with_symptom("cart", Symptom::ReplicasUnavailable, 55);
    assert!(moving.is_waiting());
}

#[test]
fn ended_anomaly_is_self_healing() {
    let mut scene = failing_release(160);
    scene.anomalies[0].last_seen = timestamp_at_second(100);
    scene.assert_waits("60 s");
}

#[test]
fn missing_reports_are_not_recovery() {
    let scene = |reported_s: i64| {
        let mut scene = failing_release(500).with_reports("cart", reported_s, 60_000);
        scene.anomalies[0].last_seen = timestamp_at_second(360);
        scene
    };
    assert!(
        scene(360).certain_cause().is_some(),
        "a service must not count as recovered before its next report"
    );
    assert!(
        scene(499).is_waiting(),
        "a later healthy report must count as recovery"
    );
}

#[test]
fn rollout_lookback_scales_with_reporting_interval() {
    // The rollout was 150 s before the first report that shows harm.
    let scene = |every_ms| {
        IncidentScene::new(480)
            .with_rollout("index", 50)
            .with_symptom("index", Symptom::LatencyHigh, 200)
            .with_reports("index", 479, every_ms)
    };
    assert_eq!(scene(60_000).certain_cause(), Some(Cause::BadDeployment));
    // A rollout that thirty healthy reports have followed must not be blamed.
    scene(5_000).expect_abstention();
}

#[test]
fn long_reporting_interval_extends_rollout_grace_period() {
    let release = |now: i64| {
        IncidentScene::new(now)
            .with_rollout("cart", 50)
            .with_symptom("cart", Symptom::ErrorRateHigh, 110)
            .with_reports("cart", now - 1, 60_000)
    };
    release(400).assert_waits("350 s old");
    assert_eq!(release(480).certain_cause(), Some(Cause::BadDeployment));
    let receding = release(480).edit_readings("cart", |r| r.receding.errors = Some(0.55));
    receding.assert_waits("is recovering from");
    // Ten minutes after the rollout, the errors have subsided, but the incident is still open.
    let fading = release(900).edit_readings("cart", |r| r.receding.errors = Some(0.1));
    fading.assert_waits("is recovering from");
    // `cart` reports no request metrics, and its caller reports once a minute.
    let unmeasured = IncidentScene::new(200)
        .with_rollout("cart", 50)
        .with_failing_calls("web", "cart", 110)
        .with_symptom("cart", Symptom::ErrorLogsHigh, 110)
        .with_reports("web", 199, 60_000);
    unmeasured.assert_waits("150 s old");
    let load = |now: i64| {
        IncidentScene::new(now)
            .with_symptom("search", Symptom::TrafficHigh, 60)
            .with_symptom("search", Symptom::LatencyHigh, 60)
            .with_load("search", 190.0, 0.9)
            .with_reports("search", now - 1, 60_000)
    };
    load(250).assert_waits("may fall again");
    assert_plain_cause(&load(270).diagnose(), Cause::LoadSurge);
}

#[test]
fn abstains_on_stale_evidence() {
    let mut scene = IncidentScene::new(1000).with_symptom("cart", Symptom::OomKilled, 40);
    scene.anomalies[0].last_seen = timestamp_at_second(40);
    assert_eq!(scene.expect_abstention(), Abstention::Stale);
}

#[test]
fn does_not_blame_rolled_back_release() {
    let scene = IncidentScene::new(200)
        .with_rollout("index", 50)
        .with_symptom("index", Symptom::ErrorRateHigh, 160);
    assert!(scene.certain_cause().is_some());
    let what = "roll east/shop/index back to revision 3";
    assert_no_cause(&scene.with_change("index", ChangeKind::PicketRollback, 90, what));
}

#[test]
fn does_not_act_on_receding_symptoms() {
    let release = |errors: f64| {
        failing_release(100).edit_readings("cart", |r| r.receding.errors = Some(errors))
    };
    release(0.4).assert_waits("is recovering from");
    assert!(release(0.95).certain_cause().is_some());
    let load = |of_peak: f64, now: i64| {
        IncidentScene::new(now)
            .with_symptom("search", Symptom::TrafficHigh, 60)
            .with_symptom("search", Symptom::LatencyHigh, 62)
            .with_load("search", 190.0, 0.9)
            .edit_readings("search", |r| r.receding.request_rate = Some(of_peak))
    };
    load(0.8, 120).assert_waits("is falling");
    load(1.0, 85).assert_waits("only 25 s");
    assert_plain_cause(&load(1.0, 120).diagnose(), Cause::LoadSurge);
    let busy_neighbour = load(0.8, 120)
        .with_symptom("cart", Symptom::TrafficHigh, 0)
        .edit_readings("cart", |r| r.request_rate = Some(190.0));
    busy_neighbour.assert_waits("search is falling");
}

#[test]
fn rollback_needs_persistent_impact() {
    let release = |every_ms: i64, errors: Option<f64>| {
        let rollout = if every_ms > 5_000 { 60 } else { 430 };
        IncidentScene::new(500)
            .with_rollout("cart", rollout)
            .with_symptom("cart", Symptom::ErrorRateHigh, rollout + 10)
            .with_reports("cart", 499, every_ms)
            .edit_readings("cart", |r| r.receding.errors = errors)
    };
    let is_rolled_back = |scene: IncidentScene| {
        let verdict = scene.diagnose().verdict;
        let cause = verdict.certain_cause().map(|(cause, _)| cause);
        assert_eq!(cause, Some(Cause::BadDeployment), "{verdict:?}");
        verdict.remedy().is_some()
    };
    for every_ms in [5_000, 60_000] {
        assert!(is_rolled_back(release(every_ms, Some(0.9))), "{every_ms}");
        release(every_ms, Some(0.6)).assert_waits("is recovering from");
        let unseen = release(every_ms, None);
        assert_says(&unseen.diagnose(), "an operator should decide");
        assert!(!is_rolled_back(unseen), "{every_ms}");
    }
    assert!(release(60_000, Some(0.7)).is_waiting());
    release(10_000, Some(0.7)).assert_waits("is recovering from");
    // Persistent latency justifies a rollback even if the error rate is unknown.
    let slow = release(60_000, None).with_symptom("cart", Symptom::LatencyHigh, 70);
    assert!(is_rolled_back(slow));
    // Here only the callers' metrics show that `cart` fails.
    let called = |errors| {
        IncidentScene::new(120)
            .with_rollout("cart", 50)
            .with_symptom("cart", Symptom::ErrorLogsHigh, 60)
            .with_failing_calls("web", "cart", 60)
            .edit_readings("cart", |r| r.receding.errors = errors)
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
    assert_eq!(scene(290).certain_cause(), Some(Cause::BadDeployment));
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
