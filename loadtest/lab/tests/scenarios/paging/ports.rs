//! A coordinator that can be lost, and a bus on which faults can be planted.

use super::night::{Night, Storm};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::Digest;
use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry, WatchPage};
use picket_core::ids::RequestId;
use picket_core::incident::IncidentStatus;
use picket_core::pages::ProblemPage;
use picket_core::ports::{
    Bus, Coordinator, Delivery, PortError, PortResult, Subscription, TopicValue,
};
use picket_core::severity::Severity;
use picket_core::signal::SignalBatch;
use picket_core::topics;
use picket_state_machine::InMemoryHandle;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The ways in which Picket once lost pages. They are planted around the roles, never in them.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Planted {
    /// With 500 open incidents, an agent's further ones are dropped.
    NewIncidentGivesWay,
    StepsNeedCoordinator,
    /// The agents do nothing until `page_url` has had the time to take a storm's pages.
    PagerHoldsUpAgents,
    ObserverPagesOnlyFromSeverity2,
    LostMetricsAreSilent,
    MuteOutlastsRise,
    EarlierIncidentHidesRoute,
    FaultsOfOneMomentShareAPage,
    RepairHasNoDeadline,
}

impl Planted {
    pub const ALL: [Self; 9] = [
        Self::NewIncidentGivesWay,
        Self::StepsNeedCoordinator,
        Self::PagerHoldsUpAgents,
        Self::ObserverPagesOnlyFromSeverity2,
        Self::LostMetricsAreSilent,
        Self::MuteOutlastsRise,
        Self::EarlierIncidentHidesRoute,
        Self::FaultsOfOneMomentShareAPage,
        Self::RepairHasNoDeadline,
    ];

    /// Returns true if the night has the storm or the outage that it needs.
    pub fn fits(self, night: &Night) -> bool {
        let (is_calm, [.., page_url]) = (night.storm == Storm::None, &night.receivers);
        match self {
            Self::NewIncidentGivesWay => night.storm == Storm::Information,
            Self::PagerHoldsUpAgents => {
                night.storm == Storm::TooManyWarnings && page_url.message_ms > 1_000
            }
            Self::StepsNeedCoordinator => is_calm && night.without_coordinator.is_some(),
            Self::LostMetricsAreSilent => is_calm && night.blind.is_some(),
            _ => is_calm,
        }
    }

    /// Returns the page as it would have been published, if at all.
    async fn spoil(
        self,
        mut page: ProblemPage,
        is_observers: bool,
        bus: &InMemoryBus,
    ) -> Option<ProblemPage> {
        let context = &mut page.context;
        let is_lost = match self {
            Self::NewIncidentGivesWay if !is_observers => {
                let records = topics::INCIDENT.all().read(bus).await.unwrap();
                let open = records.filter(|record| record.incident.status == IncidentStatus::Open);
                open.filter(|record| !record.is_from_api()).count() >= 500
            }
            Self::ObserverPagesOnlyFromSeverity2 => is_observers && page.severity < Severity::Two,
            Self::LostMetricsAreSilent => page.workload.is_metrics(),
            Self::RepairHasNoDeadline => {
                let record = topics::INCIDENT
                    .at(&page.incident)
                    .get_new(bus, &mut 0)
                    .await;
                record.unwrap().is_some_and(|record| record.entry.is_some())
                    && !context.is_offer
                    && !page.is_about_action
            }
            _ => false,
        };
        match self {
            Self::MuteOutlastsRise => context.worsened_at = None,
            Self::EarlierIncidentHidesRoute => context.cut_off_at = None,
            Self::FaultsOfOneMomentShareAPage => context.causes.extend([page.since.0.to_string()]),
            _ => {}
        }
        (!is_lost).then_some(page)
    }
}

#[derive(Clone)]
pub struct PlantedBus(pub InMemoryBus, pub Option<Planted>);

impl Bus for PlantedBus {
    async fn publish(&self, batch: &SignalBatch, dedupe: &Digest) -> PortResult<()> {
        self.0.publish(batch, dedupe).await
    }

    async fn pull(
        &self,
        from: &Subscription,
        max: usize,
        wait_ms: u64,
    ) -> PortResult<Vec<Delivery>> {
        self.0.pull(from, max, wait_ms).await
    }

    async fn acknowledge(&self, from: &Subscription, sequence: u64) -> PortResult<()> {
        self.0.acknowledge(from, sequence).await
    }

    async fn put(&self, topic: &str, mut value: Vec<u8>) -> PortResult<()> {
        let is_observers = topic.starts_with(topics::PAGE.prefix);
        if let Some(planted) = self.1
            && (is_observers || topic.starts_with(topics::INCIDENT_PAGE.prefix))
        {
            let page = serde_json::from_slice(&value).unwrap();
            let Some(page) = planted.spoil(page, is_observers, &self.0).await else {
                return Ok(());
            };
            value = serde_json::to_vec(&page).unwrap();
        }
        self.0.put(topic, value).await
    }

    async fn put_if_unchanged(&self, topic: &str, value: Vec<u8>, revision: u64) -> PortResult<()> {
        self.0.put_if_unchanged(topic, value, revision).await
    }

    async fn latest(&self, prefix: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        self.0.latest(prefix, since).await
    }
}

#[derive(Clone)]
pub struct LosableCoordinator {
    pub handle: InMemoryHandle,
    pub is_lost: Arc<AtomicBool>,
}

pub fn unavailable(what: &str) -> PortError {
    PortError::Unavailable {
        what: what.to_owned(),
        why: "connection refused".to_owned(),
    }
}

impl LosableCoordinator {
    fn reach(&self) -> PortResult<&InMemoryHandle> {
        if self.is_lost.load(Ordering::Relaxed) {
            return Err(unavailable("the coordinator"));
        }
        Ok(&self.handle)
    }
}

impl Coordinator for LosableCoordinator {
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        self.reach()?.submit(request_id, command).await
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        self.reach()?.status().await
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        self.reach()?.entries(settled_max).await
    }

    async fn watch(&self, revision: u64, _wait_ms: u64) -> PortResult<WatchPage> {
        self.reach()?.watch(revision, 0).await
    }
}
