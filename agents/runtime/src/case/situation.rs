//! Describes a case to the table that decides about pages: what is at stake, and what the agent is
//! doing about it.

use super::waits::{Clock, effort};
use super::{CaseStage, IncidentCase};
use crate::suspects::MISCONFIGURED;
use picket_core::alert::Level;
use picket_core::anomaly::{Anomaly, DetectorKind, SHARED_FAULT, Symptom};
use picket_core::cluster_problem::is_about_unreached_pods;
use picket_core::diagnosis::{Diagnosis, Verdict};
use picket_core::harm::{Degree, PAGE_WAIT_MAX_MS, Urgency};
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::pages::{Effort, Sign, Situation, Stake, Trouble};
use picket_core::time::Timestamp;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Even an overdue page waits at most this long for the reports that confirm its harm.
const CONFIRMATION_MS_MAX: i64 = 2 * 60_000;
/// A fault that came with measured harm has ended if it was not seen for this long, nor in the last
/// report.
const FAULT_ENDS_AFTER_MS: i64 = 20_000;
/// With fewer failed requests, an outage counts like other harm. Few users suffer, and it may be a blip.
const OUTAGE_FAILURES_MIN: f64 = 30.0;

impl IncidentCase {
    /// `search_ms` is how long the agent looks for a cause, and `interval_ms` the usual time between
    /// two reports of a service. Also returns the name of the rule that chose the effort.
    pub(crate) fn situation(
        &self,
        now: Timestamp,
        search_ms: i64,
        interval_ms: i64,
    ) -> (Situation, &'static str) {
        let (mut stake, mut since) = self.stake(now, interval_ms);
        let clock = Clock {
            now,
            search_ms,
            interval_ms,
        };
        let (mut effort, mut rule) = effort(self, clock);
        // More evidence would not bring a remedy for a cause that has none.
        let has_no_remedy =
            matches!(effort, Effort::Searching { .. }) && self.is_beyond_remedy(now);
        if stake == Stake::Outage && has_no_remedy {
            effort = Effort::Exhausted;
        }
        if let Effort::Searching { until } = effort
            && let Some(confirmed_at) = self.harm_confirmed_at(interval_ms)
            && now < until.min(confirmed_at)
        {
            let until = until.min(confirmed_at);
            effort = Effort::FirstLook { until };
            rule = "harm_may_be_a_spike";
        }
        if self.incident.has_intrusion() {
            // A quarantine is only first aid. Someone must rotate the credentials and find the way in.
            stake = stake.max(Stake::Fault);
            if !matches!(effort, Effort::FirstLook { .. } | Effort::Asking) {
                effort = Effort::Exhausted;
            }
        } else if let Some(until) = self.flapping_ends_at(stake).filter(|until| now < *until)
            && !matches!(
                effort,
                Effort::Asking | Effort::AwaitingApproval | Effort::Repairing
            )
        {
            effort = Effort::Searching { until };
            rule = "fault_has_just_returned";
        }
        // The playbook's owner must hear of it, whatever has become of the fault.
        if self.playbooks.matches.suspension.is_some() {
            (stake, effort) = (stake.max(Stake::Fault), Effort::Asking);
        }
        if effort == Effort::Repairing {
            // An admin has agreed to how long the trigger of such a playbook lasts.
            let playbook = self.playbooks.matches.next.as_ref();
            if let Some(playbook) = playbook.filter(|next| next.is_unattended) {
                (stake, since) = (stake.min(Stake::Harm), since.max(playbook.due_at));
            }
            // Lesser harm is noticed late.
            if stake < Stake::Outage {
                since = since.max(self.incident.opened_at);
            }
            since = since.max(self.paging.repair_since.unwrap_or(since));
        }
        let situation = Situation {
            stake,
            since,
            predates_installation: false,
            effort,
            same_fault: None,
        };
        (situation, rule)
    }

    /// Describes the case to its team's page settings.
    pub(crate) fn trouble(&self, stake: Stake) -> Trouble {
        let incident = &self.incident;
        let is_own = |workload: &ServiceId| workload.namespace == incident.service.namespace;
        let is_fault = |a: &Anomaly| !is_context(a) && !is_hint(a) && !a.is_harmless();
        let signs_of = |counts: &dyn Fn(&Anomaly) -> bool| {
            let anomalies = incident.anomalies.iter();
            let counted = anomalies.filter(|a| is_own(&a.service) && counts(a));
            Some(BTreeSet::from_iter(counted.map(Sign::of))).filter(|signs| !signs.is_empty())
        };
        let signs = signs_of(&is_fault)
            .or_else(|| signs_of(&|a| !is_context(a)))
            .or_else(|| signs_of(&|_| true));
        let faults = incident.anomalies.iter().filter(|a| is_fault(a));
        let place = self.diagnosis.as_ref().and_then(Diagnosis::place);
        let stake = incident.outage().map_or(stake, |_| Stake::Outage);
        let trouble = Trouble {
            is_shared: !faults.map(|a| &a.service).chain(place).all(is_own),
            teams: incident.teams(self.diagnosis.as_ref(), &self.suspicion.suspects),
            has_asked: self.has_action_gone_wrong(),
            ..Trouble::new(stake, signs.unwrap_or_default(), incident.opened_at)
        };
        trouble.following(self.paging.trouble.as_ref())
    }

    /// Gives a repair that begins after a page its own time, however long the fault has lasted.
    pub(crate) fn note_repair(&mut self, now: Timestamp) {
        let since = self.paging.repair_since;
        let start = if self.paged { now } else { Timestamp(0) };
        self.paging.repair_since = self.is_repair_running().then(|| since.unwrap_or(start));
    }

    /// Returns when further reports will have shown that the harm lasts. Rare reports can use up a
    /// deadline with the first one, and most spikes are over by the next.
    fn harm_confirmed_at(&self, interval_ms: i64) -> Option<Timestamp> {
        let reports = |a: &Anomaly| match a.ongoing_harm() {
            Some(harm) if harm.bad < OUTAGE_FAILURES_MIN => Some(2),
            _ if a.is_down() => Some(0),
            harm => harm.map(|_| 1),
        };
        let reports = self.incident.anomalies.iter().filter_map(reports).min()?;
        let wait_ms = (reports * interval_ms).min(CONFIRMATION_MS_MAX);
        Some(self.incident.opened_at.plus_ms(wait_ms))
    }

    fn is_beyond_remedy(&self, now: Timestamp) -> bool {
        let verdict = self.diagnosis.as_ref().map(|diagnosis| &diagnosis.verdict);
        matches!(verdict, Some(Verdict::Cause { action: None, .. })) && !self.awaits_recovery(now)
    }

    /// The wait for a model counts as part of the repair, so that it moves no page's deadline.
    pub(super) fn is_repair_running(&self) -> bool {
        use EntryState as S;
        let is_admitted = matches!(
            self.entry_state,
            Some(S::Approved | S::Permitted | S::Claimed | S::Observing)
        );
        match self.stage {
            CaseStage::Waiting => is_admitted || self.model_waits.is_waiting,
            CaseStage::Diagnose => self.model_waits.is_waiting,
            CaseStage::Helped | CaseStage::Done => false,
        }
    }

    /// Returns the gravest stake, and since when it holds.
    fn stake(&self, now: Timestamp, interval_ms: i64) -> (Stake, Timestamp) {
        let anomalies = &self.incident.anomalies;
        if self.stage == CaseStage::Helped && !self.have_symptoms_returned(interval_ms) {
            return (Stake::NoHarm, now);
        }
        // Like failed requests, and unlike a crash, lost ones count only while they go on.
        let has_ended = |a: &Anomaly| {
            is_about_unreached_pods(a) && (self.is_left_to_observer(a) || !lasts(a, now))
        };
        let has_fault = if self.is_measured() {
            self.other_faults(now, interval_ms)
                .any(|a| !is_hint(a) && !has_ended(a))
        } else {
            anomalies.is_empty() || !anomalies.iter().all(|a| is_context(a) || has_ended(a))
        };
        let onsets = self.other_faults(now, interval_ms).map(|a| a.onset);
        let began_at = onsets.min().max(self.flapped_at).unwrap_or_default();
        let fault = (has_fault && !self.has_only_informational_symptoms())
            .then_some((Stake::Fault, began_at.max(self.incident.opened_at)));
        let harm = anomalies.iter().filter_map(|a| self.stake_of(a, now));
        let gravest = harm
            .chain(fault)
            .max_by_key(|&(stake, since)| (stake, Reverse(since)));
        let calm =
            if self.is_measured() || self.incident.is_mild() || anomalies.iter().any(has_ended) {
                Stake::NoHarm
            } else {
                Stake::Information
            };
        gravest.unwrap_or((calm, now))
    }

    fn stake_of(&self, anomaly: &Anomaly, now: Timestamp) -> Option<(Stake, Timestamp)> {
        let Some(harm) = anomaly.ongoing_harm() else {
            let counts = lasts(anomaly, now) && !self.is_left_to_observer(anomaly);
            return (anomaly.is_down() && counts).then_some((Stake::Outage, anomaly.onset));
        };
        let is_widespread = harm.bad >= OUTAGE_FAILURES_MIN;
        // Harm that comes and goes has paged before, and pages again only if it stays.
        let has_just_returned = |at: Timestamp| now.since_ms(at) < PAGE_WAIT_MAX_MS;
        Some(if anomaly.is_down() && is_widespread {
            (Stake::Outage, anomaly.onset)
        } else if harm.urgency < Urgency::Page || self.flapped_at.is_some_and(has_just_returned) {
            let opened_at = self.flapped_at.unwrap_or(self.incident.opened_at);
            (Stake::SlightHarm, opened_at.max(anomaly.onset))
        } else if Degree::of(harm.share()) == Degree::Outage && is_widespread {
            (Stake::Outage, anomaly.onset)
        } else {
            (Stake::Harm, anomaly.onset)
        })
    }

    /// Returns true if the harm behind one of the anomalies was measured.
    pub(crate) fn is_measured(&self) -> bool {
        self.incident.anomalies.iter().any(|a| a.harm.is_some())
    }

    pub(super) fn has_only_measured_harm(&self) -> bool {
        let mut anomalies = self.incident.anomalies.iter();
        anomalies
            .all(|a| a.harm.is_some() || is_about_unreached_pods(a) || is_context(a) || is_hint(a))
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
}

/// An incident keeps its anomalies after they have ended.
fn lasts(anomaly: &Anomaly, now: Timestamp) -> bool {
    now.since_ms(anomaly.last_seen) <= FAULT_ENDS_AFTER_MS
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
