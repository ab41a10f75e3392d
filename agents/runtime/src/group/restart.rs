//! Changes the clusters of running agents, starts them over, and refills a bus that lost its values.

use super::AgentGroup;
use crate::cluster::ClusterView;
use crate::{AgentSettings, ReplicaLease};
use picket_core::ids::ClusterName;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::topics;

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> AgentGroup<B, C, D, P> {
    /// Watches the clusters of this replica's lease from the next step on, and returns them if they
    /// have changed. Under a new lease it starts over, because another replica may have worked
    /// meanwhile; `new_name` gives the arguments for that.
    pub fn follow_lease(
        &mut self,
        lease: &ReplicaLease,
        new_name: impl FnOnce() -> (String, u64),
    ) -> Option<Vec<ClusterName>> {
        let (own, is_new) = lease.begin_step(|cluster| {
            let cases = self.cases().map(|(_, case)| case);
            let open =
                cases.filter(|case| case.incident.service.cluster == *cluster && case.is_open());
            let busiest =
                open.map(|case| (case.has_action_in_flight(), !case.incident.is_episode()));
            let has_caught_up = self
                .clusters
                .get(cluster)
                .is_some_and(|view| !view.is_behind());
            (has_caught_up, busiest.max())
        });
        if is_new {
            let (name, nonce) = new_name();
            self.start_over(name, nonce);
        } else if self.clusters.keys().eq(&own) {
            return None;
        }
        self.set_clusters(&own);
        Some(own)
    }

    /// Watches exactly these clusters from the next step on. Call [`Self::apply_policy`] afterwards.
    pub fn set_clusters(&mut self, names: &[ClusterName]) {
        let before = self.clusters.len();
        self.outbox.set_clusters(names);
        // The previous replica of a cluster may have left a query unanswered.
        self.query_revision = 0;
        self.clusters.retain(|name, _| names.contains(name));
        self.inherited.retain(|name, _| names.contains(name));
        self.accepted_revisions
            .retain(|name, _| names.contains(name));
        self.removals += before - self.clusters.len();
        for agent in &mut self.agents {
            let cases = &mut agent.cases;
            cases.retain(|_, case| names.contains(&case.incident.service.cluster));
            let changes = &mut agent.changes;
            changes.retain(|_, change| names.contains(&change.cluster));
        }
        let profiles: Vec<_> = self.agents.iter().map(|a| a.profile.clone()).collect();
        let mut settings = self.settings.clone();
        // A cluster that returns must not use the ids of its earlier incidents again.
        if self.removals > 0 {
            settings.name = format!("{}r{}", settings.name, self.removals);
        }
        for name in names {
            let view = || ClusterView::new(name, &profiles, &settings);
            self.clusters.entry(name.clone()).or_insert_with(view);
        }
    }

    /// Forgets everything, as a new process would. `name` and `nonce` must be new.
    pub fn start_over(&mut self, name: String, nonce: u64) {
        let settings = AgentSettings {
            name,
            ..self.settings.clone()
        };
        let agents = std::mem::take(&mut self.agents).into_iter();
        let members = agents.map(|a| (a.profile, a.ports));
        *self = Self::with_outbox(members, settings, self.outbox.clone(), nonce);
    }

    /// Writes the incidents, pages and post-mortems again. The next steps write the findings, and
    /// the records of changes that broke several workloads.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable. The caller can call this again.
    pub async fn publish_again(&mut self) -> PortResult<()> {
        for view in self.clusters.values_mut() {
            view.findings.forget_published();
            view.requests.forget_published();
        }
        for agent in &mut self.agents {
            let bus = &agent.ports.bus;
            for (id, case) in &agent.cases {
                if let Some(change) = agent.changes.get_mut(case.shown_id()) {
                    change.changed.insert(id.clone());
                    continue;
                }
                if let Some(page) = &case.paging.published
                    && case.united_in.is_none()
                {
                    topics::INCIDENT_PAGE.at(id).put(bus, page).await?;
                }
                topics::INCIDENT.at(id).put(bus, &case.own_record()).await?;
            }
            for (id, change) in &agent.changes {
                if let Some(page) = &change.page {
                    topics::INCIDENT_PAGE.at(id).put(bus, page).await?;
                }
            }
        }
        // Each agent knows the post-mortems of all.
        let first = &self.agents[0];
        first.experience.publish_again(&first.ports.bus).await
    }
}
