//! Runs several agents on one detector per cluster.

use crate::agent::{Agent, StepInputs};
use crate::cluster::ClusterView;
use crate::left_open::resolve_incidents_from_before_restart;
use crate::{AgentPorts, AgentProfile, AgentSettings, IncidentCase};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{ClusterName, IncidentId, ServiceId};
use picket_core::ports::{
    Bus, Coordinator, DiagnosticEngine, Notifier, PortResult, SafetyPolicyEngine,
};
use picket_core::time::Timestamp;
use picket_detection::{Detector, IncidentEvent, LearnedServiceState, UnattributedSignals};
use std::collections::BTreeMap;

/// Number of finished ledger entries to fetch when the agent has fallen too far behind to watch for
/// changes.
const ENDED_ENTRIES_MAX: usize = 100;

/// The agents of one process. They read telemetry and the ledger once, through the ports of the
/// first agent. Each proposes under its own identity.
pub struct AgentGroup<B, C, D, P, N> {
    settings: AgentSettings,
    clusters: BTreeMap<ClusterName, ClusterView>,
    agents: Vec<Agent<B, C, D, P, N>>,
    ledger_revision: u64,
}

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine, N: Notifier>
    AgentGroup<B, C, D, P, N>
{
    /// Creates the agents. `nonce` makes their proposal ids differ from those used before a
    /// restart.
    ///
    /// # Panics
    /// Panics if there is no member.
    #[must_use]
    pub fn new(
        members: impl IntoIterator<Item = (AgentProfile, AgentPorts<B, C, D, P, N>)>,
        settings: AgentSettings,
        nonce: u64,
    ) -> Self {
        let agents: Vec<_> = members
            .into_iter()
            .map(|(profile, ports)| Agent::new(profile, settings.clone(), ports, nonce))
            .collect();
        assert!(
            !agents.is_empty(),
            "an agent group must have at least one agent"
        );
        let profiles: Vec<_> = agents.iter().map(|agent| agent.profile.clone()).collect();
        let clusters = settings
            .clusters
            .iter()
            .map(|name| (name.clone(), ClusterView::new(name, &profiles, &settings)))
            .collect();
        Self {
            settings,
            clusters,
            agents,
            ledger_revision: 0,
        }
    }

    pub fn cases(&self) -> impl Iterator<Item = (&IncidentId, &IncidentCase)> {
        self.agents.iter().flat_map(|agent| &agent.cases)
    }

    /// Returns the telemetry that belongs to no workload, by cluster, sender and reason.
    pub fn unattributed_signals(
        &self,
    ) -> impl Iterator<Item = (&ClusterName, UnattributedSignals)> {
        self.clusters.iter().flat_map(|(cluster, view)| {
            view.unattributed_signals()
                .map(move |signals| (cluster, signals))
        })
    }

    /// Returns the detectors that have caught up with their cluster's telemetry.
    pub fn live_detectors(
        &self,
        now: Timestamp,
    ) -> impl Iterator<Item = (&ClusterName, &Detector)> {
        let live = self
            .clusters
            .iter()
            .filter(move |(_, view)| view.is_telemetry_current(now));
        live.map(|(cluster, view)| (cluster, &view.detector))
    }

    /// Restores the detectors' learned state that was stored before a restart.
    pub fn restore_detector_state(&mut self, stored: Vec<(ServiceId, LearnedServiceState)>) {
        for (service, learned) in stored {
            if let Some(view) = self.clusters.get_mut(&service.cluster) {
                view.detector.restore_learned_state(service, learned);
            }
        }
    }

    /// Adds a summary of similar earlier incidents to an incident's record. The summary is only
    /// shown to operators and affects no decision.
    ///
    /// # Errors
    /// Returns an error if the bus does not take the record. The next one then contains the text.
    pub async fn attach_incident_history(
        &mut self,
        id: &IncidentId,
        text: Option<String>,
    ) -> PortResult<()> {
        for agent in &mut self.agents {
            if let Some(case) = agent.cases.get_mut(id)
                && case.seen_before != text
            {
                case.seen_before = text;
                return agent.publish_case(id).await;
            }
        }
        Ok(())
    }

    /// Reads the ledger and the telemetry, and lets each agent diagnose and propose.
    ///
    /// # Errors
    /// Returns the first error of a port. One agent's error does not stop the others. The caller
    /// can call this again.
    pub async fn step(&mut self, now: Timestamp) -> PortResult<()> {
        let (entries, revision) = self.changed_entries().await?;
        let has_work = !entries.is_empty()
            || self
                .agents
                .iter()
                .any(|agent| !agent.incidents_due_for_diagnosis(now).is_empty());
        // The status contains the agents' autonomy phases and the coordinator's time. Read it
        // before the telemetry, so that a proposal never claims that its evidence is newer than it
        // is [M9].
        let status = if has_work {
            Some(self.agents[0].ports.coordinator.status().await?)
        } else {
            None
        };
        self.detect_incidents(now).await?;
        if has_work {
            for agent in &mut self.agents {
                agent.experience.refresh(&agent.ports.bus).await?;
            }
        }
        self.ledger_revision = revision;
        let mut result = Ok(());
        for agent in &mut self.agents {
            if let Some(status) = &status {
                let round = StepInputs {
                    clusters: &self.clusters,
                    status,
                    now,
                };
                result = result.and(agent.follow_ledger_and_diagnose(&entries, round).await);
            }
            agent.remove_expired_cases(now);
        }
        result
    }

    /// Returns the entries that changed since the last step, and the ledger's revision after them.
    async fn changed_entries(&self) -> PortResult<(Vec<LedgerEntry>, u64)> {
        let coordinator = &self.agents[0].ports.coordinator;
        let page = coordinator.watch(self.ledger_revision, 0).await?;
        let entries = if page.compacted {
            coordinator.entries(ENDED_ENTRIES_MAX).await?
        } else {
            page.changes
                .into_iter()
                .map(|change| change.entry)
                .collect()
        };
        Ok((entries, page.revision))
    }

    async fn detect_incidents(&mut self, now: Timestamp) -> PortResult<()> {
        for (cluster, view) in &mut self.clusters {
            let bus = &self.agents[0].ports.bus;
            view.refresh(bus).await?;
            let mut events = view.detect_incidents(bus, &self.settings, now).await?;
            let is_current = view.is_telemetry_current(now);
            // Old telemetry must not start a diagnosis. The correlator reports an incident again
            // if it is still open later, but it reports the end only once.
            events.retain(|event| is_current || matches!(event, IncidentEvent::Resolved(_)));
            // An error must not drop the remaining events.
            let mut result = Ok(());
            for event in events {
                let kind = event.incident().agent;
                if let Some(agent) = self
                    .agents
                    .iter_mut()
                    .find(|agent| agent.profile.kind == kind)
                {
                    result = result.and(agent.handle_event(event, view, now).await);
                }
            }
            result?;
            if is_current && !self.settings.replay && view.can_resolve_old_incidents() {
                for agent in &self.agents {
                    resolve_incidents_from_before_restart(
                        &agent.ports.bus,
                        agent.profile.kind,
                        cluster,
                        &agent.cases,
                        now,
                    )
                    .await?;
                }
                view.mark_old_incidents_resolved();
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
