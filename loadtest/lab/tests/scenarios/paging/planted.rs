//! The faults that a night can plant around the roles.

use super::night::{Night, Storm};
use futures::FutureExt as _;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::incident::IncidentStatus;
use picket_core::pages::ProblemPage;
use picket_core::severity::Severity;
use picket_core::topics;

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

    /// Returns what the bus stores in place of this value, if anything.
    pub fn filter(self, topic: &str, value: Vec<u8>, bus: &InMemoryBus) -> Option<Vec<u8>> {
        let is_observers = topic.starts_with(topics::PAGE.prefix);
        if !is_observers && !topic.starts_with(topics::INCIDENT_PAGE.prefix) {
            return Some(value);
        }
        let spoilt = self.spoil(serde_json::from_slice(&value).unwrap(), is_observers, bus);
        let page = spoilt.now_or_never().expect("this bus answers at once")?;
        Some(serde_json::to_vec(&page).unwrap())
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
