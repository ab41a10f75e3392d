//! Follows the alerts that the gateway has signed, apart from all that an agent could write.

use super::{AlertTracker, FiringAlert};
use crate::attribution::directory::WorkloadDirectory;
use picket_core::alert_signature::is_signed;
use picket_core::ids::ServiceId;
use picket_core::playbook::Playbooks;
use picket_core::secret::Secret;
use picket_core::signal::Signal;
use picket_core::time::Timestamp;
use picket_core::workload_names::WorkloadNames;

/// A client of the bus can repeat a signed alert and hide its end, so a signature must expire.
/// This is twice the `repeat_interval` that the manual advises.
const PROOF_LIFE_MS: i64 = 3_600_000;

/// The signed alerts of one cluster.
#[derive(Debug, Default)]
pub struct SignedAlerts {
    /// Without it, no alert counts as signed.
    pub webhook_token: Option<Secret>,
    alerts: AlertTracker,
    /// A detector's directory learns names from telemetry, which could redirect an alert.
    directory: WorkloadDirectory,
}

impl SignedAlerts {
    /// The names must come from the cluster's API.
    pub fn register_workload(&mut self, names: WorkloadNames, now: Timestamp) {
        self.directory.set_time(now);
        self.directory.update(names);
    }

    pub fn observe(&mut self, signal: &Signal) {
        if let (Signal::Log(log), Some(token)) = (signal, &self.webhook_token)
            && is_signed(log, token.expose())
        {
            let directory = &self.directory;
            self.alerts.observe(signal, |resource| {
                let found = directory.resolve(resource);
                found.unwrap_or_else(|_| resource.service.clone())
            });
        }
    }

    /// Finds the workloads of the alerts that these playbooks name, and forgets old alerts.
    pub fn update(&mut self, playbooks: &Playbooks, now: Timestamp) {
        self.alerts.remove_expired(now);
        self.alerts.set_playbooks(playbooks);
        self.alerts.place_awaited(&self.directory);
    }

    /// Returns true if the alert fires, and has done so for `for_ms`.
    #[must_use]
    pub fn is_due(&self, workload: &ServiceId, name: &str, for_ms: i64, now: Timestamp) -> bool {
        let is_it = |alert: &&FiringAlert| alert.name == name && alert.is_about(workload);
        self.alerts.firing.values().filter(is_it).any(|alert| {
            // The clocks of the sender and the gateway may be ahead.
            let due_at = alert.since.min(alert.last_seen).min(now).plus_ms(for_ms);
            due_at <= now && now.since_ms(due_at.max(alert.last_seen)) <= PROOF_LIFE_MS
        })
    }
}
