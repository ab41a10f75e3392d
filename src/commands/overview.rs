//! Reads the coordinator's status, actions and open incidents for commands such as `picket top`.

use crate::roles::store::records::{RecordQuery, RecordSource};
use crate::setup::wiring::Wiring;
use picket_coordinator_client::CoordinatorClient;
use picket_core::blind_spot::BlindSpot;
use picket_core::coordination::{CoordinatorStatus, LedgerEntry};
use picket_core::ids::EntryId;
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::policy::Policy;
use picket_core::ports::{Coordinator as _, PortError};
use picket_core::words::ConclusionWords;
use std::collections::BTreeMap;

#[derive(serde::Serialize)]
pub struct MeshOverview {
    pub status: CoordinatorStatus,
    /// `None` if the user's role is too limited to read it.
    pub policy: Option<Policy>,
    /// The open incidents and episodes, the most severe first.
    pub incidents: Vec<IncidentRecord>,
    pub actions: Vec<LedgerEntry>,
    /// What a model says of the actions that wait for approval.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub advice: BTreeMap<EntryId, ConclusionWords>,
    /// `None` if they cannot be read, as through the dashboard of an earlier release.
    pub blind_spots: Option<Vec<BlindSpot>>,
}

pub struct OverviewReader {
    coordinator: CoordinatorClient,
    source: RecordSource,
}

impl OverviewReader {
    pub async fn connect(wiring: &Wiring) -> anyhow::Result<Self> {
        Ok(Self {
            coordinator: super::user_client(wiring)?,
            source: RecordSource::connect(wiring).await?,
        })
    }

    /// Reads the current state, with all open actions and the newest `ended_max` finished ones.
    pub async fn read(&self, ended_max: usize) -> anyhow::Result<MeshOverview> {
        let policy = match self.coordinator.policy().await {
            Err(PortError::Refused { .. }) => None,
            read => Some(read?),
        };
        let unseen = self.source.read(RecordQuery::BlindSpots).await.ok();
        let actions = self.coordinator.entries(ended_max).await?;
        Ok(MeshOverview {
            status: self.coordinator.status().await?,
            policy,
            incidents: fetch_open_incidents(&self.source).await?,
            advice: super::conclusions::of_entries(&self.source, &actions).await,
            actions,
            blind_spots: unseen.map(|records| records.blind_spots),
        })
    }
}

/// Returns the open incidents and episodes, outages first and then by severity.
pub async fn fetch_open_incidents(source: &RecordSource) -> anyhow::Result<Vec<IncidentRecord>> {
    let query = RecordQuery::Incidents { id: None };
    let mut records = source.read(query).await?.incidents;
    records.retain(|record| record.incident.status == IncidentStatus::Open);
    records.sort_by_key(|record| {
        let incident = &record.incident;
        (
            incident.outage().is_none(),
            incident.severity.number(),
            incident.opened_at,
        )
    });
    Ok(records)
}
