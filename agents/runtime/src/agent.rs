//! Diagnoses incidents, proposes actions, and follows them in the ledger.

mod ledger;
mod obstacles;
mod paging;
mod planning;
mod playbooks;
mod proposing;
mod requested;
mod restores;
mod same_change;
mod suspects;

use crate::case::{NextStep, is_step};
use crate::cluster::ClusterView;
use crate::denials::DenialHistory;
use crate::experience::PostMortemStore;
use crate::findings::is_episode_of_check;
use crate::intrusion::EarlierEvents;
use crate::restores::is_attested;
use crate::{AgentPorts, AgentProfile, AgentSettings, IncidentCase};
use picket_core::action::{Action, RemediationKind};
use picket_core::case_decision::CaseDecision;
use picket_core::coordination::{Command, CoordinatorStatus, LedgerEntry};
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::{ClusterName, IncidentId};
use picket_core::incident::{ChangeEvent, Incident};
use picket_core::mitigation::MITIGATION;
use picket_core::pages::{Notice, Outbox};
use picket_core::phase::PhaseState;
use picket_core::policy::PolicyView;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::proposal::Proposal;
use picket_core::severity::Severity;
use picket_core::steering::PageSetting;
use picket_core::time::Timestamp;
use picket_detection::IncidentEvent;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// After this much real time, a cluster's other incidents wait for the next step, so that a storm
/// in one cluster does not hold up the rest.
const DIAGNOSING_MS: f64 = 1_000.0;
/// An incident that has waited this long for its diagnosis gives way only to severity 1, so that
/// graver ones that are diagnosed again and again do not keep it from paging.
const TURN_WAIT_MS: i64 = 60_000;
const CUT_OFF: &str = "the coordinator does not answer, so Picket cannot act";

/// The inputs that all agents of a process share in one step.
#[derive(Copy, Clone)]
pub(crate) struct StepInputs<'a> {
    pub clusters: &'a BTreeMap<ClusterName, ClusterView>,
    /// The coordinator's status, read before this step's telemetry. Empty while the agents are cut off.
    pub status: &'a CoordinatorStatus,
    pub policy: &'a PolicyView,
    pub now: Timestamp,
}

impl StepInputs<'_> {
    /// Returns the time up to which the metrics of the action's cluster are complete, converted to
    /// the coordinator's clock.
    fn evidence_time(self, action: &Action) -> Timestamp {
        let view = self.clusters.get(&action.service.cluster);
        let age_ms = view.map_or(0, |view| {
            self.now.since_ms(view.metrics_complete_until(self.now))
        });
        self.status.now.plus_ms(-age_ms)
    }

    /// Returns true if the fault that a further step would repair shows in the current pods. An
    /// incident also contains symptoms from before the last step.
    fn shows_fault_for(self, action: &Action) -> bool {
        let service = &action.service;
        self.clusters.get(&service.cluster).is_some_and(|view| {
            if action.kind() == RemediationKind::SetMemoryLimit {
                let pods = view.readings(service).and_then(|known| known.pods);
                pods.is_some_and(|pods| pods.current.oom_killed_at.is_some())
            } else {
                is_attested(action) || view.degraded_since(service).is_some()
            }
        })
    }

    /// Returns true if the check of an episode sees its symptom now.
    fn confirms(self, episode: &IncidentCase) -> bool {
        let view = self.clusters.get(&episode.incident.service.cluster);
        view.is_some_and(|view| view.findings.confirms(&episode.incident, self.now))
    }

    /// Returns the evidence time for refreshing an approved proposal. It advances only while
    /// telemetry is current, because an incident also stays open when no telemetry arrives.
    fn refreshed_evidence_time(
        self,
        proposal: &Proposal,
        case: Option<&IncidentCase>,
    ) -> Timestamp {
        let view = self.clusters.get(&proposal.action.service.cluster);
        let is_current = if is_episode_of_check(&proposal.incident) {
            case.is_some_and(|case| self.confirms(case))
        } else {
            view.is_some_and(|view| view.is_telemetry_current(self.now))
        };
        if is_current {
            self.evidence_time(&proposal.action)
        } else {
            proposal.evidence_echo
        }
    }
}

/// One agent, with the incidents that it handles in all clusters.
pub(crate) struct Agent<B, C, D, P> {
    pub profile: AgentProfile,
    settings: AgentSettings,
    pub ports: AgentPorts<B, C, D, P>,
    pub cases: BTreeMap<IncidentId, IncidentCase>,
    /// The incidents that stand for several cases, because one change has caused those.
    pub changes: BTreeMap<IncidentId, same_change::ChangeIncident>,
    /// Picket's own actions. The diagnosis must not mistake their rollouts for a bad deployment.
    acts: Vec<ChangeEvent>,
    /// The results of the actions of all agents.
    pub experience: PostMortemStore,
    /// The remedies that operators have denied, for any agent.
    denials: DenialHistory,
    earlier_events: EarlierEvents,
    outbox: Outbox,
    /// True in a step in which the coordinator has not answered. The agent then only diagnoses and
    /// pages.
    pub is_cut_off: bool,
    cut_off_since: Option<Timestamp>,
    /// As the coordinator last gave them.
    page_settings: Vec<PageSetting>,
    /// The suspensions of playbooks whose pages were queued.
    suspensions: BTreeSet<String>,
    /// The agent's autonomy phases when the coordinator's status was last read.
    phase: PhaseState,
    nonce: u64,
}

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    /// Creates an agent. `nonce` keeps the ids of its proposals different from those before a
    /// restart.
    #[must_use]
    pub fn new(
        profile: AgentProfile,
        settings: AgentSettings,
        ports: AgentPorts<B, C, D, P>,
        outbox: Outbox,
        nonce: u64,
    ) -> Self {
        Self {
            profile,
            settings,
            ports,
            cases: BTreeMap::new(),
            changes: BTreeMap::new(),
            acts: Vec::new(),
            experience: PostMortemStore::default(),
            denials: DenialHistory::default(),
            earlier_events: EarlierEvents::default(),
            outbox,
            is_cut_off: false,
            cut_off_since: None,
            page_settings: Vec::new(),
            suspensions: BTreeSet::new(),
            phase: PhaseState::default(),
            nonce,
        }
    }

    /// Updates the agent's record of an incident that has opened, changed or been resolved.
    pub(crate) async fn handle_event(
        &mut self,
        event: IncidentEvent,
        view: &ClusterView,
        now: Timestamp,
    ) -> PortResult<()> {
        // Delay the first diagnosis until further symptoms and late metrics have arrived.
        let missing_ms = event
            .incident()
            .onset
            .since_ms(view.metrics_complete_until(now))
            .max(0);
        let diagnose_at = now.plus_ms(self.settings.settle_ms + missing_ms);
        let id = event.incident().id.clone();
        if let (IncidentEvent::Opened(_), Some(case)) = (&event, self.cases.get_mut(&id)) {
            case.reopen(diagnose_at, now);
            self.reopen_apart(&id, now);
        }
        match event {
            IncidentEvent::Opened(incident) | IncidentEvent::Updated(incident) => {
                let case = self
                    .cases
                    .entry(id.clone())
                    .or_insert_with(|| IncidentCase::new(incident.clone(), diagnose_at, now));
                case.follow(incident, now);
                let interval_ms = view.report_interval_ms();
                case.reopen_if_symptoms_returned(now, interval_ms);
                self.explain_new_case(&id, view, interval_ms, now);
            }
            IncidentEvent::Resolved(incident) => {
                self.earlier_events.record(&incident);
                if let Some(case) = self.cases.get_mut(&id) {
                    case.has_recovered = !std::mem::take(&mut case.is_accepted)
                        && incident.merged_into.is_none()
                        && !incident.has_given_way
                        && view.runs(&incident.service);
                    case.resolve(incident);
                }
            }
        }
        if !self.cases.get(&id).is_some_and(|case| case.is_resting(now)) {
            self.publish_case(&id).await?;
            self.let_rest(&id, now);
        }
        if let Some(case) = self.cases.get(&id) {
            self.withdraw_needless(case, now).await?;
        }
        if let Some(case) = self.cases.get(&id)
            && let Some(entry) = &case.entry
            && self.has_outgrown_approval(case, view, now)
        {
            let command = Command::Withdraw {
                entry: entry.clone(),
                actuator_epoch: 0,
                why: "new evidence has arrived, with which it is proposed again".to_owned(),
            };
            self.update_entry(entry, command, now).await?;
        }
        Ok(())
    }

    /// Processes the changed ledger entries, then diagnoses the incidents that are due.
    pub(crate) async fn follow_ledger_and_diagnose(
        &mut self,
        entries: &[LedgerEntry],
        round: StepInputs<'_>,
    ) -> PortResult<()> {
        // One incident's error must not delay the others.
        let mut result = Ok(());
        if !self.is_cut_off {
            // This comes first, so that the page about a failed run knows of the suspension.
            result = self.follow_playbooks(round).await;
            result = result.and(self.follow_ledger(entries, round).await);
            let view = round.status.phases.get(&self.profile.kind);
            self.phase = view.map(|view| view.state.clone()).unwrap_or_default();
            result = result.and(self.follow_people(round).await);
        }
        result = result.and(self.hear_model(round).await);
        let mut spent_ms = BTreeMap::<ClusterName, f64>::new();
        for id in self.incidents_due_for_diagnosis(round.now) {
            let Some(case) = self.cases.get(&id) else {
                continue;
            };
            let spent = spent_ms.entry(case.incident.service.cluster.clone());
            let (spent, began) = (spent.or_default(), (self.settings.stopwatch)());
            if *spent < DIAGNOSING_MS {
                result = result.and(self.process_case(&id, round).await);
                *spent += (self.settings.stopwatch)() - began;
            }
        }
        result
    }

    /// Publishes a case that may have changed, which ends its rest.
    pub(crate) async fn publish_case(&mut self, id: &IncidentId) -> PortResult<()> {
        if let Some(case) = self.cases.get_mut(id) {
            case.end_rest();
        }
        self.put_record(id).await
    }

    fn let_rest(&mut self, id: &IncidentId, now: Timestamp) {
        if !self.cases.get(id).is_some_and(|case| case.may_rest(now)) {
            return;
        }
        let is_incident = |case: &&IncidentCase| case.is_open() && !case.incident.is_episode();
        let open_incidents = self.cases.values().filter(is_incident).count();
        if let Some(case) = self.cases.get_mut(id) {
            case.begin_rest(open_incidents, now);
        }
    }

    pub(crate) fn incidents_due_for_diagnosis(&self, now: Timestamp) -> Vec<IncidentId> {
        let mut due = Vec::from_iter(
            self.cases
                .iter()
                .filter(|(_, case)| case.is_diagnosis_due(now)),
        );
        // The gravest go first, and among equals whatever an earlier step has left.
        due.sort_by_key(|(_, case)| {
            let severity = case.severity();
            let due_at = case.diagnosis_due_at();
            let is_urgent = severity == Severity::One || now.since_ms(due_at) >= TURN_WAIT_MS;
            (Reverse((is_urgent, severity)), due_at)
        });
        due.into_iter().map(|(id, _)| id.clone()).collect()
    }

    pub(crate) fn queue_notice(&self, mark: String, notice: Notice) {
        if let Some(Notice { key, text, .. }) = self.outbox.add(mark, notice) {
            tracing::error!(
                key,
                text,
                "too many notices wait for mesh.page_url; dropped this one"
            );
        }
    }

    async fn process_case(&mut self, id: &IncidentId, round: StepInputs<'_>) -> PortResult<()> {
        let now = round.now;
        let Some(case) = self.cases.get_mut(id) else {
            return Ok(());
        };
        if case.awaits_recovery(now) {
            case.next_at = now.plus_ms(self.settings.again_ms);
            return Ok(());
        }
        let case = &self.cases[id];
        let view = round.clusters.get(&case.incident.service.cluster);
        let diagnosis = match view.and_then(|view| case.held_diagnosis(view)) {
            None => self.diagnose(case, round).await?,
            held => held,
        };
        let Some(diagnosis) = diagnosis else {
            return Ok(());
        };
        let denied = self.denial_reason(&case.incident, &diagnosis);
        let shared = self.plan_to_share(case, &diagnosis).cloned().map(Box::new);
        let Some(case) = self.cases.get_mut(id) else {
            return Ok(());
        };
        let is_repeated = case.is_repeated_by(&diagnosis);
        case.next_at = now.plus_ms(self.settings.again_ms);
        if is_repeated {
            self.let_rest(id, now);
            return Ok(());
        }

        let is_mitigation = diagnosis
            .verdict
            .remedy()
            .is_some_and(|(cause, _)| cause == MITIGATION);
        // Each new diagnosis may find another cause and therefore another remedy.
        let next_step = || case.next_step(&diagnosis, self.profile.causes);
        let step = match denied.map_or_else(next_step, NextStep::Abstain) {
            NextStep::Propose(_)
                if view.is_some_and(|view| case.has_harm_ended(now, view.report_interval_ms())) =>
            {
                NextStep::Abstain("the newest report shows no harm".into())
            }
            step if diagnosis.details.playbook.is_some() => step,
            NextStep::Propose(action)
                if !is_step(&action)
                    && !is_mitigation
                    && case.has_taken(action.kind())
                    && !round.shows_fault_for(&action) =>
            {
                NextStep::Abstain("the fault has not shown since the last action".into())
            }
            NextStep::Propose(action)
                if view.is_some_and(|view| {
                    case.has_enough_replicas(&action, &view.measured(&action.service, now))
                }) =>
            {
                NextStep::Abstain("each pod is back at its usual load".into())
            }
            step => step,
        };
        case.record_diagnosis(diagnosis, &step, now);
        let mut result = Ok(());
        if let Some(plan) = shared {
            case.share(&plan, now, self.settings.attempts_max);
        } else if self.is_cut_off && matches!(step, NextStep::Propose(_)) {
            case.decision = Some(CaseDecision::NotDone(CUT_OFF.to_owned()));
        } else if let NextStep::Propose(action) = step
            && !case.keep_waiting_for_model(&action, now)
        {
            case.blockage.awaited = None;
            if let Some(digest) = case.offered_playbook().map(|one| one.digest.clone()) {
                case.playbooks.turn = Some(digest);
            }
            result = self.propose_or_wait(id, action, round).await;
        }
        result.and(self.publish_case(id).await)?;
        self.let_rest(id, now);
        Ok(())
    }

    /// Returns the reason if an operator has denied the remedy.
    fn denial_reason(&self, incident: &Incident, diagnosis: &Diagnosis) -> Option<CaseDecision> {
        let (cause, action) = diagnosis.verdict.remedy()?;
        let denied = self
            .denials
            .is_denied_for(incident, cause, action, |other| {
                self.cases.contains_key(other)
            });
        denied.then(|| CaseDecision::DeniedByPerson(action.sentence()))
    }
}
