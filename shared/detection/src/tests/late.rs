//! Tests that delayed or wrongly timestamped telemetry is evaluated at the time of measurement.

use super::emitter::{
    INTERVAL_MS, ServiceBehaviour, SyntheticService, USUAL, at_step, kubernetes_event,
    service_id_for,
};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::ports::Readings;
use picket_core::signal::Signal;
use picket_core::time::Timestamp;
use std::collections::VecDeque;

fn shift_timestamp(signal: Signal, by_ms: i64) -> Signal {
    match signal {
        Signal::Metric(mut point) => {
            point.at = point.at.plus_ms(by_ms);
            Signal::Metric(point)
        }
        Signal::Log(mut log) => {
            log.at = log.at.plus_ms(by_ms);
            Signal::Log(log)
        }
        other => other,
    }
}

/// Three services, of which the tests examine the first. Its metrics arrive `late_ms` after they
/// were measured, and its clock is `ahead_ms` ahead.
struct DelayedCluster {
    detector: Detector,
    emitters: Vec<SyntheticService>,
    held: VecDeque<(Timestamp, Vec<Signal>)>,
    late_ms: i64,
    ahead_ms: i64,
    step: i64,
}

impl DelayedCluster {
    fn new(late_ms: i64, ahead_ms: i64) -> Self {
        let emitters = ["cart", "web", "search"]
            .into_iter()
            .zip(1..)
            .map(|(name, seed)| SyntheticService::new(name, 2, seed))
            .collect();
        Self {
            detector: Detector::new(DetectionSettings::default()),
            emitters,
            held: VecDeque::new(),
            late_ms,
            ahead_ms,
            step: 0,
        }
    }

    fn now(&self) -> Timestamp {
        at_step(self.step)
    }

    fn readings(&self) -> Readings {
        self.detector.readings(&service_id_for("cart"), self.now())
    }

    fn run_interval(&mut self, cart: ServiceBehaviour, events: &[Signal]) -> Vec<Anomaly> {
        self.step += 1;
        let now = self.now();
        let mut metrics = Vec::new();
        for (place, emitter) in self.emitters.iter_mut().enumerate() {
            // Every service also sends logs, which arrive on time.
            let shape = if place == 0 { cart } else { USUAL };
            let by_ms = if place == 0 { self.ahead_ms } else { 0 };
            for signal in emitter.emit(now, shape.with_error_logs(3.0)) {
                match shift_timestamp(signal, by_ms) {
                    signal @ Signal::Metric(_) => metrics.push(signal),
                    signal => self.detector.observe(&signal),
                }
            }
        }
        self.held.push_back((now.plus_ms(self.late_ms), metrics));
        for signal in events {
            self.detector
                .observe(&shift_timestamp(signal.clone(), self.ahead_ms));
        }
        while let Some((_, signals)) = self.held.pop_front_if(|(due, _)| *due <= now) {
            for signal in signals {
                self.detector.observe(&signal);
            }
        }
        self.detector.tick(now)
    }

    fn warm_up(&mut self, steps: usize) {
        for _ in 0..steps {
            self.run_interval(USUAL, &[]);
        }
    }
}

fn find_anomaly(anomalies: &[Anomaly], symptom: Symptom) -> Option<&Anomaly> {
    anomalies
        .iter()
        .find(|a| a.service == service_id_for("cart") && a.symptom == symptom)
}

#[test]
fn onset_is_corrected_for_delay_and_clock_offset() {
    for (late_ms, ahead_ms) in [
        (0, 0),
        (60_000, 0),
        (0, 15_000),
        (0, -15_000),
        (60_000, 15_000),
        (60_000, -15_000),
    ] {
        let mut cluster = DelayedCluster::new(late_ms, ahead_ms);
        cluster.warm_up(40);
        let began = cluster.now().plus_ms(INTERVAL_MS);
        let slow = USUAL.with_median_ms(300.0);
        let found = (0..20).find_map(|_| {
            find_anomaly(&cluster.run_interval(slow, &[]), Symptom::LatencyHigh).cloned()
        });
        let found = found.unwrap_or_else(|| {
            panic!("fault not detected (delay {late_ms} ms, clock offset {ahead_ms} ms)")
        });
        let off_ms = found.onset.since_ms(began);
        assert!(
            off_ms.abs() <= INTERVAL_MS,
            "onset is off by {off_ms} ms (delay {late_ms} ms, clock offset {ahead_ms} ms)"
        );
        assert!(
            cluster.now().since_ms(began) <= late_ms + 4 * INTERVAL_MS,
            "fault detected too late (delay {late_ms} ms, clock offset {ahead_ms} ms)"
        );
        let complete_until = cluster.detector.metrics_complete_until(cluster.now());
        assert_eq!(cluster.now().since_ms(complete_until), late_ms);
    }
}

#[test]
fn delayed_metrics_provide_current_values() {
    let mut cluster = DelayedCluster::new(60_000, -12_000);
    cluster.warm_up(40);
    let readings = cluster.readings();
    let rate = readings.request_rate.unwrap();
    assert!((rate - 40.0).abs() < 15.0, "{readings:?}");
    let cpu = readings.cpu_utilization.unwrap();
    assert!((cpu - 0.35).abs() < 0.15, "{readings:?}");
}

#[test]
fn delayed_metrics_expire_when_reports_stop() {
    let mut cluster = DelayedCluster::new(60_000, 0);
    cluster.warm_up(40);
    cluster.held.clear();
    cluster.late_ms = 3_600_000;
    cluster.warm_up(6);
    assert_eq!(cluster.readings().cpu_utilization, None);
}

#[test]
fn oom_kill_is_retained_until_delayed_metrics_arrive() {
    let mut cluster = DelayedCluster::new(60_000, 10_000);
    cluster.warm_up(40);
    let killed = cluster.now().plus_ms(INTERVAL_MS);
    let kill = kubernetes_event("cart", "OOMKilling", killed, &[]);
    let reported = cluster.run_interval(USUAL, std::slice::from_ref(&kill));
    let one = find_anomaly(&reported, Symptom::OomKilled)
        .expect("the OOM kill must be reported immediately");
    assert!(
        one.onset.since_ms(killed).abs() <= INTERVAL_MS,
        "the onset is off by {} ms",
        one.onset.since_ms(killed)
    );
    let is_held =
        |_: &i64| find_anomaly(&cluster.run_interval(USUAL, &[]), Symptom::OomKilled).is_some();
    let held = (1..40).take_while(is_held).count() as i64 * INTERVAL_MS;
    assert!(
        (80_000..=100_000).contains(&held),
        "the OOM kill must be reported for 80 to 100 s, not {held} ms"
    );
}
