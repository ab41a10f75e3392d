//! Feeds the watches of work left undone, and turns what they find into anomalies.

use super::pod::sender_key;
use super::{DetectedAnomaly, OBJECTS_PER_SERVICE_MAX, POD_EXPIRY_MS, ServiceState};
use crate::detector::limits::Limit;
use crate::intake::measure::{
    CallMetricSource, QueueReading, REDIS_LENGTH, REDIS_SIGN_OF_LIFE, values_of,
};
use crate::undone::{Circumstances, Shortfall, WorkHabits, WorkWatch};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction};
use picket_core::harm::WORK_STOPPED;
use picket_core::keys::key_of;
use picket_core::signal::{MetricPoint, MetricValue, Resource, Span, SpanKind, Temporality};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

const REQUESTS: &str = "requests served";
const TASKS: &str = "messages processed";
/// A span says nothing about times further from it.
const SPAN_VALID_MS: i64 = 30_000;
/// A queue is gone if only the other queues of its broker have been reported for this long.
const QUEUE_DELETED_AFTER_MS: i64 = 600_000;
const DIRECT_SCORE: f64 = 10.0;

#[derive(Clone, Debug, Default)]
pub(super) struct UndoneWork {
    /// By the name of the series in their anomalies.
    watches: BTreeMap<String, WorkWatch>,
    traced_at: Timestamp,
    /// The queues that its spans take from, and when they last did.
    consumed: BTreeMap<String, Timestamp>,
    /// The first and the last report of each Redis server.
    redis: BTreeMap<u64, [Timestamp; 2]>,
    /// When it was last meant to have pods.
    wanted_at: Timestamp,
}

/// What the services of a cluster show about each other's work.
#[derive(Debug, Default)]
pub(crate) struct WorkNearby {
    traced_at: Timestamp,
    /// Namespaces in which a workload has just been scaled to zero or deleted.
    retiring: BTreeSet<String>,
    /// By namespace, the queues from which a worker takes at its usual pace.
    worked_on: BTreeMap<String, BTreeSet<String>>,
}

const fn is_delta(value: &MetricValue) -> bool {
    match value {
        MetricValue::Gauge { .. } => false,
        MetricValue::Sum { temporality, .. } | MetricValue::Histogram { temporality, .. } => {
            matches!(temporality, Temporality::Delta)
        }
    }
}

impl ServiceState {
    fn work_watch(&mut self, name: &str, sender: u64, at: Timestamp) -> Option<&mut WorkWatch> {
        let (watches, room) = (&mut self.undone.watches, self.series_max);
        if !watches.contains_key(name) && watches.len() < room {
            watches.insert(name.to_owned(), WorkWatch::default());
        }
        let Some(watch) = watches.get_mut(name) else {
            self.reached.insert(Limit::Series);
            return None;
        };
        // Senders are remembered for longer than pods, and are much smaller.
        if !watch.meter.has_room(sender, 100 * room) {
            self.reached.insert(Limit::Pods);
            return None;
        }
        watch.seen_at = at;
        Some(watch)
    }

    /// Records the growth of a counter of served calls. Probes are no work.
    pub(super) fn count_work(
        &mut self,
        (point, resource): (&MetricPoint, &Resource),
        source: CallMetricSource,
        count: f64,
        is_work: bool,
    ) {
        let name = match source {
            // These counters stand still if spans are lost, or if requests take another way.
            CallMetricSource::SpanMetrics
            | CallMetricSource::ServiceGraph
            | CallMetricSource::Waypoint
            | CallMetricSource::Ingress => return,
            CallMetricSource::Celery | CallMetricSource::Messages => TASKS,
            _ => REQUESTS,
        };
        let (sender, at) = (key_of(sender_key(resource)), point.at);
        let Some(watch) = self.work_watch(name, sender, at) else {
            return;
        };
        watch.counted_at = Some(at);
        // A new worker has no counter before its first task.
        watch.is_silent_when_idle = name == TASKS || is_delta(&point.value);
        if !is_work && count > 0.0 {
            watch.probed_at = at;
        }
        watch
            .meter
            .report(sender, at, if is_work { count } else { 0.0 });
    }

    pub(super) fn count_traced_work(&mut self, span: &Span) {
        self.undone.traced_at = span.end;
        let is_task = span.kind == SpanKind::Consumer;
        if !is_task && !self.undone.watches.contains_key(TASKS) {
            return;
        }
        let sender = key_of(sender_key(&span.resource));
        if let Some(watch) = self.work_watch(TASKS, sender, span.end) {
            watch.spans += f64::from(is_task);
            watch.is_silent_when_idle = true;
            if watch.counted_at.is_none() {
                watch.meter.sign_of_life(sender, span.end);
            }
        }
        let keys = ["messaging.destination.name", "messaging.destination"];
        let [name, old_name] = values_of(&span.attributes, keys);
        if let Some(queue) = name.or(old_name).filter(|_| is_task)
            && self.undone.consumed.len() < OBJECTS_PER_SERVICE_MAX
        {
            self.undone.consumed.insert(queue.to_owned(), span.end);
        }
    }

    /// Takes any metric as proof that its sender would have reported its work too.
    pub(super) fn observe_sign_of_life(&mut self, point: &MetricPoint, resource: &Resource) {
        let (UndoneWork { watches, redis, .. }, at) = (&mut self.undone, point.at);
        let (sender, room) = (|| key_of(sender_key(resource)), self.series_max);
        for name in [REQUESTS, TASKS] {
            if let Some(watch) = watches.get_mut(name).filter(|one| one.is_silent_when_idle)
                && resource.attributes.value("telemetry.sdk.language").is_some()
                // A Collector derives these from spans, and copies their resource.
                && !point.name.starts_with("traces")
                && watch.meter.has_room(sender(), 100 * room)
            {
                watch.meter.sign_of_life(sender(), at);
            }
        }
        if point.name != REDIS_SIGN_OF_LIFE || redis.len() > room {
            return;
        }
        // Redis deletes an empty list. Only the next report shows that a report is complete.
        let [_, last] = redis.entry(sender()).or_insert([at; 2]);
        if at > *last {
            let before = std::mem::replace(last, at);
            for watch in watches.values_mut().filter(|one| one.queue.is_some()) {
                if ["", REDIS_LENGTH].contains(&watch.lengths.metric.as_str())
                    && watch.counted_at.is_none()
                    && watch.lengths.select(REDIS_LENGTH)
                    && watch.lengths.empty_absent(sender(), before)
                {
                    watch.meter.report(sender(), before, 0.0);
                }
            }
        }
    }

    pub fn observe_queue(&mut self, point: &MetricPoint, reading: &QueueReading<'_>) {
        let (sender, at) = (key_of(sender_key(&point.resource)), point.at);
        let queue = reading.queue.as_ref();
        let name = queue.map_or("all queues".to_owned(), |queue| format!("queue {queue}"));
        let key = (sender, key_of(point.attributes.packed()));
        let (redis, room) = (self.undone.redis.get(&sender).copied(), self.series_max);
        let Some(watch) = self.work_watch(&name, sender, at) else {
            return;
        };
        if let Some(queue) = queue.filter(|_| watch.queue.is_none()) {
            watch.queue = Some(queue.clone());
            // A key with a date or an id in its name is new, and was not merely empty.
            let is_new = queue.bytes().filter(u8::is_ascii_digit).count() >= 4;
            if let Some([first, _]) = redis.filter(|_| point.name == REDIS_LENGTH && !is_new) {
                watch.backlog.was_empty_for(at.since_ms(first).max(0));
                watch.creep.was_empty_for(at.since_ms(first).max(0));
            }
        }
        let series = match reading.is_length {
            true => &mut watch.lengths,
            false => &mut watch.counters,
        };
        if !series.has_room(key, room) {
            self.reached.insert(Limit::Series);
        } else if series.select(&point.name) {
            let growth = series.set(key, at, reading.value);
            let done = is_delta(&point.value).then_some(reading.value).or(growth);
            if reading.is_length {
                watch.meter.report(sender, at, 0.0);
            } else if let Some(done) = done {
                watch.counted_at = Some(at);
                watch.meter.report(sender, at, done);
            }
        }
    }

    fn is_meant_to_stop(&self, now: Timestamp) -> bool {
        let desired = self.workload.replicas(now).map(|pods| pods.desired);
        self.workload.is_deleted
            || desired.or(self.desired.value()) == Some(0.0)
            || matches!(self.id.kind(), Some("Job" | "CronJob"))
    }

    pub fn describe_work(&mut self, now: Timestamp, nearby: &mut WorkNearby) {
        let is_meant_to_stop = self.is_meant_to_stop(now);
        let (undone, namespace) = (&mut self.undone, &self.id.namespace);
        let traced_at = self.arrival.local_time(undone.traced_at);
        if traced_at.since_ms(now) < SPAN_VALID_MS {
            nearby.traced_at = nearby.traced_at.max(traced_at);
        }
        if !is_meant_to_stop {
            undone.wanted_at = now;
        } else if now.since_ms(undone.wanted_at) < POD_EXPIRY_MS && self.id.kind() != Some("Pod") {
            nearby.retiring.insert(namespace.clone());
        }
        let stamped = self.arrival.sender_time(now);
        (undone.consumed).retain(|_, at| stamped.since_ms(*at).abs() < SPAN_VALID_MS);
        (undone.redis).retain(|_, [_, last]| stamped.since_ms(*last).abs() < POD_EXPIRY_MS);
        if (undone.watches.get(TASKS)).is_some_and(|watch| watch.stop.keeps_pace()) {
            let queues = nearby.worked_on.entry(namespace.clone()).or_default();
            queues.extend(undone.consumed.keys().cloned());
        }
    }

    /// Returns the anomalies of work left undone.
    pub fn close_undone(
        &mut self,
        now: Timestamp,
        sigma: f64,
        nearby: &WorkNearby,
    ) -> Vec<DetectedAnomaly> {
        let ready = self.workload.replicas(now).map(|pods| pods.ready);
        let clock_ms = self.arrival.local_time(now).since_ms(now);
        let around = Circumstances {
            now: self.arrival.sender_time(now),
            sigma,
            ready_pods: ready.or(self.available.value()),
            traced_at: nearby.traced_at.plus_ms(-clock_ms),
            is_meant_to_stop: self.is_meant_to_stop(now),
            is_worked_on: false,
        };
        let (mut watches, mut all) = (std::mem::take(&mut self.undone.watches), Vec::new());
        let queues = watches.values().filter(|watch| watch.queue.is_some());
        let listed_at = queues.map(|watch| watch.seen_at).max().unwrap_or_default();
        watches.retain(|_, watch| {
            let is_deleted = watch.queue.is_some()
                && watch.is_harmed()
                && listed_at.since_ms(watch.seen_at) > QUEUE_DELETED_AFTER_MS;
            !is_deleted && !watch.is_forgotten(around.now)
        });
        for (name, watch) in &mut watches {
            let mut around = around;
            // A broker does not know who feeds a queue. A backlog still counts.
            around.is_meant_to_stop |= !watch.counters.metric.is_empty()
                && !watch.is_harmed()
                && nearby.retiring.contains(&self.id.namespace);
            let worked_on = nearby
                .worked_on
                .get(&self.id.namespace)
                .zip(watch.queue.as_ref());
            around.is_worked_on = worked_on.is_some_and(|(queues, queue)| queues.contains(queue));
            for (symptom, found) in WorkWatch::SYMPTOMS.into_iter().zip(watch.close(around)) {
                let Some(found) = found.filter(|found| found.harm.goes_on || !self.is_deleted())
                else {
                    continue;
                };
                let direction = if symptom == WORK_STOPPED {
                    Direction::Down
                } else {
                    Direction::Up
                };
                let detector = if found.is_slow {
                    DetectorKind::Baseline
                } else {
                    DetectorKind::Direct
                };
                let mut one = self.new_detection(symptom, detector, name, DIRECT_SCORE, direction);
                let a = &mut one.anomaly;
                (a.value, a.expected, a.harm) = (found.value, found.expected, Some(found.harm));
                a.onset = self.arrival.local_time(found.onset);
                a.last_seen = self.arrival.measured_at(now);
                a.object.clone_from(&watch.queue);
                all.push(one);
            }
        }
        self.undone.watches = watches;
        all
    }

    /// Returns true until reports show that the work of this anomaly is done again.
    pub(super) fn is_still_undone(&self, anomaly: &Anomaly) -> bool {
        let watch = self.undone.watches.get(&anomaly.series);
        WorkWatch::SYMPTOMS.contains(&anomaly.symptom) && watch.is_some_and(WorkWatch::is_harmed)
    }

    pub(super) fn accept_undone(&mut self, at: Timestamp) {
        let is_seen = |found: &Shortfall| self.arrival.local_time(found.onset) <= at;
        for watch in self.undone.watches.values_mut() {
            if watch.stop.shortfall().is_some_and(is_seen) {
                watch.stop.accept();
            }
            if watch.shortfalls()[1].is_some_and(is_seen) {
                watch.backlog.accept();
                watch.creep.accept();
            }
        }
    }

    pub(super) fn inherit_undone(&mut self, anomaly: &Anomaly) {
        if WorkWatch::SYMPTOMS.contains(&anomaly.symptom)
            && let Some(harm) = anomaly.confirmed_harm().filter(|harm| harm.goes_on)
            && let Some(watch) = self.work_watch(&anomaly.series, 0, anomaly.last_seen)
        {
            let found = Shortfall {
                onset: anomaly.onset,
                last_seen: anomaly.last_seen,
                value: anomaly.value,
                expected: anomaly.expected,
                harm: harm.clone(),
                is_slow: anomaly.is_slow_backlog(),
            };
            watch.queue.clone_from(&anomaly.object);
            watch.is_silent_when_idle |= anomaly.series == TASKS;
            if anomaly.symptom == WORK_STOPPED {
                watch.stop.inherit(found);
            } else if found.is_slow {
                watch.creep.inherit(found);
            } else {
                watch.backlog.inherit(found);
            }
        }
    }

    /// Returns the longest histories. Their number is bounded, because they travel in one message.
    pub(super) fn work_habits(&self) -> BTreeMap<String, WorkHabits> {
        let watches = self.undone.watches.iter();
        let mut all = Vec::from_iter(watches.map(|(name, watch)| (name.clone(), watch.habits())));
        all.retain(|(_, habits)| habits.extent() > 0);
        all.sort_by_cached_key(|(_, habits)| habits.extent());
        all.into_iter()
            .rev()
            .take(OBJECTS_PER_SERVICE_MAX)
            .collect()
    }

    pub(super) fn restore_work_habits(&mut self, all: BTreeMap<String, WorkHabits>) {
        for (name, habits) in all {
            if let Some(watch) = self.work_watch(&name, 0, self.last_seen) {
                watch.restore(habits);
            }
        }
    }

    /// Prefers work that is left undone, because other reports say nothing about it.
    pub fn last_work_report(&self) -> Option<(Timestamp, i64)> {
        let watches = self.undone.watches.values();
        let steps = watches.filter_map(|watch| Some((watch.is_harmed(), watch.last_step()?)));
        let (_, step) = steps.max_by_key(|(is_harmed, step)| (*is_harmed, step.at))?;
        Some((self.arrival.local_time(step.at), step.ms))
    }
}
