//! Writes the record of a case that goes on the bus.

use super::IncidentCase;
use crate::restores::is_restore;
use picket_core::action::Action;
use picket_core::case_decision::CaseDecision;
use picket_core::decided::{Decided, Question};
use picket_core::details::PlaybookNotes;
use picket_core::diagnosis::Diagnosis;
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::incident::Incident;
use picket_core::incident_record::IncidentRecord;

impl IncidentCase {
    /// Returns the diagnosis as shown to operators, with similar earlier incidents added as
    /// evidence of weight 0.
    pub(super) fn published_diagnosis(&self) -> Option<Diagnosis> {
        let mut diagnosis = self.diagnosis.clone()?;
        let history = self.seen_before.clone().map(|text| Evidence {
            id: "history".to_owned(),
            source: EvidenceSource::Knowledge,
            text,
            weight: 0.0,
            at: diagnosis.at,
            about: Some(self.incident.service.clone()),
        });
        diagnosis.evidence.extend(history);
        let remedy = diagnosis.verdict.remedy().map(|(_, action)| action);
        let is_done = |(own, done): (&Action, &Action)| {
            own.remediation == done.remediation && (own.service == done.service || is_restore(own))
        };
        diagnosis.details.was_carried_out |=
            remedy.zip(self.carried_out.as_ref()).is_some_and(is_done);
        diagnosis.details.awaits_model = self.awaits_model();
        diagnosis.details.failed_repairs = self.useless.iter().map(Action::kind).collect();
        diagnosis.details.blocker = self.blocker().filter(|_| self.request_decision().is_none());
        diagnosis.details.requested_entry = self.request.as_ref().map(|one| one.entry.clone());
        diagnosis.details.ended_alerts = self.playbooks.ended_alerts.clone();
        diagnosis.details.playbook_notes = self.playbook_notes();
        diagnosis.details.has_later_cut_off = self.paging.has_later_cut_off;
        diagnosis.details.down_since = self.down_since.filter(|_| self.is_open());
        let latest = self.update.as_ref().filter(|_| self.is_open());
        diagnosis.details.latest = latest.cloned().map(Box::new);
        // A diagnosis from before a restart may have stood for a whole change.
        diagnosis.details.same_change.clear();
        Some(diagnosis)
    }

    pub(super) fn playbook_notes(&self) -> PlaybookNotes {
        PlaybookNotes {
            suspension: self.playbooks.matches.suspension.clone(),
            missing_labels: self.playbooks.matches.missing_labels.clone(),
        }
    }

    pub(crate) fn record(&self) -> IncidentRecord {
        let mut incident = Incident {
            severity: self.severity(),
            ..self.incident.clone()
        };
        if let Some(rule) = self.paging.waited_for {
            let wait = Decided::new(Question::Wait, rule, &self.incident.service);
            incident.decided.push(wait);
        }
        IncidentRecord {
            incident,
            diagnosis: self.published_diagnosis(),
            decision: None,
            entry: self.entry.clone(),
            needs_person_since: self.needs_person_since.filter(|_| self.is_open()),
            quiet: self.paging.quiet.clone().filter(|_| self.is_open()),
            trouble: self.paging.trouble.clone(),
            worsened_at: self.worsened_at,
            was_there_before: false,
            has_recovered: self.has_recovered && !self.is_open(),
            pods_now: if self.is_open() {
                self.paging.pods_now.clone()
            } else {
                Vec::new()
            },
            suspects: self.suspicion.suspects.clone(),
            investigation: None,
        }
        .with_decision(self.shown_decision())
    }

    fn shown_decision(&self) -> Option<CaseDecision> {
        let special = self.repetition().or_else(|| self.request_decision());
        special.or_else(|| self.decision.clone())
    }
}
