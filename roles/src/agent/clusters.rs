//! Follows the coordinator's list of clusters, so that a cluster joins without a restart.

use picket_core::coordination::CoordinatorStatus;
use picket_core::ids::ClusterName;
use picket_core::incident::IncidentStatus;
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;
use std::collections::{BTreeMap, BTreeSet};

/// Until they learn of a removal, a cluster's observer and agents publish their incidents again.
const LATE_WRITES_MS: i64 = 60_000;

pub struct WatchedClusters {
    /// These are watched even if they send only telemetry, which the coordinator does not see.
    configured: Vec<ClusterName>,
    /// The clusters that have been joined, each with the last time at which it was watched.
    joined: BTreeMap<ClusterName, Timestamp>,
}

impl WatchedClusters {
    pub const fn new(configured: Vec<ClusterName>) -> Self {
        Self {
            configured,
            joined: BTreeMap::new(),
        }
    }

    /// Returns the clusters to watch. Ends the incidents and pages of those that were removed,
    /// because nothing else would.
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
        self.joined
            .extend(joined.into_iter().map(|name| (name, status.now)));
        for (name, watched_at) in &mut self.joined {
            if all.contains(name) {
                *watched_at = status.now;
            } else {
                end_incidents(bus, name, status.now).await?;
            }
        }
        self.joined
            .retain(|_, at| status.now.since_ms(*at) < LATE_WRITES_MS);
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
    for mut page in topics::PAGE.of(cluster).read(bus).await? {
        if page.over_at.is_none() {
            page.over_at = Some(now);
            page.publish(bus).await?;
        }
    }
    Ok(())
}
