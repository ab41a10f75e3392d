//! Follows an agent's proposals through the ledger.

use super::{Agent, StepInputs};
use crate::case::{IncidentCase, is_incident_open};
use crate::experience::build_post_mortem;
use crate::group::ENDED_ENTRIES_MAX;
use crate::restores::{edits_and_replaces_pods, is_restore};
use picket_core::action::{Action, Remediation};
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::ids::{EntryId, IncidentId, ServiceId};
use picket_core::incident::{ChangeEvent, ChangeKind, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::mitigation::MITIGATION;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::time::Timestamp;
use picket_core::topics;

/// How long the agent remembers Picket's own actions.
const OWN_ACTION_RETENTION_MS: i64 = 15 * 60_000;
const MODEL_WARNS: &str = "a model advises against it, so a person decides";

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    pub(super) async fn follow_ledger(
        &mut self,
        entries: &[LedgerEntry],
        round: StepInputs<'_>,
    ) -> PortResult<()> {
        let now = round.now;
        for entry in entries.iter().filter(|e| e.state == EntryState::Claimed) {
            let action = entry.work.action();
            // The ledger reports a plan again after each step.
            if is_restore(action) {
                self.forget_act(action);
            }
            let acts = action.parts().into_iter().map(|part| ChangeEvent {
                kind: kind_of_act(&part),
                service: part.service,
                at: now,
                what: action.sentence(),
                release: None,
            });
            self.acts.extend(acts);
        }
        // A write that never landed has changed nothing, so nothing waits for its result.
        for entry in entries.iter().filter(|e| e.state == EntryState::Failed) {
            self.forget_act(entry.work.action());
        }
        self.acts
            .retain(|act| now.since_ms(act.at) < OWN_ACTION_RETENTION_MS);
        for entry in entries {
            let proposer = self.proposer_of(entry);
            self.denials.record(entry, proposer);
            self.experience.note_undo(entry);
        }
        let kind = self.profile.kind;
        for entry in entries.iter().filter(|e| e.proposal.agent == kind) {
            if entry.proposal.is_requested() {
                self.follow_request(entry, round).await?;
            } else {
                self.handle_ledger_entry_change(entry, round).await?;
            }
        }
        Ok(())
    }

    /// Forgets the latest time that the action was carried out.
    fn forget_act(&mut self, action: &Action) {
        let what = action.sentence();
        let latest = self.acts.iter().rfind(|act| act.what == what);
        let at = latest.map(|act| act.at);
        self.acts
            .retain(|act| act.what != what || Some(act.at) != at);
    }

    /// Ends the waits for a model. A repair that waits in the ledger then goes on, or is withdrawn.
    pub(super) async fn hear_model(&mut self, round: StepInputs<'_>) -> PortResult<()> {
        let mut judged = Vec::new();
        for case in self.cases.values_mut() {
            if case.awaits_model() {
                let is_united = self.changes.contains_key(case.shown_id());
                let topic = topics::INVESTIGATION.at(case.shown_id());
                if let Some(found) = topic.get_new(&self.ports.bus, &mut 0).await? {
                    case.hear_model(&found, is_united, round.now);
                }
                judged.extend(case.model_waits.judged_entry(round.now).cloned());
            }
        }
        for entry in &judged {
            self.refresh_or_withdraw(entry, round).await?;
        }
        Ok(())
    }

    /// Continues the case of an earlier process, so that it repeats neither a proposal nor a page.
    /// Returns the case's entry if that waits for fresh evidence.
    pub(crate) async fn continue_case(
        &mut self,
        mut earlier: IncidentRecord,
        now: Timestamp,
    ) -> PortResult<Option<LedgerEntry>> {
        let id = earlier.incident.id.clone();
        let united_in = earlier.incident.merged_into.take();
        earlier.incident.status = IncidentStatus::Open;
        let is_united = united_in.is_some() || !earlier.details().same_change.is_empty();
        let shown_id = united_in.clone().unwrap_or_else(|| id.clone());
        if is_united {
            self.continue_change(&shown_id).await?;
        }
        let has_request = earlier.details().requested_entry.is_some();
        // The process may have ended before it wrote the entry into the record.
        let mut entries = Vec::<LedgerEntry>::new();
        if !self.is_cut_off && (earlier.diagnosis.is_some() || !earlier.incident.is_episode()) {
            let ended = if earlier.entry.is_some() || has_request {
                ENDED_ENTRIES_MAX
            } else {
                0
            };
            entries = self.ports.coordinator.entries(ended).await?;
        }
        let (mut requests, mut entries): (Vec<_>, Vec<_>) = entries
            .into_iter()
            .partition(|entry| entry.proposal.is_requested());
        requests.sort_by_key(changed_at);
        // The proposals of all cases of a change name one incident.
        let is_own = |entry: &LedgerEntry| {
            let (named, target) = (&entry.proposal.incident, &entry.work.action().service);
            let blamed = earlier.suspects.first().map(|best| &best.workload);
            let fits = !is_united
                || earlier.entry.as_ref() == Some(&entry.id)
                || *target == earlier.incident.service
                || Some(target) == blamed;
            let mut cases = self.cases.values();
            let is_shared =
                is_restore(entry.work.action()) && earlier.entry.as_ref() == Some(&entry.id);
            is_shared
                || ((*named == id || *named == shown_id)
                    && fits
                    && !cases.any(|case| case.entry.as_ref() == Some(&entry.id)))
        };
        entries.retain(|entry| entry.parent.is_none() && is_own(entry));
        let useless = entries.iter().filter(|entry| {
            entry.proposal.cause == MITIGATION
                && entry.helped() == Some(false)
                && earlier.entry.as_ref() != Some(&entry.id)
        });
        let useless = useless.map(|entry| entry.work.action().clone()).collect();
        let is_current = |entry: &LedgerEntry| {
            let is_known = earlier.entry.as_ref() == Some(&entry.id);
            !entry.is_over() || (is_known && entry.state != EntryState::Denied)
        };
        let entry = entries
            .into_iter()
            .filter(is_current)
            .min_by_key(LedgerEntry::is_over);
        let page = topics::INCIDENT_PAGE.at(&id);
        let page = page.get_new(&self.ports.bus, &mut 0).await?;
        let page = page.filter(|page| page.over_at.is_none());
        // The agents start over when the coordinator returns, and need the entry's id then.
        let unread = earlier.entry.filter(|_| self.is_cut_off);
        let has_entry = entry.is_some() || unread.is_some();
        let has_paged = earlier.needs_person_since.is_some() || page.is_some();
        if !(has_entry || has_paged || has_request || is_united) {
            return Ok(None);
        }
        let mut case = IncidentCase::new(earlier.incident, now, now);
        case.united_in = united_in;
        case.diagnosis = earlier.diagnosis;
        case.useless = useless;
        case.entry = unread;
        case.needs_person_since = earlier.needs_person_since;
        case.worsened_at = earlier.worsened_at;
        case.paging.quiet = earlier.quiet;
        case.paging.trouble = earlier.trouble;
        case.paged = page.is_some();
        case.paging.published = page;
        for request in requests
            .iter()
            .filter(|one| one.proposal.agent == self.profile.kind)
        {
            case.follow_request(request, now);
        }
        if let Some(entry) = &entry {
            (case.entry, case.attempts) = (Some(entry.id.clone()), 1);
            case.blockage.asked_at = changed_at(entry);
            case.is_offer = crate::case::is_offer(&entry.proposal);
            case.playbooks.turn = entry.playbook.as_ref().map(|one| one.digest.clone());
            case.apply_ledger_entry(entry, now, self.settings.attempts_max);
        }
        self.cases.insert(id, case);
        // Fresh evidence would end the wait for a model.
        let entry = entry.filter(|entry| !entry.awaits_model());
        Ok(entry.filter(|entry| matches!(entry.state, EntryState::Approved | EntryState::Queued)))
    }

    async fn handle_ledger_entry_change(
        &mut self,
        entry: &LedgerEntry,
        round: StepInputs<'_>,
    ) -> PortResult<()> {
        let needs_evidence = entry.state == EntryState::Queued
            && entry.parent.is_none()
            && entry
                .violations
                .iter()
                .any(|v| v.rule == LimitRule::StaleEvidence);
        if entry.state == EntryState::Approved {
            return self.refresh_or_withdraw(entry, round).await;
        }
        // The case must follow too: it shows the wait, and ends it when the incident ends.
        if needs_evidence {
            self.refresh_or_withdraw(entry, round).await?;
        }
        let ours = |case: &IncidentCase| {
            case.entry.as_ref() == Some(&entry.id) && case.blockage.left_behind != case.entry
        };
        let proposer = self.proposer_of(entry);
        let is_shared = is_restore(entry.work.action());
        let cases = self.cases.iter();
        let cases = cases.filter(|(id, case)| ours(case) && (is_shared || **id == proposer));
        let followers: Vec<_> = cases.map(|(id, _)| id.clone()).collect();
        let mut result = Ok(());
        for id in followers {
            result = result.and(self.follow_entry(&id, entry, round).await);
        }
        result
    }

    async fn follow_entry(
        &mut self,
        id: &IncidentId,
        entry: &LedgerEntry,
        round: StepInputs<'_>,
    ) -> PortResult<()> {
        let (now, attempts_max) = (round.now, self.settings.attempts_max);
        if let Some(case) = self.cases.get_mut(id) {
            case.apply_ledger_entry(entry, now, attempts_max);
            // The page must name the obstacle.
            if case.is_open() && !self.settings.replay {
                case.follow_obstacle(round.status, round.policy, now);
            }
        }
        if let Some(one) = self
            .cases
            .get(id)
            // A step that the next one may complete has not failed.
            .filter(|case| !case.may_step_further(entry))
            .and_then(|case| build_post_mortem(case, entry, now))
        {
            self.experience
                .write(&self.ports.bus, &entry.id, one)
                .await?;
        }
        self.publish_case(id).await
    }

    /// Refreshes the evidence of an approved or queued entry while its incident still has symptoms,
    /// and withdraws the entry otherwise.
    ///
    /// This does not depend on a new diagnosis, which might choose another remedy or none. The
    /// approver would then never learn why the action did not run.
    async fn refresh_or_withdraw(
        &mut self,
        entry: &LedgerEntry,
        round: StepInputs<'_>,
    ) -> PortResult<()> {
        let action = entry.work.action();
        let case = self.cases.get(&self.proposer_of(entry));
        // An incident may have begun while the action waited for its approval.
        let view = round.clusters.get(&action.service.cluster);
        let against = view.and_then(|view| view.reason_not_to_lower(action, round.now));
        let against = against.or_else(|| {
            let case = case?;
            let view = view.filter(|view| view.is_telemetry_current(round.now))?;
            // Telemetry that catches up shows a recovery well before the incident is resolved.
            let has_waited = entry.state == EntryState::Queued && entry.approved_by.is_some();
            let mut cases = self.cases_of_plan(&entry.id).into_iter().chain([case]);
            ((entry.proposal.cause == MITIGATION || has_waited)
                && cases.all(|case| case.has_harm_ended(round.now, view.report_interval_ms())))
            .then(|| "the newest report shows no harm".to_owned())
        });
        let is_warned = case.is_some_and(|case| case.model_waits.forbids(entry));
        let against = against.or(is_warned.then(|| MODEL_WARNS.to_owned()));
        let is_open = case.map(IncidentCase::is_open);
        let is_open = is_open.or_else(|| is_incident_open(&self.cases, &entry.proposal));
        let command = match (is_open, against) {
            (None, _) => return Ok(()),
            (Some(true), Some(why)) => Command::Withdraw {
                entry: entry.id.clone(),
                actuator_epoch: 0,
                why,
            },
            (Some(true), None) => {
                let evidence_echo = round.refreshed_evidence_time(&entry.proposal, case);
                Command::Refresh {
                    entry: entry.id.clone(),
                    digest: entry.digest.clone(),
                    evidence_echo,
                }
            }
            (Some(false), _) => withdrawal(&entry.id, &action.service),
        };
        self.update_entry(&entry.id, command, round.status.now)
            .await
    }

    /// Makes up for the withdrawals that could not be sent.
    pub(crate) async fn withdraw_after_outage(&self, now: Timestamp) -> PortResult<()> {
        for case in self.cases.values() {
            self.withdraw_needless(case, now).await?;
        }
        Ok(())
    }

    /// Withdraws a repair that has not started, if its incident has ended or has another cause.
    pub(super) async fn withdraw_needless(
        &self,
        case: &IncidentCase,
        now: Timestamp,
    ) -> PortResult<()> {
        let Some(entry) = &case.entry else {
            return Ok(());
        };
        let mut sharers = self.cases_of_plan(entry).into_iter();
        if sharers.any(|sharer| sharer.reason_to_withdraw().is_none()) {
            return Ok(());
        }
        let is_waiting =
            case.queued_entry().is_some() || case.has_pull_request || case.is_offer_open();
        let command = match case.reason_to_withdraw() {
            Some(why) => Command::Withdraw {
                entry: entry.clone(),
                actuator_epoch: 0,
                why,
            },
            None if !case.is_open() && is_waiting => withdrawal(entry, &case.incident.service),
            None => return Ok(()),
        };
        self.update_entry(entry, command, now).await
    }

    pub(super) async fn update_entry(
        &self,
        entry: &EntryId,
        command: Command,
        now: Timestamp,
    ) -> PortResult<()> {
        if self.is_cut_off {
            return Ok(());
        }
        let request_id = format!("refresh-{entry}-{}", now.0).into();
        self.ports.coordinator.submit(request_id, command).await?;
        Ok(())
    }
}

/// After a restore of its pod template, too, a workload's previous revision is the bad one.
fn kind_of_act(part: &Action) -> ChangeKind {
    let mut steps = part.remediation.steps().iter();
    if matches!(part.remediation, Remediation::Rollback { .. })
        || steps.any(edits_and_replaces_pods)
    {
        ChangeKind::PicketRollback
    } else {
        ChangeKind::Picket
    }
}

fn changed_at(entry: &LedgerEntry) -> Option<Timestamp> {
    entry.history.last().map(|(at, _)| *at)
}

fn withdrawal(entry: &EntryId, service: &ServiceId) -> Command {
    Command::Withdraw {
        entry: entry.clone(),
        actuator_epoch: 0,
        why: format!("the incident on {service} is over: none of its symptoms is seen any more"),
    }
}
