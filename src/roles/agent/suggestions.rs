//! Lets the SRE agent's models look into every incident without an offer, and suggests the action on
//! which both agree. It runs beside the agent, because the observer opens incidents too.

use super::tool_sources::BusSources;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{AgentKind, ClusterName, IncidentId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::PublishedInvestigation;
use picket_core::ledger::EntryState;
use picket_core::ports::{Coordinator as _, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_diagnosis::inquiries::{INCIDENT_AGE_MIN_MS, Inquiries, as_recorded};
use picket_investigation::{Scope, Sources as _, suggest_if_agreed};
use picket_nats::JetStreamBus;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Real time between two rounds.
const INTERVAL: Duration = Duration::from_secs(2);

/// The policy's `allow_suggestions`, as the agent last read it.
#[derive(Clone, Default)]
pub(super) struct Switch(Arc<AtomicBool>);

impl Switch {
    pub(super) fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn set(&self, is_on: bool) {
        self.0.store(is_on, Ordering::Relaxed);
    }
}

pub(super) struct Suggester {
    pub inquiries: Arc<Inquiries>,
    pub switch: Switch,
    pub sources: BusSources,
    pub bus: JetStreamBus,
    pub coordinator: CoordinatorClient,
}

/// What the bus has said so far.
#[derive(Default)]
struct Followed {
    revision: u64,
    open: BTreeMap<IncidentId, IncidentRecord>,
    /// The open incidents whose investigation is published.
    done: BTreeSet<IncidentId>,
}

impl Suggester {
    /// `clusters` are those of this replica. It never returns.
    pub(super) async fn run(self, clusters: watch::Receiver<Vec<ClusterName>>) {
        let mut followed = Followed::default();
        loop {
            tokio::time::sleep(INTERVAL).await;
            let own = clusters.borrow().clone();
            if self.switch.is_on()
                && let Err(error) = self.step(&mut followed, &own).await
            {
                tracing::warn!(%error, "failed to follow the incidents for suggestions; retrying");
            }
        }
    }

    async fn step(&self, followed: &mut Followed, clusters: &[ClusterName]) -> PortResult<()> {
        let records = topics::INCIDENT
            .all()
            .read_new(&self.bus, &mut followed.revision);
        for record in records.await? {
            let incident = &record.incident;
            if incident.status == IncidentStatus::Open
                && incident.agent == AgentKind::Sre
                && !incident.is_episode()
            {
                followed.open.insert(incident.id.clone(), record);
            } else {
                followed.open.remove(&incident.id);
                followed.done.remove(&incident.id);
            }
        }
        let is_left = |incident: &Incident| {
            clusters.contains(&incident.service.cluster) && !followed.done.contains(&incident.id)
        };
        if !followed
            .open
            .values()
            .any(|record| is_left(&record.incident))
        {
            return Ok(());
        }
        let entries = self.coordinator.entries(0).await?;
        let mut due = without_offer(&followed.open, &entries, self.sources.now());
        due.retain(|incident| is_left(incident));
        for incident in due {
            // Another replica, or an earlier process, may have published it.
            let published = topics::INVESTIGATION
                .at(&incident.id)
                .get_new(&self.bus, &mut 0)
                .await?;
            let is_done =
                published.is_some_and(|known| known.investigation.started_at >= incident.opened_at);
            if is_done || Box::pin(self.conclude(incident)).await? {
                followed.done.insert(incident.id.clone());
            }
        }
        Ok(())
    }

    /// Returns false while a model is still at work.
    async fn conclude(&self, incident: &Incident) -> PortResult<bool> {
        let (inquiries, now) = (&self.inquiries, self.sources.now());
        let Some(first) = inquiries.follow(0, incident, now) else {
            return Ok(false);
        };
        let shown = as_recorded(incident);
        if first
            .conclusion
            .as_ref()
            .is_some_and(|found| found.action.is_some())
        {
            let sent = if inquiries.model_count() < 2 {
                Err("no second model is configured to check the action".to_owned())
            } else if let Some(second) = inquiries.follow(1, incident, now) {
                suggest_if_agreed(&self.sources, &Scope::of_incident(&shown), &first, &second).await
            } else {
                return Ok(false);
            };
            let result = match sent {
                Ok(id) => {
                    format!("A second model named the same action, so Picket suggested it as {id}.")
                }
                Err(why) => format!("No suggestion follows from this: {why}."),
            };
            inquiries.set_result(&incident.id, result);
        }
        let published = PublishedInvestigation {
            incident: incident.id.clone(),
            services: std::iter::once(shown.service)
                .chain(shown.services)
                .collect(),
            investigation: inquiries.merged_record(&incident.id).unwrap_or(first),
        };
        topics::INVESTIGATION
            .at(&incident.id)
            .put(&self.bus, &published)
            .await?;
        Ok(true)
    }
}

/// Returns the incidents for which nobody has an action, the gravest and newest first. An observer's
/// incident yields to an agent's about the same workload.
fn without_offer<'a>(
    open: &'a BTreeMap<IncidentId, IncidentRecord>,
    entries: &[LedgerEntry],
    now: Timestamp,
) -> Vec<&'a Incident> {
    let of_agents = open.values().filter(|record| !record.is_from_api());
    let covered: BTreeSet<_> = of_agents
        .flat_map(|record| &record.incident.services)
        .collect();
    let due = open.values().filter(|record| {
        let incident = &record.incident;
        let has_action = entries.iter().any(|entry| {
            !entry.state.is_terminal()
                && entry.state != EntryState::Inconclusive
                && (entry.proposal.incident == incident.id
                    || entry.work.action().service == incident.service)
        });
        let is_about_to_offer = record.entry.is_none()
            && record
                .diagnosis
                .as_ref()
                .is_some_and(|found| found.verdict.remedy().is_some());
        let is_covered = record.is_from_api() && covered.contains(&incident.service);
        now.since_ms(incident.opened_at) >= INCIDENT_AGE_MIN_MS
            && !(has_action || is_about_to_offer || is_covered)
    });
    let mut due: Vec<_> = due.map(|record| &record.incident).collect();
    due.sort_by_key(|incident| (incident.severity.number(), Reverse(incident.opened_at)));
    due
}
