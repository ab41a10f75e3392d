//! Reads telemetry from the bus in order, and tracks how current it is.

pub(crate) mod alerts;
pub(crate) mod cadence;
pub(crate) mod changes;
pub(crate) mod counter;
pub(crate) mod distribution;
pub mod exporters;
mod future;
pub mod measure;
pub(crate) mod processes;

use crate::detector::limits::{Limit, ReachedLimits};
use crate::intake::exporters::PrometheusSampleConverter;
use crate::intake::future::FutureSignals;
use crate::settings::DetectionSettings;
use picket_core::blind_spot::BlindSpot;
use picket_core::ids::ClusterName;
use picket_core::ports::{Bus, Delivery, PortResult, Subscription};
use picket_core::signal::{Signal, sanitize_subject_token};
use picket_core::time::Timestamp;

/// The maximum number of batches per pull. It limits the memory of one step.
const BATCHES_PER_PULL_MAX: usize = 32;
/// The maximum number of pulls in one step. It limits the time for which other work waits.
const PULLS_PER_STEP_MAX: usize = 8;

/// A durable consumer of one cluster's telemetry.
#[derive(Debug)]
pub struct TelemetryConsumer {
    subscription: Subscription,
    /// Translates Prometheus samples, in the same way for every consumer.
    exporters: PrometheusSampleConverter,
    future: FutureSignals,
    newest: Option<Timestamp>,
    /// Whether metrics, spans or flows have arrived. Senders report these periodically, so from
    /// then on, silence means that telemetry is missing.
    is_measured: bool,
    /// Whether the last pull returned nothing.
    is_drained: bool,
    has_more: bool,
    received: u64,
    limits: ReachedLimits,
}

/// Decides when to update the baselines while old telemetry is read: once per interval of the
/// telemetry's own time, however fast it arrives. Each update adds one point to the baselines.
#[derive(Debug)]
pub struct BacklogTicker {
    tick_ms: i64,
    now: Timestamp,
    last_tick: Option<Timestamp>,
    newest: Option<Timestamp>,
}

impl BacklogTicker {
    /// Starts from `last_tick`, the time of the last update of the baselines.
    #[must_use]
    pub const fn new(last_tick: Option<Timestamp>, tick_ms: i64, now: Timestamp) -> Self {
        Self {
            tick_ms,
            now,
            last_tick,
            newest: None,
        }
    }

    /// Advances to `at`, the time of the next signal. If an update of the baselines is due before
    /// that signal is processed, returns the time of the update.
    pub fn advance(&mut self, at: Timestamp) -> Option<Timestamp> {
        if at > self.now || self.newest.is_some_and(|newest| at <= newest) {
            return None;
        }
        let over = self.newest.replace(at)?;
        let is_due = self
            .last_tick
            .is_none_or(|last_tick| over.since_ms(last_tick) >= self.tick_ms);
        is_due.then(|| *self.last_tick.insert(over))
    }

    /// Returns the time of the last update of the baselines.
    #[must_use]
    pub const fn last_tick(&self) -> Option<Timestamp> {
        self.last_tick
    }
}

impl TelemetryConsumer {
    /// Consumes `telemetry.CLUSTER.>` (or `replay.CLUSTER.>`) under the durable name
    /// `NAME-CLUSTER`.
    ///
    /// A new name starts with the oldest telemetry that the bus keeps. A component that restarts
    /// under a new name therefore rebuilds its baselines from the bus, and detectors need no
    /// snapshots on disk.
    #[must_use]
    pub fn new(name: &str, cluster: &ClusterName, replay: bool) -> Self {
        let token = sanitize_subject_token(cluster.as_str());
        let root = if replay { "replay" } else { "telemetry" };
        let subscription = Subscription {
            durable: format!("{}-{token}", sanitize_subject_token(name)),
            filter: format!("{root}.{token}.>"),
        };
        Self {
            subscription,
            exporters: PrometheusSampleConverter::default(),
            future: FutureSignals::default(),
            newest: None,
            is_measured: false,
            is_drained: false,
            has_more: false,
            received: 0,
            limits: ReachedLimits::default(),
        }
    }

    /// Also reads the user's metrics of requests and queues.
    #[must_use]
    pub fn with_own_metrics(mut self, settings: &DetectionSettings) -> Self {
        self.exporters = PrometheusSampleConverter::new(&settings.request_metrics)
            .with_queue_metrics(&settings.queue_metrics);
        self
    }

    /// Sets the present time, so that a sender whose clock jumps ahead does no lasting harm.
    pub fn set_time(&mut self, now: Timestamp) {
        self.future.set_time(now);
    }

    /// Passes every new signal to `each`, with Prometheus samples translated, and then acknowledges
    /// them. Returns the number of signals received.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable. Nothing is lost, because the bus delivers
    /// unacknowledged batches again.
    pub async fn drain<B: Bus>(
        &mut self,
        bus: &B,
        each: impl FnMut(&Signal) + Send,
    ) -> PortResult<usize> {
        self.drain_while(bus, each, || true).await
    }

    /// Like [`Self::drain`], but after its first pull it goes on only while `has_time` says so.
    ///
    /// # Errors
    /// As for [`Self::drain`].
    pub async fn drain_while<B: Bus>(
        &mut self,
        bus: &B,
        mut each: impl FnMut(&Signal) + Send,
        has_time: impl Fn() -> bool + Send,
    ) -> PortResult<usize> {
        let before = self.received;
        for pull in 0..PULLS_PER_STEP_MAX {
            let deliveries = bus
                .pull(&self.subscription, BATCHES_PER_PULL_MAX, 0)
                .await?;
            self.is_drained = pull == 0 && deliveries.is_empty();
            self.has_more = deliveries.len() == BATCHES_PER_PULL_MAX;
            let Some(last) = deliveries.last().map(|d| d.sequence) else {
                break;
            };
            for delivery in deliveries {
                self.read(&delivery, &mut each);
            }
            bus.acknowledge(&self.subscription, last).await?;
            if !self.has_more || !has_time() {
                break;
            }
        }
        Ok((self.received - before) as usize)
    }

    /// It is not generic, so that it is optimised with this crate and not with its user.
    fn read(&mut self, delivery: &Delivery, each: &mut dyn FnMut(&Signal)) {
        let dropped = self.exporters.dropped_points();
        let lent = delivery.lend_signals(&mut |signal| self.pass_on(signal, each));
        let newest = self.newest.unwrap_or_default();
        if lent.is_err() {
            self.limits.record(Limit::Unreadable, newest, "");
        } else if self.exporters.dropped_points() > dropped
            || self.exporters.has_too_many_containers()
        {
            self.limits.record(Limit::RemoteWrite, newest, "");
        }
    }

    fn pass_on(&mut self, signal: &Signal, each: &mut dyn FnMut(&Signal)) {
        self.received += 1;
        let is_measurement = !matches!(signal, Signal::Log(_) | Signal::Event(_));
        let present = self.future.present_if_ahead(signal.at());
        let at = present.unwrap_or_else(|| signal.at());
        if is_measurement && present.is_some() && !self.future.is_steadily_ahead(signal, at) {
            self.limits.record(Limit::Future, at, "");
            return;
        }
        self.newest = self.newest.max(Some(at));
        self.is_measured |= is_measurement;
        if !self.exporters.convert(signal, each) {
            each(signal);
        }
    }

    /// Returns the number of signals that were passed on to detection. A Prometheus sample counts
    /// once, and only if Picket reads its series.
    #[must_use]
    pub const fn used_signal_count(&self) -> u64 {
        let unused = self.exporters.ignored_samples() + self.exporters.dropped_points();
        self.received.saturating_sub(unused)
    }

    /// Returns whether the last [`Self::drain`] stopped at its limit.
    #[must_use]
    pub const fn has_more(&self) -> bool {
        self.has_more
    }

    /// The newest event time seen.
    #[must_use]
    pub const fn newest_event_time(&self) -> Option<Timestamp> {
        self.newest
    }

    /// Returns what was lately lost on the way to detection.
    #[must_use]
    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        self.limits.blind_spots(self.newest.unwrap_or_default())
    }

    /// Returns whether the consumer has caught up: the newest signal is at most `lag_ms` old. A
    /// cluster that sends only alerts, events and logs is silent while all is well, so for such a
    /// cluster it is enough that the last pull returned nothing.
    #[must_use]
    pub fn is_caught_up(&self, now: Timestamp, lag_ms: i64) -> bool {
        self.newest
            .is_some_and(|newest| now.since_ms(newest) <= lag_ms || self.is_without_measurements())
    }

    /// Returns whether everything was read, and none of it was a metric, a span or a flow.
    #[must_use]
    pub const fn is_without_measurements(&self) -> bool {
        self.is_drained && !self.is_measured
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::action::Digest;
    use picket_core::signal::{
        LogRecord, MetricPoint, MetricValue, Resource, SignalBatch, SignalKind,
    };

    async fn publish(bus: &InMemoryBus, kind: SignalKind, signal: Signal) {
        let batch = SignalBatch {
            cluster: "east".into(),
            namespace: "shop".into(),
            kind,
            signals: vec![signal],
            replay: false,
        };
        bus.publish(&batch, &Digest::of(format!("{kind:?}").as_bytes()))
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn silence_means_missing_telemetry_only_after_metrics_arrived() {
        let (bus, hour) = (InMemoryBus::default(), Timestamp(3_600_000));
        let mut intake = TelemetryConsumer::new("test", &"east".into(), false);
        intake.drain(&bus, |_| ()).await.unwrap();
        assert!(
            !intake.is_caught_up(hour, 20_000),
            "a consumer that has received nothing must not count as caught up"
        );
        let alert = LogRecord {
            resource: Resource::default(),
            at: Timestamp(0),
            severity: 17,
            body: String::new(),
            attributes: Default::default(),
        };
        publish(&bus, SignalKind::Logs, Signal::Log(alert)).await;
        assert_eq!(intake.drain(&bus, |_| ()).await.unwrap(), 1);
        assert!(
            !intake.is_caught_up(hour, 20_000),
            "the consumer must not count as caught up while more backlog may follow"
        );
        assert_eq!(intake.drain(&bus, |_| ()).await.unwrap(), 0);
        assert!(intake.is_caught_up(hour, 20_000));
        let point = MetricPoint {
            resource: Resource::default(),
            at: Timestamp(0),
            name: "up".into(),
            unit: String::new(),
            attributes: Default::default(),
            value: MetricValue::Gauge { value: 1.0 },
        };
        publish(&bus, SignalKind::Metrics, Signal::Metric(point)).await;
        intake.drain(&bus, |_| ()).await.unwrap();
        intake.drain(&bus, |_| ()).await.unwrap();
        assert!(
            !intake.is_caught_up(hour, 20_000) && intake.is_caught_up(Timestamp(20_000), 20_000)
        );
    }

    #[test]
    fn backlog_ticks_once_per_interval() {
        let looks = |times_s: &[i64]| {
            let mut backlog = BacklogTicker::new(None, 5_000, Timestamp(100_000));
            times_s
                .iter()
                .filter_map(|at| backlog.advance(Timestamp(at * 1_000)))
                .map(|at| at.0 / 1_000)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            looks(&[10, 10, 40, 40, 70, 70]),
            [10, 40],
            "the newest timestamp must cause no tick, because more of its signals may follow"
        );
        assert_eq!(looks(&[10, 11, 12, 13, 14, 15, 16, 17]), [10, 15]);
        assert_eq!(
            looks(&[10, 40, 20, 41, 45]),
            [10, 40],
            "late signals cause no tick"
        );
        assert_eq!(
            looks(&[10, 4_000, 20]),
            [10],
            "future timestamps are ignored"
        );
    }

    /// Sends a point a minute with these offsets, and returns the minutes whose points are passed on.
    async fn minutes_passed_on(offsets_ms: &[i64]) -> (Vec<i64>, TelemetryConsumer) {
        let (bus, mut passed) = (InMemoryBus::default(), Vec::new());
        let mut intake = TelemetryConsumer::new("test", &"east".into(), false);
        for (minute, offset_ms) in (0_i64..).zip(offsets_ms) {
            let now = Timestamp(minute * 60_000);
            let point = MetricPoint {
                resource: Resource::default(),
                at: now.plus_ms(*offset_ms),
                name: "queue.depth".into(),
                unit: String::new(),
                attributes: Default::default(),
                value: MetricValue::Gauge { value: 1.0 },
            };
            let batch = SignalBatch {
                cluster: "east".into(),
                namespace: "shop".into(),
                kind: SignalKind::Metrics,
                signals: vec![Signal::Metric(point)],
                replay: false,
            };
            let key = Digest::of(&minute.to_be_bytes());
            bus.publish(&batch, &key).await.unwrap();
            intake.set_time(now);
            intake.drain(&bus, |_| passed.push(minute)).await.unwrap();
        }
        (passed, intake)
    }

    #[tokio::test]
    async fn leaves_out_measurements_from_the_future_unless_their_sender_stays_ahead() {
        const HOUR_MS: i64 = 3_600_000;
        let (passed, intake) = minutes_passed_on(&[0, HOUR_MS, 0, 0]).await;
        assert_eq!(passed, [0, 2, 3]);
        assert_eq!(intake.blind_spots()[0].kind, "future_telemetry");
        let (passed, intake) = minutes_passed_on(&[HOUR_MS; 5]).await;
        assert_eq!(passed, [3, 4]);
        assert!(!intake.is_caught_up(Timestamp(HOUR_MS), 20_000));
    }
}
