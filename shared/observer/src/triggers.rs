//! Attests the triggers of playbooks, and follows them after an action. An agent can write to the
//! bus, so only signed alerts and the cluster's API prove a trigger for an unattended run.

use super::{Observer, TELEMETRY_AGE_MS_MAX, mark_if_due};
use crate::grading::{WatchedAction, WatchedTrigger};
use picket_core::anomaly::Anomaly;
use picket_core::cluster_problem::{ClusterProblem, Impact};
use picket_core::coordination::LedgerEntry;
use picket_core::facts::ServiceFacts;
use picket_core::ids::ServiceId;
use picket_core::log_patterns::NewLogPatterns;
use picket_core::playbook::{Attestation, Playbook, PlaybookAction, Playbooks, Trigger, Unproven};
use picket_core::ports::{Coordinator, Readings};
use picket_core::secret::Secret;
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use picket_core::topics::PublishedLogs;
use picket_core::trigger::{TriggerState, is_harm};
use picket_detection::SignedAlerts;
use std::collections::{BTreeMap, BTreeSet};

const READ_INTERVAL_MS: i64 = 15_000;
/// Most clusters have some risk at all times.
const READ_INTERVAL_AMID_RISKS_MS: i64 = 60_000;
/// Attested harm may pause this long, so that one good report does not cancel an offer.
const PAUSE_MS_MAX: i64 = 30_000;
/// An error belongs to harm if it was seen at most this long before it.
const ERROR_LEAD_MS: i64 = 120_000;
const LOGS_AGE_MS_MAX: i64 = 5 * 60_000;

#[derive(Debug, Default)]
pub(super) struct TriggerInputs {
    playbooks: Playbooks,
    read_at: Option<Timestamp>,
    page_settings_read_at: Option<Timestamp>,
    logs: BTreeMap<ServiceId, NewLogPatterns>,
    pub signed: SignedAlerts,
    /// True if every sender of telemetry can also send alerts and security events.
    pub lacks_webhook_token: bool,
}

impl TriggerInputs {
    pub fn keep_logs(&mut self, new: Vec<PublishedLogs>, now: Timestamp) {
        self.logs
            .extend(new.into_iter().map(|one| (one.service, one.logs)));
        self.logs
            .retain(|_, one| now.since_ms(one.read_at) <= LOGS_AGE_MS_MAX);
    }
}

impl<B, C: Coordinator, R> Observer<B, C, R> {
    /// Sets the tokens of the next steps, as far as they can be read. Alerts and security events are
    /// proof only under a webhook token that differs from the ingest token.
    pub fn set_tokens(&mut self, webhook: Option<&str>, ingest: Option<&str>) {
        let own = webhook.filter(|_| webhook != ingest);
        self.triggers.signed.webhook_token = own.map(Secret::new);
        self.triggers.lacks_webhook_token = own.is_none();
    }

    /// A quiet cluster saves the request. An old copy is safe, because an attestation names a digest.
    pub(super) async fn read_playbooks(&mut self, now: Timestamp) {
        let is_needed = !self.troubled_workloads().is_empty() || !self.watches.is_empty();
        if is_needed && mark_if_due(&mut self.triggers.read_at, now, READ_INTERVAL_MS) {
            match self.coordinator.status().await {
                Ok(status) => {
                    self.suggestions.follow(&status);
                    self.triggers.playbooks.listed = status.playbooks.listed;
                    self.problems.page_settings = status.steering.page_settings;
                    self.triggers.page_settings_read_at = Some(now);
                }
                Err(error) => tracing::warn!(%error, "failed to read the playbooks; retrying"),
            }
        }
        self.detector.set_playbooks(&self.triggers.playbooks);
        self.triggers.signed.update(&self.triggers.playbooks, now);
    }

    /// A new problem may page at once, so this comes between the scan and the judgement.
    pub(super) async fn read_page_settings(&mut self, now: Timestamp) {
        let problems = self.listed_problems.iter().flatten();
        let interval_ms = match problems.map(|problem| problem.impact).min() {
            None => return,
            Some(Impact::AtRisk) => READ_INTERVAL_AMID_RISKS_MS,
            Some(_) => READ_INTERVAL_MS,
        };
        if self.epoch.is_some()
            && self.coordinator_error.is_none()
            && mark_if_due(&mut self.triggers.page_settings_read_at, now, interval_ms)
        {
            match self.coordinator.status().await {
                Ok(status) => self.problems.page_settings = status.steering.page_settings,
                Err(error) => tracing::warn!(%error, "failed to read the page settings; retrying"),
            }
        }
    }

    fn harmful_problems(&self) -> impl Iterator<Item = &ClusterProblem> {
        let all = self.listed_problems.iter().flatten();
        all.filter(|one| {
            !one.has_ended && one.impact != Impact::AtRisk && one.symptom.is_some_and(has_impact)
        })
    }

    pub(super) fn troubled_workloads(&self) -> BTreeSet<&ServiceId> {
        let harm = self.active.iter().filter(|one| is_harm(one));
        harm.flat_map(|one| std::iter::once(&one.service).chain(&one.peer))
            .chain(self.harmful_problems().map(|one| &one.workload))
            .chain(self.detector.alerting_workloads())
            .collect()
    }

    pub(super) fn attest_triggers(
        &self,
        services: &mut BTreeMap<ServiceId, ServiceFacts>,
        readings: &BTreeMap<ServiceId, Readings>,
        now: Timestamp,
    ) {
        for id in self.troubled_workloads() {
            let Some(facts) = services.get_mut(id) else {
                continue;
            };
            let before = self.posted.as_ref().and_then(|all| all.services.get(id));
            for listed in self.triggers.playbooks.for_service(id) {
                let playbook = &listed.playbook;
                let may_pause =
                    before.is_some_and(|known| known.triggers.contains_key(&listed.digest));
                if let TriggerState::Holds { since } =
                    self.trigger_state(&playbook.trigger, id, may_pause, now)
                    && now.since_ms(since) >= playbook.for_ms
                    && self.shows_error(&playbook.trigger, id, since, now)
                {
                    let current = readings
                        .get(id)
                        .filter(|_| playbook.action == PlaybookAction::Rollback);
                    let previous_revision =
                        current.and_then(|known| self.revision_before_release(id, known));
                    let is_chosen = previous_revision != current.and_then(last_revision);
                    let unproven = self
                        .missing_proof(playbook, id, now)
                        .or(is_chosen.then_some(Unproven::Revision));
                    let attested = Attestation {
                        previous_revision,
                        unproven,
                    };
                    facts.lacks_webhook_token |=
                        self.triggers.lacks_webhook_token && unproven == Some(Unproven::Alert);
                    facts.triggers.insert(listed.digest.clone(), attested);
                }
            }
        }
    }

    fn missing_proof(
        &self,
        playbook: &Playbook,
        id: &ServiceId,
        now: Timestamp,
    ) -> Option<Unproven> {
        if let Trigger::Alert { name } = &playbook.trigger {
            let is_due = !self.triggers.lacks_webhook_token
                && self.triggers.signed.is_due(id, name, playbook.for_ms, now);
            return (!is_due).then_some(Unproven::Alert);
        }
        // No signature would prove measured harm: withholding true telemetry can also feign it.
        let is_due = self
            .harmful_problems()
            .any(|one| one.workload == *id && now.since_ms(one.since) >= playbook.for_ms);
        (!is_due).then_some(Unproven::Harm)
    }

    /// Returns `None` after a rollback, because a second one could bring the bad release back.
    fn revision_before_release(&self, id: &ServiceId, current: &Readings) -> Option<i64> {
        // Only the published readings say which revisions were healthy.
        let known = self
            .published
            .readings(id)
            .filter(|known| known.revision == current.revision)?;
        let history = &known.circumstances.history;
        history.latest_release()?;
        history
            .rollback_target()
            .or_else(|| history.restorable().next().map(|one| one.number))
    }

    /// Leaves an error pattern aside: harm that goes on with another error has not ended.
    fn trigger_state(
        &self,
        trigger: &Trigger,
        id: &ServiceId,
        may_pause: bool,
        now: Timestamp,
    ) -> TriggerState {
        let is_current = self.intake.is_caught_up(now, TELEMETRY_AGE_MS_MAX)
            || self.intake.is_without_measurements();
        if !is_current {
            return TriggerState::Unknown;
        }
        if let Trigger::Alert { name } = trigger {
            return self.detector.alert_state(id, name, now);
        }
        let seen = self.detector.metrics_complete_until(now);
        let lasts = |one: &&Anomaly| {
            !one.is_harmless_now() || (may_pause && seen.since_ms(one.last_seen) <= PAUSE_MS_MAX)
        };
        // The anomalies are those of the last telemetry, however old that is.
        let is_fresh = self
            .tick_at
            .is_some_and(|at| now.since_ms(at) <= TELEMETRY_AGE_MS_MAX);
        let measured = self
            .active
            .iter()
            .filter(|one| is_fresh && trigger.workloads_in(one).contains(&id));
        let problems = self.harmful_problems().filter(|one| one.workload == *id);
        let onsets = measured
            .filter(lasts)
            .map(|one| one.onset)
            .chain(problems.map(|one| one.since));
        onsets
            .min()
            .map_or(TriggerState::Ended { is_of_pod: false }, |since| {
                TriggerState::Holds { since }
            })
    }

    /// Looks for the trigger's error, if it has one, in the workload and in its harmed callers.
    fn shows_error(
        &self,
        trigger: &Trigger,
        id: &ServiceId,
        since: Timestamp,
        now: Timestamp,
    ) -> bool {
        let Trigger::Harm { error: Some(_) } = trigger else {
            return true;
        };
        let fits = |text: &str, at: Timestamp| {
            since.since_ms(at) <= ERROR_LEAD_MS && trigger.matches_error(text)
        };
        let harm = self
            .active
            .iter()
            .filter(|one| trigger.workloads_in(one).contains(&id));
        let witnesses = BTreeSet::from_iter(harm.map(|one| &one.service).chain([id]));
        witnesses.into_iter().any(|witness| {
            let mut logged = self
                .triggers
                .logs
                .get(witness)
                .into_iter()
                .flat_map(|logs| &logs.patterns);
            let sent = self.detector.clues(witness, &self.graph, now).errors;
            logged.any(|one| fits(&one.text, one.last_at))
                || sent.iter().any(|one| fits(&one.text, one.last_at))
        })
    }

    /// Returns the trigger of a playbook, or the alert behind a request that nothing else can grade.
    pub(super) fn trigger_to_end(
        &self,
        entry: &LedgerEntry,
        watch: &WatchedAction,
    ) -> Option<WatchedTrigger> {
        let target = &entry.work.action().service;
        let (service, trigger) = match &entry.playbook {
            _ if watch.undo => return None,
            Some(playbook) => (target, playbook.trigger.clone()),
            None if watch.is_unmeasured_request() => {
                let named = self.problems.service_of_incident(&entry.proposal.incident);
                std::iter::once(target).chain(named).find_map(|one| {
                    let name = self.detector.leading_alert(one)?.to_owned();
                    Some((one, Trigger::Alert { name }))
                })?
            }
            None => return None,
        };
        Some(WatchedTrigger {
            trigger,
            service: service.clone(),
            state: TriggerState::Unknown,
            changed_at: watch.applied_at,
        })
    }

    pub(super) fn follow_watched_triggers(&mut self, now: Timestamp) {
        let mut watches = std::mem::take(&mut self.watches);
        for watched in watches
            .values_mut()
            .filter_map(|(_, watch)| watch.trigger.as_mut())
        {
            let state = self.trigger_state(&watched.trigger, &watched.service, false, now);
            if state != watched.state {
                (watched.state, watched.changed_at) = (state, now);
            }
        }
        self.watches = watches;
    }
}

/// Returns the revision before the latest release, by the cluster's API alone.
fn last_revision(current: &Readings) -> Option<i64> {
    let history = &current.circumstances.history;
    history.latest_release()?;
    history.restorable().next().map(|one| one.number)
}

#[cfg(test)]
mod tests;
