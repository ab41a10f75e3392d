//! Reads the coordinator's status, actions and open incidents for commands such as `picket top`.

use crate::wiring::Wiring;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{CoordinatorStatus, LedgerEntry};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::policy::Policy;
use picket_core::ports::{Bus as _, Coordinator as _};
use picket_nats::JetStreamBus;

#[derive(serde::Serialize)]
pub struct MeshOverview {
    pub status: CoordinatorStatus,
    pub policy: Policy,
    /// The open incidents and episodes, the most severe first.
    pub incidents: Vec<IncidentRecord>,
    pub actions: Vec<LedgerEntry>,
}

pub struct OverviewReader {
    coordinator: CoordinatorClient,
    bus: JetStreamBus,
}

impl OverviewReader {
    pub async fn connect(wiring: &Wiring) -> anyhow::Result<Self> {
        Ok(Self {
            coordinator: super::user_client(wiring)?,
            bus: wiring.connect_bus().await?,
        })
    }

    /// Reads the current state, with all open actions and the newest `ended_max` finished ones.
    pub async fn read(&self, ended_max: usize) -> anyhow::Result<MeshOverview> {
        Ok(MeshOverview {
            status: self.coordinator.status().await?,
            policy: self.coordinator.policy().await?,
            incidents: fetch_open_incidents(&self.bus).await?,
            actions: self.coordinator.entries(ended_max).await?,
        })
    }
}

/// Returns the open incidents and episodes, the most severe first.
pub async fn fetch_open_incidents(bus: &JetStreamBus) -> anyhow::Result<Vec<IncidentRecord>> {
    let values = bus.latest(IncidentRecord::TOPIC_PREFIX, 0).await?;
    let mut records: Vec<_> = values
        .iter()
        .filter_map(|one| serde_json::from_slice::<IncidentRecord>(&one.value).ok())
        .filter(|record| record.incident.status == IncidentStatus::Open)
        .collect();
    records.sort_by_key(|record| (record.incident.severity.number(), record.incident.opened_at));
    Ok(records)
}
