//! Cuts an incident's record down to one reader.

use super::{Reader, suspected_teams};
use crate::anomaly::Anomaly;
use crate::case_decision::CaseDecision;
use crate::change::{Suspect, WayBack};
use crate::diagnosis::Diagnosis;
use crate::ids::ServiceId;
use crate::incident::Incident;
use crate::incident_record::IncidentRecord;
use crate::words::IncidentWords;

/// What the reader's workloads have to do with the fault.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The diagnosis is about one of them.
    Owner,
    /// The blamed change was made to one of them, but the diagnosis is about another workload.
    OwnerOfChange,
    Sufferer,
}

pub(super) struct View<'a> {
    pub whole: &'a IncidentRecord,
    pub reader: &'a Reader<'a>,
    /// The workload that stands for the reader's part.
    pub own: ServiceId,
    pub role: Role,
    /// True if the record holds no data of another team.
    pub is_whole: bool,
    /// False for the records of earlier releases, which name no other team's workload.
    pub shows_names: bool,
}

impl<'a> View<'a> {
    pub fn new(whole: &'a IncidentRecord, reader: &'a Reader<'a>, own: ServiceId) -> Self {
        let diagnosis = whole.diagnosis.as_ref();
        let mut view = Self {
            whole,
            reader,
            own,
            role: Role::Sufferer,
            is_whole: reader.reads_all(&whole.sources()),
            shows_names: match diagnosis {
                Some(diagnosis) => diagnosis.details.quoted.is_some(),
                None => whole
                    .trouble
                    .iter()
                    .any(|trouble| !trouble.teams.is_empty()),
            },
        };
        let remedy = diagnosis.and_then(|diagnosis| diagnosis.verdict.remedy());
        let at_fault = whole.at_fault();
        let repaired = remedy.map(|(_, action)| &action.service);
        let mut diagnosed = at_fault.first().into_iter().chain(repaired);
        if diagnosed.any(|workload| view.reads(workload)) {
            view.role = Role::Owner;
        } else if at_fault.iter().any(|workload| view.reads(workload)) {
            view.role = Role::OwnerOfChange;
        }
        view
    }

    /// A host outside the cluster belongs to the incident's first workload. If that is the host
    /// itself, it belongs to all its callers.
    pub fn reads(&self, workload: &ServiceId) -> bool {
        let first = &self.whole.incident.service;
        self.reader.reads(workload) || (workload.is_outside() && self.reader.reads_all([first]))
    }

    pub fn record(&self) -> IncidentRecord {
        let whole = self.whole;
        let is_first = self.reads(&whole.incident.service);
        let mut trouble = whole.trouble.clone().filter(|_| is_first);
        if let Some(trouble) = &mut trouble {
            trouble.teams.retain(|workload| self.reads(workload));
        }
        let suspects: Vec<_> = whole
            .suspects
            .iter()
            .filter_map(|s| self.suspect(s))
            .collect();
        let mut pods_now = whole.pods_now.clone();
        pods_now.retain(|(workload, _)| self.reads(workload));
        let mut shown = IncidentRecord {
            incident: self.incident(),
            diagnosis: self.diagnosis(&suspects),
            decision: None,
            entry: None,
            needs_person_since: whole.needs_person_since,
            quiet: whole.quiet.clone(),
            trouble,
            worsened_at: whole.worsened_at,
            was_there_before: whole.was_there_before,
            has_recovered: whole.has_recovered,
            pods_now,
            suspects,
            // The model could read all the incident's namespaces.
            investigation: whole.investigation.clone().filter(|_| self.is_whole),
        };
        if self.role == Role::Owner {
            shown.entry.clone_from(&whole.entry);
            shown = shown.with_decision(self.decision().filter(|_| self.reads_repair()));
        } else {
            let mut broken = shown.details().same_change.iter();
            let own = broken.find(|broken| broken.workload == self.own);
            shown.entry = own.and_then(|broken| broken.offer.clone());
        }
        if !self.is_whole {
            let sentence = IncidentWords::of(&shown).text();
            if let Some(Diagnosis { sentence: old, .. }) = &mut shown.diagnosis {
                *old = sentence;
            }
        }
        shown
    }

    /// The reasons of the coordinator and the grader may name any workload.
    fn decision(&self) -> Option<CaseDecision> {
        let sentence = self.whole.decision.as_deref()?;
        let mask = self.reader.mask(self.whole.named_services());
        let masked = mask.apply(sentence);
        let typed = self.whole.details().decision.clone();
        let decision = typed
            .filter(|typed| typed.to_string() == masked)
            .unwrap_or_else(|| CaseDecision::of_sentence(&masked));
        match decision {
            // Its reason repeats that of the verdict.
            CaseDecision::Abstained(_) if !self.reads_reasoning() => Some(CaseDecision::Abstained(
                Box::new(super::diagnosis::WITHHELD.into()),
            )),
            CaseDecision::Stopped(_) | CaseDecision::LeftToPerson(_) if !self.reads_changes() => {
                None
            }
            decision if decision.to_string() == masked => Some(decision),
            _ => Some(masked.into()),
        }
    }

    fn incident(&self) -> Incident {
        let whole = &self.whole.incident;
        let mut shown = whole.clone();
        if self.own != whole.service {
            shown.service = self.own.clone();
            shown.fingerprint.clear();
        }
        shown
            .services
            .retain(|workload| self.reads(workload) && *workload != self.own);
        shown.services.insert(0, self.own.clone());
        shown.decided.retain(|rule| self.reads(&rule.workload));
        shown.anomalies = whole
            .anomalies
            .iter()
            .filter_map(|a| self.anomaly(a))
            .collect();
        let at_fault = self.whole.at_fault();
        let is_known = |workload: &ServiceId| {
            self.shows_names && (at_fault.contains(workload) || whole.services.contains(workload))
        };
        shown.subgraph.retain(
            |(caller, callee)| match (self.reads(caller), self.reads(callee)) {
                (true, true) => true,
                (true, false) => callee.namespace.is_empty() || is_known(callee),
                (false, true) => is_known(caller) && !callee.namespace.is_empty(),
                (false, false) => false,
            },
        );
        shown
    }

    /// The figures of a call belong to both of its ends, and its labels only to the caller.
    pub fn anomaly(&self, anomaly: &Anomaly) -> Option<Anomaly> {
        let mut shown = anomaly.clone();
        let peer = anomaly.peer.as_ref();
        if self.reads(&anomaly.service) {
            if !self.shows_names && !self.reader.reads_all(peer) {
                shown.peer = None;
                shown.series = anomaly.symptom.to_string();
            }
            return Some(shown);
        }
        let is_call_to_reader = anomaly.alert_level().is_none()
            && peer.is_some_and(|callee| callee.has_team() && self.reads(callee));
        if !(self.shows_names && is_call_to_reader) {
            return None;
        }
        shown.pod = None;
        shown.series = anomaly.symptom.to_string();
        if let Some(harm) = &mut shown.harm {
            harm.route = None;
        }
        Some(shown)
    }

    /// A change is shown to the team of its object. One of the platform is shown to the team whose
    /// workload it has broken.
    pub fn suspect(&self, suspect: &Suspect) -> Option<Suspect> {
        let owner = suspected_teams(suspect).last()?;
        if !self.reads(&owner) {
            return None;
        }
        let mut shown = suspect.clone();
        shown.also_changes.retain(|workload| self.reads(workload));
        // It describes the path to the failing workload, through that workload's objects.
        let broken = &self.whole.details().same_change;
        let is_failing = broken.iter().any(|one| one.workload == suspect.workload);
        let reads_workload = self.reads(&suspect.workload);
        if !reads_workload {
            shown.workload = owner;
            // The steps have the values of that workload's own objects.
            shown.same_as_restore.clear();
            if matches!(shown.way_back, WayBack::Restore(_)) {
                shown.way_back = WayBack::Unknown(super::diagnosis::WITHHELD.to_owned());
            }
        }
        if !(reads_workload && (is_failing || self.reads(&self.whole.incident.service))) {
            "It fits the failure of another team's workload".clone_into(&mut shown.why);
        }
        Some(shown)
    }

    /// Returns false if the repair changes another team's workload, wherever the fault lies.
    pub fn reads_repair(&self) -> bool {
        let diagnosis = self.whole.diagnosis.as_ref();
        let remedy = diagnosis.and_then(|diagnosis| diagnosis.verdict.remedy());
        remedy.is_none_or(|(_, action)| self.reads(&action.service))
    }

    /// Returns false if the reasoning may quote another team's change.
    pub fn reads_changes(&self) -> bool {
        self.is_whole || self.reader.reads_all(&self.whole.quoted())
    }

    /// Returns true if it may read a text that can be about any workload of the incident.
    pub fn reads_reasoning(&self) -> bool {
        let services = &self.whole.incident.services;
        let at_fault = self.whole.at_fault();
        self.reads_changes() && self.reader.reads_all(services.iter().chain(&at_fault))
    }
}
