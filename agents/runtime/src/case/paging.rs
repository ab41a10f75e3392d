//! Decides when an incident needs a person, and what the page says.

use super::{CaseStage, IncidentCase, Wait};
use crate::suspects::MISCONFIGURED;
use picket_core::action::Digest;
use picket_core::alert::Level;
use picket_core::anomaly::{Anomaly, DetectorKind, SHARED_FAULT, Symptom};
use picket_core::diagnosis::Diagnosis;
use picket_core::harm::{Degree, PAGE_WAIT_MAX_MS, Urgency};
use picket_core::ledger::EntryState;
use picket_core::pages::{PageContext, ProblemPage};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_core::words::PageLines;
use std::collections::BTreeSet;

/// The agent waits for evidence during at most this many reports, and at most `EVIDENCE_WAIT_MAX_MS`.
/// That is longer than a release or a load peak is given to settle.
const EVIDENCE_WAIT_REPORTS: i64 = 60;
const EVIDENCE_WAIT_MAX_MS: i64 = 10 * 60_000;
/// The agent waits at most this long for a limit to pass, such as another client's rollout.
const LIMIT_WAIT_MAX_MS: i64 = 2 * 60_000;
/// Even an overdue page waits this long for a diagnosis, which may start a repair.
const DIAGNOSIS_WAIT_MS: i64 = 20_000;
/// A fault that came with measured harm has ended if it was not seen for this long, nor in the last
/// report.
const FAULT_ENDS_AFTER_MS: i64 = 20_000;
/// Most remedies wait a minute to be sure. After this time, an outage pages without one.
const OUTAGE_WAIT_MS: i64 = 70_000;
/// With fewer failed requests, it waits like other harm. Few users suffer, and it may be a blip.
const OUTAGE_FAILURES_MIN: f64 = 30.0;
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
    /// The open offers of the other incidents that blame the same change.
    pub other_offers: Vec<String>,
}

impl IncidentCase {
    /// Returns whether an operator has something to do: the agent asks for a decision, has no
    /// remedy left, or has made no progress for too long. `interval_ms` is the usual time between
    /// two reports of a service.
    pub(crate) fn needs_operator(
        &self,
        now: Timestamp,
        page_after_ms: i64,
        interval_ms: i64,
    ) -> bool {
        if self.playbooks.matches.suspension.is_some() {
            return self.is_open();
        }
        if self.is_left_to_playbook(now) {
            return false;
        }
        let stuck_ms = now.since_ms(self.since.max(self.waited_at));
        let stuck = match (self.stage, self.wait) {
            _ if self.repetition().is_some() => true,
            (CaseStage::Done, _) => true,
            (CaseStage::Helped, _) => false,
            (CaseStage::Waiting, _) => self.is_offer_open() || self.has_outgrown_request(),
            (CaseStage::Diagnose, _) if self.awaits_resolution(now) => false,
            (CaseStage::Diagnose, _) if self.in_cooldown => true,
            (CaseStage::Diagnose, Some(Wait::Evidence)) => {
                let most_ms = (EVIDENCE_WAIT_REPORTS * interval_ms).min(EVIDENCE_WAIT_MAX_MS);
                now.since_ms(self.since) >= most_ms.max(2 * page_after_ms)
            }
            (CaseStage::Diagnose, Some(Wait::Limit)) => stuck_ms >= LIMIT_WAIT_MAX_MS,
            // Spans show harm at once, but the metrics that explain it need a complete report.
            (CaseStage::Diagnose, None) if self.may_be_explained_by_metrics() => {
                let is_outage = |a: &Anomaly| {
                    a.symptom == Symptom::ErrorRateHigh
                        && a.harm.is_some()
                        && Degree::of(a.value) == Degree::Outage
                };
                let half_reports = if self.incident.anomalies.iter().any(is_outage) {
                    3
                } else {
                    5
                };
                stuck_ms
                    >= page_after_ms.max((interval_ms * half_reports / 2).min(EVIDENCE_WAIT_MAX_MS))
            }
            (CaseStage::Diagnose, None) => stuck_ms >= page_after_ms,
        };
        let anomalies = &self.incident.anomalies;
        let has_fault = match self.is_measured() {
            true => self.other_faults(now, interval_ms).any(|a| !is_hint(a)),
            false => anomalies.is_empty() || !anomalies.iter().all(is_context),
        };
        self.is_open()
            && ((stuck && has_fault && !self.has_only_informational_symptoms())
                || self.does_harm_page(stuck, now)
                || self.does_outage_page(now))
    }

    /// Returns true if the harm behind one of the anomalies was measured.
    pub(crate) fn is_measured(&self) -> bool {
        self.incident.anomalies.iter().any(|a| a.harm.is_some())
    }

    /// Returns true if the newest reports show nothing left to repair.
    pub(crate) fn has_harm_ended(&self, now: Timestamp, interval_ms: i64) -> bool {
        self.is_measured()
            && self
                .incident
                .anomalies
                .iter()
                .all(|a| a.ongoing_harm().is_none())
            && self.other_faults(now, interval_ms).next().is_none()
    }

    fn does_harm_page(&self, is_stuck: bool, now: Timestamp) -> bool {
        let is_overdue = |since: Timestamp| now.since_ms(since) >= PAGE_WAIT_MAX_MS;
        let pages = |a: &Anomaly| match a.ongoing_harm().map(|harm| harm.urgency) {
            Some(Urgency::Page) => is_stuck || (is_overdue(a.onset) && !self.is_repair_near(now)),
            Some(_) => is_stuck && self.is_offer_open(),
            None => false,
        };
        self.flapped_at.is_none_or(is_overdue) && self.incident.anomalies.iter().any(pages)
    }

    /// An outage waits only for a repair that needs no person.
    fn does_outage_page(&self, now: Timestamp) -> bool {
        // An incident keeps its anomalies after they have ended.
        let lasts =
            |a: &Anomaly| a.harm.is_some() || now.since_ms(a.last_seen) <= FAULT_ENDS_AFTER_MS;
        let mut down = self
            .incident
            .anomalies
            .iter()
            .filter(|a| a.is_down() && lasts(a))
            .filter(|a| {
                a.harm
                    .as_ref()
                    .is_none_or(|harm| harm.bad >= OUTAGE_FAILURES_MIN)
            });
        let has_decided = self.stage == CaseStage::Diagnose && self.diagnosis.is_some();
        has_decided && down.any(|a| now.since_ms(a.onset) >= OUTAGE_WAIT_MS)
    }

    /// Returns true while a repair is under way, or a diagnosis is about to decide on one.
    fn is_repair_near(&self, now: Timestamp) -> bool {
        use EntryState as S;
        let is_recent = |at: Timestamp| (0..DIAGNOSIS_WAIT_MS).contains(&now.since_ms(at));
        match self.stage {
            CaseStage::Diagnose => is_recent(self.since) || is_recent(self.next_at),
            CaseStage::Waiting => {
                matches!(
                    self.entry_state,
                    Some(S::Permitted | S::Claimed | S::Observing)
                )
            }
            // Harm in a report after the grade ends this stage.
            CaseStage::Helped => true,
            CaseStage::Done => false,
        }
    }

    /// Returns the faults that count whatever the measure of harm says, such as crashes and alerts.
    fn other_faults(&self, now: Timestamp, interval_ms: i64) -> impl Iterator<Item = &Anomaly> {
        let all = self.incident.anomalies.iter();
        let has_harmed = all.clone().any(|a| a.confirmed_harm().is_some());
        // An incident keeps its anomalies after they have ended.
        let lasts = move |a: &&Anomaly| match a.symptom {
            _ if !has_harmed => true,
            _ if matches!(a.detector, DetectorKind::Alert | DetectorKind::Forecast) => true,
            Symptom::OomKilled | Symptom::CrashLoop => true,
            Symptom::ConnectionsSaturated => false,
            _ => now.since_ms(a.last_seen) <= FAULT_ENDS_AFTER_MS.max(interval_ms),
        };
        all.filter(|a| a.harm.is_none() && a.symptom != SHARED_FAULT && !is_context(a))
            .filter(lasts)
    }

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
            && (self.is_offer_open() || (is_alarming && self.stage == CaseStage::Done))
    }

    pub(crate) fn has_action_gone_wrong(&self) -> bool {
        use EntryState as S;
        matches!(
            self.entry_state,
            Some(S::Inconclusive | S::Indeterminate | S::UndoFailed | S::RolledBack | S::Failed)
        )
    }

    fn may_be_explained_by_metrics(&self) -> bool {
        let is_plain = |a: &Anomaly| {
            a.alert_level().is_some()
                || matches!(a.symptom, Symptom::CrashLoop | Symptom::ReplicasUnavailable)
        };
        // The page should name a shared cause, and the load of a node takes two reports to show.
        self.incident.shared_fault().is_some()
            || ((!self.names_cause() || self.update.is_some())
                && !self.incident.anomalies.iter().any(is_plain))
    }

    /// Returns whether the symptoms are only hints without a known fault, or a delay that users
    /// would not notice. They do not justify a page.
    fn has_only_informational_symptoms(&self) -> bool {
        let is_warning = |a: &Anomaly| {
            !is_hint(a)
                && (a.alert_level().is_some()
                    || a.detector == DetectorKind::Forecast
                    || matches!(
                        a.symptom,
                        Symptom::FailedScheduling | Symptom::NodeUnavailable
                    ))
        };
        let anomalies = &self.incident.anomalies;
        (anomalies.iter().all(is_hint) && !anomalies.is_empty())
            || (self.incident.is_mild() && !anomalies.iter().any(is_warning))
    }

    /// Returns what is broken and what Picket has done about it, and the next step.
    fn lines(&self, now: Timestamp) -> (PageLines, Option<String>) {
        let mut record = self.record();
        // The facts that rest on these go with them.
        record.incident.anomalies.retain(|a| !a.is_harmless_now());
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
        lines.also.clone_from(&self.paging.other_offers);
        (lines, next)
    }

    /// A workload that fails because of another has the same cause as that one's own incident.
    fn keys_of_cause(&self) -> BTreeSet<String> {
        let diagnosis = self.update.as_ref().or(self.diagnosis.as_ref());
        let place = diagnosis
            .and_then(Diagnosis::place)
            .unwrap_or(&self.incident.service);
        let of_place = Digest::of(format!("{} {place}", self.incident.agent).as_bytes()).0;
        self.suspicion
            .changes
            .iter()
            .cloned()
            .chain([of_place])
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
                is_offer: self.is_offer_open(),
                has_suspension: self.playbooks.matches.suspension.is_some(),
                lines: Some(Box::new(lines)),
                causes: self.keys_of_cause(),
                ..PageContext::default()
            },
        };
        page.following(self.open_page())
    }
}

fn is_hint(a: &Anomaly) -> bool {
    match a.alert_level() {
        Some(level) => level == Level::Info,
        // The kubelet has already handled a single restart.
        None if a.symptom == Symptom::Restarts => a.value <= 1.0,
        None => a.symptom == Symptom::MetricUnusual || a.symptom == MISCONFIGURED,
    }
}

/// Returns true for a deviation that may explain harm, but is none.
pub(crate) fn is_context(a: &Anomaly) -> bool {
    use Symptom as S;
    match a.symptom {
        _ if a.alert_level().is_some() => false,
        S::MemoryHigh => a.detector != DetectorKind::Forecast,
        S::TrafficHigh
        | S::TrafficLow
        | S::CpuHigh
        | S::CpuLow
        | S::JointlyUnusual
        | S::MetricUnusual
        | S::ErrorLogsHigh => true,
        _ => false,
    }
}
