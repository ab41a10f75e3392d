//! Lets the agents run their checks, and opens and ends the episodes of their findings.

use super::AgentGroup;
use crate::agent::Agent;
use crate::cluster::ClusterView;
use crate::left_open::InheritedIncidents;
use picket_core::action::Digest;
use picket_core::coordination::LedgerEntry;
use picket_core::finding_record::FindingRecord;
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::policy::Policy;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::time::Timestamp;
use picket_detection::{Acceptance, IncidentEvent};

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> AgentGroup<B, C, D, P> {
    /// Applies the settings in the policy to the checks and to the detection. All agents share the
    /// detection, which follows the settings of the SRE agent.
    pub fn apply_policy(&mut self, policy: &Policy) {
        for view in self.clusters.values_mut() {
            let sensitivity = policy.settings_of(AgentKind::Sre).clone();
            view.detector.set_sensitivity(sensitivity);
            view.findings.apply_policy(policy);
        }
    }

    /// Gives the checks of a cluster a value, until [`Self::start_over`]. See [`crate::Supplied`].
    pub fn supply<T: PartialEq + Send + Sync + 'static>(
        &mut self,
        cluster: &ClusterName,
        value: T,
    ) {
        if let Some(view) = self.clusters.get_mut(cluster) {
            view.findings.supply(value);
        }
    }

    /// Takes over the stored findings that are not gone. The bus loses them with its disk, or if the
    /// agents do not run for a week. Call this after a successful [`Self::step`].
    pub fn restore_findings(&mut self, stored: Vec<FindingRecord>, now: Timestamp) {
        for record in stored {
            if let Some(view) = self.clusters.get_mut(&record.cluster) {
                view.findings.restore(record, now);
            }
        }
    }

    /// Returns the first error. One cluster's error does not stop the others.
    pub(super) async fn update_findings(&mut self, now: Timestamp) -> PortResult<()> {
        let mut result = Ok(());
        for (cluster, view) in &mut self.clusters {
            let inherited = self.inherited.entry(cluster.clone()).or_default();
            let (bus, has_telemetry) = (&self.agents[0].ports.bus, view.has_current_telemetry(now));
            let stepped = view.findings.step(bus, has_telemetry, now).await;
            // A failed step may have read an acceptance.
            if !matches!(stepped, Ok(false)) {
                for agent in &mut self.agents {
                    let taken = &mut self.taken_over;
                    let updated = Self::update_episodes(agent, view, inherited, taken, now);
                    result = result.and(updated.await);
                }
            }
            let published = view.findings.publish(&self.agents[0].ports.bus).await;
            result = result.and(stepped).and(published);
            for notice in view.findings.news.unsent.drain(..) {
                self.agents[0].queue_notice(Digest::of(notice.key.as_bytes()).0, notice);
            }
        }
        result
    }

    async fn update_episodes(
        agent: &mut Agent<B, C, D, P>,
        view: &mut ClusterView,
        inherited: &mut InheritedIncidents,
        taken_over: &mut Vec<LedgerEntry>,
        now: Timestamp,
    ) -> PortResult<()> {
        let (kind, cases) = (agent.profile.kind, agent.cases.values());
        let changes = view
            .findings
            .episode_changes(kind, cases, inherited.incidents(), now);
        // An error must not keep an accepted finding's episode open.
        let mut result = Ok(());
        for (id, accepted) in changes.ended {
            let Some(case) = agent.cases.get(&id) else {
                result = result.and(inherited.resolve(&agent.ports.bus, &id, now).await);
                continue;
            };
            result = result.and(match accepted {
                Some(accepted) => {
                    let acceptance = Acceptance::new(&case.incident, accepted.by, accepted.why);
                    Self::end_accepted_case(agent, view, &acceptance.incident, &acceptance, now)
                        .await
                }
                None => match view.accept(&case.incident, now) {
                    Some(event) => agent.handle_event(event, view, now).await,
                    None => Ok(()),
                },
            });
        }
        for episode in changes.open {
            if let Some(earlier) = inherited.forget(&episode.id) {
                let followed = agent.continue_case(earlier, now).await;
                result = result.and(followed.map(|entry| taken_over.extend(entry)));
            }
            let event = IncidentEvent::Updated(episode);
            result = result.and(agent.handle_event(event, view, now).await);
        }
        result
    }
}
