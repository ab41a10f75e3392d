//! Resumes a case whose fault has returned.

use super::{CaseStage, IncidentCase};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::harm::PAGE_WAIT_MAX_MS;
use picket_core::pages::Stake;
use picket_core::time::Timestamp;

/// A symptom counts as a relapse if it is seen at least this many milliseconds, and this many
/// report intervals, after the recovery. Earlier reports may still describe the time before it.
const RELAPSE_DELAY_MIN_MS: i64 = 10_000;
const RELAPSE_DELAY_MIN_REPORTS: i64 = 2;

impl IncidentCase {
    /// Schedules a new diagnosis when a resolved incident opens again. The list of remedies that
    /// were tried is kept.
    pub(crate) fn reopen(&mut self, next_at: Timestamp, now: Timestamp) {
        if self.agent_has_finished() {
            (self.stage, self.next_at) = (CaseStage::Diagnose, next_at);
        }
        self.since = now;
        self.undiagnosed_since = Some(now);
        self.flapped_at = (self.paged || self.flapped_at.is_some()).then_some(now);
        if self.paged {
            self.paged_signs = self.trouble(Stake::Fault).signs;
        }
        if let Some(trouble) = &mut self.paging.trouble {
            trouble.since = now;
        }
        self.suspicion.changes.clear();
        self.restoring.start_over();
        self.forget_deny_rules();
        self.hide_request();
        // The symptoms had gone, so these are no remains of the fault that a request repaired.
        if let Some(request) = &mut self.request {
            request.helped_at = None;
        }
        self.needs_person_since = None;
        self.paged = false;
    }

    /// Returns until when a fault that has paged, ended and returned must last to page again. An
    /// outage, a graver or different fault, and an action that went wrong do not wait.
    pub(super) fn flapping_ends_at(&self, stake: Stake) -> Option<Timestamp> {
        let flapped_at = self.flapped_at?;
        let last_page = self.paging.published.as_ref();
        let is_repetition = stake == Stake::Fault
            && self.incident.outage().is_none()
            && !self.has_action_gone_wrong()
            && last_page.is_none_or(|page| self.severity() <= page.severity)
            && self.trouble(stake).signs.is_subset(&self.paged_signs);
        is_repetition.then(|| flapped_at.plus_ms(PAGE_WAIT_MAX_MS))
    }

    pub(super) fn have_symptoms_returned(&self, interval_ms: i64) -> bool {
        let echo_ms = RELAPSE_DELAY_MIN_MS.max(RELAPSE_DELAY_MIN_REPORTS * interval_ms);
        let is_back = |a: &Anomaly, at: Timestamp| {
            a.symptom != Symptom::TrafficHigh
                && !a.is_harmless_now()
                && a.last_seen.since_ms(at) >= echo_ms
        };
        self.recovered
            .is_some_and(|(at, _)| self.incident.anomalies.iter().any(|a| is_back(a, at)))
    }

    /// Reopens the case if its symptoms return after a recovery. `interval_ms` is the usual time
    /// between two reports of a service. The action that seemed to help counts as tried, unless
    /// a further step may follow.
    pub(crate) fn reopen_if_symptoms_returned(&mut self, now: Timestamp, interval_ms: i64) {
        let Some((_, kind)) = self.recovered else {
            return;
        };
        if self.agent_has_finished() && self.have_symptoms_returned(interval_ms) {
            self.tried.extend(kind);
            let last = kind
                .and(self.diagnosis.as_ref())
                .and_then(|d| d.verdict.remedy());
            self.useless.extend(last.map(|(_, action)| action.clone()));
            (self.recovered, self.stage, self.next_at, self.since) =
                (None, CaseStage::Diagnose, now, now);
            self.undiagnosed_since = Some(now);
        }
    }
}
