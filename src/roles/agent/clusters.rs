//! Follows the coordinator's list of clusters, so that a cluster joins without a restart.

use picket_core::coordination::CoordinatorStatus;
use picket_core::ids::ClusterName;
use picket_core::incident::IncidentStatus;
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;
use std::collections::BTreeSet;

pub struct WatchedClusters {
    /// These are watched even if they send only telemetry, which the coordinator does not see.
    configured: Vec<ClusterName>,
    joined: BTreeSet<ClusterName>,
}

impl WatchedClusters {
    pub const fn new(configured: Vec<ClusterName>) -> Self {
        Self {
            configured,
            joined: BTreeSet::new(),
        }
    }

    /// Returns the clusters to watch. Ends the incidents of those that were removed, because
    /// nothing else would.
    pub async fn update(
        &mut self,
        status: &CoordinatorStatus,
        bus: &impl Bus,
    ) -> PortResult<Vec<ClusterName>> {
        let members = status.fleet.members.keys();
        let joined = members.filter(|name| status.fleet.keys_of(name).is_some());
        let joined: BTreeSet<ClusterName> = joined.cloned().collect();
        let mut all = joined.clone();
        all.extend(self.configured.iter().cloned());
        all.extend(status.facts_age_ms.keys().cloned());
        for removed in self.joined.difference(&all) {
            end_incidents(bus, removed, status.now).await?;
        }
        self.joined = joined;
        Ok(all.into_iter().collect())
    }
}

async fn end_incidents(bus: &impl Bus, cluster: &ClusterName, now: Timestamp) -> PortResult<()> {
    for mut record in topics::INCIDENT.all().read(bus).await? {
        if record.incident.service.cluster == *cluster
            && record.incident.status == IncidentStatus::Open
        {
            record.incident.status = IncidentStatus::Resolved;
            record.incident.updated_at = now.max(record.incident.updated_at);
            record.needs_person_since = None;
            record.decision = Some(format!("{cluster} was removed; the problem may remain"));
            topics::INCIDENT
                .at(&record.incident.id)
                .put(bus, &record)
                .await?;
        }
    }
    Ok(())
}
