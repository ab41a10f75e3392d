//! The SRE agent's part in the teams' playbooks: it offers them, and pages when one is suspended.

use super::{Agent, StepInputs};
use crate::case::IncidentCase;
use crate::playbooks::{Matches, describe_suspension, match_playbooks};
use picket_core::action::{Action, Digest, Remediation};
use picket_core::blocker::Blocker;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, IncidentId};
use picket_core::mitigation::PlaybookTurn;
use picket_core::pages::Notice;
use picket_core::phase::Phase;
use picket_core::playbook::{PLAYBOOK, PlaybookRecord};
use picket_core::ports::{
    Bus, Coordinator, DiagnosisContext, DiagnosticEngine, PortResult, SafetyPolicyEngine,
};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_core::words::PageLines;
use picket_diagnosis::playbook::reason_not_to_run;

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    pub(crate) fn runs_playbooks(&self) -> bool {
        self.profile.kind == AgentKind::Sre && !self.settings.replay
    }

    pub(super) async fn follow_playbooks(&mut self, round: StepInputs<'_>) -> PortResult<()> {
        let mut all = Vec::new();
        for (id, case) in &self.cases {
            if round.status.playbooks.listed.is_empty() {
                all.push((id.clone(), Matches::default()));
            } else if self.runs_playbooks()
                && case.is_open()
                && !case.incident.is_episode()
                && let Some(view) = round.clusters.get(&case.incident.service.cluster)
                && let Some(facts) = view.facts()
            {
                let is_denied = |action: &Action| {
                    self.denials
                        .is_denied_for(&case.incident, PLAYBOOK, action, |other| {
                            self.cases.contains_key(other)
                        })
                };
                let mut matches = match_playbooks(
                    &view.current(&case.incident),
                    facts,
                    round.status,
                    is_denied,
                    round.now,
                );
                if let Some(next) = &mut matches.next {
                    // Until the attestation gives the action its values, a restart stands in for it.
                    let action = next.action.clone().unwrap_or_else(|| Action {
                        service: next.service.clone(),
                        remediation: Remediation::RolloutRestart,
                    });
                    next.is_unattended &= !view.is_observer_silent(round.now)
                        && Blocker::find(AgentKind::Sre, &action, round.status, round.policy)
                            .is_none();
                }
                all.push((id.clone(), matches));
            }
        }
        let mut result = Ok(());
        for (id, matches) in all {
            let displaced = self
                .cases
                .get_mut(&id)
                .and_then(|case| case.follow_playbooks(matches, round.now));
            if let Some(entry) = displaced {
                let command = Command::Withdraw {
                    entry: entry.clone(),
                    actuator_epoch: 0,
                    why: "the team's playbook goes first".to_owned(),
                };
                if let Err(error) = self.update_entry(&entry, command, round.now).await {
                    result = Err(error);
                    // The next round tries again.
                    self.cases
                        .entry(id)
                        .and_modify(|case| case.playbooks.turn = None);
                }
            }
        }
        result
    }

    /// Makes the next playbook a candidate of the diagnosis. Returns why others do not run.
    pub(super) fn add_playbook(
        &self,
        case: &IncidentCase,
        context: &mut DiagnosisContext,
        now: Timestamp,
    ) -> Vec<String> {
        let mut notes = case.playbooks.matches.notes.clone();
        let Some(next) = &case.playbooks.matches.next else {
            return notes;
        };
        match &next.action {
            Some(action) if let Some(why) = reason_not_to_run(action, context) => {
                notes.push(format!(
                    "The playbook {} cannot run: {why}",
                    next.playbook.name
                ));
            }
            None if case.awaited_playbook(now).is_none() => {}
            action => {
                let is_known = |other: &IncidentId| self.cases.contains_key(other);
                let has_begun = case.playbooks.turn.as_ref() == Some(&next.playbook.digest);
                let remedies = self.profile.causes.iter().flat_map(|cause| cause.remedies);
                let open = remedies.copied().filter(|kind| {
                    !has_begun
                        && case.may_propose(*kind, now)
                        && !self.denials.is_kind_denied(&case.incident, *kind, is_known)
                });
                let is_autonomous = self.phase.phase_in(&next.service.cluster) == Phase::Autonomous;
                context.mitigations.playbook = Some(PlaybookTurn {
                    playbook: next.playbook.clone(),
                    action: action.clone(),
                    yields_to: open.collect(),
                    keeps: (next.is_unattended || !is_autonomous)
                        .then(|| (next.kind, next.service.clone())),
                });
            }
        }
        notes
    }

    /// Queues one page for each suspension, also if its incident has ended.
    pub(crate) fn announce_suspensions<'a>(
        &mut self,
        records: impl Iterator<Item = &'a PlaybookRecord>,
    ) {
        let mut lifted = std::mem::take(&mut self.suspensions);
        for record in records {
            let (Some(suspension), Some(what)) = (&record.suspension, describe_suspension(record))
            else {
                continue;
            };
            let service = &record.service;
            let key = format!(
                "playbook-{}-{}|{service}",
                record.playbook, suspension.since.0
            );
            let mark = Digest::of(key.as_bytes()).0;
            if !lifted.remove(&mark) {
                let severity = Severity::Two;
                let lines = PageLines::new("a playbook is suspended", &what);
                let text = lines.text(severity, service, &record.way_to_resume());
                self.queue_notice(
                    mark.clone(),
                    Notice {
                        key,
                        text,
                        severity,
                        place: service.clone(),
                    },
                );
            }
            self.suspensions.insert(mark);
        }
        lifted.iter().for_each(|mark| self.outbox.remove(mark));
    }
}
