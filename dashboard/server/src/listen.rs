//! Polls the coordinator and the bus: every second, and less often while nobody looks.

use crate::ServerState;
use crate::mesh::{Call, with_timeout};
use crate::outage::LastResponse;
use crate::project::PolledState;
use picket_core::blind_spot::BlindSpot;
use picket_core::coordination::LedgerEntry;
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::{Freshness, IncidentRecord};
use picket_core::investigation::PublishedInvestigation;
use picket_core::parts::ComponentHealthProvider;
use picket_core::ports::{HealthReporter, PortResult, TopicValue};
use picket_core::time::Timestamp;
use picket_core::topics;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// Number of finished ledger entries to fetch in addition to the open ones.
const FINISHED_ENTRIES_MAX: usize = 40;
/// Number of resolved incidents that are kept, and of episodes. The store has the others.
const RECENT_RECORDS_MAX: usize = 80;
const OPEN_INCIDENTS_MAX: usize = 5_000;
/// Maximum size of a bus record. Larger ones are ignored, because no valid incident is that large.
const RECORD_BYTES_MAX: usize = 1 << 20;
/// An investigation can arrive before its incident, and waits this long for it.
const WAIT_FOR_INCIDENT_MS: i64 = 600_000;

/// Timeout for one call to the coordinator or the bus.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The poller rests after this long without a request. An open stream counts every five seconds.
const UNWATCHED_AFTER: Duration = Duration::from_secs(20);
/// Time between two polls during the rest. They keep the dashboard's health report current.
const RESTING_INTERVAL: Duration = Duration::from_secs(5);
/// How long a request waits for the poll that ends a rest.
const WAKING_TIMEOUT: Duration = Duration::from_millis(500);

/// Tells the poller whether anybody looks at its results.
pub struct Audience {
    arrived_at: watch::Sender<Instant>,
    is_resting: watch::Sender<bool>,
}

impl Audience {
    pub fn new() -> Self {
        Self {
            arrived_at: watch::Sender::new(Instant::now()),
            is_resting: watch::Sender::new(false),
        }
    }

    /// Counts a request. If the poller rests, waits for a new poll, so that the request sees
    /// current roles and data.
    pub async fn arrive(&self, refresh: &Notify) {
        self.arrived_at.send_replace(Instant::now());
        if *self.is_resting.borrow() {
            let mut is_resting = self.is_resting.subscribe();
            refresh.notify_one();
            let woken = is_resting.wait_for(|is_resting| !is_resting);
            _ = tokio::time::timeout(WAKING_TIMEOUT, woken).await;
        }
    }

    /// Call this after each poll. Returns true if the poller may rest. It does not after a failed
    /// poll, because requests would wait for the next one in vain.
    fn record_poll(&self, has_succeeded: bool, now: Instant) -> bool {
        let unwatched = now.saturating_duration_since(*self.arrived_at.borrow());
        let rests = has_succeeded && unwatched >= UNWATCHED_AFTER;
        self.is_resting.send_replace(rests);
        rests
    }
}

/// Keeps the server's polled state current.
pub struct Poller {
    pub server: Arc<ServerState>,
    /// The health of Picket's components.
    pub parts: ComponentHealthProvider,
    /// Receives the success or failure of every poll, to report the dashboard's own health.
    pub reporter: Arc<dyn HealthReporter>,
    /// Data count as old if their source has not answered for this long.
    pub old_after: Duration,
}

impl Poller {
    /// Polls until the future is dropped.
    pub async fn run(self, every: Duration) {
        let mut polled = PolledState::before_first_answer();
        let mut cursor = PollCursor::default();
        let mut tick = tokio::time::interval(every);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                () = self.server.refresh.notified() => tick.reset(),
            }
            self.poll(&mut polled, &mut cursor).await;
            self.server.polled.send_replace(Arc::new(polled.clone()));
            let audience = &self.server.audience;
            if audience.record_poll(polled.fault.is_empty(), Instant::now()) {
                tick.reset_after(RESTING_INTERVAL);
            }
        }
    }

    async fn poll(&self, polled: &mut PolledState, cursor: &mut PollCursor) {
        // Read the clock before the calls, because one of them may take long: the page extrapolates
        // the current time from this value.
        let (now, mesh) = ((self.server.clock)(), &self.server.mesh);
        let (status, entries, roles, incidents, freshness, unattributed, found) = tokio::join!(
            ask_coordinator(mesh.status()),
            ask_coordinator(mesh.entries(FINISHED_ENTRIES_MAX)),
            ask_coordinator(mesh.roles()),
            ask_bus(mesh.latest(IncidentRecord::TOPIC_PREFIX, cursor.incidents)),
            ask_bus(mesh.latest(Freshness::TOPIC_PREFIX, cursor.freshness)),
            ask_bus(mesh.latest(topics::UNATTRIBUTED.prefix, cursor.unattributed)),
            ask_bus(mesh.latest(topics::INVESTIGATION.prefix, cursor.investigations)),
        );
        let mut fault = None;
        match roles {
            Ok(roles) => polled.roles = Some(Arc::new(roles)),
            Err(error) => fault = Some(error),
        }
        if let Ok(status) = &status {
            let versions = Some((status.policy_version, status.restrictions_version));
            if versions != cursor.policy {
                match ask_coordinator(mesh.policy_view()).await {
                    Ok(view) => {
                        cursor.policy = versions;
                        polled.policy = Some(Arc::new(view));
                    }
                    Err(error) => fault = Some(error),
                }
            }
        }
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
        match status {
            Ok(mut status) => {
                // If `demonstration` is set, the page's footer says that no real actuator accepts
                // the permits. That is false in a sandbox, which shows a banner instead.
                status.demonstration &= !self.server.sandbox;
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
        match found {
            Ok(records) => merge_investigations(polled, &mut cursor.investigations, records, now),
            Err(error) => fault = fault.or(Some(error)),
        }
        let unlisted = Vec::from_iter(unlisted_incidents(polled));
        self.reporter.set_blind_spots("incidents", unlisted);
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
    investigations: u64,
    freshness: u64,
    unattributed: u64,
    /// The versions of the policy and of the teams' restrictions.
    policy: Option<(u64, Option<u64>)>,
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

async fn ask_coordinator<T>(call: Call<'_, T>) -> PortResult<T> {
    with_timeout("the coordinator", CALL_TIMEOUT, call).await
}

async fn ask_bus<T>(call: Call<'_, T>) -> PortResult<T> {
    with_timeout("the bus", CALL_TIMEOUT, call).await
}

fn merge_incidents(polled: &mut PolledState, cursor: &mut u64, records: Vec<TopicValue>) {
    if records.is_empty() {
        return;
    }
    for published in records {
        *cursor = published.revision.max(*cursor);
        let record = (published.value.len() <= RECORD_BYTES_MAX)
            .then(|| serde_json::from_slice::<IncidentRecord>(&published.value).ok())
            .flatten();
        match record {
            Some(record) => {
                _ = polled
                    .incidents
                    .insert(record.incident.id.to_string(), Arc::new(record))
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
        let open = ranked
            .iter()
            .filter(|(_, is_open, ..)| *is_open && !is_episode)
            .count();
        let kept = open.min(OPEN_INCIDENTS_MAX) + RECENT_RECORDS_MAX;
        for (.., id) in ranked.iter().rev().skip(kept) {
            polled.incidents.remove(id);
        }
    }
}

fn merge_investigations(
    polled: &mut PolledState,
    cursor: &mut u64,
    records: Vec<TopicValue>,
    now: Timestamp,
) {
    for published in records {
        *cursor = published.revision.max(*cursor);
        match serde_json::from_slice::<PublishedInvestigation>(&published.value) {
            Ok(found) => {
                _ = polled
                    .investigations
                    .insert(found.incident.to_string(), Arc::new(found))
            }
            Err(_) => report_unreadable_record(&published.topic),
        }
    }
    // Until the incidents have been read, none is known to be gone.
    if !polled.incidents.is_empty() {
        polled.investigations.retain(|id, found| {
            polled.incidents.contains_key(id)
                || now.since_ms(found.investigation.started_at) < WAIT_FOR_INCIDENT_MS
        });
    }
}

fn unlisted_incidents(polled: &PolledState) -> Option<BlindSpot> {
    let all = polled.incidents.values().map(|record| &record.incident);
    let open = all.filter(|one| one.status == IncidentStatus::Open && !one.is_episode());
    (open.count() > OPEN_INCIDENTS_MAX).then(|| {
        BlindSpot::new(
            "dashboard_incidents_limit",
            format!("Over {OPEN_INCIDENTS_MAX} incidents are open; the overview omits the oldest."),
            "Run `picket top --once` to see all.",
        )
    })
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

pub fn report_unreadable_record(topic: &str) {
    metrics::counter!("picket_dashboard_unreadable_records_total").increment(1);
    tracing::warn!(topic, "skipping an unreadable record on the bus");
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn request_during_a_rest_waits_for_a_new_poll() {
        let (audience, refresh) = (Audience::new(), Notify::new());
        let later = Instant::now() + UNWATCHED_AFTER;
        assert!(!audience.record_poll(false, later));
        assert!(audience.arrive(&refresh).now_or_never().is_some());
        assert!(audience.record_poll(true, later + UNWATCHED_AFTER));
        let mut request = Box::pin(audience.arrive(&refresh));
        assert!((&mut request).now_or_never().is_none());
        assert!(refresh.notified().now_or_never().is_some());
        assert!(!audience.record_poll(true, Instant::now()));
        assert!(request.now_or_never().is_some());
    }
}
