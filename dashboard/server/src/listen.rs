//! Polls the coordinator and the bus a few times a second and publishes a new snapshot.

use crate::feed::SnapshotFeed;
use crate::outage::LastResponse;
use crate::project::{self, PolledState, ViewSettings};
use picket_core::coordination::LedgerEntry;
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::{Freshness, IncidentRecord};
use picket_core::parts::ComponentHealthProvider;
use picket_core::ports::{Bus, Coordinator, HealthReporter, PortError, PortResult, TopicValue};
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// Number of finished ledger entries to fetch in addition to the open ones.
const FINISHED_ENTRIES_MAX: usize = 40;
/// Number of incidents kept. Resolved ones are removed first, starting with the oldest.
const INCIDENTS_MAX: usize = 80;
/// Maximum size of a bus record. Larger ones are ignored, because no valid incident is that large.
const RECORD_BYTES_MAX: usize = 1 << 20;
/// Prefix of the topics on which agents publish telemetry that belongs to no workload.
const UNATTRIBUTED_TOPIC_PREFIX: &str = "unattributed.";
/// Timeout for one call to the coordinator or the bus.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Polls one coordinator and one bus.
pub struct SnapshotPoller<C, B> {
    /// A coordinator client that is authenticated as the dashboard, not as its user.
    pub coordinator: Arc<C>,
    /// The bus on which agents publish incidents and observers publish the time of their newest
    /// telemetry.
    pub bus: Arc<B>,
    pub clock: Clock,
    /// Settings that do not change while the server runs.
    pub settings: ViewSettings,
    /// Where to publish snapshots.
    pub feed: Arc<SnapshotFeed>,
    /// Notified after a button click, to start a poll at once.
    pub refresh: Arc<Notify>,
    /// The health of Picket's components.
    pub parts: ComponentHealthProvider,
    /// Receives the success or failure of every poll, to report the dashboard's own health.
    pub reporter: Arc<dyn HealthReporter>,
    /// Data count as old if their source has not answered for this long.
    pub old_after: Duration,
    pub sandbox: bool,
}

impl<C: Coordinator, B: Bus> SnapshotPoller<C, B> {
    /// Polls until the future is dropped.
    pub async fn run(self, every: Duration) {
        let mut polled = PolledState {
            coordinator: LastResponse::NEVER,
            bus: LastResponse::NEVER,
            ..PolledState::default()
        };
        let mut cursor = PollCursor::default();
        let mut tick = tokio::time::interval(every);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                () = self.refresh.notified() => {}
            }
            self.poll(&mut polled, &mut cursor).await;
            self.feed.publish(project::build_snapshot(
                &polled,
                &self.settings,
                (self.clock)(),
            ));
        }
    }

    async fn poll(&self, polled: &mut PolledState, cursor: &mut PollCursor) {
        // Read the clock before the calls, because one of them may take long: the page extrapolates
        // the current time from this value.
        let now = (self.clock)();
        let (status, entries, incidents, freshness, unattributed) = tokio::join!(
            with_timeout("the coordinator", self.coordinator.status()),
            with_timeout(
                "the coordinator",
                self.coordinator.entries(FINISHED_ENTRIES_MAX)
            ),
            with_timeout(
                "the bus",
                self.bus
                    .latest(IncidentRecord::TOPIC_PREFIX, cursor.incidents)
            ),
            with_timeout(
                "the bus",
                self.bus.latest(Freshness::TOPIC_PREFIX, cursor.freshness)
            ),
            with_timeout(
                "the bus",
                self.bus
                    .latest(UNATTRIBUTED_TOPIC_PREFIX, cursor.unattributed)
            ),
        );
        polled.coordinator = cursor.coordinator.record_poll(
            status.is_ok() && entries.is_ok(),
            polled.coordinator,
            now,
            self.old_after,
        );
        polled.bus = cursor.bus.record_poll(
            incidents.is_ok() && freshness.is_ok(),
            polled.bus,
            now,
            self.old_after,
        );
        polled.parts = (self.parts)();
        let mut fault = None;
        match status {
            Ok(mut status) => {
                // If `demonstration` is set, the page's footer says that no real actuator accepts
                // the permits. That is false in a sandbox, which shows a banner instead.
                status.demonstration &= !self.sandbox;
                polled.status = Some(status);
            }
            Err(error) => fault = Some(error),
        }
        match entries {
            Ok(entries) => polled.entries = entries,
            Err(error) => fault = Some(error),
        }
        match incidents {
            Ok(records) => merge_incidents(polled, &mut cursor.incidents, records),
            Err(error) => fault = fault.or(Some(error)),
        }
        match freshness {
            Ok(records) => merge_telemetry_timestamps(polled, &mut cursor.freshness, records),
            Err(error) => fault = fault.or(Some(error)),
        }
        match unattributed {
            Ok(records) => merge_unattributed_telemetry(polled, &mut cursor.unattributed, records),
            Err(error) => fault = fault.or(Some(error)),
        }
        self.reporter
            .record_step(fault.as_ref().map_or(Ok(()), Err));
        polled.fault = fault
            .map(|error| format!("Data may be out of date: {error}. Updates resume automatically."))
            .unwrap_or_default();
    }
}

/// The newest revisions received, and when each source last answered.
#[derive(Default)]
struct PollCursor {
    incidents: u64,
    freshness: u64,
    unattributed: u64,
    coordinator: ResponseTracker,
    bus: ResponseTracker,
}

/// Tracks when the coordinator or the bus last answered. It uses real time, because a demo may
/// speed up the mesh's clock.
#[derive(Default)]
struct ResponseTracker(Option<Instant>);

impl ResponseTracker {
    fn record_poll(
        &mut self,
        is_answered: bool,
        before: LastResponse,
        now: Timestamp,
        old_after: Duration,
    ) -> LastResponse {
        if is_answered {
            self.0 = Some(Instant::now());
            return LastResponse {
                at: Some(now),
                is_old: false,
            };
        }
        LastResponse {
            is_old: self.0.is_none_or(|at| at.elapsed() >= old_after),
            ..before
        }
    }
}

async fn with_timeout<T>(what: &str, call: impl Future<Output = PortResult<T>>) -> PortResult<T> {
    tokio::time::timeout(CALL_TIMEOUT, call)
        .await
        .unwrap_or_else(|_| {
            Err(PortError::Timeout {
                what: what.to_owned(),
            })
        })
}

fn merge_incidents(polled: &mut PolledState, cursor: &mut u64, records: Vec<TopicValue>) {
    for published in records {
        *cursor = published.revision.max(*cursor);
        let record = (published.value.len() <= RECORD_BYTES_MAX)
            .then(|| serde_json::from_slice::<IncidentRecord>(&published.value).ok())
            .flatten();
        match record {
            Some(record) => {
                _ = polled
                    .incidents
                    .insert(record.incident.id.to_string(), record)
            }
            None => report_unreadable_record(&published.topic),
        }
    }
    // Episodes have a limit of their own, so that they cannot crowd out incidents.
    for is_episode in [false, true] {
        let records = polled.incidents.values();
        let mut ranked: Vec<_> = records
            .filter(|record| record.incident.is_episode() == is_episode)
            .map(|record| {
                let is_pending = |entry: &LedgerEntry| {
                    record.entry.as_ref() == Some(&entry.id) && !entry.state.is_terminal()
                };
                let incident = &record.incident;
                (
                    is_episode && polled.entries.iter().any(is_pending),
                    incident.status == IncidentStatus::Open,
                    incident.updated_at,
                    incident.id.to_string(),
                )
            })
            .collect();
        ranked.sort_unstable();
        for (.., id) in ranked.iter().rev().skip(INCIDENTS_MAX) {
            polled.incidents.remove(id);
        }
    }
}

fn merge_telemetry_timestamps(
    polled: &mut PolledState,
    cursor: &mut u64,
    records: Vec<TopicValue>,
) {
    for published in records {
        *cursor = published.revision.max(*cursor);
        let cluster = published.topic.strip_prefix(Freshness::TOPIC_PREFIX);
        match (
            cluster,
            serde_json::from_slice::<Freshness>(&published.value),
        ) {
            (Some(cluster), Ok(freshness)) => {
                _ = polled.telemetry.insert(cluster.into(), freshness.at)
            }
            _ => report_unreadable_record(&published.topic),
        }
    }
}

fn merge_unattributed_telemetry(
    polled: &mut PolledState,
    cursor: &mut u64,
    records: Vec<TopicValue>,
) {
    for published in records {
        *cursor = published.revision.max(*cursor);
        match serde_json::from_slice(&published.value) {
            Ok(senders) => _ = polled.unattributed.insert(published.topic, senders),
            Err(_) => report_unreadable_record(&published.topic),
        }
    }
}

fn report_unreadable_record(topic: &str) {
    metrics::counter!("picket_dashboard_unreadable_records_total").increment(1);
    tracing::warn!(topic, "skipping an unreadable record on the bus");
}
