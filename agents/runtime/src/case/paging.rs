//! Writes the page of an incident.

use super::{CaseStage, IncidentCase};
use crate::intrusion::is_security_event;
use picket_core::anomaly::Anomaly;
use picket_core::cluster_problem::{ClusterProblem, Impact, is_about_unreached_pods};
use picket_core::diagnosis::Diagnosis;
use picket_core::harm::WORK_UNDONE;
use picket_core::ids::ServiceId;
use picket_core::incident_record::{IncidentRecord, PodsNow};
use picket_core::ledger::EntryState;
use picket_core::pages::{
    PageContext, ProblemPage, Quiet, Trouble, cause_of_harm, cause_of_place, is_later_fault,
};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_core::words::PageLines;
use std::collections::BTreeSet;

/// A page asks for a person at least this long, so that the notifier sees a brief need too.
const NEED_LASTS_MS: i64 = 10_000;
/// The queues of one worker that stops begin to fill within this time.
const SAME_STALL_MS: i64 = 10 * 60_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct PageState {
    /// The page as it is on the bus, unless that of a change stands for it.
    pub published: Option<ProblemPage>,
    /// When the page's text was last renewed.
    pub renewed_at: Timestamp,
    /// When the incident last needed a person.
    pub needed_at: Timestamp,
    /// The severity with which the latest entry alerts.
    pub action_severity: Option<Severity>,
    /// When the latest entry entered its state.
    pub action_since: Timestamp,
    /// Why it does not page, as its record on the bus says.
    pub quiet: Option<Quiet>,
    pub trouble: Option<Trouble>,
    pub pods_now: Vec<(ServiceId, PodsNow)>,
    /// True while its record on the bus has an older `trouble` or `pods_now`.
    pub has_new_trouble: bool,
    /// The last rule that made its page wait.
    pub waited_for: Option<&'static str>,
    /// Set while a repair runs. It is the start of one that followed a page.
    pub repair_since: Option<Timestamp>,
    /// True without a coordinator. A request for approval may then have reached nobody.
    pub is_ledger_lost: bool,
    pub has_later_cut_off: bool,
}

impl IncidentCase {
    /// Returns true if the incident has become graver than the request for approval that waits.
    /// The routes chose its receivers by the lower severity, so the pager may not have it.
    pub(crate) fn has_outgrown_request(&self) -> bool {
        self.entry_state == Some(EntryState::AwaitingApproval)
            && (self.was_down || self.worsened_at > Some(self.paging.action_since))
            && self.paging.action_severity < Some(self.severity())
    }

    pub(crate) fn is_offer_open(&self) -> bool {
        self.is_offer && self.entry_state == Some(EntryState::AwaitingApproval)
    }

    /// Returns true if chat and PagerDuty already alert about the incident's ledger entry.
    fn is_announced_by_ledger(&self) -> bool {
        use EntryState as S;
        let is_alarming = matches!(
            self.entry_state,
            Some(S::Inconclusive | S::Indeterminate | S::UndoFailed)
        );
        self.repetition().is_none()
            && !self.paging.is_ledger_lost
            && (self.is_offer_open() || (is_alarming && self.stage == CaseStage::Done))
    }

    pub(crate) fn has_action_gone_wrong(&self) -> bool {
        use EntryState as S;
        matches!(
            self.entry_state,
            Some(S::Inconclusive | S::Indeterminate | S::UndoFailed | S::RolledBack | S::Failed)
        )
    }

    /// Notes a problem of its workload in the cluster's API. If that has cut the workload off later
    /// than the incident began, it is a fault of its own, and the observer's page tells it.
    pub(crate) fn note_problem(&mut self, problem: &ClusterProblem) {
        self.paging.has_later_cut_off |= problem.impact == Impact::Down
            && problem.symptom.is_none()
            && is_later_fault(problem.since, self.incident.onset);
    }

    pub(crate) fn is_left_to_observer(&self, anomaly: &Anomaly) -> bool {
        self.paging.has_later_cut_off && is_about_unreached_pods(anomaly)
    }

    pub(super) fn is_about_security(&self) -> bool {
        self.incident.anomalies.iter().any(is_security_event)
    }

    /// A workload that fails because of another has the same cause as that one's own incident.
    pub(crate) fn keys_of_cause(&self) -> BTreeSet<String> {
        if self.is_about_security() {
            return BTreeSet::new();
        }
        let diagnosis = self.update.as_ref().or(self.diagnosis.as_ref());
        let place = diagnosis
            .and_then(Diagnosis::place)
            .unwrap_or(&self.incident.service);
        let of_place = cause_of_place(self.incident.agent, place);
        // A broken Gateway explains lost or failed requests behind it, but no crash.
        let of_harm = self.has_only_measured_harm().then(|| cause_of_harm(place));
        self.keys_of_change()
            .into_iter()
            .flatten()
            .cloned()
            .chain([of_place])
            .chain(of_harm)
            .collect()
    }

    /// Returns the published page unless it is over.
    pub(crate) fn open_page(&self) -> Option<&ProblemPage> {
        let page = self.paging.published.as_ref();
        page.filter(|page| page.over_at.is_none())
    }

    pub(crate) fn has_need_lapsed(&self, now: Timestamp) -> bool {
        now.since_ms(self.paging.needed_at) >= NEED_LASTS_MS
    }

    /// Returns when the newest rule first fired. An intrusion can stay open for days, and must not
    /// hide the next one. Further pods under the same rule are no news.
    fn newest_intrusion_at(&self) -> Option<Timestamp> {
        let anomalies = &self.incident.anomalies;
        let intrusions = || anomalies.iter().filter(|anomaly| anomaly.is_intrusion());
        intrusions()
            .filter_map(|intrusion| {
                intrusions()
                    .filter(|other| other.object == intrusion.object)
                    .map(|other| other.onset)
                    .min()
            })
            .max()
    }

    /// Returns when another queue of the workload stalled, if that was long after the first. The
    /// queues of one broker or exporter are one workload, and so have one incident.
    fn later_queue_at(&self) -> Option<Timestamp> {
        let stalls = self.incident.anomalies.iter().filter(|anomaly| {
            WORK_UNDONE.contains(&anomaly.symptom)
                && anomaly.object.is_some()
                && !anomaly.is_harmless()
        });
        let first = stalls.clone().min_by_key(|stall| stall.onset)?;
        let others = stalls.filter(|stall| stall.object != first.object);
        let onsets = others.map(|stall| stall.onset);
        onsets
            .filter(|at| at.since_ms(first.onset) > SAME_STALL_MS)
            .min()
    }

    /// Returns the page with the incident's present severity and text.
    pub(crate) fn page(&self, now: Timestamp) -> ProblemPage {
        self.page_of(self.record(), now).following(self.open_page())
    }

    /// Returns the page for its own record, or for that of a change which shows its diagnosis.
    pub(crate) fn page_of(&self, mut record: IncidentRecord, now: Timestamp) -> ProblemPage {
        record.quiet = None;
        let (mut lines, next_step) = PageLines::at(&record, now);
        // A suspension pages before the first diagnosis, and only a diagnosis has details.
        if record.diagnosis.is_none() {
            lines.add_playbook_notes(&self.playbook_notes());
        }
        let action_severity = self.paging.action_severity;
        let action_severity = action_severity.filter(|_| self.is_announced_by_ledger());
        let remedy = self
            .diagnosis
            .as_ref()
            .and_then(|found| found.verdict.remedy());
        // The routes of a plan's request are those of the workload for which it was proposed.
        let action = self.restore_entry().map(|plan| plan.work.action());
        let action = action.or(remedy.map(|(_, action)| action));
        let target = action.map_or(&self.incident.service, |action| &action.service);
        let sources = record.sources();
        let incident = record.incident;
        ProblemPage {
            workload: incident.service,
            incident: incident.id,
            severity: incident.severity,
            summary: lines.paragraph(),
            next_step,
            since: incident.onset,
            over_at: None,
            sent_by_agent: true,
            has_recovered: false,
            is_about_action: self.has_action_gone_wrong(),
            context: PageContext {
                agent: Some(incident.agent),
                workloads: incident.services,
                action_severity,
                action_targets: action_severity.iter().map(|_| target.clone()).collect(),
                is_masked: true,
                is_offer: self.is_offer_open(),
                has_suspension: self.playbooks.matches.suspension.is_some(),
                lines: Some(Box::new(lines)),
                sources: Some(sources),
                causes: self.keys_of_cause(),
                worsened_at: record.worsened_at,
                cut_off_at: self.newest_intrusion_at().or_else(|| self.later_queue_at()),
                is_security: self.is_about_security(),
                ..PageContext::default()
            },
        }
    }
}
