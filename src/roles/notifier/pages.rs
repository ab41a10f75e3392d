//! Takes pages from the bus to the channels: those of the observer, and those of the agents.

use picket_chatops::bridge::problems::{ProblemsView, WorkloadProblem};
use picket_chatops::routing::surroundings::Surroundings;
use picket_core::ids::{AgentKind, ClusterName, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::ProblemPage;
use picket_core::ports::{Bus, Coordinator, Notifier, PortResult};
use picket_core::steering::{IncidentRef, Steering};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_store::services_named_in;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Real time between two reads of the bus.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Real time between two reads of the mutes, while a page is open.
const MUTES_INTERVAL: Duration = Duration::from_secs(5);
/// Names are read anew this often, so that those which the bus has deleted do not pile up.
const NAMES_LIFETIME: Duration = Duration::from_secs(86_400);

/// Sends the pages about one cluster to the pager until the future is dropped. It runs beside the
/// observer, so that a pager that is down does not delay the observer's reports.
pub async fn forward_pages<B: Bus>(
    bus: B,
    cluster: ClusterName,
    pager: impl Notifier,
    coordinator: impl Coordinator,
) {
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut is_failing, mut mutes) = (false, KnownMutes::default());
    loop {
        ticks.tick().await;
        let sent = match ProblemPage::list_for_pager(&bus, &cluster).await {
            Ok(pages) if !pages.is_empty() => {
                mutes.refresh(&coordinator).await;
                send_unless_muted(&bus, pages, &pager, |page| mutes.until(page)).await
            }
            other => other.map(drop),
        };
        if let Err(error) = &sent
            && !is_failing
        {
            tracing::warn!(%error, "failed to send a page; retrying");
        }
        is_failing = sent.is_err();
    }
}

/// Sends the pages that are not yet marked as sent, without regard to mutes.
///
/// # Errors
/// Returns an error if the bus or the pager is unavailable.
pub async fn send_unsent_pages<B: Bus, N: Notifier>(
    bus: &B,
    cluster: &ClusterName,
    pager: &N,
) -> PortResult<()> {
    let pages = ProblemPage::list_for_pager(bus, cluster).await?;
    send_unless_muted(bus, pages, pager, |_| None).await
}

async fn send_unless_muted(
    bus: &impl Bus,
    pages: Vec<(ProblemPage, Option<String>)>,
    pager: &impl Notifier,
    muted_until: impl Fn(&ProblemPage) -> Option<Timestamp>,
) -> PortResult<()> {
    for (page, unsent) in pages {
        if let Some(until) = muted_until(&page) {
            if unsent != Some(page.key_after_mute(until)) {
                page.mark_muted(bus, until).await?;
            }
        } else if let Some(key) = unsent {
            pager.notify(&key, &page.text()).await?;
            page.mark_sent(bus).await?;
        }
    }
    Ok(())
}

/// The mutes as the coordinator last gave them. They expire even while it does not answer.
#[derive(Default)]
struct KnownMutes {
    asked_at: Option<Instant>,
    /// With the coordinator's time, and the moment of its answer.
    known: Option<(Steering, Timestamp, Instant)>,
}

impl KnownMutes {
    async fn refresh(&mut self, coordinator: &impl Coordinator) {
        if self
            .asked_at
            .is_none_or(|at| at.elapsed() >= MUTES_INTERVAL)
        {
            if let Ok(Ok(status)) = tokio::time::timeout(POLL_INTERVAL, coordinator.status()).await
            {
                self.known = Some((status.steering, status.now, Instant::now()));
            }
            self.asked_at = Some(Instant::now());
        }
    }

    fn current(&self) -> Option<(&Steering, Timestamp)> {
        let (steering, then, read_at) = self.known.as_ref()?;
        Some((steering, then.plus_ms(read_at.elapsed().as_millis() as i64)))
    }

    fn until(&self, page: &ProblemPage) -> Option<Timestamp> {
        let (steering, now) = self.current().filter(|_| !page.is_about_action)?;
        let incident = IncidentRef {
            id: page.incident.clone(),
            service: page.workload.clone(),
            agent: AgentKind::Sre,
        };
        Some(steering.mute_of(&incident, page.since, now)?.until)
    }
}

/// Polls the bus for pages about all clusters, which the chat channels then post. Polling stops
/// when the returned view is dropped. The view keeps pages that the bus has deleted.
#[must_use]
pub fn watch_pages<B: Bus + 'static, C: Coordinator + 'static>(
    bus: B,
    coordinator: C,
    surroundings: watch::Sender<Surroundings>,
) -> ProblemsView {
    let (sender, receiver) = watch::channel(Vec::new());
    tokio::spawn(async move {
        let mut pages = PublishedPages {
            surroundings,
            ..PublishedPages::default()
        };
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut mutes = KnownMutes::default();
        while !sender.is_closed() {
            ticks.tick().await;
            // Errors are ignored here, because the dashboard reports a bus that does not answer.
            let is_read = pages.refresh(&bus).await.is_ok();
            // The channels must know a mute before they get its page.
            if pages.has_open() {
                mutes.refresh(&coordinator).await;
                let current = mutes.current().map(|(all, now)| (all.clone(), now));
                pages.surroundings.send_modify(|all| all.mutes = current);
            }
            if is_read {
                sender.send_replace(pages.problems());
            }
        }
    });
    Arc::new(move || receiver.borrow().clone())
}

/// Tells the channels which workloads exist, until they are closed. It runs apart from the pages,
/// which must not wait for the names of a large fleet.
pub async fn watch_names<B: Bus>(bus: B, surroundings: watch::Sender<Surroundings>) {
    let (mut revision, mut began_at) = (0, Instant::now());
    while !surroundings.is_closed() {
        if began_at.elapsed() >= NAMES_LIFETIME {
            (revision, began_at) = (0, Instant::now());
        }
        let reads_all = revision == 0;
        if let Ok(names) = topics::NAMES.all().read_new(&bus, &mut revision).await {
            let found = Vec::from_iter(names.map(|one| one.workload));
            surroundings.send_modify(|all| {
                if reads_all && !found.is_empty() {
                    all.names = None;
                }
                all.names.get_or_insert_default().add_all(found);
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The newest pages about each workload.
#[derive(Default)]
struct PublishedPages {
    of_observers: BTreeMap<ServiceId, ProblemPage>,
    /// The open pages of agents. Each ends with its incident, also if its agent has restarted.
    of_agents: BTreeMap<IncidentId, ProblemPage>,
    ended: BTreeMap<ServiceId, ProblemPage>,
    /// The last revisions read of observers' pages, agents' pages and incidents.
    revisions: [u64; 3],
    /// Gets each incident before the channels get its page.
    surroundings: watch::Sender<Surroundings>,
}

impl PublishedPages {
    async fn refresh<B: Bus>(&mut self, bus: &B) -> PortResult<()> {
        let [observers, agents, incidents] = self.revisions;
        // Pages are read before incidents, so that the end of a known page is never missed.
        let values = [
            bus.latest(ProblemPage::TOPIC_PREFIX, observers).await?,
            bus.latest(IncidentRecord::PAGE_TOPIC_PREFIX, agents)
                .await?,
            bus.latest(IncidentRecord::TOPIC_PREFIX, incidents).await?,
        ];
        for (revision, values) in self.revisions.iter_mut().zip(&values) {
            *revision = values.iter().map(|v| v.revision).fold(*revision, u64::max);
        }
        let pages = |source: usize| {
            let values = values[source].iter();
            values.filter_map(|value| serde_json::from_slice::<ProblemPage>(&value.value).ok())
        };
        self.of_observers
            .extend(pages(0).map(|page| (page.workload.clone(), page)));
        self.of_agents
            .extend(pages(1).map(|page| (page.incident.clone(), page)));
        for value in &values[2] {
            let Ok(record) = serde_json::from_slice::<IncidentRecord>(&value.value) else {
                continue;
            };
            let (incident, named) = (&record.incident, services_named_in(&record));
            self.surroundings
                .send_modify(|all| all.add(&record, &named));
            if incident.status == IncidentStatus::Resolved {
                self.end(&incident.id, incident.updated_at, record.has_recovered);
            }
        }
        // An agent's page replaces the observer's, but each broken workload's team must hear of it.
        self.surroundings.send_modify(|all| {
            for page in self
                .of_observers
                .values()
                .filter(|one| one.over_at.is_none())
            {
                if let Some(parties) = all.incidents.get_mut(&page.incident) {
                    parties.affected.insert(page.workload.clone());
                }
            }
        });
        Ok(())
    }

    fn end(&mut self, incident: &IncidentId, at: Timestamp, has_recovered: bool) {
        if let Some(mut page) = self.of_agents.remove(incident) {
            (page.over_at, page.has_recovered) = (Some(at), has_recovered);
            self.ended.insert(page.workload.clone(), page);
        }
    }

    fn has_open(&self) -> bool {
        !self.of_agents.is_empty() || self.of_observers.values().any(|one| one.over_at.is_none())
    }

    /// Returns one problem for each workload. It lasts while any page about the workload is open.
    fn problems(&self) -> Vec<WorkloadProblem> {
        // The observer repeats an agent's page for each broken workload of the incident.
        let is_new = |page: &&ProblemPage| {
            page.over_at.is_some()
                || page.is_about_action
                || !self.of_agents.contains_key(&page.incident)
        };
        let observers = self.of_observers.values().filter(is_new);
        let all = self
            .ended
            .values()
            .chain(observers)
            .chain(self.of_agents.values());
        let mut all = Vec::from_iter(all.cloned().map(page_to_problem));
        // The last one wins, and the mute of one incident must not hide another.
        let surroundings = self.surroundings.borrow();
        all.sort_by_cached_key(|one| {
            (
                !one.is_over,
                surroundings.muted_until(one, &one.workload).is_none(),
            )
        });
        let newest = BTreeMap::from_iter(all.into_iter().map(|one| (one.workload.clone(), one)));
        newest.into_values().collect()
    }
}

fn page_to_problem(page: ProblemPage) -> WorkloadProblem {
    let ProblemPage {
        workload,
        incident,
        severity,
        summary,
        next_step,
        since,
        over_at,
        has_recovered,
        is_about_action,
        ..
    } = page;
    WorkloadProblem {
        workload,
        incident,
        severity,
        summary,
        next_step,
        since,
        is_over: over_at.is_some(),
        has_recovered,
        is_about_action,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::ports::PortError;
    use picket_core::severity::Severity;
    use std::sync::Mutex;

    /// A pager that is down until `is_up` is set.
    #[derive(Default)]
    struct RecordingPager {
        is_up: bool,
        sent: Mutex<Vec<(String, String)>>,
    }

    impl Notifier for RecordingPager {
        async fn notify(&self, key: &str, text: &str) -> PortResult<()> {
            if !self.is_up {
                return Err(PortError::Timeout {
                    what: "the pager".into(),
                });
            }
            self.sent
                .lock()
                .unwrap()
                .push((key.to_owned(), text.to_owned()));
            Ok(())
        }
    }

    #[tokio::test]
    async fn page_of_an_agent_is_one_problem_until_its_incident_ends() {
        let (bus, mut pages) = (InMemoryBus::default(), PublishedPages::default());
        let page = ProblemPage {
            workload: ServiceId::new("east", "shop", "cart"),
            incident: "inc-1".into(),
            severity: Severity::Three,
            summary: "cart slowed".into(),
            next_step: "look".into(),
            since: Timestamp(1),
            over_at: None,
            sent_by_agent: true,
            has_recovered: false,
            is_about_action: false,
        };
        let topic = format!("{}inc-1", IncidentRecord::PAGE_TOPIC_PREFIX);
        bus.put(&topic, serde_json::to_vec(&page).unwrap())
            .await
            .unwrap();
        for (status, is_over) in [("open", false), ("resolved", true)] {
            let record = serde_json::json!({"has_recovered": is_over, "incident": {
                "id": "inc-1", "agent": "sre", "fingerprint": "f", "service": page.workload,
                "services": [], "severity": 3, "opened_at": 1, "onset": 1, "updated_at": 2,
                "status": status, "anomalies": [], "subgraph": [],
            }});
            let topic = IncidentRecord::topic(&page.incident);
            bus.put(&topic, record.to_string().into_bytes())
                .await
                .unwrap();
            pages.refresh(&bus).await.unwrap();
            let problems: Vec<_> = pages.problems().iter().map(|p| p.is_over).collect();
            assert_eq!(problems, [is_over]);
            assert_eq!(pages.problems()[0].has_recovered, is_over);
            let parties = pages.surroundings.borrow().incidents[&page.incident].clone();
            assert!(
                parties.affected.contains(&page.workload)
                    && parties.retold.contains(&page.workload)
            );
        }
    }

    #[tokio::test]
    async fn each_page_is_sent_once_even_if_the_pager_was_down_and_once_more_after_a_mute() {
        let (bus, cluster) = (InMemoryBus::default(), ClusterName::from("east"));
        let page = |name: &str| ProblemPage {
            workload: ServiceId::new("east", "shop", name),
            incident: "api-1".into(),
            severity: Severity::One,
            summary: "No pod runs".into(),
            next_step: "look".into(),
            since: Timestamp(1),
            over_at: None,
            sent_by_agent: false,
            has_recovered: false,
            is_about_action: false,
        };
        let over = ProblemPage {
            over_at: Some(Timestamp(2)),
            ..page("over")
        };
        let known = ProblemPage {
            sent_by_agent: true,
            ..page("known")
        };
        for page in [page("cart"), over, known] {
            page.publish(&bus).await.unwrap();
        }
        let mut pager = RecordingPager::default();
        assert!(send_unsent_pages(&bus, &cluster, &pager).await.is_err());
        pager.is_up = true;
        for _ in 0..2 {
            send_unsent_pages(&bus, &cluster, &pager).await.unwrap();
        }
        let expected = (
            "api-1|east/shop/cart".to_owned(),
            "Sev-1 east/shop/cart: No pod runs (Next: look)".to_owned(),
        );
        assert_eq!(*pager.sent.lock().unwrap(), [expected]);
        let muted = Some(Timestamp(9));
        for (until, count) in [(muted, 1), (muted, 1), (None, 2), (None, 2)] {
            let pages = ProblemPage::list_for_pager(&bus, &cluster).await.unwrap();
            send_unless_muted(&bus, pages, &pager, |_| until)
                .await
                .unwrap();
            assert_eq!(pager.sent.lock().unwrap().len(), count);
        }
        assert_eq!(pager.sent.lock().unwrap()[1].0, "api-1|east/shop/cart|9");
    }
}
