//! Follows the steps of a containment: keeps the evidence about a pod before its quarantine, and
//! probes it before and afterwards.

use super::evidence::redact_record;
use super::isolated::IsolatedPod;
use super::{Observer, mark_if_due};
use crate::grading::IsolationCheck;
use picket_core::action::Remediation;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{EntryId, IncidentId, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::outcome::{Containment, Outcome};
use picket_core::pod_inspection::{KnownConnection, PodEvidence, PodRecord};
use picket_core::ports::{Bus, ClusterReader, Coordinator, PortResult};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use picket_core::topics;

const INSPECTION_INTERVAL_MS: i64 = 3_000;
/// How often the observer tries to read the evidence in one state of the action.
const ATTEMPTS_MAX: u32 = 3;
const CONNECTIONS_MAX: usize = 100;

/// A pod whose quarantine is proposed, or applied and not graded yet.
#[derive(Debug)]
pub(super) struct SuspectPod {
    incident: IncidentId,
    service: ServiceId,
    name: String,
    pub check: IsolationCheck,
    attempts_left: u32,
    inspected_at: Option<Timestamp>,
    applied_at: Option<Timestamp>,
    has_evidence: bool,
}

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    /// Takes note of a change in the ledger.
    pub(super) fn track_suspect(&mut self, entry: &LedgerEntry) {
        use EntryState as S;
        let Work::Do { action } = &entry.work else {
            return;
        };
        let Remediation::QuarantinePod { pod } = &action.remediation else {
            return;
        };
        let is_ahead = matches!(entry.state, S::AwaitingApproval | S::Queued | S::Permitted);
        if !is_ahead && !matches!(entry.state, S::Approved | S::Claimed | S::Observing) {
            self.suspects.remove(&entry.id);
            let result = entry.outcome.as_ref().and_then(Outcome::containment);
            if result == Some(Containment::Isolated) && entry.child.is_none() {
                let (incident, service) = (entry.proposal.incident.clone(), action.service.clone());
                let pod = IsolatedPod::new(incident, service, pod.clone(), None);
                self.isolated.add(&entry.id, pod);
            } else {
                self.isolated.lift(&entry.id);
            }
            return;
        }
        let suspect = self.suspects.entry(entry.id.clone());
        let suspect = suspect.or_insert_with(|| SuspectPod {
            incident: entry.proposal.incident.clone(),
            service: action.service.clone(),
            name: pod.clone(),
            check: IsolationCheck::default(),
            attempts_left: 0,
            inspected_at: None,
            applied_at: None,
            has_evidence: false,
        });
        if is_ahead {
            (suspect.attempts_left, suspect.inspected_at) = (ATTEMPTS_MAX, None);
        }
    }

    /// Grades an applied step of a containment, or begins to probe its pod. Metrics play no part: a
    /// quarantine stops traffic on purpose, and is never undone without a person.
    pub(super) fn begin_grading_containment(&mut self, entry: &LedgerEntry, now: Timestamp) {
        if let Some(suspect) = self.suspects.get_mut(&entry.id) {
            suspect.applied_at.get_or_insert(now);
            return;
        }
        let outcome = match (&entry.work, &entry.work.action().remediation) {
            (Work::Undo { .. }, _) => Outcome::Recovered {
                why: "this step of the quarantine is lifted".to_owned(),
            },
            (_, Remediation::DenyTraffic { .. }) => Containment::Prepared
                .because("the rule applies as soon as a pod has the quarantine label"),
            _ => Containment::NotVerified
                .because("traffic that other NetworkPolicies allow is still allowed"),
        };
        self.grades.push((entry.id.clone(), outcome));
    }

    /// Inspects at most one pod, because a probe may have to wait. A pod that is about to be
    /// quarantined comes first.
    pub(super) async fn inspect_next_suspect(&mut self, now: Timestamp) -> PortResult<()> {
        let mut waiting = Vec::from_iter(self.suspects.iter_mut());
        waiting.retain(|(_, one)| one.applied_at.is_some() || one.attempts_left > 0);
        waiting.sort_by_key(|(_, one)| one.inspected_at);
        let next = waiting.into_iter().find_map(|(id, one)| {
            mark_if_due(&mut one.inspected_at, now, INSPECTION_INTERVAL_MS).then(|| id.clone())
        });
        let Some((id, mut suspect)) = next.and_then(|id| self.suspects.remove_entry(&id)) else {
            return Ok(());
        };
        suspect.attempts_left = suspect.attempts_left.saturating_sub(1);
        let with_record = suspect.applied_at.is_none() || !suspect.has_evidence;
        let (service, name) = (&suspect.service, &suspect.name);
        let mut found = self.reader.inspect_pod(service, name, with_record).await;
        let mut published = Ok(());
        match &mut found {
            Ok(pod) => {
                let is_before = suspect.applied_at.is_none() && !pod.is_quarantined;
                let record = pod.record.take();
                if let Some(record) = record.filter(|_| is_before || !suspect.has_evidence) {
                    let evidence = self.to_evidence(&id, &suspect, record, is_before, now);
                    let topic = topics::EVIDENCE.named(evidence.topic());
                    published = topic.put(&self.bus, &evidence).await;
                    suspect.has_evidence |= published.is_ok();
                }
                if is_before {
                    suspect.check.before = Some(pod.clone());
                }
                if published.is_ok() {
                    suspect.attempts_left = 0;
                }
            }
            Err(error) => tracing::warn!(entry = %id, %error, "failed to inspect a suspect pod"),
        }
        let elapsed_ms = suspect.applied_at.map(|at| now.since_ms(at));
        let has_flows = self.isolated.has_probes(now);
        match elapsed_ms.and_then(|ms| suspect.check.grade(&found, now, ms, has_flows)) {
            Some(outcome) => {
                if outcome.containment() == Some(Containment::Isolated) {
                    let (incident, watch) = (suspect.incident, suspect.check.watch);
                    let pod = IsolatedPod::new(incident, suspect.service, suspect.name, watch);
                    self.isolated.add(&id, pod);
                }
                self.grades.push((id, outcome));
            }
            None => drop(self.suspects.insert(id, suspect)),
        }
        published
    }

    fn to_evidence(
        &self,
        entry: &EntryId,
        suspect: &SuspectPod,
        record: PodRecord,
        is_before_quarantine: bool,
        at: Timestamp,
    ) -> PodEvidence {
        let service = &suspect.service;
        let connections = |peers: Vec<ServiceId>, is_incoming| {
            let peers = peers.into_iter().take(CONNECTIONS_MAX);
            peers.map(move |peer| KnownConnection { peer, is_incoming })
        };
        PodEvidence {
            incident: suspect.incident.clone(),
            entry: entry.clone(),
            service: service.clone(),
            pod: suspect.name.clone(),
            at,
            is_before_quarantine,
            record: redact_record(record),
            connections: connections(self.graph.callers(service), true)
                .chain(connections(self.graph.callees(service), false))
                .collect(),
        }
    }
}
