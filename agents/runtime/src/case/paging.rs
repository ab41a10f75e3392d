//! Writes the page of an incident.

use super::{CaseStage, IncidentCase};
use crate::intrusion::is_security_event;
use picket_core::action::Digest;
use picket_core::anomaly::Anomaly;
use picket_core::cluster_problem::{ClusterProblem, Impact, is_about_unreached_pods};
use picket_core::diagnosis::Diagnosis;
use picket_core::ledger::EntryState;
use picket_core::pages::{PageContext, ProblemPage, Quiet, Trouble, cause_of_harm, is_later_fault};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_core::words::PageLines;
use std::collections::BTreeSet;

/// A page asks for a person at least this long, so that the notifier sees a brief need too.
const NEED_LASTS_MS: i64 = 10_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct PageState {
    /// The page as it is on the bus.
    pub published: Option<ProblemPage>,
    /// When the page's text was last renewed.
    pub renewed_at: Timestamp,
    /// When the incident last needed a person.
    pub needed_at: Timestamp,
    /// The severity with which the latest entry alerts.
    pub action_severity: Option<Severity>,
    /// When the latest entry entered its state.
    pub action_since: Timestamp,
    /// The workloads of the other incidents that blame the same change, each with its open offer.
    pub also_broken: Vec<String>,
    /// Why it does not page, as its record on the bus says.
    pub quiet: Option<Quiet>,
    pub trouble: Option<Trouble>,
    /// True while its record on the bus has an older `trouble`.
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

    pub(super) fn is_left_to_observer(&self, anomaly: &Anomaly) -> bool {
        self.paging.has_later_cut_off && is_about_unreached_pods(anomaly)
    }

    /// Returns what is broken and what Picket has done about it, and the next step.
    fn lines(&self, now: Timestamp) -> (PageLines, Option<String>) {
        let mut record = self.record();
        // The facts that rest on these go with them. A team can ask for a page that has no others.
        if !record
            .incident
            .anomalies
            .iter()
            .all(Anomaly::is_harmless_now)
        {
            record.incident.anomalies.retain(|a| !a.is_harmless_now());
        }
        let (mut lines, mut next) = PageLines::of(&record);
        if let Some(update) = &self.update {
            record.diagnosis = Some(update.clone());
            let (latest, latest_next) = PageLines::of(&record.with_decision(self.shown_decision()));
            lines.what = latest.what;
            lines.why = latest.why;
            next = latest_next;
        }
        if let Some(outage) = self
            .incident
            .outage()
            .filter(|a| a.service == self.incident.service || lines.what.is_empty())
            .filter(|a| !self.is_left_to_observer(a))
        {
            lines.down_min = Some((now.since_ms(outage.onset) / 60_000).max(1));
        }
        if let Some(text) = &self.playbooks.matches.suspension {
            lines.status = format!("{text}. {}", lines.status).trim_end().to_owned();
        }
        // An offer has it among its warnings.
        if let Some(text) = &self.playbooks.matches.missing_labels
            && !lines.cost.contains(text)
        {
            lines.status = format!("{} {text}.", lines.status).trim_start().to_owned();
        }
        if self.incident.has_intrusion() {
            let (status, id) = (&lines.status, &self.incident.id);
            let text = format!(
                "{status} This stays open until the pod is gone or quarantined, or you run `picket incident accept {id} --why REASON`."
            );
            text.trim_start().clone_into(&mut lines.status);
        }
        lines.also.clone_from(&self.paging.also_broken);
        (lines, next)
    }

    fn is_about_security(&self) -> bool {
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
        let of_place = Digest::of(format!("{} {place}", self.incident.agent).as_bytes()).0;
        // A broken Gateway explains lost or failed requests behind it, but no crash.
        let of_harm = self.has_only_measured_harm().then(|| cause_of_harm(place));
        self.suspicion
            .changes
            .iter()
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

    /// Returns the page with the incident's present severity and text.
    pub(crate) fn page(&self, now: Timestamp) -> ProblemPage {
        let (incident, (lines, next)) = (&self.incident, self.lines(now));
        let action_severity = self.paging.action_severity;
        let page = ProblemPage {
            workload: incident.service.clone(),
            incident: incident.id.clone(),
            severity: self.severity(),
            summary: lines.paragraph(),
            next_step: next.unwrap_or_else(|| "open the incident on the dashboard".to_owned()),
            since: incident.onset,
            over_at: None,
            sent_by_agent: true,
            has_recovered: false,
            is_about_action: self.has_action_gone_wrong(),
            context: PageContext {
                agent: Some(incident.agent),
                workloads: incident.services.clone(),
                action_severity: action_severity.filter(|_| self.is_announced_by_ledger()),
                is_masked: true,
                is_offer: self.is_offer_open(),
                has_suspension: self.playbooks.matches.suspension.is_some(),
                lines: Some(Box::new(lines)),
                causes: self.keys_of_cause(),
                worsened_at: self.worsened_at,
                cut_off_at: self.newest_intrusion_at(),
                is_security: self.is_about_security(),
                ..PageContext::default()
            },
        };
        page.following(self.open_page())
    }
}
