//! Cuts a diagnosis down to one reader. Where another team has a part in the incident, only the
//! fields that are listed here are copied, so a new field stays hidden until it gets an owner.

use super::view::{Role, View};
use super::{ForeignFault, OtherTeams};
use crate::anomaly::Anomaly;
use crate::approval::ApprovalReason;
use crate::case_decision::CaseDecision;
use crate::change::Suspect;
use crate::cluster_problem::ApiFacts;
use crate::decided::Question;
use crate::details::{BlamedChange, Details, Measurement, Obstacle};
use crate::diagnosis::{Abstention, Diagnosis, Verdict};
use crate::evidence::{Evidence, EvidenceSource};
use crate::ids::ServiceId;
use crate::incident::IncidentStatus;
use crate::mitigation::Assessment;
use crate::revert::BAD_CHANGE;
use std::collections::BTreeSet;

/// Stands for a reason. An approver must still learn that there is one.
pub(super) const WITHHELD: &str = "the reason involves another team's workload";

const LEFT_TO_PERSON: Verdict = Verdict::Abstained {
    why: Abstention::LeftToPerson,
};

impl View<'_> {
    /// `suspects` are those that the reader sees.
    pub(super) fn diagnosis(&self, suspects: &[Suspect]) -> Option<Diagnosis> {
        let whole = self.whole.diagnosis.as_ref();
        let mut shown = match (self.role, whole) {
            (Role::Owner, None) => return None,
            (Role::Owner, Some(whole)) if self.is_whole => whole.clone(),
            (Role::Owner, Some(whole)) => self.for_owner(whole),
            (Role::OwnerOfChange, _) => self.for_owner_of_change(suspects),
            (Role::Sufferer, _) => self.for_sufferer(),
        };
        shown.opinions.clear();
        shown.ranking.retain(|cause| self.reads(&cause.service));
        let details = &mut shown.details;
        details.decided.retain(|rule| self.reads(&rule.workload));
        details.quoted = Some(BTreeSet::new());
        details.latest = self.whole.with_latest_diagnosis().and_then(|record| {
            let view = View::new(&record, self.reader, self.own.clone());
            view.record().diagnosis.map(Box::new)
        });
        if let Some(assessment) = &mut details.assessment {
            assessment.parties.retain(|workload| self.reads(workload));
        }
        Some(shown)
    }

    /// Returns what the reader's own workloads show, without a verdict.
    fn own_facts(&self) -> Diagnosis {
        let (record, whole) = (self.whole, self.whole.details());
        let mut details = Details {
            api: self.api().map(Box::new),
            same_change: whole.same_change.clone(),
            changed_secret: whole
                .changed_secret
                .clone()
                .filter(|(user, _)| self.reads(user)),
            ..Details::filled()
        };
        details
            .same_change
            .retain(|broken| self.reads(&broken.workload));
        if self.own == record.incident.service {
            details.ended_alerts.clone_from(&whole.ended_alerts);
            details.playbook_notes.clone_from(&whole.playbook_notes);
            details.down_since = whole.down_since;
            details.has_later_cut_off = whole.has_later_cut_off;
        }
        let mut errors = whole.errors().filter(|(witness, _)| self.reads(witness));
        details.new_error = errors
            .next()
            .map(|(witness, error)| (witness.clone(), error.clone()));
        let mut evidence = Vec::new();
        for piece in record.diagnosis.iter().flat_map(|whole| &whole.evidence) {
            if let Some(measured) = whole.measurements.get(&piece.id) {
                // The text quotes the labels of the anomaly.
                let is_own = self.reads(&measured.anomaly.service);
                let Some(anomaly) = self.anomaly(&measured.anomaly).filter(|_| is_own) else {
                    continue;
                };
                if !self.shows_names && !self.reads_changes() {
                    continue;
                }
                let claim = measured.claim.clone();
                let measured = Measurement { claim, anomaly };
                details.measurements.insert(piece.id.clone(), measured);
            } else if !self.reads_evidence(piece) {
                continue;
            }
            evidence.push(piece.clone());
        }
        let incident = &record.incident;
        let diagnosis = record.diagnosis.as_ref();
        Diagnosis {
            incident: incident.id.clone(),
            at: diagnosis.map_or(incident.opened_at, |whole| whole.at),
            verdict: LEFT_TO_PERSON,
            confidence: 0.0,
            evidence,
            ranking: Vec::new(),
            documents: Vec::new(),
            reasoner: diagnosis
                .map(|whole| whole.reasoner.clone())
                .unwrap_or_default(),
            sentence: String::new(),
            latency_ms: 0.0,
            cost_usd: 0.0,
            opinions: Vec::new(),
            details,
        }
    }

    fn reads_evidence(&self, piece: &Evidence) -> bool {
        let may_quote_change = matches!(
            piece.source,
            EvidenceSource::Change | EvidenceSource::Facts | EvidenceSource::Absence
        );
        match &piece.about {
            Some(workload) => self.reads(workload) && (!may_quote_change || self.reads_changes()),
            None => self.reads_reasoning(),
        }
    }

    /// The remarks are about suspected changes, and about the other workloads that suffer.
    fn api(&self) -> Option<ApiFacts> {
        let mut api = self.whole.details().api.as_deref()?.clone();
        if self.own != self.whole.incident.service {
            return None;
        }
        let is_shared = is_shared_infrastructure(&self.own) && !self.reads_reasoning();
        if is_shared || !self.reads_changes() {
            api.remarks.clear();
            api.change = None;
        }
        Some(api)
    }

    fn for_owner(&self, whole: &Diagnosis) -> Diagnosis {
        let known = &whole.details;
        let mut shown = Diagnosis {
            verdict: self.verdict(&whole.verdict),
            confidence: whole.confidence,
            ranking: whole.ranking.clone(),
            documents: whole.documents.clone(),
            latency_ms: whole.latency_ms,
            cost_usd: whole.cost_usd,
            ..self.own_facts()
        };
        let reads_changes = self.reads_changes();
        let details = &mut shown.details;
        details.decided.clone_from(&known.decided);
        details.awaits_model = known.awaits_model;
        details.failed_repairs.clone_from(&known.failed_repairs);
        details.requested_entry.clone_from(&known.requested_entry);
        details.assessment = known
            .assessment
            .as_deref()
            .map(|assessment| Box::new(self.assessment(assessment)));
        details.others = Some(Box::new(OtherTeams {
            fault: None,
            harmed: self.harmed_workloads(),
        }));
        let place = whole.place().unwrap_or(&self.whole.incident.service);
        if self.reads(place) {
            details.next_command.clone_from(&known.next_command);
        }
        // It has the figures of that workload, or of a call to it or from it.
        if self.shows_names && self.reader.reads(place) {
            details.first_failure.clone_from(&known.first_failure);
        }
        if matches!(shown.verdict, Verdict::Abstained { .. }) {
            return shown;
        }
        // The rest describes the cause and its repair, which are the reader's.
        let blamed = known.blamed_change.clone();
        shown.details = Details {
            clause: known.clause.clone().filter(|_| reads_changes),
            hang: known.hang,
            reached_limit_bytes: known.reached_limit_bytes,
            load_factor: known.load_factor,
            release: known.release.clone(),
            seconds_after_release: known.seconds_after_release,
            previous_revision: known.previous_revision,
            blamed_change: blamed.and_then(|blamed| self.blamed_change(&blamed)),
            obstacle: known.obstacle.clone().map(|obstacle| match obstacle {
                Obstacle::Other(_) if !reads_changes => Obstacle::Other(WITHHELD.to_owned()),
                obstacle => obstacle,
            }),
            stops_all_pods: known.stops_all_pods,
            was_carried_out: known.was_carried_out,
            needs_approval: known.needs_approval,
            approval_reasons: self.reasons(&known.approval_reasons),
            needed_command: known.needed_command.clone(),
            warnings: known.warnings.clone(),
            blocker: known.blocker.clone(),
            playbook: known.playbook.clone(),
            ..shown.details
        };
        if !self.reads_repair() {
            shown.details.needed_command = None;
            shown.details.warnings.clear();
            shown.details.playbook = None;
        }
        shown
    }

    /// The diagnosis can be older than the suspects, so a change counts only while it is one.
    fn blamed_change(&self, blamed: &BlamedChange) -> Option<Box<BlamedChange>> {
        let mut suspects = self.whole.suspects.iter();
        let shown = self.suspect(suspects.find(|suspect| blamed.is_of(suspect))?)?;
        Some(Box::new(BlamedChange::new(&shown, blamed.what.clone())))
    }

    fn reasons(&self, reasons: &[String]) -> Vec<String> {
        if reasons.is_empty() || self.reads_changes() {
            return reasons.to_vec();
        }
        vec![WITHHELD.to_owned()]
    }

    /// A reason to wait has figures of the incident's workload, or of the one whose repair waits.
    fn reads_wait(&self) -> bool {
        let decided = self.whole.details().decided.iter();
        let waiting = decided.filter(|rule| rule.question == Question::Wait);
        let workloads = waiting.map(|rule| &rule.workload);
        self.shows_names
            && self
                .reader
                .reads_all(workloads.chain([&self.whole.incident.service]))
    }

    fn verdict(&self, whole: &Verdict) -> Verdict {
        let mut shown = whole.clone();
        match &mut shown {
            Verdict::Cause { service, .. } if !self.reads(service) => return LEFT_TO_PERSON,
            Verdict::Cause { action, .. } => {
                action.take_if(|action| !self.reads(&action.service));
            }
            Verdict::Offer { action, .. } if !self.reads(&action.service) => return LEFT_TO_PERSON,
            Verdict::Offer { reasons, .. } if !self.reads_changes() => {
                for text in reasons.iter_mut().filter_map(ApprovalReason::text_mut) {
                    WITHHELD.clone_into(text);
                }
            }
            Verdict::Abstained {
                why: Abstention::SelfHealing { .. },
            } if self.reads_wait() => {}
            Verdict::Abstained {
                why:
                    Abstention::Contradicted { why }
                    | Abstention::SelfHealing { why }
                    | Abstention::TooEarly { why },
            } if !self.reads_reasoning() => WITHHELD.clone_into(why),
            Verdict::Offer { .. } | Verdict::Abstained { .. } => {}
        }
        shown
    }

    /// What an error means comes from a runbook, so the owner reads it without reading the error.
    fn assessment(&self, whole: &Assessment) -> Assessment {
        let mut shown = whole.clone();
        if !self.reads(&shown.place) {
            shown.place = self.own.clone();
        }
        shown.error.take_if(|(witness, _)| !self.reads(witness));
        shown
            .log_patterns
            .retain(|(witness, _)| self.reads(witness));
        for (_, workloads) in &mut shown.observed {
            workloads.retain(|workload| self.reads(workload));
        }
        shown
            .observed
            .retain(|(_, workloads)| !workloads.is_empty());
        let observed = shown.observed.iter();
        shown.observations = observed.map(|(text, _)| text.clone()).collect();
        shown.unchecked = self.reasons(&whole.unchecked);
        if !(self.reads_changes() && self.reads_repair()) {
            shown.why = None;
        }
        if !self.reads_repair() {
            shown.costs.clear();
            shown.unchecked.clear();
        }
        if !(self.reads_changes() && self.reader.reads_all(self.whole.details().vetoed())) {
            shown.rejected.clear();
        }
        shown
    }

    /// If several teams are at fault, each learns only of its own callers.
    fn harmed_workloads(&self) -> Vec<ServiceId> {
        let (incident, at_fault) = (&self.whole.incident, self.whole.at_fault());
        let is_only_owner = at_fault.iter().all(|workload| self.reader.reads(workload));
        let calls_reader = |workload: &ServiceId| {
            let mut calls = incident.subgraph.iter();
            calls.any(|(caller, callee)| caller == workload && self.reads(callee))
        };
        let mut harmed: Vec<_> = self.whole.paged_workloads();
        harmed.retain(|workload| {
            self.shows_names
                && !self.reads(workload)
                && !at_fault.contains(workload)
                && (is_only_owner || calls_reader(workload))
        });
        harmed.sort();
        harmed.dedup();
        harmed
    }

    fn for_owner_of_change(&self, suspects: &[Suspect]) -> Diagnosis {
        let mut shown = self.own_facts();
        let own = suspects.iter().find(|suspect| suspect.workload == self.own);
        if let Some(suspect) = own.or(suspects.first()) {
            let what = suspect.sentence(self.whole.incident.onset);
            shown.details.blamed_change = Some(Box::new(BlamedChange::new(suspect, what)));
        }
        shown.verdict = Verdict::Cause {
            cause: BAD_CHANGE,
            service: self.own.clone(),
            action: None,
        };
        shown.confidence = self.whole.diagnosis.as_ref().map_or(0.0, |d| d.confidence);
        // A broken workload gets a repair of its own, which this diagnosis does not tell.
        let is_broken = !shown.details.same_change.is_empty();
        shown.details.obstacle = Some(if is_broken {
            Obstacle::NoRemedy
        } else {
            Obstacle::NeedsCommand
        });
        shown.details.others = Some(Box::new(OtherTeams {
            fault: None,
            harmed: self.harmed_workloads(),
        }));
        shown
    }

    fn for_sufferer(&self) -> Diagnosis {
        let mut shown = self.own_facts();
        if let Some(whole) = &self.whole.details().assessment {
            let mut own = Assessment {
                place: self.own.clone(),
                log_patterns: whole.log_patterns.clone(),
                ..Assessment::default()
            };
            own.log_patterns.retain(|(witness, _)| self.reads(witness));
            if let Some(error) = whole.error.clone().filter(|(by, _)| self.reads(by)) {
                own.error = Some(error);
                own.meaning.clone_from(&whole.meaning);
            }
            shown.details.assessment = Some(Box::new(own));
        }
        shown.details.others = Some(Box::new(OtherTeams {
            fault: Some(self.foreign_fault()),
            harmed: Vec::new(),
        }));
        shown
    }

    fn foreign_fault(&self) -> ForeignFault {
        let (incident, details) = (&self.whole.incident, self.whole.details());
        let workload = self.whole.at_fault().swap_remove(0);
        let is_over = incident.status == IncidentStatus::Resolved;
        let parts = incident
            .shared_fault()
            .and_then(|anomaly| anomaly.fault.as_deref());
        let shared = match parts {
            Some(fault) if is_over => Some(fault.past.clone()),
            Some(fault) => Some(fault.present.clone()),
            None if workload == incident.service && is_shared_infrastructure(&workload) => {
                details.api.as_ref().map(|api| api.summary.clone())
            }
            None => None,
        };
        let is_down = |anomaly: &Anomaly| anomaly.service == workload && anomaly.is_down();
        ForeignFault {
            is_down: incident.anomalies.iter().any(is_down),
            shared,
            repair: match &details.decision {
                Some(CaseDecision::Answered(state) | CaseDecision::Reached(state, _)) => {
                    Some(*state)
                }
                _ => None,
            },
            receivers: None,
            workload: Some(workload).filter(|at| self.shows_names || !at.has_team()),
        }
    }
}

/// A Gateway is as much a part of each team's way in as a node is of its pods.
fn is_shared_infrastructure(workload: &ServiceId) -> bool {
    !workload.has_team() || workload.kind() == Some("Gateway")
}
