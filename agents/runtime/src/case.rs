//! Tracks an agent's work on one incident: what was tried and what comes next.

mod blocked;
mod decision;
mod lookup;
mod merging;
mod model_wait;
mod paging;
mod playbook;
mod record;
mod relapse;
mod request;
mod resting;
mod restore;
mod same_change;
mod situation;
mod steps;

pub(crate) use lookup::is_incident_open;
mod suspects;
mod waits;

pub(crate) use blocked::has_blocker;
pub(crate) use decision::is_offer;
pub(crate) use request::describe_request;
pub(crate) use situation::is_context;
pub(crate) use steps::is_step;

use super::causes::CauseProfile;
use super::denials::is_denied;
use super::restores::is_restore;
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::case_decision::CaseDecision;
use picket_core::coordination::LedgerEntry;
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::ids::{EntryId, IncidentId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::mitigation::MITIGATION;
use picket_core::outcome::Outcome;
use picket_core::pages::Sign;
use picket_core::playbook::PLAYBOOK;
use picket_core::ports::Readings;
use picket_core::severity::{Severity, has_impact};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// An action that the cluster would refuse is proposed again after this time, because the obstacle,
/// such as a rollout, may be gone.
const REFUSED_ACTION_RETRY_DELAY_MS: i64 = 5 * 60_000;

/// How long the agent remembers a resolved incident, so that it can match a late outcome to it.
const RESOLVED_CASE_RETENTION_MS: i64 = 10 * 60_000;
/// How long the agent remembers a resolved incident whose ledger entry is still open, so that it
/// can tell a late approver that the incident is over.
const IN_FLIGHT_CASE_RETENTION_MS: i64 = 60 * 60_000;

/// The coordinator lets this many growing actions of one kind pass the cooldown, the first included.
const STEPS_MAX: usize = 3;
/// Up to this multiple of its usual request rate, a pod is not overloaded.
const USUAL_POD_LOAD_FACTOR_MAX: f64 = 1.2;

/// Why the agent expects to make progress without a person.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Wait {
    /// The fault may end by itself, or the diagnosis is not ready.
    Evidence,
    /// A limit that will pass keeps the agent from acting.
    Limit,
}

/// What the agent is doing about an incident.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum CaseStage {
    /// The agent waits for the next diagnosis.
    Diagnose,
    /// The agent has proposed an action and waits for its ledger entry to finish.
    Waiting,
    /// An action helped.
    Helped,
    /// The agent cannot do anything more.
    Done,
}

/// The next step after a diagnosis.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum NextStep {
    Propose(Action),
    Abstain(CaseDecision),
    Exhausted(CaseDecision),
}

/// An incident with its diagnosis and the agent's decisions.
#[derive(Clone, Debug)]
pub struct IncidentCase {
    /// The incident as the correlator last reported it.
    pub incident: Incident,
    /// The diagnosis to show: the latest one, unless it would hide the cause that was acted on.
    pub diagnosis: Option<Diagnosis>,
    /// The latest decision.
    pub decision: Option<CaseDecision>,
    /// The latest ledger entry.
    pub entry: Option<EntryId>,
    /// The number of proposals that the coordinator did not deny.
    pub attempts: u32,
    /// When the incident began to need an operator. `None` while the agent can still act, and after
    /// the incident has ended.
    pub needs_person_since: Option<Timestamp>,
    /// Whether the incident has asked for the on-call engineer since it last opened.
    pub paged: bool,
    pub(super) paging: paging::PageState,
    /// The incident that stands for it, because one change has caused both.
    pub(super) united_in: Option<IncidentId>,
    /// Since when the cluster's API has shown its service as down.
    down_since: Option<Timestamp>,
    pub(super) worsened_at: Option<Timestamp>,
    /// Whether one of its workloads has been down.
    was_down: bool,
    /// The gravest [`Incident::least_severity`] so far.
    least_severity: Severity,
    /// When the incident last opened again, if it had paged before.
    flapped_at: Option<Timestamp>,
    /// What it had paged about by then.
    paged_signs: BTreeSet<Sign>,
    pub(super) has_recovered: bool,
    pub(super) is_accepted: bool,
    /// Whether the latest proposal is one that the agent leaves to a person in every phase.
    pub(super) is_offer: bool,
    /// Whether its open entry is a pull request that a person merges.
    pub(super) has_pull_request: bool,
    /// The steps of a containment that have ended.
    pub(super) finished_steps: Vec<Action>,
    has_proposed_step: bool,
    /// The saving that the latest proposal states.
    pub(super) monthly_saving_usd: Option<f64>,
    /// The state of `entry` when it last changed.
    entry_state: Option<EntryState>,
    /// The last diagnosis with a cause and its decision, while an abstention is shown instead.
    found: Option<(Diagnosis, Option<CaseDecision>)>,
    /// The latest diagnosis, if `diagnosis` is an earlier one.
    update: Option<Diagnosis>,
    /// The actions that were carried out.
    taken: BTreeMap<EntryId, RemediationKind>,
    /// The latest of them.
    carried_out: Option<Action>,
    /// The replicas before the first scale-up.
    usual_replicas: Option<u32>,
    wait: Option<Wait>,
    /// The last time at which the agent waited for evidence.
    waited_at: Timestamp,
    /// When the incident got the first symptom that no diagnosis has seen yet.
    undiagnosed_since: Option<Timestamp>,
    /// A summary of similar earlier incidents, as text for operators.
    pub(super) seen_before: Option<String>,
    pub(super) next_at: Timestamp,
    /// When the incident last changed in more than its age.
    changed_at: Timestamp,
    rest: Option<resting::Rest>,
    since: Timestamp,
    stage: CaseStage,
    /// Whether the remedy is in its cooldown. The agent cannot act during a cooldown, so it pages
    /// the on-call engineer at once.
    in_cooldown: bool,
    /// The kinds of remedy that a catalogued cause may not propose again.
    tried: BTreeSet<RemediationKind>,
    /// The actions that did not end the harm. A mitigation may repeat their kind on another workload.
    pub(super) useless: Vec<Action>,
    /// Remedies that the cluster would reject, each with the reason and the earliest time to retry.
    /// The time is `None` if an operator had approved the action; it is then never retried.
    not_possible: BTreeMap<RemediationKind, (String, Option<Timestamp>)>,
    /// The last action that was graded as a recovery, with the time of its grade. The kind is
    /// `None` if a further step may follow.
    recovered: Option<(Timestamp, Option<RemediationKind>)>,
    /// The number of proposals sent, including denied ones. It makes the ids of proposals unique.
    pub(super) proposals: u32,
    pub(super) suspicion: suspects::Suspicion,
    pub(super) model_waits: model_wait::ModelWaits,
    /// Why a mitigation was denied for good.
    denied_mitigation: Option<CaseDecision>,
    pub(super) blockage: blocked::Blockage,
    pub(super) request: Option<request::FollowedRequest>,
    pub(super) playbooks: playbook::PlaybookWork,
    pub(super) restoring: restore::Restoring,
}

impl IncidentCase {
    pub(super) fn new(incident: Incident, first_at: Timestamp, now: Timestamp) -> Self {
        Self {
            was_down: incident.outage().is_some(),
            least_severity: incident.least_severity(),
            incident,
            diagnosis: None,
            decision: None,
            entry: None,
            attempts: 0,
            needs_person_since: None,
            paged: false,
            paging: paging::PageState::default(),
            united_in: None,
            down_since: None,
            worsened_at: None,
            flapped_at: None,
            paged_signs: BTreeSet::new(),
            has_recovered: false,
            is_accepted: false,
            is_offer: false,
            has_pull_request: false,

            finished_steps: Vec::new(),
            has_proposed_step: false,
            monthly_saving_usd: None,
            entry_state: None,
            found: None,
            update: None,
            taken: BTreeMap::new(),
            carried_out: None,
            usual_replicas: None,
            wait: None,
            waited_at: now,
            undiagnosed_since: Some(now),
            seen_before: None,
            next_at: first_at,
            changed_at: now,
            rest: None,
            since: now,
            stage: CaseStage::Diagnose,
            in_cooldown: false,
            tried: BTreeSet::new(),
            useless: Vec::new(),
            not_possible: BTreeMap::new(),
            recovered: None,
            proposals: 0,
            suspicion: suspects::Suspicion::default(),
            model_waits: model_wait::ModelWaits::default(),
            denied_mitigation: None,
            blockage: blocked::Blockage::default(),
            request: None,
            playbooks: playbook::PlaybookWork::default(),
            restoring: restore::Restoring::default(),
        }
    }

    /// Ends the incident. It keeps the cause that was found, although its evidence has faded.
    pub(super) fn resolve(&mut self, mut incident: Incident) {
        incident.severity = incident.severity.more_severe(self.incident.severity);
        self.note_ended_alerts(&incident);
        self.model_waits.is_waiting = false;
        self.incident = incident;
        if let Some((diagnosis, decision)) = self.found.take() {
            (self.diagnosis, self.decision) = (Some(diagnosis), decision);
        }
    }

    /// Records a diagnosis and the step that follows from it. Only a new proposal replaces the
    /// diagnosis on which Picket has acted, and stale evidence replaces none.
    pub(super) fn record_diagnosis(
        &mut self,
        diagnosis: Diagnosis,
        step: &NextStep,
        now: Timestamp,
    ) {
        let abstention = match &diagnosis.verdict {
            Verdict::Abstained { why } => Some(why),
            Verdict::Cause { .. } | Verdict::Offer { .. } => None,
        };
        self.wait = match abstention {
            Some(Abstention::SelfHealing { .. }) => true,
            // Symptoms that heal become stale before their incident is resolved.
            Some(Abstention::Stale) => matches!(self.wait, Some(Wait::Evidence)),
            _ => false,
        }
        .then_some(Wait::Evidence);
        self.undiagnosed_since = None;
        self.model_waits.is_waiting = false;
        if self.wait.is_some() {
            self.waited_at = now;
        }
        let is_proposal = matches!(step, NextStep::Propose(_));
        self.has_proposed_step = matches!(step, NextStep::Propose(action) if is_step(action));
        let is_stale = abstention == Some(&Abstention::Stale) && self.diagnosis.is_some();
        self.suspicion.has_faded = is_stale;
        let keeps = !is_proposal && (is_stale || !self.taken.is_empty());
        self.update = keeps.then(|| diagnosis.clone());
        if !keeps {
            if diagnosis.verdict.certain_cause().is_some() || is_proposal {
                self.found = None;
            } else if self.names_cause() {
                self.found = self.diagnosis.take().map(|d| (d, self.decision.take()));
            }
            self.diagnosis = Some(diagnosis);
        }
        match step {
            NextStep::Abstain(why) if !keeps => {
                self.decision = Some(CaseDecision::Abstained(Box::new(why.clone())))
            }
            NextStep::Exhausted(why) => {
                // An undone action did harm and is not in place, which "did not help" would hide.
                let is_undone = matches!(
                    self.decision,
                    Some(CaseDecision::Reached(EntryState::RolledBack, _))
                );
                if !(is_undone && matches!(why, CaseDecision::DidNotHelp(_))) {
                    self.decision = Some(why.clone());
                }
                self.give_up();
            }
            NextStep::Abstain(_) | NextStep::Propose(_) => {}
        }
    }

    fn names_cause(&self) -> bool {
        let verdict = self.diagnosis.as_ref().map(|d| &d.verdict);
        verdict.and_then(Verdict::certain_cause).is_some()
    }

    pub(super) fn has_taken(&self, kind: RemediationKind) -> bool {
        self.taken.values().any(|taken| *taken == kind)
    }

    /// Returns true if earlier steps have brought the load of each pod back to its usual level.
    /// More replicas then cannot help with what remains.
    pub(super) fn has_enough_replicas(&self, action: &Action, readings: &Readings) -> bool {
        let (Remediation::Scale { from, .. }, Some(usual @ 1..)) =
            (&action.remediation, self.usual_replicas)
        else {
            return false;
        };
        let rates = readings.request_rate.zip(readings.request_rate_usual);
        rates.is_some_and(|(now, then)| {
            now / f64::from(*from) <= USUAL_POD_LOAD_FACTOR_MAX * then / f64::from(usual)
        })
    }

    pub(super) fn queued_entry(&self) -> Option<&EntryId> {
        let is_queued = self.entry_state == Some(EntryState::Queued);
        self.entry.as_ref().filter(|_| is_queued)
    }

    /// Returns true if an action had too little effect, and more of the same may follow. A limit
    /// shows no improvement until it is high enough, but replicas must have helped.
    pub(super) fn may_step_further(&self, entry: &LedgerEntry) -> bool {
        let action = entry.work.action();
        let is_promising = |outcome: &Outcome| match action.kind() {
            RemediationKind::SetMemoryLimit => matches!(outcome, Outcome::NoEffect { .. }),
            _ => outcome.has_helped_partly(),
        };
        entry.state == EntryState::Settled
            && entry.outcome.as_ref().is_some_and(is_promising)
            && self.has_steps_left(action)
    }

    fn has_steps_left(&self, action: &Action) -> bool {
        let grows = match action.remediation {
            Remediation::Scale { replicas, from } => replicas > from,
            Remediation::SetReplicaBounds { max, from_max, .. } => max > from_max,
            Remediation::SetMemoryLimit { .. } => true,
            _ => false,
        };
        grows
            && self
                .taken
                .values()
                .filter(|kind| **kind == action.kind())
                .count()
                < STEPS_MAX
    }

    const fn agent_has_finished(&self) -> bool {
        matches!(self.stage, CaseStage::Helped | CaseStage::Done)
    }

    /// Returns whether the incident is open.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.incident.status == IncidentStatus::Open
    }

    /// Returns whether an action for this incident is pending, running or waiting to be graded.
    pub(super) const fn has_action_in_flight(&self) -> bool {
        matches!(self.stage, CaseStage::Waiting)
    }

    pub(super) fn should_keep(&self, now: Timestamp) -> bool {
        let kept_ms = if self.has_action_in_flight() || self.waits_for_request(now) {
            IN_FLIGHT_CASE_RETENTION_MS
        } else {
            RESOLVED_CASE_RETENTION_MS
        };
        self.is_open() || now.since_ms(self.incident.updated_at) < kept_ms
    }

    pub(super) fn is_diagnosis_due(&self, now: Timestamp) -> bool {
        self.is_open() && self.stage == CaseStage::Diagnose && now >= self.diagnosis_due_at()
    }

    /// Returns the number of services with an impact, at least one.
    pub(super) fn degraded_service_count(&self) -> u32 {
        let hit: BTreeSet<_> = self
            .incident
            .anomalies
            .iter()
            .filter(|a| has_impact(a.symptom))
            .map(|a| &a.service)
            .collect();
        u32::try_from(hit.len().max(1)).unwrap_or(u32::MAX)
    }

    /// `causes` are those that the agent handles.
    pub(super) fn next_step(&self, diagnosis: &Diagnosis, causes: &[CauseProfile]) -> NextStep {
        let own = |cause| causes.iter().find(|own| own.cause == cause);
        let did_not_help = |kind: RemediationKind| {
            NextStep::Exhausted(CaseDecision::DidNotHelp(kind.noun().into()))
        };
        let Some((cause, action)) = diagnosis.verdict.remedy() else {
            return match &diagnosis.verdict {
                Verdict::Abstained { why } => {
                    NextStep::Abstain(decision::describe_abstention(why).into())
                }
                Verdict::Cause { cause, .. } | Verdict::Offer { cause, .. } => {
                    match own(*cause).map_or(cause.remedies(), |own| own.remedies) {
                        [only] if self.tried.contains(only) => did_not_help(*only),
                        _ => NextStep::Abstain(format!("no remedy for {cause} applies").into()),
                    }
                }
            };
        };
        if let Some(why) = self
            .denied_mitigation
            .clone()
            .filter(|_| cause == MITIGATION)
        {
            return NextStep::Abstain(why);
        }
        if own(cause).is_none() && cause != MITIGATION && cause != PLAYBOOK {
            return NextStep::Abstain(if cause.is_built_in() {
                format!("{cause} is handled by the {} agent", cause.agent()).into()
            } else {
                format!("{cause} is handled by another agent").into()
            });
        }
        let was_useless = !is_step(action)
            && cause != PLAYBOOK
            && self
                .useless
                .iter()
                .any(|one| (one.kind(), &one.service) == (action.kind(), &action.service));
        let was_tried = self.tried.contains(&action.kind()) && own(cause).is_some();
        if (was_useless || was_tried) && !self.is_further_restore(action) {
            return did_not_help(action.kind());
        }
        match self.not_possible.get(&action.kind()) {
            Some((why, None)) => NextStep::Exhausted(CaseDecision::NotDone(why.clone())),
            Some((why, Some(until))) if diagnosis.at < *until => {
                NextStep::Abstain(CaseDecision::NotDone(why.clone()))
            }
            _ => NextStep::Propose(action.clone()),
        }
    }

    pub(super) const fn wait_for_limit(&mut self, retry_at: Timestamp) {
        (self.wait, self.next_at) = (Some(Wait::Limit), retry_at);
    }

    pub(super) const fn give_up(&mut self) {
        self.stage = CaseStage::Done;
    }

    pub(super) const fn mark_waiting_for_ledger(&mut self) {
        (self.stage, self.in_cooldown, self.needs_person_since) = (CaseStage::Waiting, false, None);
        self.blockage.has_guessed = false;
    }

    /// The ledger reports the permit only in the next step.
    pub(super) const fn mark_permitted(&mut self) {
        self.mark_waiting_for_ledger();
        self.entry_state = Some(EntryState::Permitted);
    }

    pub(super) const fn mark_cooldown(&mut self) {
        self.in_cooldown = true;
    }

    /// Updates the case after its ledger entry has changed.
    pub(super) fn apply_ledger_entry(
        &mut self,
        entry: &LedgerEntry,
        now: Timestamp,
        attempts_max: u32,
    ) {
        use EntryState as S;
        let has_rule = |rule| {
            entry
                .violations
                .iter()
                .any(|violation| violation.rule == rule)
        };
        self.decide(decision::of_entry(entry));
        self.follow_wait_in_ledger(entry, now);
        self.restoring.follow(entry);
        let (action, was_queued) = (entry.work.action(), self.queued_entry().is_some());
        self.entry_state = Some(entry.state);
        self.paging.action_severity = Some(entry.alert_severity());
        // The coordinator's time may be ahead, and would then hide a later worsening.
        self.paging.action_since = entry.history.last().map_or(now, |(at, _)| now.min(*at));
        self.has_pull_request = entry.pull_request().is_some() && !entry.is_over();
        if entry.outcome.is_some() || entry.state == S::Observing {
            self.record_action(entry);
        }
        match entry.state {
            S::Settled if entry.helped() == Some(true) => {
                (self.stage, self.needs_person_since) = (CaseStage::Helped, None);
                let last = (!self.has_steps_left(action)).then_some(action.kind());
                self.recovered = Some((now, last));
            }
            S::Settled | S::RolledBack => {
                if self.may_step_further(entry) {
                    self.since = now;
                } else {
                    self.tried.insert(action.kind());
                    self.useless.push(action.clone());
                }
                self.retry_if_attempts_remain(now, attempts_max);
            }
            S::Expired if was_queued => self.give_up(),
            // An immediate denial was already handled with the response to the proposal. Only
            // proposals that were queued or awaiting approval are denied later.
            S::Denied if self.stage != CaseStage::Waiting => {}
            S::Denied if is_denied(entry) => {
                // Look for another remedy before paging the on-call engineer.
                self.since = now;
                self.retry_if_attempts_remain(now, attempts_max);
            }
            S::Denied if blocked::has_blocker(&entry.violations) => {
                self.block(action.clone(), now);
                self.give_up();
            }
            S::Cancelled if has_rule(LimitRule::NotPossible) && is_restore(action) => {
                self.follow_impossible_restore(entry);
                self.retry_if_attempts_remain(now, attempts_max);
            }
            S::Cancelled if has_rule(LimitRule::NotPossible) => {
                let until = entry
                    .approved_by
                    .is_none()
                    .then(|| now.plus_ms(REFUSED_ACTION_RETRY_DELAY_MS));
                self.not_possible.insert(
                    entry.work.action().kind(),
                    (entry.why_not_done().unwrap_or_default(), until),
                );
                self.retry_if_attempts_remain(now, attempts_max);
            }
            S::Cancelled if has_rule(LimitRule::NotNeeded) => {
                self.retry_if_attempts_remain(now, attempts_max);
            }
            S::Failed | S::Expired | S::Denied => self.retry_if_attempts_remain(now, attempts_max),
            S::Cancelled | S::Shadowed => self.follow_unused_entry(entry, now),
            S::Inconclusive | S::Indeterminate | S::UndoFailed => self.give_up(),
            S::Queued
            | S::AwaitingApproval
            | S::Approved
            | S::Permitted
            | S::Claimed
            | S::Observing
            | S::Undoing => self.mark_waiting_for_ledger(),
        }
        self.follow_step(entry, now);
        self.follow_playbook_entry(entry);
    }

    /// Records that an action was carried out.
    fn record_action(&mut self, entry: &LedgerEntry) {
        let action = entry.work.action();
        self.taken.insert(entry.id.clone(), action.kind());
        if let Remediation::Scale { from, .. } = action.remediation {
            self.usual_replicas.get_or_insert(from);
        }
        self.carried_out = Some(action.clone());
    }

    fn retry_if_attempts_remain(&mut self, now: Timestamp, attempts_max: u32) {
        self.stage = if self.attempts < attempts_max {
            CaseStage::Diagnose
        } else {
            CaseStage::Done
        };
        self.next_at = now;
        self.undiagnosed_since = Some(now);
    }
}

#[cfg(test)]
mod tests;
