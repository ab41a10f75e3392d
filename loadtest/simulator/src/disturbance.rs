//! Simulates unreliable telemetry: delayed metrics, lost points and clock skew.

use picket_core::ids::ServiceId;
use picket_core::signal::{MetricValue, Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, VecDeque};

/// The amount of each disturbance. The default leaves telemetry unchanged.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Disturbance {
    /// Delay of metrics. Traces, logs and events are not delayed.
    pub metrics_late_ms: i64,
    /// Share of metric points that never arrive, 0..1.
    pub points_missing: f64,
    /// Maximum skew between two clocks. Each service has a constant offset of up to half of this
    /// value in either direction.
    pub clocks_apart_ms: i64,
}

/// Applies a [`Disturbance`] to the telemetry of one cluster.
#[derive(Debug)]
pub struct LossyChannel {
    disturbance: Disturbance,
    rng: ChaCha8Rng,
    offsets_ms: BTreeMap<ServiceId, i64>,
    late: VecDeque<(Timestamp, SignalBatch)>,
}

impl LossyChannel {
    /// Creates a channel whose behaviour is determined by `seed`.
    #[must_use]
    pub fn new(disturbance: Disturbance, seed: u64) -> Self {
        Self {
            disturbance,
            rng: ChaCha8Rng::seed_from_u64(seed),
            offsets_ms: BTreeMap::new(),
            late: VecDeque::new(),
        }
    }

    /// Takes the batches sent at `now` and returns those that arrive at `now`, the delayed ones
    /// first.
    pub fn transmit(&mut self, sent: Vec<SignalBatch>, now: Timestamp) -> Vec<SignalBatch> {
        let mut arrived = Vec::new();
        while self.late.front().is_some_and(|(due, _)| *due <= now) {
            arrived.extend(self.late.pop_front().map(|(_, batch)| batch));
        }
        for mut batch in sent {
            batch.signals.retain_mut(|signal| self.disturb(signal));
            if batch.kind == SignalKind::Metrics && self.disturbance.metrics_late_ms > 0 {
                self.late
                    .push_back((now.plus_ms(self.disturbance.metrics_late_ms), batch));
            } else {
                arrived.push(batch);
            }
        }
        arrived.retain(|batch| !batch.signals.is_empty());
        arrived
    }

    /// Applies the service's clock offset to the signal. Returns false if the signal is lost.
    fn disturb(&mut self, signal: &mut Signal) -> bool {
        let Disturbance {
            points_missing,
            clocks_apart_ms,
            ..
        } = self.disturbance;
        if matches!(signal, Signal::Metric(_))
            && points_missing > 0.0
            && self.rng.random_bool(points_missing.clamp(0.0, 1.0))
        {
            return false;
        }
        if clocks_apart_ms > 0 {
            let rng = &mut self.rng;
            let service = signal.resource().service.clone();
            let half = clocks_apart_ms / 2;
            let offset_ms = *self
                .offsets_ms
                .entry(service)
                .or_insert_with(|| rng.random_range(-half..=half));
            shift_timestamps(signal, offset_ms);
        }
        true
    }
}

fn shift_timestamps(signal: &mut Signal, by_ms: i64) {
    let move_it = |at: &mut Timestamp| *at = at.plus_ms(by_ms);
    match signal {
        Signal::Metric(point) => {
            move_it(&mut point.at);
            if let MetricValue::Sum { start, .. } | MetricValue::Histogram { start, .. } =
                &mut point.value
            {
                move_it(start);
            }
        }
        Signal::Span(span) => {
            move_it(&mut span.start);
            move_it(&mut span.end);
        }
        Signal::Log(record) => move_it(&mut record.at),
        Signal::Flow(flow) => move_it(&mut flow.at),
        Signal::Event(event) => move_it(&mut event.at),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::signal::{LogRecord, MetricPoint, Resource};

    fn batch(service: &str, at: Timestamp, kind: SignalKind, count: usize) -> SignalBatch {
        let resource = Resource {
            service: ServiceId::new("east", "shop", service),
            ..Resource::default()
        };
        let signal = || match kind {
            SignalKind::Metrics => Signal::Metric(MetricPoint {
                resource: resource.clone(),
                name: "requests".into(),
                unit: "1".into(),
                attributes: Default::default(),
                at,
                value: MetricValue::Gauge { value: 1.0 },
            }),
            _ => Signal::Log(LogRecord {
                resource: resource.clone(),
                at,
                severity: 9,
                body: String::new(),
                attributes: Default::default(),
            }),
        };
        SignalBatch {
            cluster: "east".into(),
            namespace: "shop".into(),
            kind,
            replay: false,
            signals: (0..count).map(|_| signal()).collect(),
        }
    }

    fn channel_with(disturb: impl FnOnce(&mut Disturbance)) -> LossyChannel {
        let mut disturbance = Disturbance::default();
        disturb(&mut disturbance);
        LossyChannel::new(disturbance, 7)
    }

    #[test]
    fn default_changes_nothing() {
        let sent = vec![
            batch("a", Timestamp(1_000), SignalKind::Metrics, 3),
            batch("b", Timestamp(1_000), SignalKind::Logs, 1),
        ];
        assert_eq!(
            LossyChannel::new(Disturbance::default(), 1).transmit(sent.clone(), Timestamp(1_000)),
            sent
        );
    }

    #[test]
    fn delays_metrics_and_keeps_timestamps() {
        let mut channel = channel_with(|disturbance| disturbance.metrics_late_ms = 60_000);
        let metrics = batch("a", Timestamp(5_000), SignalKind::Metrics, 2);
        let logs = batch("a", Timestamp(5_000), SignalKind::Logs, 1);
        assert_eq!(
            channel.transmit(vec![metrics.clone(), logs.clone()], Timestamp(5_000)),
            vec![logs]
        );
        assert_eq!(channel.transmit(vec![], Timestamp(64_999)), vec![]);
        assert_eq!(channel.transmit(vec![], Timestamp(65_000)), vec![metrics]);
        assert_eq!(channel.transmit(vec![], Timestamp(65_001)), vec![]);
    }

    #[test]
    fn drops_only_metric_points() {
        let mut channel = channel_with(|disturbance| disturbance.points_missing = 0.1);
        let sent = vec![
            batch("a", Timestamp(0), SignalKind::Metrics, 10_000),
            batch("a", Timestamp(0), SignalKind::Logs, 100),
        ];
        let arrived = channel.transmit(sent, Timestamp(0));
        let lost = 10_000 - arrived[0].signals.len();
        assert!(
            (900..1_100).contains(&lost),
            "about 1,000 of 10,000 points should be lost, not {lost}"
        );
        assert_eq!(arrived[1].signals.len(), 100);
    }

    #[test]
    fn clock_offset_is_constant_per_service() {
        let mut channel = channel_with(|disturbance| disturbance.clocks_apart_ms = 30_000);
        let mut offsets = BTreeMap::new();
        for at in [100_000, 200_000] {
            for n in 0..50 {
                let name = format!("s{n}");
                let arrived = channel.transmit(
                    vec![batch(&name, Timestamp(at), SignalKind::Logs, 1)],
                    Timestamp(at),
                );
                let offset = arrived[0].signals[0].at().since_ms(Timestamp(at));
                assert!(offset.abs() <= 15_000, "{offset}");
                assert_eq!(*offsets.entry(name).or_insert(offset), offset);
            }
        }
        let (least, most) = (
            offsets.values().min().unwrap(),
            offsets.values().max().unwrap(),
        );
        assert!(
            most - least > 20_000,
            "clock offsets should span more than 20 s: {least} to {most}"
        );
    }
}
