//! Tests that baselines and seasonal profiles survive a restart, by comparing a restored detector
//! with an empty one.

use super::emitter::{CPU_LIMIT, CPU_USAGE, DetectorFixture, USUAL, gauge, service_id_for};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Symptom;
use picket_core::time::Timestamp;
use std::ops::Range;

pub fn empty_detector() -> Detector {
    Detector::new(DetectionSettings::default())
}

/// Copies what `from` has learned to `to`, through JSON as the store does.
pub fn copy_learned_state(from: &Detector, to: &mut Detector) {
    let stored =
        serde_json::to_string(&from.learned_state(&service_id_for("cart")).unwrap()).unwrap();
    to.restore_learned_state(
        service_id_for("cart"),
        serde_json::from_str(&stored).unwrap(),
    );
}

pub fn restarted_detector(from: &Detector) -> Detector {
    let mut detector = empty_detector();
    copy_learned_state(from, &mut detector);
    detector
}

/// Feeds the detector a CPU sample every 30 s during `minutes` of `day`, and returns whether it
/// raised `CpuHigh`. If `has_job` is true, the samples include a spike from 02:00 to 02:10.
fn raises_cpu_alarm(detector: &mut Detector, day: i64, minutes: Range<i64>, has_job: bool) -> bool {
    let alarms = (minutes.start * 2..minutes.end * 2).filter(|half| {
        let at = Timestamp((20_000 + day) * 86_400_000 + half * 30_000);
        let is_busy = has_job && (240..260).contains(half);
        let cores = if is_busy { 0.7 } else { 0.2 };
        detector.observe(&gauge("cart", "a", CPU_LIMIT, at, 1.0));
        detector.observe(&gauge("cart", "a", CPU_USAGE, at, cores));
        let found = detector.tick(at);
        found.iter().any(|one| one.symptom == Symptom::CpuHigh)
    });
    alarms.count() > 0
}

/// Returns the days with an alarm, if the detector is replaced every day.
fn days_with_alarm(
    days: i64,
    has_job: fn(i64) -> bool,
    next: fn(&Detector) -> Detector,
) -> Vec<i64> {
    let mut detector = empty_detector();
    let has_alarm = |day: &i64| {
        let has_alarm = raises_cpu_alarm(&mut detector, *day, 90..150, has_job(*day));
        detector = next(&detector);
        has_alarm
    };
    (0..days).filter(has_alarm).collect()
}

#[test]
fn a_nightly_job_is_expected_from_the_third_night() {
    assert_eq!(days_with_alarm(5, |_| true, restarted_detector), [0, 1]);
    assert_eq!(
        days_with_alarm(5, |_| true, |_| empty_detector()),
        [0, 1, 2, 3, 4]
    );
}

#[test]
fn a_weekly_job_is_expected_on_its_day_only() {
    let has_job = |day| day % 7 == 0 || day == 25;
    assert_eq!(days_with_alarm(26, has_job, restarted_detector), [0, 7, 25]);
    assert_eq!(
        days_with_alarm(26, has_job, |_| empty_detector()),
        [0, 7, 14, 21, 25]
    );
}

#[test]
fn restoring_seasonal_profiles_ends_active_alarm() {
    let (mut earlier, mut detector) = (empty_detector(), empty_detector());
    (0..2).for_each(|day| _ = raises_cpu_alarm(&mut earlier, day, 90..150, true));
    assert!(raises_cpu_alarm(&mut detector, 2, 90..124, true));
    copy_learned_state(&earlier, &mut detector);
    assert!(!raises_cpu_alarm(&mut detector, 2, 124..150, true));
}

#[test]
fn a_fault_right_after_a_restart_is_found_unless_the_week_is_old() {
    let finds = |next: fn(&Detector) -> Detector, steps_away: i64| {
        let mut bench = DetectorFixture::new(1);
        bench.warm_up(30);
        bench.detector = next(&bench.detector);
        bench.step += steps_away;
        let slow = USUAL.with_median_ms(400.0);
        bench
            .intervals_until_symptom(Symptom::LatencyHigh, 20, slow)
            .is_some()
    };
    assert!(finds(restarted_detector, 12));
    assert!(!finds(|_| empty_detector(), 12));
    assert!(finds(restarted_detector, 720));
    assert!(!finds(restarted_detector, 8 * 24 * 720));
}
