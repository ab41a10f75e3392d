//! Runs several agents on one detector per cluster.

mod coordinator;
mod curves;
mod findings;
mod playbooks;
mod queries;
mod restart;

use crate::agent::{Agent, StepInputs};
use crate::cluster::ClusterView;
use crate::left_open::{InheritedIncidents, is_far_ahead};
use crate::{AgentPorts, AgentProfile, AgentSettings, IncidentCase};
use picket_core::action::RemediationKind;
use picket_core::blind_spot::BlindSpot;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{ClusterName, IncidentId, ServiceId};
use picket_core::pages::{Author, Outbox, PageUrlSender};
use picket_core::policy::PolicyView;
use picket_core::ports::{
    Bus, Coordinator, DiagnosticEngine, PortError, PortResult, SafetyPolicyEngine,
};
use picket_core::time::Timestamp;
use picket_detection::{
    Acceptance, Detector, IncidentEvent, LearnedServiceState, UnattributedSignals,
};
use std::collections::{BTreeMap, BTreeSet};

/// Number of finished ledger entries to fetch when the agent has fallen too far behind to watch for
/// changes.
pub(crate) const ENDED_ENTRIES_MAX: usize = 100;
/// Maximum number of ledger changes that wait for a cluster whose data cannot be read.
const DEFERRED_ENTRIES_MAX: usize = 1_000;
const STATUS_INTERVAL_MS: i64 = 5_000;
const EPISODE_STATUS_INTERVAL_MS: i64 = 15_000;
/// Each look at a cluster costs a dozen requests. With many clusters, a quiet one therefore waits
/// this long for each other cluster, up to the maximum.
const QUIET_PAUSE_MS: i64 = 50;
const QUIET_PAUSE_MAX_MS: i64 = 2_000;
const QUIET_PAUSE_CLUSTERS_MIN: usize = 5;
/// The real time of one step for the clusters that are behind, after a takeover or in a flood. They
/// take turns, and the others are read first.
const CATCHING_UP_MS: f64 = 2_000.0;

/// The agents of one process. They read telemetry and the ledger once, through the ports of the
/// first agent. Each proposes under its own identity.
pub struct AgentGroup<B, C, D, P> {
    settings: AgentSettings,
    clusters: BTreeMap<ClusterName, ClusterView>,
    inherited: BTreeMap<ClusterName, InheritedIncidents>,
    /// The revision of the last acceptance that was read for each cluster.
    accepted_revisions: BTreeMap<ClusterName, u64>,
    agents: Vec<Agent<B, C, D, P>>,
    /// The number of clusters that are no longer watched.
    removals: usize,
    ledger_revision: u64,
    /// The ledger's changes in the clusters that failed in the last step, oldest first.
    deferred: Vec<LedgerEntry>,
    /// The open entries of incidents that were just taken over. An approval may wait among them.
    taken_over: Vec<LedgerEntry>,
    status_read_at: Timestamp,
    policy: PolicyView,
    has_playbooks: bool,
    /// The revision of the last query about an action that was read.
    query_revision: u64,
    outbox: Outbox,
    /// Why the last step went without the coordinator.
    coordinator_error: Option<PortError>,
}

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> AgentGroup<B, C, D, P> {
    /// Creates the agents. `nonce` makes their proposal ids differ from those used before a
    /// restart.
    ///
    /// # Panics
    /// Panics if there is no member.
    #[must_use]
    pub fn new(
        members: impl IntoIterator<Item = (AgentProfile, AgentPorts<B, C, D, P>)>,
        settings: AgentSettings,
        nonce: u64,
    ) -> Self {
        Self::with_outbox(members, settings, Outbox::default(), nonce)
    }

    fn with_outbox(
        members: impl IntoIterator<Item = (AgentProfile, AgentPorts<B, C, D, P>)>,
        settings: AgentSettings,
        outbox: Outbox,
        nonce: u64,
    ) -> Self {
        outbox.set_clusters(&settings.clusters);
        let agents: Vec<_> = members
            .into_iter()
            .map(|(profile, ports)| {
                Agent::new(profile, settings.clone(), ports, outbox.clone(), nonce)
            })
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
            inherited: BTreeMap::new(),
            accepted_revisions: BTreeMap::new(),
            agents,
            removals: 0,
            ledger_revision: 0,
            deferred: Vec::new(),
            taken_over: Vec::new(),
            status_read_at: Timestamp::default(),
            policy: PolicyView::default(),
            has_playbooks: false,
            query_revision: 0,
            outbox,
            coordinator_error: None,
        }
    }

    /// Returns the sender of these agents' pages to `mesh.page_url`. Run it beside the steps, so that
    /// a slow pager holds up none of them. It follows the agents' clusters, also after a new start.
    #[must_use]
    pub fn page_sender(&self) -> PageUrlSender {
        let authors = self.agents.iter().map(|a| Author::Agent(a.profile.kind));
        PageUrlSender::with_outbox(authors.collect(), self.outbox.clone())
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

    /// Returns the limits that drop data in the watched clusters.
    #[must_use]
    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        self.clusters
            .values()
            .flat_map(ClusterView::blind_spots)
            .chain(
                self.coordinator_error
                    .as_ref()
                    .map(BlindSpot::without_coordinator),
            )
            .collect()
    }

    /// Returns how many signals of the watched clusters have reached detection.
    #[must_use]
    pub fn used_signal_count(&self) -> u64 {
        self.clusters
            .values()
            .map(ClusterView::used_signal_count)
            .sum()
    }

    /// Returns how far the agents are behind each cluster's telemetry; `None` if they keep up.
    #[must_use]
    pub fn lags_ms(&self, now: Timestamp) -> Vec<(ClusterName, Option<i64>)> {
        let clusters = self.clusters.iter();
        clusters
            .map(|(cluster, view)| (cluster.clone(), view.lag_ms(now)))
            .collect()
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

    /// Reads the ledger and the telemetry, and lets each agent diagnose, propose and check. Without
    /// the coordinator, the agents only diagnose and page.
    ///
    /// # Errors
    /// Returns the first error of a port, except that a coordinator without an answer is a blind
    /// spot. The error of one agent or cluster does not stop the others. The caller can call this
    /// again.
    pub async fn step(&mut self, now: Timestamp) -> PortResult<()> {
        // An attestation changes no ledger entry.
        let looks = self.has_playbooks && self.is_status_due(now);
        let (news, mut result) = self.follow_coordinator(now).await;
        let (mut entries, mut status) = (news.entries, news.status);
        let mut quiet = self.clusters_without_work(&entries, looks, now);
        let failed = self.detect_incidents(&mut quiet, now).await;
        let failed = failed.err().unwrap_or_default();
        let first_error = failed.values().next().cloned();
        let mut can_decide = first_error.is_none() || failed.len() < self.clusters.len();
        result = first_error.map_or(result, Err);
        if status.is_some() && can_decide {
            for agent in &mut self.agents {
                let refreshed = agent.experience.refresh(&agent.ports.bus).await;
                can_decide &= refreshed.is_ok();
                result = result.and(refreshed);
            }
        }
        let is_connected = can_decide && self.coordinator_error.is_none();
        if is_connected {
            self.ledger_revision = news.revision;
            self.deferred.clear();
        } else {
            // The next step reads these changes again.
            entries.clear();
            status = status.filter(|_| can_decide);
        }
        // The agents decide nothing about a cluster whose data they could not read.
        let has_failed = |e: &LedgerEntry| failed.contains_key(&e.work.action().service.cluster);
        let (mut deferred, entries): (Vec<_>, Vec<_>) = entries.into_iter().partition(has_failed);
        deferred.drain(..deferred.len().saturating_sub(DEFERRED_ENTRIES_MAX));
        self.deferred.append(&mut deferred);
        self.deferred.append(&mut self.taken_over);
        let set_aside: Vec<_> = failed
            .keys()
            .chain(&quiet)
            .filter_map(|name| self.clusters.remove_entry(name))
            .collect();
        if is_connected && self.changes_requests() {
            result = result.and(self.follow_requests(&entries, now).await);
        }
        for agent in &mut self.agents {
            agent.refresh_harm(&self.clusters, now);
            if let Some(status) = &status {
                let round = StepInputs {
                    clusters: &self.clusters,
                    status,
                    policy: &self.policy,
                    now,
                };
                result = result.and(agent.follow_ledger_and_diagnose(&entries, round).await);
            }
            result = result.and(agent.publish_pages(&self.clusters, now).await);
            agent.remove_expired_cases(now);
        }
        // A process that starts without the coordinator does not know what the policy excludes.
        if is_connected && !self.settings.replay {
            result = result.and(self.update_findings(now).await);
        }
        self.clusters.extend(set_aside);
        if !self.settings.replay {
            result = result.and(self.answer_queries(now).await);
        }
        result
    }

    /// Returns the clusters about which no decision is due. With `looks`, each open incident needs one.
    fn clusters_without_work(
        &self,
        entries: &[LedgerEntry],
        looks: bool,
        now: Timestamp,
    ) -> BTreeSet<ClusterName> {
        let mut quiet = BTreeSet::from_iter(self.clusters.keys().cloned());
        for entry in entries {
            quiet.remove(&entry.work.action().service.cluster);
        }
        let is_due = |case: &IncidentCase| {
            case.is_diagnosis_due(now) || (looks && case.is_open() && !case.incident.is_episode())
        };
        for (_, case) in self.cases().filter(|(_, case)| is_due(case)) {
            quiet.remove(&case.incident.service.cluster);
        }
        quiet
    }

    /// Only a process that can change requests keeps their records.
    fn changes_requests(&self) -> bool {
        let mut causes = self.agents.iter().flat_map(|agent| agent.profile.causes);
        !self.settings.replay
            && causes.any(|cause| cause.remedies.contains(&RemediationKind::SetRequests))
    }

    async fn follow_requests(&mut self, entries: &[LedgerEntry], now: Timestamp) -> PortResult<()> {
        for entry in entries {
            let is_own = self
                .agents
                .iter()
                .any(|a| a.profile.kind == entry.proposal.agent);
            let view = self.clusters.get_mut(&entry.work.action().service.cluster);
            if let Some(view) = view.filter(|_| is_own) {
                view.requests.follow(entry);
            }
        }
        let mut result = Ok(());
        for view in self.clusters.values_mut() {
            result = result.and(view.publish_requests(&self.agents[0].ports.bus, now).await);
        }
        result
    }

    /// Returns true now and then while a case is open. A grant, a thaw or a mute changes no ledger
    /// entry.
    fn is_status_due(&self, now: Timestamp) -> bool {
        let age_ms = now.since_ms(self.status_read_at);
        age_ms >= STATUS_INTERVAL_MS
            && self.cases().any(|(_, case)| {
                case.is_open()
                    && (age_ms >= EPISODE_STATUS_INTERVAL_MS || !case.incident.is_episode())
            })
    }

    /// Gives the agents the freezes and caps, so that they notice when one ends.
    pub fn set_policy_view(&mut self, view: &PolicyView) {
        self.policy.clone_from(view);
    }

    /// Returns true if the last step found no telemetry, so that the next one can wait.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        !self.clusters.values().any(|view| view.is_receiving) && self.has_read_all_clusters()
    }

    /// Returns false while a cluster that is new to this process waits for its first turn.
    #[must_use]
    pub fn has_read_all_clusters(&self) -> bool {
        self.clusters.values().all(|view| view.read_at.is_some())
    }

    /// Returns the revision up to which the agents have read the ledger.
    #[must_use]
    pub const fn ledger_revision(&self) -> u64 {
        self.ledger_revision
    }

    /// Reads the clusters, and returns the errors of those that failed. It may leave out `quiet`
    /// ones, and only those that it has left out stay in that set.
    async fn detect_incidents(
        &mut self,
        quiet: &mut BTreeSet<ClusterName>,
        now: Timestamp,
    ) -> Result<(), BTreeMap<ClusterName, PortError>> {
        let pause_ms = match self.clusters.len() {
            ..QUIET_PAUSE_CLUSTERS_MIN => 0,
            count => (QUIET_PAUSE_MS * count as i64).min(QUIET_PAUSE_MAX_MS),
        };
        let all = self.clusters.iter();
        let all = all.map(|(name, view)| (view.is_behind(), view.read_at, name.clone()));
        let (mut failed, mut catching_up_since) = (BTreeMap::new(), None);
        for (is_behind, read_at, cluster) in BTreeSet::from_iter(all) {
            let can_wait = if is_behind {
                let watch = (self.settings.stopwatch)();
                watch - *catching_up_since.get_or_insert(watch) >= CATCHING_UP_MS
            } else {
                read_at.is_some_and(|at| (0..pause_ms).contains(&now.since_ms(at)))
            };
            if can_wait && quiet.contains(&cluster) {
                continue;
            }
            quiet.remove(&cluster);
            if let Err(error) = self.detect_incidents_in(&cluster, now).await {
                failed.insert(cluster, error);
            }
        }
        if failed.is_empty() {
            Ok(())
        } else {
            Err(failed)
        }
    }

    async fn detect_incidents_in(
        &mut self,
        cluster: &ClusterName,
        now: Timestamp,
    ) -> PortResult<()> {
        if let Some(view) = self.clusters.get_mut(cluster) {
            // Even if this fails, the others come first next time.
            view.read_at = Some(now);
        }
        if !self.settings.replay {
            self.take_over_incidents(cluster, now).await?;
            self.apply_acceptances(cluster, now).await?;
        }
        let changes_requests = self.changes_requests();
        let reading_ms = CATCHING_UP_MS / self.clusters.len().min(4) as f64;
        let Some(view) = self.clusters.get_mut(cluster) else {
            return Ok(());
        };
        let inherited = self.inherited.entry(cluster.clone()).or_default();
        let bus = &self.agents[0].ports.bus;
        if !self.settings.replay {
            view.findings.load(bus, now).await?;
        }
        if changes_requests {
            view.requests.load(bus, cluster).await?;
        }
        view.refresh(bus).await?;
        let cases = self.agents.iter().flat_map(|agent| agent.cases.values());
        let has_coordinator = self.coordinator_error.is_none();
        view.intrusions.follow(cases, has_coordinator, now);
        view.reading_ms = reading_ms;
        let mut events = view.detect_incidents(bus, &self.settings, now).await?;
        let is_current = view.is_telemetry_current(now);
        // Old telemetry must not start a diagnosis. The correlator reports an incident again if it
        // is still open later, but it reports the end only once.
        events.retain(|event| is_current || matches!(event, IncidentEvent::Resolved(_)));
        // An error must not drop the remaining events.
        let mut result = Ok(());
        for mut event in events {
            let kind = event.incident().agent;
            let earlier = inherited.restore_identity(&mut event, |id| {
                self.agents.iter().any(|agent| agent.cases.contains_key(id))
            });
            if let Some(agent) = self
                .agents
                .iter_mut()
                .find(|agent| agent.profile.kind == kind)
            {
                if let Some(earlier) = earlier {
                    let followed = agent.continue_case(earlier, now).await;
                    result = result.and(followed.map(|entry| self.taken_over.extend(entry)));
                    // It has not opened again, which would call for a new page.
                    event = IncidentEvent::Updated(event.incident().clone());
                }
                result = result.and(agent.handle_event(event, view, now).await);
            }
        }
        if !self.settings.replay {
            for agent in &mut self.agents {
                result = result.and(agent.follow_suspects(cluster, view, now).await);
            }
        }
        result?;
        if is_current && inherited.has_waited && !is_far_ahead(view.facts(), now) {
            let bus = &self.agents[0].ports.bus;
            inherited
                .resolve_recovered(bus, &view.detector, now)
                .await?;
        }
        Ok(())
    }

    /// Reads the incidents of earlier processes: at the start, and again before any is resolved,
    /// because the previous process may have run for a while longer.
    async fn take_over_incidents(
        &mut self,
        cluster: &ClusterName,
        now: Timestamp,
    ) -> PortResult<()> {
        let Some(view) = self.clusters.get_mut(cluster) else {
            return Ok(());
        };
        let inherited = self.inherited.entry(cluster.clone()).or_default();
        let has_waited = view.can_resolve_old_incidents();
        if inherited.has_read && !has_waited {
            return Ok(());
        }
        let kinds: Vec<_> = self.agents.iter().map(|a| a.profile.kind).collect();
        let agents = self.agents.iter();
        let cases = agents.flat_map(|agent| agent.cases.keys().chain(agent.changes.keys()));
        let known: Vec<IncidentId> = cases.cloned().collect();
        let bus = &self.agents[0].ports.bus;
        inherited
            .read(bus, cluster, &kinds, &known, &mut view.detector, now)
            .await?;
        if has_waited {
            inherited.has_waited = true;
            view.mark_old_incidents_resolved();
        }
        for incident in inherited.intrusions.drain(..) {
            view.intrusions.inherit(&incident);
        }
        Ok(())
    }

    /// Ends the incidents whose levels a person has accepted.
    async fn apply_acceptances(&mut self, cluster: &ClusterName, now: Timestamp) -> PortResult<()> {
        let Some(view) = self.clusters.get_mut(cluster) else {
            return Ok(());
        };
        let inherited = self.inherited.entry(cluster.clone()).or_default();
        let revision = self.accepted_revisions.entry(cluster.clone()).or_default();
        let (bus, prefix) = (&self.agents[0].ports.bus, Acceptance::topic_prefix(cluster));
        let mut values = bus.latest(&prefix, *revision).await?;
        values.sort_by_key(|value| value.revision);
        for value in values {
            if let Ok(acceptance) = serde_json::from_slice::<Acceptance>(&value.value) {
                view.detector.accept(&acceptance);
                let cases = self.agents.iter().flat_map(|agent| agent.cases.values());
                let known = inherited
                    .incidents()
                    .chain(cases.map(|case| &case.incident));
                for incident in known.filter(|incident| incident.id == acceptance.incident) {
                    view.intrusions.end(incident, acceptance.at);
                }
                let bus = &self.agents[0].ports.bus;
                inherited.accept(bus, &acceptance, now).await?;
                for agent in &mut self.agents {
                    let cases = agent.cases_of(&acceptance.incident);
                    let ids: Vec<_> = cases.map(|case| case.incident.id.clone()).collect();
                    for id in ids {
                        Self::end_accepted_case(agent, view, &id, &acceptance, now).await?;
                    }
                }
            }
            *revision = value.revision;
        }
        Ok(())
    }

    async fn end_accepted_case(
        agent: &mut Agent<B, C, D, P>,
        view: &mut ClusterView,
        id: &IncidentId,
        acceptance: &Acceptance,
        now: Timestamp,
    ) -> PortResult<()> {
        let Some(case) = agent.cases.get_mut(id) else {
            return Ok(());
        };
        let ended = case.is_open().then(|| view.accept(&case.incident, now));
        if let Some(IncidentEvent::Resolved(mut incident)) = ended.flatten() {
            // The correlator does not know the identity of an incident from before a restart.
            (incident.id, incident.opened_at) = (case.incident.id.clone(), case.incident.opened_at);
            case.is_accepted = true;
            let event = IncidentEvent::Resolved(incident);
            agent.handle_event(event, view, now).await?;
        }
        if let Some(case) = agent.cases.get_mut(id) {
            case.decide(acceptance.decision().into());
        }
        agent.publish_case(id).await
    }
}

#[cfg(test)]
mod tests;
