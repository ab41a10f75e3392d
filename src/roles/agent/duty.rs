//! Keeps this replica's lease on its share of the clusters.

use crate::process::election::{
    CALL_DEADLINE, CAMPAIGN_INTERVAL, Candidate, LEASE_TTL_MS, Standing,
};
use crate::process::fail_fast::FailFast;
use picket_agent_runtime::ReplicaLease;
use picket_core::blind_spot::BlindSpot;
use picket_core::ids::AgentKind;
use picket_core::ports::{Bus, Coordinator, HealthReporter, PortError};
use picket_core::scope::FencingToken;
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

/// Renews the lease until the future is dropped, and at once when the fleet has changed. While the
/// coordinator has a node of an earlier release, one elected replica works on all clusters.
pub async fn renew<C: Coordinator + Clone + 'static>(
    lease: &ReplicaLease,
    (coordinator, candidate): (&FailFast<C>, &mut Candidate<C>),
    fleet_changed: &Notify,
    speed: f64,
) {
    let interval = CAMPAIGN_INTERVAL.div_f64(speed.min(PACE_MAX));
    let coordinator = coordinator.with_deadline(CALL_DEADLINE);
    loop {
        match lease.renew(&coordinator).await {
            Ok(()) => candidate.resign().await,
            Err(PortError::Refused { .. }) => match candidate.campaign().await {
                Ok(Standing::Elected) => lease.work_alone(candidate.token()),
                Ok(Standing::Standby) => lease.work_alone(None),
                // A still earlier coordinator holds no elections.
                Err(PortError::Refused { .. }) => lease.work_alone(Some(FencingToken(1))),
                Err(_) => {}
            },
            // The step reports a coordinator that does not answer.
            Err(_) => {}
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
