//! A case as one of several that a change has caused. Each is diagnosed on its own, and
//! one record and one page stand for them all.

use super::{CaseStage, IncidentCase};
use picket_core::change::Suspect;
use picket_core::ids::{EntryId, IncidentId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::pages::ProblemPage;
use std::collections::BTreeSet;

impl IncidentCase {
    /// Returns the id of the incident that people see.
    pub(crate) fn shown_id(&self) -> &IncidentId {
        self.united_in.as_ref().unwrap_or(&self.incident.id)
    }

    fn blamed(&self) -> Option<&Suspect> {
        self.suspicion.suspects.first()
    }

    /// Returns the keys of the change that has caused the incident. One that only hit it later does
    /// not count, or the old page would stand for a new outage.
    pub(crate) fn keys_of_change(&self) -> Option<&BTreeSet<String>> {
        let (keys, trouble) = (&self.suspicion.changes, self.paging.trouble.as_ref());
        let is_later = self.blamed()?.is_later_than(&self.incident, trouble);
        (!keys.is_empty() && !is_later).then_some(keys)
    }

    /// Returns false for the incident of a mere caller.
    pub(crate) fn is_changed_itself(&self) -> bool {
        self.blamed()
            .is_some_and(|blamed| blamed.workload == self.incident.service)
    }

    /// A caller of several applications, such as a proxy, may suffer from several faults.
    pub(crate) fn may_unite(&self) -> bool {
        let Some(blamed) = self.blamed() else {
            return false;
        };
        let mut callees = self.incident.anomalies.iter().flat_map(|a| &a.peer);
        let namespace = &blamed.workload.namespace;
        self.is_open()
            && !self.is_about_security()
            && (self.is_changed_itself()
                || callees
                    .all(|callee| callee.namespace.is_empty() || callee.namespace == *namespace))
    }

    pub(crate) fn open_offer(&self) -> Option<EntryId> {
        let waits = self.entry_state == Some(EntryState::AwaitingApproval);
        self.entry.clone().filter(|_| waits && self.is_open())
    }

    /// Returns its page while that asks for a person.
    pub(crate) fn due_page(&self) -> Option<&ProblemPage> {
        self.open_page()
            .filter(|page| self.is_open() && !page.context.is_handled)
    }

    /// The record of a change shows the diagnosis of the case with the greatest claim.
    pub(crate) fn claim_to_speak(&self) -> impl Ord + use<> {
        let is_first = self.united_in.is_none();
        let has_gone_wrong = self.has_action_gone_wrong() && self.due_page().is_some();
        let is_busy = self.has_action_in_flight();
        let remedy = self.diagnosis.as_ref().and_then(|it| it.verdict.remedy());
        let urgency = (
            self.is_open(),
            self.incident.merged_into.is_none(),
            // Each action that goes wrong has a page.
            has_gone_wrong.then_some(self.paging.action_since),
            self.stage != CaseStage::Helped,
            self.diagnosis.is_some(),
            // A case can share a plan before its own diagnosis names one.
            self.restore_entry().is_none() || remedy.is_some(),
            // The model judges the repair that the record shows.
            self.awaits_model(),
        );
        let insight = (
            self.incident.shared_fault().is_some(),
            is_busy,
            // The first case has no other record from which a new process could learn its entry.
            is_busy && is_first,
            self.is_changed_itself(),
            self.severity(),
            is_first,
        );
        (urgency, insight)
    }

    /// Returns the record under its own id, which points to that of the change.
    pub(crate) fn own_record(&self) -> IncidentRecord {
        let mut record = self.record();
        if let Some(into) = &self.united_in {
            record.incident.status = IncidentStatus::Resolved;
            record.incident.merged_into.get_or_insert(into.clone());
            record.needs_person_since = None;
            record.quiet = None;
            record.has_recovered = false;
        }
        record
    }
}
