//! What the coordinator's status says about one cluster, and about STOP.

use crate::coordination::{CoordinatorStatus, StopView};
use crate::ids::ClusterName;
use crate::phase::HeldAutonomy;

/// Tells a user how to give a read-only cluster an actuator.
pub const ALLOW_REPAIRS: &str = "To allow repairs, run this against it: helm upgrade picket \
    deploy/helm/picket --namespace picket --reuse-values --set writes.enabled=true --wait";

impl CoordinatorStatus {
    /// Returns for how many milliseconds the cluster's observer has been silent.
    #[must_use]
    pub fn silence_ms(&self, cluster: &ClusterName) -> Option<i64> {
        let age_ms = self.report_age_ms.get(cluster);
        age_ms.or_else(|| self.facts_age_ms.get(cluster)).copied()
    }

    /// Returns true if the cluster reports, but has never had an actuator.
    #[must_use]
    pub fn is_read_only(&self, cluster: &ClusterName) -> bool {
        self.actuator_epochs.get(cluster) == Some(&0)
    }

    /// Returns the phases and grants that STOP would end now.
    #[must_use]
    pub fn held_autonomy(&self) -> Vec<HeldAutonomy> {
        let all = self.phases.iter().map(|(agent, view)| HeldAutonomy {
            agent: *agent,
            phase: view.state.phase,
            assist_in: view.state.assist_in.keys().cloned().collect(),
        });
        all.filter(|held| !held.is_empty()).collect()
    }
}

impl StopView {
    /// Returns true if an admin can restore now what the last STOP took.
    #[must_use]
    pub const fn can_restore(&self) -> bool {
        !self.set && !self.taken.is_empty() && self.not_restorable.is_none()
    }
}
