//! Follows an incident whose cause turns out to lie in another workload.

use super::{CaseStage, IncidentCase};
use picket_core::anomaly::Anomaly;
use picket_core::ids::ServiceId;
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::ledger::EntryState;
use picket_core::ports::Readings;
use picket_core::severity::{Severity, has_impact};
use picket_core::time::Timestamp;

impl IncidentCase {
    /// Takes the incident's new state. What was tried on a victim says nothing about the cause.
    pub(crate) fn follow(&mut self, incident: Incident, now: Timestamp) {
        let has_moved = incident.service != self.incident.service;
        if !self.paged && incident.symptoms() != self.incident.symptoms() {
            self.undiagnosed_since.get_or_insert(now);
        }
        self.update_incident(incident, now);
        if has_moved && self.is_about_victim() {
            self.tried.clear();
            self.found = None;
            if self.stage == CaseStage::Done {
                (self.stage, self.next_at) = (CaseStage::Diagnose, now);
            }
        }
    }

    pub(crate) fn update_incident(&mut self, incident: Incident, now: Timestamp) {
        let before = self.severity();
        self.note_change(&incident, now);
        self.note_ended_alerts(&incident);
        let is_down = |a| Anomaly::is_down(a) && !self.is_left_to_observer(a);
        self.was_down |= incident.anomalies.iter().any(is_down);
        if !self.is_open() && incident.status == IncidentStatus::Open {
            // What has reopened the incident may be milder than what has ended.
            self.least_severity = Severity::Four;
        }
        self.least_severity = self.least_severity.max(incident.least_severity());
        self.incident = incident;
        if self.severity() > before {
            self.worsened_at = Some(now);
        }
    }

    /// Takes the severity that the observer gives to the problems of its workloads, so that both
    /// page alike. Returns true if the incident's record changes.
    pub(crate) fn follow_observer<'a>(
        &mut self,
        readings: impl Fn(&ServiceId) -> Option<&'a Readings>,
        now: Timestamp,
    ) -> bool {
        let anomalies = self.incident.anomalies.iter();
        let mut failures = anomalies
            .filter(|a| has_impact(a.symptom) && !a.is_harmless())
            .peekable();
        if failures.peek().is_none() || self.paging.has_later_cut_off {
            return self.down_since.take().is_some();
        }
        let changed = self.suspicion.suspects.first().map(|best| &best.workload);
        let workloads = failures.map(|a| &a.service).chain(changed);
        let severity = workloads
            .chain([&self.incident.service])
            .filter_map(|workload| readings(workload)?.api_severity)
            .max();
        let before = (self.severity(), self.down_since);
        self.least_severity = self.least_severity.max(severity.unwrap_or(Severity::Four));
        self.down_since = readings(&self.incident.service).and_then(|known| known.api_down_since);
        if self.severity() > before.0 {
            self.worsened_at = Some(now);
        }
        (self.severity(), self.down_since) != before
    }

    /// Returns the severity that people see. Proposals have that of `incident`, because severity 2
    /// would make each repair of an outage, and each quarantine, wait for a person.
    pub(crate) fn severity(&self) -> Severity {
        let least = if self.was_down {
            Severity::Two
        } else {
            Severity::Four
        };
        self.incident.severity.max(least).max(self.least_severity)
    }

    fn is_about_victim(&self) -> bool {
        let remedy = self.diagnosis.as_ref().and_then(|d| d.verdict.remedy());
        remedy.is_some_and(|(_, action)| action.service != self.incident.service)
    }

    /// Returns why the proposal must not run, if it has not started and is for a victim.
    pub(crate) fn reason_to_withdraw(&self) -> Option<String> {
        use EntryState as S;
        let has_not_started = self.stage == CaseStage::Waiting
            && !matches!(
                self.entry_state,
                Some(S::Claimed | S::Observing | S::Undoing)
            );
        let why = match (&self.incident.merged_into, self.incident.shared_fault()) {
            (Some(other), _) => format!("the cause lies elsewhere; see incident {other}"),
            (None, Some(fault)) if self.is_about_victim() => {
                format!("the cause lies elsewhere. {}", fault.series)
            }
            (None, _) => return None,
        };
        has_not_started.then_some(why)
    }
}
