//! Follows the pages on the bus.

use super::{Need, ProblemPage};
use crate::ids::{ClusterName, IncidentId, ServiceId};
use crate::incident::IncidentStatus;
use crate::incident_record::IncidentRecord;
use crate::ports::{Bus, PortResult};
use crate::topics;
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
    /// Rises whenever a page changes.
    pub(super) version: u64,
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
            self.version += 1;
        }
        let topic = topics::INCIDENT_PAGE.all();
        let pages = topic.read_new(bus, &mut self.agents_revision).await?;
        for page in pages.filter(is_wanted) {
            self.of_agents.insert(page.incident.clone(), page);
            self.version += 1;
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

    /// An agent's page ends with its incident, also if the agent has gone.
    pub fn follow_incidents(&mut self, records: &[IncidentRecord]) {
        let records = BTreeMap::from_iter(records.iter().map(|new| (&new.incident.id, new)));
        for page in self.of_observers.values_mut() {
            if let Some(record) = records.get(&page.incident)
                && page.context.agent.is_none()
            {
                page.context.agent = Some(record.incident.agent);
                self.version += 1;
            }
        }
        for (id, record) in records {
            if record.incident.status == IncidentStatus::Resolved
                && let Some(page) = self.of_agents.get_mut(id)
                && page.over_at.is_none()
            {
                page.end_with(record);
                self.version += 1;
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
