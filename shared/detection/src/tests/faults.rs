//! Tests that faults are detected within a few windows and cleared when they end.

use super::emitter::{
    DetectorFixture, INTERVAL_MS, ServiceBehaviour, SyntheticService, USUAL, at_step,
    service_id_for,
};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::{DetectorKind, Direction, Symptom};
use picket_core::policy::{SettingValue, SettingValues};

/// Returns the largest number of windows that detection takes over twelve seeds, after a short
/// warm-up.
fn windows_to_detect_max(symptom: Symptom, shape: ServiceBehaviour) -> usize {
    (0..12)
        .map(|seed| {
            let mut bench = DetectorFixture::new(seed);
            bench.warm_up(14);
            bench
                .intervals_until_symptom(symptom, 10, shape)
                .unwrap_or(usize::MAX)
        })
        .max()
        .unwrap()
}

#[test]
fn faults_are_found_within_three_windows_and_milder_ones_within_five() {
    let few_failures = USUAL.with_error_ratio(0.15).with_rate(10.0);
    for (symptom, shape, windows_max) in [
        (Symptom::LatencyHigh, USUAL.with_median_ms(200.0), 3),
        (Symptom::ErrorRateHigh, USUAL.with_error_ratio(0.3), 3),
        (Symptom::TrafficHigh, USUAL.with_rate(120.0), 3),
        (Symptom::TrafficLow, USUAL.with_rate(4.0), 3),
        (Symptom::CpuHigh, USUAL.with_cpu(0.99), 3),
        (Symptom::CpuLow, USUAL.with_cpu(0.02), 3),
        (Symptom::MemoryHigh, USUAL.with_memory(0.97), 3),
        (Symptom::ErrorLogsHigh, USUAL.with_error_logs(30.0), 3),
        (Symptom::ErrorRateHigh, few_failures, 5),
        (Symptom::LatencyHigh, USUAL.with_median_ms(75.0), 5),
    ] {
        let windows = windows_to_detect_max(symptom, shape);
        assert!(
            windows <= windows_max,
            "{symptom:?} took {windows} windows for {shape:?}"
        );
    }
}

#[test]
fn anomaly_keeps_onset_and_updates_last_seen_until_it_clears() {
    let mut bench = DetectorFixture::new(3);
    bench.warm_up(30);
    let fault = USUAL.with_median_ms(300.0);
    let began = bench.now().plus_ms(INTERVAL_MS);
    bench
        .intervals_until_symptom(Symptom::LatencyHigh, 5, fault)
        .unwrap();
    for _ in 0..20 {
        let raised = bench.run_interval(fault);
        let one = raised
            .iter()
            .find(|a| a.symptom == Symptom::LatencyHigh)
            .expect("the anomaly must be reported while the fault lasts");
        assert_eq!(
            (one.onset, one.last_seen, one.direction),
            (began, bench.now(), Direction::Up)
        );
        assert!(
            one.value > 300.0
                && one.expected < 90.0
                && one.score > 3.0
                && one.detector == DetectorKind::Baseline,
            "{one:?}"
        );
    }
    bench.run_interval(USUAL);
    bench.run_interval(USUAL);
    assert!(
        bench.run_interval(USUAL).is_empty(),
        "the anomaly must clear when the fault ends"
    );
}

#[test]
fn lasting_change_becomes_new_baseline() {
    let mut bench = DetectorFixture::new(4);
    bench.detector = Detector::new(DetectionSettings {
        accept_after_ms: 120_000,
        baseline_window_ms: 120_000,
        ..DetectionSettings::default()
    });
    bench.warm_up(40);
    let busier = USUAL.with_rate(100.0);
    bench
        .intervals_until_symptom(Symptom::TrafficHigh, 5, busier)
        .unwrap();
    let over = (0..200).position(|_| bench.run_interval(busier).is_empty());
    assert!(
        over.is_some_and(|n| n > 20),
        "the baseline must adapt after more than 20 windows, but took {over:?}"
    );
}

#[test]
fn a_constant_series_that_changes_is_seen() {
    let mut bench = DetectorFixture::new(9);
    // Without variance, only the minimum deviation keeps the score finite.
    let flat = USUAL.with_error_ratio(0.0).with_error_logs(0.0);
    for _ in 0..30 {
        assert!(bench.run_interval(flat).is_empty());
    }
    let failing = flat.with_error_ratio(0.1);
    let intervals = bench.intervals_until_symptom(Symptom::ErrorRateHigh, 4, failing);
    assert!(intervals.is_some());
}

/// A briefly full queue rejects a few requests, which is not an anomaly. A small but lasting error
/// ratio must still be reported.
#[test]
fn small_error_ratio_is_reported_only_if_it_lasts() {
    let many = USUAL.with_rate(400.0).with_error_ratio(0.001);
    let warmed = || {
        let mut bench = DetectorFixture::new(12);
        for _ in 0..40 {
            bench.run_interval(many);
        }
        bench
    };
    let windows = |ratio: f64| {
        warmed().intervals_until_symptom(Symptom::ErrorRateHigh, 12, many.with_error_ratio(ratio))
    };
    assert_eq!((windows(0.03), windows(0.10)), (Some(6), Some(2)));
    assert_eq!(windows(0.015), None);
}

#[test]
fn slow_and_failing_dependencies_name_the_callee() {
    let mut detector = Detector::new(DetectionSettings::default());
    let (mut cart, mut to_db) = (
        SyntheticService::new("cart", 2, 1),
        SyntheticService::new("cart", 2, 2),
    );
    let mut db = SyntheticService::new("db", 2, 3);
    let mut symptoms = Vec::new();
    for step in 1..30 {
        let at = at_step(step);
        let ill = USUAL.with_median_ms(300.0).with_error_ratio(0.3);
        let shape = if step > 20 { ill } else { USUAL };
        let signals = [
            cart.emit(at, USUAL),
            to_db.emit_calls(at, "db", shape),
            db.emit(at, shape),
        ]
        .concat();
        signals.iter().for_each(|s| detector.observe(s));
        symptoms = detector.tick(at);
        assert!(step > 20 || symptoms.is_empty(), "{symptoms:?}");
    }
    for symptom in [
        Symptom::DependencyLatencyHigh,
        Symptom::DependencyErrorsHigh,
    ] {
        let one = symptoms
            .iter()
            .find(|a| a.symptom == symptom)
            .expect("the caller must report the symptom of its dependency");
        assert_eq!(
            (&one.service, one.peer.as_ref()),
            (&service_id_for("cart"), Some(&service_id_for("db")))
        );
    }
    assert!(symptoms.iter().any(|a| a.service == service_id_for("db")
        && a.symptom == Symptom::LatencyHigh
        && a.peer.is_none()));
    let views = detector.series_of(&service_id_for("cart"));
    let names: Vec<_> = views.iter().map(|view| view.name.as_str()).collect();
    let of_calls = "http.client.request.duration p95 to db (ms)";
    assert!(names.contains(&of_calls), "{names:?}");
}

#[test]
fn resets_and_gaps_are_no_anomaly() {
    let mut bench = DetectorFixture::new(6);
    bench.warm_up(30);
    for _ in 0..5 {
        let at = bench.now();
        bench.emitter.restart(at);
        for _ in 0..6 {
            let raised = bench.run_interval(USUAL);
            assert!(raised.is_empty(), "a counter reset raised {raised:?}");
        }
        // Send nothing for 90 seconds, then continue normally.
        bench.step += 18;
        for _ in 0..6 {
            let raised = bench.run_interval(USUAL);
            assert!(raised.is_empty(), "a gap in the reports raised {raised:?}");
        }
    }
}

#[test]
fn series_views_are_bounded_and_accurate() {
    let mut bench = DetectorFixture::new(8);
    bench.warm_up(500);
    let views = bench.detector.series_of(&service_id_for("cart"));
    let rate = views
        .iter()
        .find(|v| v.symptom == Symptom::TrafficHigh)
        .unwrap();
    assert_eq!(rate.points.len(), DetectionSettings::default().history_max);
    assert!(
        (rate.expected.unwrap() - 40.0).abs() < 3.0
            && rate.sigma.unwrap() > 1.0
            && rate.sigma.unwrap() < 12.0,
        "{:?} {:?}",
        rate.expected,
        rate.sigma
    );
    let readings = bench.readings();
    assert_eq!(readings.memory_limit_bytes, Some(1e9));
    assert!(
        (0.3..0.6).contains(&readings.cpu_p95_cores.unwrap())
            && readings.memory_working_set_max_bytes.unwrap() > 5e8
    );
    assert!((readings.request_rate_usual.unwrap() - 40.0).abs() < 3.0);
    let long = bench
        .detector
        .long_window_usage(&service_id_for("cart"))
        .unwrap();
    assert!(
        long.points == 499 && long.pods == 3 && long.span_ms >= 498 * INTERVAL_MS,
        "{long:?}"
    );
}

#[test]
fn sensitivity_applies_only_in_its_namespace() {
    let slow = USUAL.with_median_ms(200.0);
    for (namespace, is_reported) in [("shop", false), ("pay", true)] {
        let mut bench = DetectorFixture::new(0);
        bench
            .detector
            .set_sensitivity(SettingValues(vec![SettingValue {
                name: "detection_sensitivity".into(),
                cluster: None,
                namespace: Some(namespace.into()),
                selector: Default::default(),
                value: 0.1,
            }]));
        bench.warm_up(14);
        let found = bench.intervals_until_symptom(Symptom::LatencyHigh, 10, slow);
        assert_eq!(found.is_some(), is_reported, "{namespace}");
    }
}
