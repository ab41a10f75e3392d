//! Keeps this replica's lease on its share of the clusters.

use crate::process::election::{CALL_DEADLINE, CAMPAIGN_INTERVAL, LEASE_TTL_MS};
use crate::process::fail_fast::FailFast;
use picket_agent_runtime::ReplicaLease;
use picket_core::blind_spot::BlindSpot;
use picket_core::ids::AgentKind;
use picket_core::ports::{Bus, Coordinator, HealthReporter, PortError};
use std::time::Instant;
use tokio::sync::Notify;

/// Where the mesh's clock runs faster, as in the demo, a lease still outlasts a busy machine's stalls.
const PACE_MAX: f64 = 3.0;

/// Returns a lease for a new replica. `speed` is that of the mesh's clock.
pub fn new_lease(speed: f64) -> ReplicaLease {
    let (name, started) = (format!("{:016x}", rand::random::<u64>()), Instant::now());
    let ttl_ms = LEASE_TTL_MS as f64 * speed / speed.min(PACE_MAX);
    let stopwatch = move || started.elapsed().as_secs_f64() * 1000.0 * speed;
    ReplicaLease::new(name, ttl_ms as i64, stopwatch)
}

/// Renews the lease until the future is dropped, and at once when the fleet has changed. An agent that
/// may hold none, such as one that is not registered, works on all clusters.
pub async fn renew<C: Coordinator + Clone + 'static>(
    lease: &ReplicaLease,
    coordinator: &FailFast<C>,
    fleet_changed: &Notify,
    speed: f64,
) {
    let interval = CAMPAIGN_INTERVAL.div_f64(speed.min(PACE_MAX));
    let coordinator = coordinator.with_deadline(CALL_DEADLINE);
    loop {
        // The step reports a coordinator that does not answer.
        if let Err(PortError::Refused { .. }) = lease.renew(&coordinator).await {
            lease.work_alone();
        }
        _ = tokio::time::timeout(interval, fleet_changed.notified()).await;
    }
}

/// Shares the clusters with the other replicas while the coordinator does not, until it is dropped.
pub async fn meet_peers(lease: &ReplicaLease, bus: &impl Bus, kind: AgentKind, speed: f64) {
    loop {
        // The step reports a bus that does not answer.
        _ = lease.meet_peers(bus, kind).await;
        tokio::time::sleep(CAMPAIGN_INTERVAL.div_f64(speed.min(PACE_MAX))).await;
    }
}

/// Keeps a replica without clusters from hiding the failures of those that work.
pub struct ReporterOnDuty<R> {
    pub reporter: R,
    pub lease: ReplicaLease,
}

impl<R: HealthReporter> HealthReporter for ReporterOnDuty<R> {
    fn record_step(&self, outcome: Result<(), &PortError>) {
        if !self.lease.is_standing_by() {
            self.reporter.record_step(outcome);
        }
    }

    fn set_blind_spots(&self, source: &'static str, spots: Vec<BlindSpot>) {
        self.reporter.set_blind_spots(source, spots);
    }
}
