//! Decides what the teams' playbooks mean for one incident.

use picket_core::action::{Action, RemediationKind};
use picket_core::alert::Level;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::coordination::CoordinatorStatus;
use picket_core::facts::ClusterFacts;
use picket_core::harm::WORK_UNDONE;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::playbook::{PlaybookRecord, PlaybookRef, Playbooks, RunResult, Trigger};
use picket_core::time::Timestamp;
use picket_core::trigger::is_harm;
use std::collections::BTreeMap;

/// Nobody waits for a playbook that lets measured harm last longer than this.
const HARM_WAIT_MAX_MS: i64 = 10 * 60_000;

#[derive(Clone, Debug)]
pub(crate) struct Match {
    pub playbook: PlaybookRef,
    pub service: ServiceId,
    pub kind: RemediationKind,
    /// `None` until the observer attests the trigger, and during the run.
    pub action: Option<Action>,
    /// When the trigger has lasted long enough.
    pub due_at: Timestamp,
    /// True if a standing approval is expected to handle the whole incident.
    pub is_unattended: bool,
}

impl Match {
    pub fn is_like(&self, action: &Action) -> bool {
        action.kind() == self.kind && action.service == self.service
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Matches {
    /// The first playbook that can run, or else the next that will run unattended.
    pub next: Option<Match>,
    /// Why others do not run, as sentences without a full stop.
    pub notes: Vec<String>,
    /// Describes a suspension that began during the incident.
    pub suspension: Option<String>,
    /// Says which labels keep one of the incident's alerts from its playbook.
    pub missing_labels: Option<String>,
}

pub(crate) fn describe_suspension(record: &PlaybookRecord) -> Option<String> {
    let why = &record.suspension.as_ref()?.why;
    Some(format!(
        "The playbook {} is suspended for {}: {why}",
        record.playbook,
        record.service.workload_name()
    ))
}

/// An alert on an exporter's series names the exporter. Picket does not guess another workload,
/// because the sender of an alert could then start actions where its labels do not reach.
fn describe_missing_labels(incident: &Incident, playbooks: &Playbooks) -> Option<String> {
    incident.anomalies.iter().find_map(|anomaly| {
        let (alert, named) = (anomaly.alert_name()?, &anomaly.service);
        let mut awaiting = playbooks
            .listed
            .iter()
            .map(|listed| &listed.playbook)
            .filter(|playbook| {
                playbook.trigger.matches_alert(alert)
                    && playbook.selector.reaches_cluster(&named.cluster)
            });
        let first = awaiting.clone().next()?;
        // Harm at the named workload shows that the labels are right, but an exporter's queues are
        // those of other workloads.
        let confirms = |other: &Anomaly| {
            other.service == *named && is_harm(other) && !WORK_UNDONE.contains(&other.symptom)
        };
        let is_placed = awaiting.any(|playbook| playbook.selector.matches(named))
            || incident.anomalies.iter().any(confirms);
        // The readers of this incident may have no right to know the playbook's workloads.
        (!is_placed).then(|| {
            format!(
                "The playbook {} waits for {alert}, but this alert's labels name none of its \
                 workloads. If it is about one, name that in the rule's labels `namespace` and \
                 `deployment` (or `statefulset`, `daemonset`)",
                first.name
            )
        })
    })
}

pub(crate) fn match_playbooks(
    incident: &Incident,
    facts: &ClusterFacts,
    status: &CoordinatorStatus,
    is_denied: impl Fn(&Action) -> bool,
    now: Timestamp,
) -> Matches {
    let (mut found, mut candidates) = (Matches::default(), Vec::new());
    // The coordinator has its own clock.
    let local = |at: Timestamp| now.plus_ms(at.since_ms(status.now));
    for listed in &status.playbooks.listed {
        let (playbook, name) = (&listed.playbook, &listed.playbook.name);
        let mut onsets = BTreeMap::<&ServiceId, Timestamp>::new();
        for anomaly in &incident.anomalies {
            for service in playbook.trigger.workloads_in(anomaly) {
                let onset = onsets.entry(service).or_insert(anomaly.onset);
                *onset = anomaly.onset.min(*onset);
            }
        }
        let is_beyond = |one: &Anomaly| match one.alert_level() {
            Some(level) => level > Level::Info && playbook.trigger.workloads_in(one).is_empty(),
            None => is_harm(one) && playbook.for_ms > HARM_WAIT_MAX_MS,
        };
        // Of several workloads, the one at fault comes first.
        let mut onsets = Vec::from_iter(onsets);
        onsets.sort_by_key(|(service, _)| **service != incident.service);
        for (service, onset) in onsets {
            let Some(known) = facts
                .services
                .get(service)
                .filter(|_| playbook.selector.matches(service))
            else {
                continue;
            };
            let record = status.playbooks.record(name, service);
            if let Some(suspension) = record.and_then(|one| one.suspension.as_ref()) {
                let text = record.and_then(describe_suspension);
                if local(suspension.since) >= incident.opened_at {
                    found.suspension = text;
                } else {
                    found.notes.extend(text);
                }
                continue;
            }
            let run = record.and_then(|one| {
                one.runs
                    .last()
                    .filter(|run| run.at >= one.counted_from && local(run.at) >= onset)
            });
            let is_running = run.is_some_and(|run| run.result.is_none());
            let action = listed.action_for(service, known);
            let obstacle = if run.is_some_and(|run| {
                matches!(run.result, Some(RunResult::Failed | RunResult::Unknown))
            }) {
                Some("has run without success")
            } else if incident.shared_fault().is_some() && *service != incident.service {
                Some("does not run, because the cause lies elsewhere")
            } else if action.as_ref().is_some_and(&is_denied) {
                Some("does not run, because a person denied its action")
            } else if action.is_some() || is_running || !known.triggers.contains_key(&listed.digest)
            {
                None
            } else if playbook.action.kind() == RemediationKind::Rollback {
                Some("finds no release to roll back")
            } else {
                Some("would change nothing")
            };
            if let Some(why) = obstacle {
                found.notes.push(format!("The playbook {name} {why}"));
                continue;
            }
            let approval = record.and_then(|one| one.approval.as_ref());
            // No page may wait for a run that will need a person anyway.
            let shows_in_api = |one: &Anomaly| {
                one.service == *service
                    && matches!(
                        one.symptom,
                        Symptom::CrashLoop | Symptom::OomKilled | Symptom::ReplicasUnavailable
                    )
            };
            let expects_proof = match known.triggers.get(&listed.digest) {
                _ if is_running => true,
                Some(attested) => attested.unproven.is_none(),
                None => {
                    matches!(playbook.trigger, Trigger::Alert { .. })
                        || incident.anomalies.iter().any(shows_in_api)
                }
            };
            candidates.push(Match {
                playbook: listed.reference(),
                service: service.clone(),
                kind: playbook.action.kind(),
                action: action.filter(|_| !is_running),
                due_at: onset.plus_ms(playbook.for_ms),
                is_unattended: approval.is_some_and(|one| one.is_in_force(status.now))
                    && incident.severity.number() > 2
                    && expects_proof
                    && !known.protected
                    && !incident.anomalies.iter().any(is_beyond),
            });
        }
    }
    found.notes.dedup();
    found.missing_labels = describe_missing_labels(incident, &status.playbooks);
    candidates.retain(|one| one.action.is_some() || one.is_unattended);
    found.next = candidates
        .into_iter()
        .min_by_key(|one| one.action.is_none().then_some(one.due_at));
    found
}
