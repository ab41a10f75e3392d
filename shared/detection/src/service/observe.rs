//! Processes the signals of a service according to what they measure.

use super::container::Container;
use super::gauges::series_name;
use super::pod::{Pod, sender_key};
use super::{OBJECTS_PER_SERVICE_MAX, RecentEvent, SeriesKey, ServiceState, Volume};
use crate::detector::limits::Limit;
use crate::intake::changes::{ChangeLog, log_attribute};
use crate::intake::measure::{
    Measure, MetricMeaning, RecognisedMetricValue, interpret_metric, is_error_log,
};
use crate::settings::DetectionSettings;
use picket_core::anomaly::Symptom;
use picket_core::incident::ChangeKind;
use picket_core::signal::{LogRecord, MetricPoint, MetricValue, Resource};
use picket_core::time::Timestamp;

#[derive(Copy, Clone)]
struct MetricPointContext<'a> {
    resource: &'a Resource,
    at: Timestamp,
    settings: &'a DetectionSettings,
}

impl ServiceState {
    pub(super) fn record_pod_report(
        &mut self,
        resource: &Resource,
        at: Timestamp,
    ) -> Option<&mut Pod> {
        let name = sender_key(resource);
        if !self.pods.contains_key(name) {
            let silent_ms = self.requests_every_ms.unwrap_or(0).max(60_000) * 3 / 2;
            let is_recent = |seen: Timestamp| at.since_ms(seen) < silent_ms;
            if self.pods.len() >= self.series_max && !self.pods_seen_since.is_some_and(is_recent) {
                self.pods.retain(|_, pod| is_recent(pod.last_seen));
                self.pods_seen_since = self.pods.values().map(|pod| pod.last_seen).min();
            }
            if self.pods.len() >= self.series_max {
                self.reached.insert(Limit::Pods);
                return None;
            }
            self.pods_seen_since = None;
            let appeared = self.have_all_pods_reported(at).then_some(at);
            self.pods.entry(name.to_owned()).or_default().appeared = appeared;
        }
        let pod = self.pods.get_mut(name)?;
        pod.last_seen = pod.last_seen.max(at);
        pod.cadence.record_report(at);
        if pod.node.is_none() {
            pod.node.clone_from(&resource.node);
        }
        Some(pod)
    }

    /// Processes a metric point about `resource`.
    pub fn observe_metric(
        &mut self,
        point: &MetricPoint,
        resource: &Resource,
        settings: &DetectionSettings,
        changes: &mut ChangeLog,
    ) {
        let context = MetricPointContext {
            resource,
            at: point.at,
            settings,
        };
        self.observe_sign_of_life(point, resource);
        self.observe_store(point, resource);
        match interpret_metric(point) {
            MetricMeaning::Calls(calls) => self.observe_calls(point, resource, &calls, settings),
            MetricMeaning::Reading(reading) if !reading.value.is_finite() => {}
            MetricMeaning::Reading(reading) if reading.measure.is_supporting_detail() => {
                self.observe_supporting_detail(point, resource, reading)
            }
            MetricMeaning::Reading(reading) => match reading.measure {
                Measure::ReplicasDesired => {
                    self.observe_desired_replicas(point.at, reading.value, changes)
                }
                Measure::ReplicasAvailable => drop(self.available.set(point.at, reading.value)),
                Measure::VolumeFree | Measure::VolumeSize => self.observe_volume(reading, context),
                Measure::CertificateLeft => self.observe_certificate(reading, point.at),
                Measure::HeapLimit => {
                    if let Some(pod) = self.record_pod_report(resource, point.at) {
                        pod.set_heap_limit(reading.object.unwrap_or_default(), reading.value);
                    }
                }
                Measure::BurnRate => self.observe_burn_rate(reading, point.at),
                Measure::PoolUse | Measure::PoolLimit => self.observe_pool(reading, context),
                _ => self.observe_container(point, reading, context),
            },
            MetricMeaning::Redundant => {}
            MetricMeaning::Unknown => {
                if let MetricValue::Gauge { value } = point.value
                    && value.is_finite()
                    && self.record_pod_report(resource, point.at).is_some()
                {
                    self.observe_unrecognised_gauge(point, value);
                }
            }
        }
    }

    /// Processes a metric that adds detail to an incident but cannot open one. A counter of runtime
    /// pauses is converted into the share of each interval for which the program was paused.
    fn observe_supporting_detail(
        &mut self,
        point: &MetricPoint,
        resource: &Resource,
        reading: RecognisedMetricValue<'_>,
    ) {
        let (temporality, start) = match point.value {
            MetricValue::Gauge { .. } => {
                return self.observe_unrecognised_gauge(point, reading.value);
            }
            MetricValue::Sum {
                temporality, start, ..
            }
            | MetricValue::Histogram {
                temporality, start, ..
            } => (temporality, start),
        };
        let key = format!("{} {}", sender_key(resource), series_name(point));
        if reading.measure != Measure::RuntimePause
            || (self.pauses.len() >= OBJECTS_PER_SERVICE_MAX && !self.pauses.contains_key(&key))
        {
            return;
        }
        let total = MetricValue::Sum {
            value: reading.value,
            monotonic: true,
            temporality,
            start,
        };
        let (step, _) = self
            .pauses
            .entry(key)
            .or_default()
            .advance(point.at, &total, None);
        if let Some(step) = step {
            self.observe_unrecognised_gauge(point, step.count / (step.dt_ms as f64 / 1_000.0));
        }
    }

    fn observe_desired_replicas(&mut self, at: Timestamp, value: f64, changes: &mut ChangeLog) {
        let before = self.desired.value();
        self.desired.set(at, value);
        if let Some(before) = before.filter(|before| (before - value).abs() >= 0.5) {
            changes.push(
                &self.id,
                ChangeKind::Scaling,
                self.arrival.local_time(at),
                format!("desired replicas {before} became {value}"),
            );
        }
    }

    fn observe_volume(
        &mut self,
        reading: RecognisedMetricValue<'_>,
        context: MetricPointContext<'_>,
    ) {
        let Some(claim) = reading.object else { return };
        if !self.volumes.contains_key(claim) && self.volumes.len() >= self.series_max {
            self.reached.insert(Limit::Series);
            return;
        }
        let volume = self.volumes.entry(claim.to_owned()).or_default();
        if reading.measure == Measure::VolumeSize {
            volume.observe_capacity(context.at, reading.value);
        } else {
            volume.observe_free_space(context.at, reading.value, context.settings.history_max);
        }
    }

    fn observe_certificate(&mut self, reading: RecognisedMetricValue<'_>, at: Timestamp) {
        let Some(certificate) = reading.object else {
            return;
        };
        if self.certificates.len() >= self.series_max
            && !self.certificates.contains_key(certificate)
        {
            self.reached.insert(Limit::Series);
            return;
        }
        let entry = self
            .certificates
            .entry(certificate.to_owned())
            .or_insert((at, reading.value));
        if at >= entry.0 {
            *entry = (at, reading.value);
        }
    }

    fn observe_burn_rate(&mut self, reading: RecognisedMetricValue<'_>, at: Timestamp) {
        let objective = reading.object.unwrap_or_default();
        if self.burn_rates.len() >= self.series_max && !self.burn_rates.contains_key(objective) {
            self.reached.insert(Limit::Series);
            return;
        }
        self.burn_rates
            .entry(objective.to_owned())
            .or_default()
            .set(at, reading.value);
    }

    fn observe_pool(
        &mut self,
        reading: RecognisedMetricValue<'_>,
        context: MetricPointContext<'_>,
    ) {
        let pool = self
            .record_pod_report(context.resource, context.at)
            .and_then(|pod| pod.get_or_insert_pool(reading.object.unwrap_or("")));
        let Some(pool) = pool else { return };
        let value = if reading.measure == Measure::PoolUse {
            &mut pool.used
        } else {
            &mut pool.limit
        };
        value.set(context.at, reading.value);
    }

    fn observe_container(
        &mut self,
        point: &MetricPoint,
        reading: RecognisedMetricValue<'_>,
        context: MetricPointContext<'_>,
    ) {
        let MetricPointContext {
            resource,
            at,
            settings,
        } = context;
        let named = resource
            .attributes
            .value("k8s.container.name")
            .unwrap_or_default();
        let name = if reading.whole_pod { "" } else { named };
        let is_main = !reading.whole_pod && (self.main.is_empty() || self.main == name);
        match reading.measure {
            Measure::MemoryUse if is_main => {
                self.long
                    .record_memory(at, reading.value, settings.long_window_ms)
            }
            Measure::CpuUse if is_main => {
                self.long
                    .record_cpu(at, reading.value, settings.long_window_ms)
            }
            Measure::MemoryLimit => {
                self.reset_memory_history_if_limit_changed(resource, name, reading.value)
            }
            _ => {}
        }
        let Some(container) = self
            .record_pod_report(resource, at)
            .and_then(|pod| pod.get_or_insert_container(name))
        else {
            return;
        };
        match reading.measure {
            Measure::MemoryUse => {
                if container.memory.set(at, reading.value) {
                    container.record_memory_share();
                }
            }
            Measure::Restarts => {
                let reason = container_state_reason(
                    point,
                    resource,
                    "k8s.container.status.last_terminated_reason",
                );
                self.observe_restarts(context, name, reading.value, reason);
            }
            Measure::Ready => {
                let looping =
                    container_state_reason(point, resource, "k8s.container.status.waiting_reason")
                        == Some("CrashLoopBackOff");
                container.looping.set(at, f64::from(u8::from(looping)));
            }
            Measure::CpuUse => container.record_cpu(at, reading.value),
            Measure::CpuTime => self.detect_restart_from_cpu_time(context, name, point),
            measure => {
                if let Some(latest) = container.gauge_for_measure(measure) {
                    latest.set(at, reading.value);
                }
            }
        }
    }

    /// Removes the memory history if the container gets another limit. The working set is judged as
    /// a share of the limit, so earlier shares cannot be compared.
    fn reset_memory_history_if_limit_changed(
        &mut self,
        resource: &Resource,
        container: &str,
        limit: f64,
    ) {
        let is_other = |known: f64| (known - limit).abs() > 0.01 * known;
        let own = self
            .pods
            .get(sender_key(resource))
            .and_then(|pod| pod.containers.get(container)?.memory_limit.value());
        if own.is_some_and(|known| !is_other(known)) {
            return;
        }
        let others = self
            .pods
            .values()
            .filter_map(|pod| pod.containers.get(container)?.memory_limit.last());
        if others
            .max_by_key(|(at, _)| *at)
            .is_some_and(|(_, known)| is_other(known))
        {
            for label in ["", container] {
                self.series.remove(&*SeriesKey::Memory(label).name());
            }
            self.gates.remove(&(Symptom::MemoryHigh, None));
        }
    }

    /// Records restarts. Only an increase counts, because the gauge contains their number since the
    /// pod was created and not their times.
    fn observe_restarts(
        &mut self,
        context: MetricPointContext<'_>,
        name: &str,
        value: f64,
        reason: Option<&str>,
    ) {
        let MetricPointContext {
            resource,
            at,
            settings,
        } = context;
        let Some(container) = self
            .record_pod_report(resource, at)
            .and_then(|pod| pod.get_or_insert_container(name))
        else {
            return;
        };
        let before = container.restarts.value();
        if !container.restarts.set(at, value) {
            return;
        }
        let rose = before.map_or(0.0, |before| value - before);
        if rose < 0.5 {
            return;
        }
        let was_full = container.record_restart(at);
        let (is_looping, hold_ms) = (
            container.is_crash_looping(at),
            container
                .restarts
                .reporting_interval()
                .timeout_ms(settings.event_hold_ms),
        );
        // Requests that the container had not reported are lost, possibly including the one that
        // made it crash.
        self.requests.record_interruption(at);
        let count = rose.min(1_000.0).round() as u64;
        let mut record_event = |symptom, series: &str| {
            self.record_event(
                symptom,
                oom_killed_container(symptom, name),
                EventOccurrence {
                    at,
                    count,
                    pod: resource.pod.clone(),
                    series,
                    hold_ms,
                },
            );
        };
        // By default, collectors do not report the termination reason. The last memory samples then
        // show whether it was an OOM kill.
        if reason == Some("OOMKilled") || (reason.is_none() && was_full) {
            record_event(Symptom::OomKilled, "k8s.container.restarts (OOMKilled)");
        }
        if reason.is_none() && is_looping {
            record_event(Symptom::CrashLoop, "k8s.container.restarts");
        }
        record_event(Symptom::Restarts, "k8s.container.restarts");
    }

    /// Detects a restart from a reset of the container's CPU time counter. Used only if no metric
    /// reports the container's restarts.
    fn detect_restart_from_cpu_time(
        &mut self,
        context: MetricPointContext<'_>,
        name: &str,
        point: &MetricPoint,
    ) {
        let Some(begun) = crate::intake::counter::start_time(context.at, &point.value) else {
            return;
        };
        let Some(container) = self
            .record_pod_report(context.resource, context.at)
            .and_then(|pod| pod.get_or_insert_container(name))
        else {
            return;
        };
        let started_again = container
            .started
            .replace(begun)
            .is_some_and(|before| begun > before);
        if !started_again || name.is_empty() || container.restarts.last().is_some() {
            return;
        }
        let (was_full, hold_ms) = (
            container.record_restart(begun),
            container
                .memory
                .reporting_interval()
                .timeout_ms(context.settings.event_hold_ms),
        );
        self.requests.record_interruption(context.at);
        let symptoms = [
            Some(Symptom::Restarts),
            was_full.then_some(Symptom::OomKilled),
        ];
        for symptom in symptoms.into_iter().flatten() {
            let pod = context.resource.pod.clone();
            let event = EventOccurrence {
                at: context.at,
                count: 1,
                pod,
                series: "start of container.cpu.time",
                hold_ms,
            };
            self.record_event(symptom, oom_killed_container(symptom, name), event);
        }
    }

    fn record_event(
        &mut self,
        symptom: Symptom,
        object: Option<String>,
        event: EventOccurrence<'_>,
    ) {
        let EventOccurrence {
            at,
            count,
            pod,
            series,
            hold_ms,
        } = event;
        let key = (symptom, object);
        if !self.recent_events.contains_key(&key)
            && self.recent_events.len() >= OBJECTS_PER_SERVICE_MAX
        {
            self.reached.insert(Limit::Events);
            return;
        }
        let entry = self
            .recent_events
            .entry(key)
            .or_insert_with(|| RecentEvent {
                first: at,
                last: at,
                count: 0,
                pod: pod.clone(),
                series: series.to_owned(),
                hold_ms,
            });
        entry.count += count;
        entry.hold_ms = entry.hold_ms.max(hold_ms);
        if at >= entry.last {
            (entry.last, entry.pod) = (at, pod);
        }
        entry.first = entry.first.min(at);
    }

    /// Processes a log record about `resource`.
    pub fn observe_log(
        &mut self,
        log: &LogRecord,
        resource: &Resource,
        settings: &DetectionSettings,
        changes: &mut ChangeLog,
    ) {
        let Some(reason) = log_attribute(log, "k8s.event.reason") else {
            if is_error_log(log) {
                self.error_logs += 1;
                self.errors.record(&log.body, log.at);
            }
            return;
        };
        let pod = || {
            log_attribute(log, "k8s.pod.name")
                .map(str::to_owned)
                .or_else(|| resource.pod.clone())
        };
        let event = |series| EventOccurrence {
            at: log.at,
            count: 1,
            pod: pod(),
            series,
            hold_ms: settings.event_hold_ms,
        };
        match reason {
            "OOMKilling" => self.record_event(Symptom::OomKilled, None, event("event OOMKilling")),
            "FailedScheduling" => self.record_event(
                Symptom::FailedScheduling,
                None,
                event("event FailedScheduling"),
            ),
            // The same reason is used for images that cannot be pulled, which is not a crash.
            "BackOff" if log.body.contains("restarting failed") => {
                self.record_event(Symptom::CrashLoop, None, event("event BackOff"))
            }
            reason => {
                self.observe_replica_set_scale_up(log, reason, changes);
                changes.observe_event(log, &self.id, reason, self.arrival.local_time(log.at));
            }
        }
    }
}

/// Returns why a container terminated or is waiting, if its collector reports the reason.
fn container_state_reason<'a>(
    point: &'a MetricPoint,
    resource: &'a Resource,
    key: &str,
) -> Option<&'a str> {
    point
        .attributes
        .value(key)
        .or_else(|| resource.attributes.value(key))
}

/// Returns the name of a container that was killed for memory, because its limit is the one to
/// raise.
fn oom_killed_container(symptom: Symptom, container: &str) -> Option<String> {
    (symptom == Symptom::OomKilled && !container.is_empty()).then(|| container.to_owned())
}

struct EventOccurrence<'a> {
    at: Timestamp,
    count: u64,
    pod: Option<String>,
    series: &'a str,
    /// How long the event is reported as an anomaly, in ms.
    hold_ms: i64,
}

impl Container {
    fn gauge_for_measure(
        &mut self,
        measure: Measure,
    ) -> Option<&mut super::latest::LatestGaugeValue> {
        Some(match measure {
            Measure::MemoryFree => &mut self.memory_free,
            Measure::MemoryLimit => &mut self.memory_limit,
            Measure::MemoryRequest => &mut self.memory_request,
            Measure::CpuThrottled => &mut self.cpu_throttled,
            Measure::CpuLimit => &mut self.cpu_limit,
            Measure::CpuRequest => &mut self.cpu_request,
            Measure::DiskFree => &mut self.disk_free,
            Measure::DiskSize => &mut self.disk_size,
            Measure::DiskUse => &mut self.disk_use,
            _ => return None,
        })
    }
}

impl Volume {
    fn observe_capacity(&mut self, at: Timestamp, value: f64) {
        let before = self.capacity.value();
        // The size has changed, so earlier values of the free space are not comparable with new
        // ones.
        if self.capacity.set(at, value)
            && before.is_some_and(|before| (value - before).abs() > 0.01 * before.abs())
        {
            self.available.clear();
        }
    }

    fn observe_free_space(&mut self, at: Timestamp, value: f64, history_max: usize) {
        if self.available.back().is_none_or(|(last, _)| at > *last) {
            if self.available.len() >= history_max.max(2) {
                self.available.pop_front();
            }
            self.available.push_back((at, value));
            self.cadence.record_report(at);
        }
    }
}
