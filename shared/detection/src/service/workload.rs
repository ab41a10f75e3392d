//! Keeps what the cluster's API shows about a workload's pods. The observer reads it within
//! seconds, and many clusters have no exporter that reports it.

use super::ServiceState;
use super::replicas::ReplicaCounts;
use picket_core::pods::WorkloadPods;
use picket_core::ports::Readings;
use picket_core::time::Timestamp;

/// What the API showed is ignored after this time, because the observer may be down.
const READ_VALID_MS: i64 = 30_000;
/// A sender that the API has never listed is forgotten after this silence.
const UNLISTED_EXPIRY_MS: i64 = 7 * 86_400_000;

#[derive(Clone, Debug, Default)]
pub(super) struct WorkloadState {
    read: Option<(Timestamp, WorkloadPods)>,
    /// Whether the API listed the workload and no longer does.
    pub is_deleted: bool,
    revision: Option<i64>,
    has_earlier_revision: bool,
    route_moved_at: Option<Timestamp>,
}

impl WorkloadState {
    pub fn pods(&self, now: Timestamp) -> Option<WorkloadPods> {
        let (at, pods) = self.read.filter(|_| !self.is_deleted)?;
        (now.since_ms(at) <= READ_VALID_MS).then_some(pods)
    }

    pub fn replicas(&self, now: Timestamp) -> Option<ReplicaCounts> {
        self.pods(now).map(|pods| ReplicaCounts {
            desired: f64::from(pods.desired),
            ready: f64::from(pods.ready()),
            created: Some(pods.current.total),
            newest_at: pods.newest_at,
            crashed_at: pods.current.crashed_at,
            revision: self.revision,
            has_earlier_revision: self.has_earlier_revision,
            is_rolling_out: pods.is_rolling_out,
            startup_ms: pods.startup_ms,
            hangs: pods.current.hangs_since.is_some(),
        })
    }
}

impl ServiceState {
    /// Returns its pods, if the cluster's API has shown them lately.
    pub fn listed_pods(&self, now: Timestamp) -> Option<WorkloadPods> {
        self.workload.pods(now)
    }

    /// See [`picket_core::wiring::Wiring::route_moved_at`].
    pub const fn route_moved_at(&self) -> Option<Timestamp> {
        self.workload.route_moved_at
    }

    pub const fn is_deleted(&self) -> bool {
        self.workload.is_deleted
    }

    /// Returns true if it can be forgotten. A workload that exists may be silent because it is down.
    pub fn has_ended(&self, now: Timestamp) -> bool {
        let silent_ms = self.arrival.sender_time(now).since_ms(self.last_seen);
        match self.workload.read {
            Some((at, _)) => {
                self.workload.is_deleted && silent_ms.min(now.since_ms(at)) >= super::POD_EXPIRY_MS
            }
            None => {
                self.known_since.is_some()
                    && !self.is_in_incident
                    && silent_ms >= UNLISTED_EXPIRY_MS
            }
        }
    }

    /// Records what the API shows. `None` means that it does not list the workload.
    pub fn observe_workload(&mut self, readings: Option<&Readings>, now: Timestamp) {
        let known = &mut self.workload;
        known.is_deleted = readings.is_none() && known.read.is_some();
        known.route_moved_at = readings.and_then(|r| r.wiring.as_ref()?.route_moved_at);
        if let Some((readings, pods)) = readings.and_then(|r| Some((r, r.pods?))) {
            let revisions = &readings.circumstances.history.revisions;
            known.read = Some((now, pods));
            known.revision = revisions.first().map(|revision| revision.number);
            known.has_earlier_revision = revisions.len() > 1;
        }
    }
}
