//! Publishes the log patterns, events and changes that the read-only tools show.

use super::outbox::Outbox;
use super::{mark_if_due, to_json_bytes};
use picket_core::ids::ClusterName;
use picket_core::ports::{Bus, PortResult};
use picket_core::signal::Signal;
use picket_core::time::Timestamp;
use picket_detection::Detector;
use picket_detection::measure::is_error_log;
use picket_inventory::activity::{Activity, ActivityKind, ActivityLog, ActivitySource, Occurrence};
use std::sync::Arc;

const INTERVAL_MS: i64 = 20_000;
/// A change can be dated well before it is noticed, so all are read again after this time.
const FULL_READ_INTERVAL_MS: i64 = 10 * 60_000;
/// OpenTelemetry's `WARN`.
const SEVERITY_WARNING: u8 = 13;

#[derive(Default)]
pub(super) struct ActivityPublisher {
    pub source: Option<Arc<dyn ActivitySource>>,
    log: ActivityLog,
    outbox: Outbox,
    has_restored: bool,
    /// After a failure, the next attempt waits for the next interval.
    has_failed: bool,
    published_at: Option<Timestamp>,
    read_fully_at: Option<Timestamp>,
}

impl std::fmt::Debug for ActivityPublisher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Debug::fmt(&self.log, f)
    }
}

impl ActivityPublisher {
    pub fn observe(&mut self, signal: &Signal, detector: &Detector) {
        let Signal::Log(record) = signal else { return };
        if (record.severity >= SEVERITY_WARNING || is_error_log(record))
            && let Ok(service) = detector.workload_of(signal)
        {
            let reason = record.attributes.value("k8s.event.reason");
            let (kind, text) = match reason {
                // The cluster's API has the same event.
                Some(_) if self.source.is_some() => return,
                Some(reason) => (ActivityKind::Events, &format!("{reason}: {}", record.body)),
                None => (ActivityKind::Logs, &record.body),
            };
            let (namespace, name) = (&service.namespace, &service.name);
            self.log
                .count(Occurrence::new(kind, namespace, name, text, record.at));
        }
    }

    pub const fn is_busy(&self) -> bool {
        !self.outbox.is_empty()
    }

    pub fn forget_published(&mut self) {
        self.log.forget_published();
    }

    /// A failure is only logged, because nothing that acts depends on these topics.
    pub async fn step<B: Bus>(&mut self, bus: &B, cluster: &ClusterName, now: Timestamp) {
        let result = if mark_if_due(&mut self.published_at, now, INTERVAL_MS) {
            self.publish(bus, cluster, now).await
        } else if self.has_failed {
            return;
        } else {
            self.outbox.send_some(bus).await
        };
        self.has_failed = result.is_err();
        if let Err(error) = result {
            tracing::warn!(%error, "failed to publish log patterns, events and changes");
        }
    }

    async fn publish<B: Bus>(
        &mut self,
        bus: &B,
        cluster: &ClusterName,
        now: Timestamp,
    ) -> PortResult<()> {
        if !self.has_restored {
            for activity in Activity::TOPICS.of(cluster).read(bus).await? {
                self.log.restore(activity);
            }
            self.has_restored = true;
        }
        let since = if mark_if_due(&mut self.read_fully_at, now, FULL_READ_INTERVAL_MS) {
            Timestamp(0)
        } else {
            now.plus_ms(-FULL_READ_INTERVAL_MS)
        };
        for one in self
            .source
            .iter()
            .flat_map(|source| source.activity_since(since))
        {
            self.log.merge(one);
        }
        for activity in self.log.take_changed(cluster) {
            self.outbox.add(activity.topic(), to_json_bytes(&activity));
        }
        self.outbox.send_some(bus).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::ids::ServiceId;
    use picket_core::signal::{LogRecord, Resource};

    #[tokio::test]
    async fn restarted_observer_keeps_old_patterns_and_counts_no_record_twice() {
        let (bus, cluster) = (InMemoryBus::new(1), ClusterName::from("east"));
        let detector = Detector::new(picket_detection::DetectionSettings::default());
        let log = |body: &str, severity| {
            Signal::Log(LogRecord {
                resource: Resource {
                    service: ServiceId::new("east", "shop", "cart"),
                    ..Resource::default()
                },
                at: Timestamp(1_000),
                severity,
                body: body.to_owned(),
                attributes: [].into(),
            })
        };
        let logs = [
            log("no disk", 17),
            log("try 1", 13),
            log("try 2", 13),
            log("fine", 9),
        ];
        for still_on_bus in [&logs[..], &logs[1..]] {
            let mut publisher = ActivityPublisher::default();
            still_on_bus
                .iter()
                .for_each(|one| publisher.observe(one, &detector));
            publisher.step(&bus, &cluster, Timestamp(2_000)).await;
        }
        let published = bus.latest("activity.east.shop.logs", 0).await.unwrap();
        let activity: Activity = serde_json::from_slice(&published[0].value).unwrap();
        let notes: Vec<_> = activity.notes.iter().map(|n| (&*n.text, n.count)).collect();
        assert_eq!(notes, [("try 1", 2), ("no disk", 1)]);
    }
}
