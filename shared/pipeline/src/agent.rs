//! Turns telemetry into proposals. The coordinator does not trust agents and makes all decisions.

mod case;
mod cluster;
mod denials;
mod experience;
mod ledger_symptoms;
mod left_open;
mod facts_cache;

pub use case::Case;

use crate::agent::case::{NextStep, is_incident_open};
use crate::agent::cluster::ClusterView;
use crate::agent::denials::Denials;
use crate::agent::experience::{Experience, post_mortem};
use crate::agent::ledger_symptoms::backward_compatible;
use crate::agent::left_open::resolve_left_open;
use crate::pages::has_open_page;
use picket_core::action::{Action, Remediation};
use picket_core::anomaly::Anomaly;
use picket_core::coordination::{Answer, Command, CoordinatorStatus, Decision, LedgerEntry};
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::ids::{AgentKind, ClusterName, IncidentId, ServiceId};
use picket_core::incident::{ChangeEvent, ChangeKind, Incident};
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::ports::{
    Bus, Coordinator, DiagnosisContext, DiagnosticEngine, Notifier, PortError, PortResult, Readings, SafetyPolicyEngine,
};
use picket_core::proposal::Proposal;
use picket_core::time::Timestamp;
use picket_detection::{CorrelationSettings, DetectionSettings, Detector, IncidentEvent, UnattributedSignals};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The properties in which agents differ.
#[derive(Clone)]
pub struct AgentProfile {
    pub kind: AgentKind,
    /// Returns findings that need a long window instead of a deviation, such as waste. Called once per service and tick.
    pub findings: fn(&mut Detector, &ServiceId, &Readings, Timestamp) -> Vec<Anomaly>,
    /// Returns the saving of an action in US dollars per month.
    pub monthly_saving_usd: fn(&Action, &Readings) -> Option<f64>,
    /// Whether the agent's findings can wait. Such an agent carries out one action at a time, only in clusters without other open
    /// incidents, and never pages a person.
    pub patient: bool,
}

/// The settings of an agent.
#[derive(Clone)]
pub struct AgentSettings {
    /// A part of the names of the agent's durable consumers.
    pub name: String,
    /// The clusters that the agent watches.
    pub clusters: Vec<ClusterName>,
    /// Reads `replay.>` instead of live telemetry. All actions are then limited to the phase Observe.
    pub replay: bool,
    /// Event time between two updates of the baselines.
    pub tick_ms: i64,
    /// The time between an incident's opening and its first diagnosis, because further symptoms usually follow the first ones.
    pub settle_ms: i64,
    /// The time between two diagnoses of one incident.
    pub again_ms: i64,
    /// A person is paged if the agent can neither diagnose nor fix an incident for this long.
    pub page_after_ms: i64,
    /// The maximum number of proposals for one incident. A person is paged after that.
    pub attempts_max: u32,
    pub detection: DetectionSettings,
    pub correlation: CorrelationSettings,
    /// Elapsed real time in milliseconds, for the latency of a diagnosis.
    pub stopwatch: Arc<dyn Fn() -> f64 + Send + Sync>,
}

/// The ports that the agent calls.
#[derive(Debug)]
pub struct AgentPorts<B, C, D, P, N> {
    /// Telemetry and topics.
    pub bus: B,
    /// A client that authenticates as this agent.
    pub coordinator: C,
    /// Finds causes.
    pub engine: D,
    /// Checks the limits before the coordinator does.
    pub policy: P,
    /// Sends pages.
    pub notifier: N,
}

/// How long the agent remembers Picket's own actions.
const ACTS_KEPT_MS: i64 = 15 * 60_000;

/// One agent over all its clusters.
pub struct Agent<B, C, D, P, N> {
    profile: AgentProfile,
    settings: AgentSettings,
    ports: AgentPorts<B, C, D, P, N>,
    clusters: BTreeMap<ClusterName, ClusterView>,
    cases: BTreeMap<IncidentId, Case>,
    /// Picket's own actions. The diagnosis must not mistake their rollouts for a bad deployment.
    acts: Vec<ChangeEvent>,
    /// The results of the actions of all agents.
    experience: Experience,
    /// The remedies that people have denied, for any agent.
    denials: Denials,
    revision: u64,
    nonce: u64,
}

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine, N: Notifier> Agent<B, C, D, P, N> {
    /// Creates an agent. `nonce` keeps the ids of its proposals different from those before a restart.
    #[must_use]
    pub fn new(profile: AgentProfile, settings: AgentSettings, ports: AgentPorts<B, C, D, P, N>, nonce: u64) -> Self {
        let clusters = settings.clusters.iter().map(|c| (c.clone(), ClusterView::new(c, profile.kind, &settings))).collect();
        Self {
            profile,
            settings,
            ports,
            clusters,
            cases: BTreeMap::new(),
            acts: Vec::new(),
            experience: Experience::default(),
            denials: Denials::default(),
            revision: 0,
            nonce,
        }
    }

    /// Returns the agent's cases by incident.
    #[must_use]
    pub const fn cases(&self) -> &BTreeMap<IncidentId, Case> {
        &self.cases
    }

    /// Returns the telemetry that belongs to no workload, by cluster, sender and reason.
    pub fn unattributed(&self) -> impl Iterator<Item = (&ClusterName, UnattributedSignals)> {
        self.clusters.iter().flat_map(|(cluster, view)| view.unattributed().map(move |lost| (cluster, lost)))
    }

    pub const fn ports(&self) -> &AgentPorts<B, C, D, P, N> {
        &self.ports
    }

    /// Runs one round: telemetry, detection, correlation, changes in the ledger, diagnosis, proposals.
    ///
    /// # Errors
    /// Returns an error if a port is unavailable. The caller can call this again.
    pub async fn step(&mut self, now: Timestamp) -> PortResult<()> {
        // The time is read from the coordinator before any evidence, so the evidence can only be younger than it claims [M9].
        let status = self.ports.coordinator.status().await?;
        for cluster in self.settings.clusters.clone() {
            self.watch_cluster(&cluster, now).await?;
        }
        self.experience.refresh(&self.ports.bus).await?;
        self.follow_ledger(now, &status).await?;
        for id in self.due(now) {
            self.work_on(&id, now, &status).await?;
        }
        self.forget_old(now);
        Ok(())
    }

    async fn watch_cluster(&mut self, cluster: &ClusterName, now: Timestamp) -> PortResult<()> {
        let Some(view) = self.clusters.get_mut(cluster) else { return Ok(()) };
        view.refresh(&self.ports.bus).await?;
        let events = view.detect(&self.ports.bus, &self.settings, &self.profile, now).await?;
        if !view.is_live(now) {
            return Ok(());
        }
        for event in events {
            match event {
                IncidentEvent::Opened(incident) => {
                    let next_at = self.first_diagnosis_at(&incident, now);
                    if let Some(case) = self.cases.get_mut(&incident.id) {
                        case.reopen(next_at, now);
                    }
                    self.update_case(incident, now).await?;
                }
                IncidentEvent::Updated(incident) => self.update_case(incident, now).await?,
                IncidentEvent::Resolved(incident) => self.resolve(incident).await?,
            }
        }
        if !self.settings.replay && self.clusters.get_mut(cluster).is_some_and(|view| view.is_ready_to_take_over(now)) {
            resolve_left_open(&self.ports.bus, self.profile.kind, cluster, &self.cases, now).await?;
            self.clusters.get_mut(cluster).into_iter().for_each(ClusterView::take_over);
        }
        Ok(())
    }

    /// Returns the time of an incident's first diagnosis. Further symptoms usually follow the first ones, and late metrics must have
    /// arrived.
    fn first_diagnosis_at(&self, incident: &Incident, now: Timestamp) -> Timestamp {
        let seen = self.seen_until(&incident.service.cluster, now);
        now.plus_ms(self.settings.settle_ms + incident.onset.since_ms(seen).max(0))
    }

    /// Returns the time up to which the cluster's metrics are complete.
    fn seen_until(&self, cluster: &ClusterName, now: Timestamp) -> Timestamp {
        self.clusters.get(cluster).map_or(now, |view| view.seen_until(now))
    }

    /// Returns the age of the evidence about an action's target as a time of the coordinator. The evidence is as old as the newest complete
    /// metrics.
    fn evidence_echo(&self, action: &Action, status: &CoordinatorStatus, now: Timestamp) -> Timestamp {
        status.now.plus_ms(-now.since_ms(self.seen_until(&action.service.cluster, now)))
    }

    async fn update_case(&mut self, incident: Incident, now: Timestamp) -> PortResult<()> {
        if incident.agent != self.profile.kind {
            return Ok(());
        }
        let id = incident.id.clone();
        let first_at = self.first_diagnosis_at(&incident, now);
        let interval_ms = self.clusters.get(&incident.service.cluster).map_or(0, ClusterView::interval_ms);
        let case = self.cases.entry(id.clone()).or_insert_with(|| Case::new(incident.clone(), first_at, now));
        case.incident = incident;
        case.relapse(now, interval_ms);
        self.publish(&id).await
    }

    async fn resolve(&mut self, incident: Incident) -> PortResult<()> {
        let id = incident.id.clone();
        let Some(case) = self.cases.get_mut(&id) else { return Ok(()) };
        case.incident = incident;
        self.publish(&id).await
    }

    async fn publish(&self, id: &IncidentId) -> PortResult<()> {
        let Some(case) = self.cases.get(id) else { return Ok(()) };
        let record = IncidentRecord {
            incident: case.incident.clone(),
            diagnosis: case.diagnosis.clone(),
            decision: case.decision.clone(),
            entry: case.entry.clone(),
            needs_person_since: case.needs_person_since.filter(|_| case.is_open()),
            was_there_before: false,
        };
        let value = serde_json::to_vec(&record).expect("boundary types are plain data");
        self.ports.bus.put(&IncidentRecord::topic(id), value).await
    }

    fn due(&self, now: Timestamp) -> Vec<IncidentId> {
        self.cases.iter().filter(|(_, case)| case.is_due(now)).map(|(id, _)| id.clone()).collect()
    }

    /// Removes cases ten minutes after they were resolved, so that a late outcome still finds its incident.
    fn forget_old(&mut self, now: Timestamp) {
        self.cases.retain(|_, case| case.is_open() || now.since_ms(case.incident.updated_at) < 600_000);
    }

    async fn diagnose(&self, case: &Case, now: Timestamp, status: &CoordinatorStatus) -> PortResult<Option<Diagnosis>> {
        let Some(view) = self.clusters.get(&case.incident.service.cluster) else { return Ok(None) };
        let reliability = status.phases.get(&self.profile.kind).map(|phase| phase.state.reliability.clone()).unwrap_or_default();
        let context: DiagnosisContext = view.context(&case.incident, &self.acts, reliability, self.experience.all(), now);
        let started = (self.settings.stopwatch)();
        let mut diagnosis = self.ports.engine.diagnose(&case.incident, &context).await?;
        diagnosis.latency_ms = (self.settings.stopwatch)() - started;
        diagnosis.at = now;
        Ok(Some(diagnosis))
    }

    async fn work_on(&mut self, id: &IncidentId, now: Timestamp, status: &CoordinatorStatus) -> PortResult<()> {
        let Some(case) = self.cases.get(id) else { return Ok(()) };
        let Some(diagnosis) = self.diagnose(case, now, status).await? else { return Ok(()) };
        let denied = self.denied(&case.incident, &diagnosis);
        let Some(case) = self.cases.get_mut(id) else { return Ok(()) };
        case.next_at = now.plus_ms(self.settings.again_ms);
        // Each new diagnosis may find another cause and therefore another remedy.
        let step = denied.map_or_else(|| case.next_step(&diagnosis), NextStep::Abstain);
        // Stale evidence does not replace an earlier diagnosis, which stays valid until the agent sees something new.
        let is_stale = matches!(diagnosis.verdict, Verdict::Abstained { why: Abstention::Stale });
        if !is_stale || case.diagnosis.is_none() {
            case.diagnosis = Some(diagnosis);
        }
        match step {
            NextStep::Abstain(why) => case.decision = Some(format!("abstained: {why}")),
            NextStep::Exhausted(why) => {
                case.decision = Some(why);
                case.give_up();
            }
            NextStep::Propose(action) => match self.must_wait(id, &action) {
                Some(why) => {
                    if let Some(case) = self.cases.get_mut(id) {
                        case.decision = Some(why);
                    }
                }
                None => self.propose(id, action, status, now).await?,
            },
        }
        self.publish_and_page(id, now).await
    }

    /// Returns the reason if a person has denied the remedy.
    fn denied(&self, incident: &Incident, diagnosis: &Diagnosis) -> Option<String> {
        let Verdict::Cause { cause, action: Some(action), .. } = &diagnosis.verdict else { return None };
        let denied = self.denials.is_denied_for(incident, *cause, action, |other| self.cases.contains_key(other));
        denied.then(|| format!("a person has denied this remedy: {}", action.sentence()))
    }

    /// Returns the reason why a patient agent does not act now.
    fn must_wait(&self, id: &IncidentId, action: &Action) -> Option<String> {
        if !self.profile.patient {
            return None;
        }
        let cluster = &action.service.cluster;
        if let Some(other_incident) = self.clusters.get(cluster).and_then(|view| view.other_incident(self.profile.kind)) {
            return Some(format!("waits: {} has an open incident", other_incident.service));
        }
        let busy = self.cases.iter().find(|(other, case)| *other != id && &case.incident.service.cluster == cluster && case.is_in_flight());
        busy.map(|(_, case)| format!("waits for the action on {}", case.incident.service))
    }

    async fn propose(&mut self, id: &IncidentId, action: Action, status: &CoordinatorStatus, now: Timestamp) -> PortResult<()> {
        let Some(case) = self.cases.get(id) else { return Ok(()) };
        let Some(Diagnosis { verdict: Verdict::Cause { cause, .. }, confidence, sentence, .. }) = &case.diagnosis else { return Ok(()) };
        let view = self.clusters.get(&action.service.cluster);
        let saving = view.and_then(|v| v.readings(&action.service)).and_then(|r| (self.profile.monthly_saving_usd)(&action, r));
        let proposal = Proposal {
            id: format!("{id}-{}-{}", self.nonce, case.proposals + 1).into(),
            agent: self.profile.kind,
            incident: id.clone(),
            cause: *cause,
            severity: case.incident.severity,
            confidence: *confidence,
            services_degraded: case.services_degraded(),
            evidence_echo: self.evidence_echo(&action, status, now),
            symptoms: backward_compatible(case.incident.symptoms()),
            action,
            replay: self.settings.replay,
            monthly_saving_usd: saving,
            sentence: sentence.clone(),
        };
        let early = view.and_then(ClusterView::facts).map(|facts| self.ports.policy.check(&proposal, facts, now)).unwrap_or_default();
        if !early.is_empty() {
            return self.handle_denial(id, &early, "policy", now);
        }
        let request_id = format!("propose-{}", proposal.id);
        let answer = self.ports.coordinator.submit(request_id.into(), Command::Propose { proposal: Box::new(proposal) }).await?;
        let Some(case) = self.cases.get_mut(id) else { return Ok(()) };
        match answer {
            Answer::Decided { entry, decision } => {
                case.proposals += 1;
                // A denied proposal does not count as an attempt.
                case.attempts += u32::from(!matches!(decision, Decision::Denied { .. }));
                case.entry = Some(entry);
                case.decision = Some(decision.as_str().to_owned());
                match decision {
                    Decision::Denied { violations } => return self.handle_denial(id, &violations, "coordinator", now),
                    Decision::Shadowed => case.give_up(),
                    Decision::AwaitingApproval | Decision::Queued { .. } | Decision::Permitted { .. } => case.wait(),
                }
            }
            Answer::Refused { violations } => return self.handle_denial(id, &violations, "coordinator", now),
            other => tracing::error!(?other, "unexpected response to a proposal"),
        }
        Ok(())
    }

    /// Processes a denial. The agent retries if the reason is temporary, and gives up otherwise.
    fn handle_denial(&mut self, id: &IncidentId, violations: &[Violation], by: &str, now: Timestamp) -> PortResult<()> {
        let Some(case) = self.cases.get_mut(id) else { return Ok(()) };
        let reasons: Vec<_> = violations.iter().map(|v| v.reason.as_str()).collect();
        case.decision = Some(format!("denied by {by}: {}", reasons.join("; ")));
        let passing = violations.iter().all(|v| {
            use LimitRule as L;
            matches!(
                v.rule,
                L::FleetBudget
                    | L::ServiceShare
                    | L::StaleFacts
                    | L::StaleEvidence
                    | L::TargetBusy
                    | L::OpenActions
                    | L::ForeignRollout
                    | L::Capacity
                    | L::UnknownService
                    | L::Cooldown
                    | L::ColdStart
                    // The ledger reports this denial too, and the agent then looks for another remedy.
                    | L::DeniedBefore
            )
        });
        if violations.iter().any(|v| v.rule == LimitRule::Cooldown) {
            case.mark_cooldown();
        }
        if passing && case.attempts < self.settings.attempts_max {
            case.next_at = now.plus_ms(2 * self.settings.again_ms);
        } else {
            case.give_up();
        }
        Ok(())
    }

    /// Publishes the state of a case, and pages a person if necessary.
    async fn publish_and_page(&mut self, id: &IncidentId, now: Timestamp) -> PortResult<()> {
        let may_page = !self.settings.replay && !self.profile.patient;
        let page_after_ms = self.settings.page_after_ms;
        let Some(case) = self.cases.get_mut(id) else { return Ok(()) };
        let needs_person = may_page && case.needs_person(now, page_after_ms);
        if needs_person {
            case.needs_person_since.get_or_insert(now);
        }
        // Publish first, so that the dashboard shows the case even if the pager is unavailable.
        self.publish(id).await?;
        let Some(case) = self.cases.get(id).filter(|case| needs_person && !case.paged) else { return Ok(()) };
        let text = case.page_text();
        let (service, services) = (case.incident.service.clone(), case.incident.services.clone());
        if !has_open_page(&self.ports.bus, &service.cluster, &services).await? {
            // Receivers treat pages with the same key as one page.
            self.ports.notifier.notify(&format!("{id}|{service}"), &text).await?;
        }
        if let Some(case) = self.cases.get_mut(id) {
            case.paged = true;
        }
        Ok(())
    }

    async fn follow_ledger(&mut self, now: Timestamp, status: &CoordinatorStatus) -> PortResult<()> {
        let page = self.ports.coordinator.watch(self.revision, 0).await?;
        let entries =
            if page.compacted { self.ports.coordinator.entries(100).await? } else { page.changes.into_iter().map(|c| c.entry).collect() };
        self.revision = page.revision;
        for entry in entries.iter().filter(|e| e.state == EntryState::Claimed) {
            let action = entry.work.action();
            let kind = match action.remediation {
                Remediation::Rollback { .. } => ChangeKind::PicketRollback,
                _ => ChangeKind::Picket,
            };
            self.acts.push(ChangeEvent { service: action.service.clone(), kind, at: now, what: action.sentence() });
        }
        self.acts.retain(|act| now.since_ms(act.at) < ACTS_KEPT_MS);
        entries.iter().for_each(|entry| self.denials.record(entry));
        let kind = self.profile.kind;
        for entry in entries.into_iter().filter(|e| e.proposal.agent == kind) {
            self.handle_entry(&entry, now, status).await?;
        }
        Ok(())
    }

    async fn handle_entry(&mut self, entry: &LedgerEntry, now: Timestamp, status: &CoordinatorStatus) -> PortResult<()> {
        let id = entry.proposal.incident.clone();
        if entry.state == EntryState::Approved {
            return self.refresh(entry, now, status).await;
        }
        let ours = |case: &Case| case.entry.as_ref() == Some(&entry.id);
        if !self.cases.get(&id).is_some_and(ours) {
            return Ok(());
        }
        let attempts_max = self.settings.attempts_max;
        if let Some(case) = self.cases.get_mut(&id) {
            case.apply_entry(entry, now, attempts_max);
        }
        if let Some(one) = self.cases.get(&id).and_then(|case| post_mortem(case, entry, now)) {
            self.experience.write(&self.ports.bus, &entry.id, one).await?;
        }
        self.publish_and_page(&id, now).await
    }

    /// Refreshes an approved entry if the symptoms of its incident last, and withdraws it if they are over.
    ///
    /// A new diagnosis does not decide this: it might prefer another remedy, or none for a while, and the person who approved this action
    /// would not learn why it was not carried out.
    async fn refresh(&mut self, entry: &LedgerEntry, now: Timestamp, status: &CoordinatorStatus) -> PortResult<()> {
        let action = entry.work.action();
        let command = match is_incident_open(&self.cases, &entry.proposal) {
            None => return Ok(()),
            Some(true) => {
                let evidence_echo = self.evidence_echo(action, status, now);
                Command::Refresh { entry: entry.id.clone(), digest: entry.digest.clone(), evidence_echo }
            }
            Some(false) => {
                let why = format!("the incident on {} is over: none of its symptoms is seen any more", action.service);
                Command::Withdraw { entry: entry.id.clone(), actuator_epoch: 0, why }
            }
        };
        match self.ports.coordinator.submit(format!("refresh-{}-{}", entry.id, status.now.0).into(), command).await {
            // A coordinator group that still has a node of an earlier release refuses `Withdraw`. The approval then expires.
            Ok(_) | Err(PortError::Refused { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
