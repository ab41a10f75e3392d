//! Follows the pages on the bus.

use super::{Need, ProblemPage};
use crate::ids::{ClusterName, IncidentId, ServiceId};
use crate::incident::IncidentStatus;
use crate::incident_record::IncidentRecord;
use crate::ports::{Bus, PortResult};
use crate::topics;
use crate::words::IncidentWords;
use std::collections::BTreeMap;

/// Beyond this many pages of agents, the older half of those that are over is forgotten. A channel
/// would have to be down for all that time to miss an end.
const AGENTS_PAGES_MAX: usize = 8192;

/// The newest pages. It keeps those that the bus has lost.
#[derive(Debug, Default)]
pub struct PublishedPages {
    /// `None` for all clusters.
    cluster: Option<ClusterName>,
    of_observers: BTreeMap<ServiceId, ProblemPage>,
    of_agents: BTreeMap<IncidentId, ProblemPage>,
    observers_revision: u64,
    agents_revision: u64,
}

impl PublishedPages {
    #[must_use]
    pub fn of_cluster(cluster: ClusterName) -> Self {
        Self {
            cluster: Some(cluster),
            ..Self::default()
        }
    }

    /// Reads the pages that have changed. Read the incidents afterwards, so that the end of a known
    /// page is never missed.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn read(&mut self, bus: &impl Bus) -> PortResult<()> {
        let cluster = self.cluster.as_ref();
        // A page from the bus must not pass for that of a cap.
        let is_wanted = |page: &ProblemPage| {
            !page.is_cap() && cluster.is_none_or(|cluster| page.workload.cluster == *cluster)
        };
        let topic = cluster.map_or_else(|| topics::PAGE.all(), |name| topics::PAGE.of(name));
        let pages = topic.read_new(bus, &mut self.observers_revision).await?;
        for page in pages.filter(is_wanted) {
            self.of_observers.insert(page.workload.clone(), page);
        }
        let topic = topics::INCIDENT_PAGE.all();
        let pages = topic.read_new(bus, &mut self.agents_revision).await?;
        for page in pages.filter(is_wanted) {
            self.of_agents.insert(page.incident.clone(), page);
        }
        self.forget_ended();
        Ok(())
    }

    fn forget_ended(&mut self) {
        if self.of_agents.len() <= AGENTS_PAGES_MAX {
            return;
        }
        let mut ends = Vec::from_iter(self.of_agents.values().filter_map(|page| page.over_at));
        ends.sort_unstable();
        if let Some(&middle) = ends.get(ends.len() / 2) {
            self.of_agents
                .retain(|_, page| page.over_at.is_none_or(|at| at > middle));
        }
    }

    /// An agent's page ends with its incident, also if the agent has gone. Authors of earlier releases
    /// publish a page only once, so its incident raises it.
    pub fn follow_incidents(&mut self, records: &[IncidentRecord]) {
        let records = BTreeMap::from_iter(records.iter().map(|new| (&new.incident.id, new)));
        let observers = self.of_observers.values_mut().map(|page| (page, true));
        let agents = self.of_agents.values_mut().map(|page| (page, false));
        for (page, is_observers) in observers.chain(agents) {
            let Some(record) = records.get(&page.incident) else {
                continue;
            };
            let incident = &record.incident;
            if page.over_at.is_some() {
                continue;
            }
            page.context.agent.get_or_insert(incident.agent);
            if incident.status == IncidentStatus::Resolved && !is_observers {
                page.end_with(record);
            } else if incident.severity > page.severity
                && record.needs_person_since.is_some()
                && !page.context.is_kept_current
            {
                let words = IncidentWords::of(record);
                page.context.first_severity = Some(page.first_severity());
                page.severity = incident.severity;
                page.summary = words.text();
                page.next_step = words.next().unwrap_or_else(|| page.next_step.clone());
            }
        }
    }

    /// Returns the pages that are open.
    pub fn open(&self) -> impl Iterator<Item = &ProblemPage> {
        let pages = self.of_observers.values().chain(self.of_agents.values());
        pages.filter(|page| page.over_at.is_none())
    }

    /// Returns all pages, also those that are over.
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        let observers = self.of_observers.values().map(|page| (page, true));
        let agents = self.of_agents.values().map(|page| (page, false));
        let all = observers.chain(agents);
        all.map(|(page, is_observers)| Need::new(page.clone(), is_observers))
            .collect()
    }
}
