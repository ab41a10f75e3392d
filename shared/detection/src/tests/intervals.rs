//! Tests that detection counts reports instead of elapsed time, at intervals from seconds to
//! minutes.

use super::emitter::{START_MS, ServiceBehaviour, SyntheticService, USUAL};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::signal::Signal;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

const TICK_MS: i64 = 5_000;

/// A service with a given reporting interval, and a detector that ticks every five seconds.
struct PeriodicallyReportingService {
    detector: Detector,
    emitter: SyntheticService,
    now: Timestamp,
    every_ms: i64,
}

impl PeriodicallyReportingService {
    fn new(every_s: i64, seed: u64) -> Self {
        Self {
            detector: Detector::new(DetectionSettings::default()),
            emitter: SyntheticService::new("cart", 3, seed),
            now: Timestamp(START_MS),
            every_ms: every_s * 1_000,
        }
    }

    /// Sends one report and returns the anomalies of each tick until the next.
    fn send_report(&mut self, shape: ServiceBehaviour) -> Vec<Vec<Anomaly>> {
        // `emit` always generates five seconds of requests, so scale the rate to the reporting
        // interval. Generate only a fifth of the full number, which is enough for detection.
        let shape = shape.with_rate(shape.rate * self.every_ms as f64 / 25_000.0);
        for signal in self.emitter.emit(self.now, shape) {
            self.detector.observe(&signal);
        }
        self.tick_until_next_report()
    }

    /// Returns the anomalies of each tick until the next report is due.
    fn tick_until_next_report(&mut self) -> Vec<Vec<Anomaly>> {
        let reported = (0..self.every_ms / TICK_MS)
            .map(|tick| self.detector.tick(self.now.plus_ms(tick * TICK_MS)))
            .collect();
        self.now = self.now.plus_ms(self.every_ms);
        reported
    }
}

fn has_symptom(anomalies: &[Anomaly], symptom: Symptom) -> bool {
    anomalies.iter().any(|a| a.symptom == symptom)
}

#[test]
fn detects_fault_in_three_reports_at_any_interval() {
    for every_s in [5, 10, 60, 300] {
        for (symptom, shape) in [
            (Symptom::LatencyHigh, USUAL.with_median_ms(200.0)),
            (Symptom::ErrorRateHigh, USUAL.with_error_ratio(0.3)),
            (Symptom::CpuHigh, USUAL.with_cpu(0.99)),
            (Symptom::MemoryHigh, USUAL.with_memory(0.97)),
            (Symptom::TrafficLow, USUAL.with_rate(4.0)),
        ] {
            let mut paced = PeriodicallyReportingService::new(every_s, 3);
            for report in 0..20 {
                let reported = paced.send_report(USUAL.with_error_logs(0.0)).concat();
                assert!(
                    reported.is_empty(),
                    "false alarm at report {report} (interval {every_s} s): {:?}",
                    reported[0]
                );
            }
            let reports =
                (1..=10).find(|_| has_symptom(&paced.send_report(shape).concat(), symptom));
            assert!(
                reports.is_some_and(|n| n <= 3),
                "{symptom:?} took {reports:?} reports to detect (interval {every_s} s)"
            );
            for _ in 0..5 {
                for (tick, reported) in paced.send_report(shape).into_iter().enumerate() {
                    let one = reported.iter().find(|a| a.symptom == symptom);
                    let one = one.unwrap_or_else(|| {
                        panic!("{symptom:?} cleared early, at tick {tick} (interval {every_s} s)")
                    });
                    assert!(one.last_seen.since_ms(one.onset) > 0);
                }
            }
            (0..2).for_each(|_| drop(paced.send_report(USUAL)));
            assert!(
                !has_symptom(&paced.send_report(USUAL).concat(), symptom),
                "{symptom:?} did not clear after the fault (interval {every_s} s)"
            );
        }
    }
}

#[test]
fn report_is_valid_until_next_is_due() {
    let mut paced = PeriodicallyReportingService::new(60, 3);
    (0..20).for_each(|_| drop(paced.send_report(USUAL)));
    let slow = USUAL.with_median_ms(200.0);
    let last = (0..4).flat_map(|_| paced.send_report(slow)).last().unwrap();
    let one = last
        .iter()
        .find(|a| a.symptom == Symptom::LatencyHigh)
        .expect("the anomaly must be reported while the fault lasts");
    assert_eq!(
        one.last_seen,
        paced.now.plus_ms(-TICK_MS),
        "the anomaly must stay current until the next report is due"
    );
    let silent = paced.detector.tick(paced.now.plus_ms(120_000));
    assert!(
        !has_symptom(&silent, Symptom::LatencyHigh),
        "the anomaly must clear once the service stops reporting"
    );
}

#[test]
fn steady_services_raise_no_false_alarm_at_any_interval() {
    for every_s in [10, 60, 300] {
        let mut paced = PeriodicallyReportingService::new(every_s, 11);
        for report in 0..200 {
            let reported: BTreeSet<_> = paced
                .send_report(USUAL)
                .concat()
                .into_iter()
                .map(|a| a.symptom)
                .collect();
            assert!(
                reported
                    .iter()
                    .all(|symptom| *symptom == Symptom::JointlyUnusual),
                "false alarm at report {report} (interval {every_s} s): {reported:?}"
            );
        }
    }
}

/// Assigns a signal to one of three reporting schedules.
fn schedule_of(signal: &Signal) -> usize {
    match signal {
        Signal::Metric(point) if point.name.contains("cpu") => 0,
        Signal::Metric(point) if point.name.contains("memory") => 2,
        _ => 1,
    }
}

#[test]
fn mixed_intervals_do_not_interfere() {
    const SYMPTOMS: [Symptom; 3] = [Symptom::CpuHigh, Symptom::LatencyHigh, Symptom::MemoryHigh];
    // The three groups of metrics are reported every 10 s, every 60 s and every 300 s. Halfway
    // through, the last group switches to every 120 s.
    let is_due = |part: usize, second: i64| match part {
        0 => second % 10 == 0,
        1 => second % 60 == 0,
        _ => second % if second < 10_800 { 300 } else { 120 } == 0,
    };
    let mut emitter = SyntheticService::new("cart", 3, 5);
    // Without slow requests, a lasting rise of CPU use would become the baseline.
    let mut all = Detector::new(DetectionSettings {
        accept_after_ms: 3_600_000,
        ..DetectionSettings::default()
    });
    let mut alone = [0, 1, 2].map(|_| all.clone());
    let mut reported = [0; 3];
    for second in (0..21_600).step_by(5) {
        let now = Timestamp(START_MS + second * 1_000);
        let ill = (18_000..20_000).contains(&second);
        let fault = USUAL.with_cpu(0.99).with_median_ms(300.0).with_memory(0.97);
        let shape = if ill { fault } else { USUAL };
        if second % 10 == 0 {
            for signal in emitter.emit(now, shape.with_error_logs(0.0)) {
                let part = schedule_of(&signal);
                if is_due(part, second) {
                    all.observe(&signal);
                    alone[part].observe(&signal);
                }
            }
        }
        let together = all.tick(now);
        for (part, symptom) in SYMPTOMS.into_iter().enumerate() {
            let apart = has_symptom(&alone[part].tick(now), symptom);
            assert_eq!(
                has_symptom(&together, symptom),
                apart,
                "other metrics changed the detection of {symptom:?} at {second} s"
            );
            assert!(
                !apart || second >= 18_000,
                "{symptom:?} was reported at {second} s, before the fault"
            );
            reported[part] += usize::from(apart);
        }
    }
    assert!(reported.iter().all(|ticks| *ticks > 200), "{reported:?}");
}

#[test]
fn repeated_late_and_disordered_batches_change_nothing() {
    let (mut plain, mut fouled) = (
        PeriodicallyReportingService::new(60, 9),
        PeriodicallyReportingService::new(60, 9),
    );
    let mut before: Vec<Signal> = Vec::new();
    for report in 0..60 {
        let usual = USUAL.with_error_logs(0.0);
        let failing = usual.with_error_ratio(0.3);
        let shape = if report > 50 { failing } else { usual };
        let reported = plain.send_report(shape);
        let scaled = shape.with_rate(shape.rate * 60_000.0 / 25_000.0);
        let batch = fouled.emitter.emit(fouled.now, scaled);
        for signal in batch.iter().rev().chain(&before).chain(&batch) {
            fouled.detector.observe(signal);
        }
        before = batch;
        assert_eq!(
            fouled.tick_until_next_report(),
            reported,
            "repeated, late or reordered batches changed the result of report {report}"
        );
    }
}
