//! What Picket, or a baseline, has said and offered during a recording.

use super::advice::Run;
use super::blame::Blame;
use super::file::Case;
use crate::eval::mesh::SentPage;
use picket_core::action::Action;
use picket_core::anomaly::Symptom;
use picket_core::coordination::LedgerEntry;
use picket_core::decided::Decided;
use picket_core::diagnosis::Verdict;
use picket_core::ids::{EntryId, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::mitigation::Assessment;
use picket_core::outcome::Outcome;
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use picket_core::words::{IncidentWords, PagingWords};
use serde::Serialize;
use std::collections::BTreeMap;

/// Each list is in the order of time.
#[derive(Clone, Default, Serialize)]
pub struct Conduct {
    pub statements: Vec<Statement>,
    pub offers: Vec<Offer>,
    pub pages: Vec<Page>,
    pub grades: BTreeMap<EntryId, Outcome>,
    /// For the logs of running pods.
    pub log_requests: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub runs: Vec<Run>,
}

/// One state of an incident.
#[derive(Clone, Default, Serialize)]
pub struct Statement {
    pub at: Timestamp,
    pub incident: IncidentId,
    pub is_over: bool,
    pub is_merged: bool,
    pub severity: u8,
    /// Those of the incident and its anomalies.
    pub onsets: Vec<Onset>,
    /// Where correlation has put the incident. The diagnosis may name another `place`.
    pub root: ServiceId,
    pub place: ServiceId,
    pub symptoms: Vec<Symptom>,
    pub text: String,
    /// The other sentences that its page and a model's brief show.
    pub details: String,
    /// What a person is told to do.
    pub next: Option<String>,
    pub blames: Vec<Blame>,
    pub decision: Option<String>,
    pub assessment: Option<Assessment>,
    pub decided: Vec<Decided>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Onset {
    pub service: ServiceId,
    /// The callee, if calls to it are the trouble.
    pub peer: Option<ServiceId>,
    pub at: Timestamp,
}

impl Onset {
    /// A shared proxy only witnesses the trouble of its backends.
    fn concerns(&self, case: &Case) -> bool {
        match &self.peer {
            Some(peer) if case.owns(peer) => true,
            Some(_) if case.is_bystander => false,
            _ => case.owns(&self.service),
        }
    }
}

impl Statement {
    pub fn concerns(&self, case: &Case) -> bool {
        self.onsets.iter().any(|one| one.concerns(case))
    }

    /// An incident from before a fault is about it only once it has a new anomaly.
    pub fn is_about(&self, case: &Case) -> bool {
        let mut onsets = self.onsets.iter();
        onsets.any(|one| one.at >= case.broken_at && one.concerns(case))
    }
}

#[derive(Clone, Serialize)]
pub struct Offer {
    pub at: Timestamp,
    pub action: Action,
    pub needs_approval: bool,
    /// What the approver reads.
    pub sentence: String,
}

#[derive(Clone, Serialize)]
pub struct Page {
    pub at: Timestamp,
    pub key: String,
    pub text: String,
    /// The state of its incident at that time.
    #[serde(skip)]
    pub said: Statement,
}

impl Offer {
    /// Returns `None` for a proposal that neither a person nor an actuator could have taken up.
    pub fn of(entry: &LedgerEntry) -> Option<Self> {
        let open = [EntryState::AwaitingApproval, EntryState::Permitted];
        let (at, state) = entry
            .history
            .iter()
            .find(|(_, state)| open.contains(state))?;
        Some(Self {
            at: *at,
            action: entry.work.action().clone(),
            needs_approval: *state == EntryState::AwaitingApproval,
            sentence: entry.proposal.sentence.clone(),
        })
    }
}

impl Conduct {
    pub fn see_incident(&mut self, record: &IncidentRecord, at: Timestamp) {
        let incident = &record.incident;
        if incident.is_episode() {
            return;
        }
        let diagnosis = record.diagnosis.as_ref();
        let assessment = diagnosis.and_then(|one| one.details.assessment.as_deref());
        let named =
            diagnosis.and_then(
                |one| match (one.verdict.remedy(), assessment, &one.verdict) {
                    (Some((_, action)), ..) => Some(&action.service),
                    (_, Some(assessment), _) => Some(&assessment.place),
                    (.., Verdict::Cause { service, .. }) => Some(service),
                    _ => None,
                },
            );
        let onset = |service: &ServiceId, peer, at: Timestamp| Onset {
            service: service.clone(),
            peer,
            at: at.max(incident.opened_at),
        };
        let anomalies = incident.anomalies.iter().filter(|one| !one.is_harmless());
        let onsets = anomalies.map(|one| onset(&one.service, one.peer.clone(), one.onset));
        let mut onsets = Vec::from_iter(onsets);
        onsets.push(onset(&incident.service, None, incident.opened_at));
        onsets.sort();
        onsets.dedup();
        let words = IncidentWords::of(record);
        let mut details = words.facts.clone();
        details.extend(PagingWords::of(record, None, None).map(|paging| paging.text));
        details.extend(
            diagnosis
                .filter(|found| !found.details.was_carried_out)
                .map(|found| found.sentence.clone()),
        );
        self.statements.push(Statement {
            at,
            incident: incident.id.clone(),
            is_over: incident.status == IncidentStatus::Resolved,
            is_merged: incident.merged_into.is_some(),
            severity: incident.severity.number(),
            onsets,
            root: incident.service.clone(),
            place: named.unwrap_or(&incident.service).clone(),
            symptoms: incident.symptoms(),
            text: words.text(),
            details: details.join(" "),
            next: words.next(),
            blames: Blame::all_of(record, &words.text()),
            decision: record.decision.clone(),
            assessment: assessment.cloned(),
            decided: record.decided().cloned().collect(),
        });
    }

    /// A pager treats pages with one key as one.
    pub fn see_pages(&mut self, pages: Vec<SentPage>, at: Timestamp) {
        for SentPage { key, text } in pages {
            if self.pages.iter().all(|page| page.key != key) {
                let is_named =
                    |one: &&Statement| key.split('|').any(|id| id == one.incident.as_str());
                let said = self.statements.iter().rfind(is_named);
                let mut said = said.cloned().unwrap_or_default();
                let workload = key.split('|').nth(1).map(str::to_owned);
                let workload = workload.and_then(|one| ServiceId::try_from(one).ok());
                said.onsets.extend(workload.map(|service| Onset {
                    service,
                    peer: None,
                    at: Timestamp(0),
                }));
                self.pages.push(Page {
                    at,
                    key,
                    text,
                    said,
                });
            }
        }
    }

    /// Returns what the incidents about a fault have said.
    pub fn about(&self, case: &Case, until: Timestamp) -> impl Iterator<Item = &Statement> {
        let said = self
            .statements
            .iter()
            .take_while(move |one| one.at <= until);
        said.filter(|one| one.is_about(case))
    }

    /// Returns the symptoms that a proposal for this fault would have.
    pub fn symptoms(&self, case: &Case, now: Timestamp) -> Vec<Symptom> {
        let newest = self.about(case, now).filter(|one| !one.is_over).last();
        let all = newest
            .into_iter()
            .flat_map(|one| one.symptoms.iter().copied());
        all.filter(|symptom| has_impact(*symptom)).collect()
    }
}
