//! Lets a case rest in a storm while nothing about it changes. It is then not diagnosed, and its
//! record and its page are not written again. Whether it pages is still decided in every step.

use super::{CaseStage, IncidentCase};
use picket_core::anomaly::{Anomaly, DetectorKind};
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::incident::Incident;
use picket_core::pages::Quiet;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;

/// Fewer open incidents cost too little to be worth a later diagnosis.
const STORM_INCIDENTS_MIN: usize = 50;
/// However many incidents rest, an agent looks at about four a second.
const REST_MS_PER_INCIDENT: i64 = 250;
/// A diagnosis also reads what is no part of the incident, such as logs and rollouts nearby.
const REST_MS_MAX: i64 = 2 * 60_000;
/// An unchanged record is written again after this time, so that neither the bus nor the store takes
/// it for an old one.
const RENEWAL_MS: i64 = 5 * 60_000;

#[derive(Copy, Clone, Debug)]
pub(super) struct Rest {
    /// When the record was last published.
    since: Timestamp,
    until: Timestamp,
    /// The case's `next_at`. Whatever sets another time ends the rest.
    next_at: Timestamp,
}

impl IncidentCase {
    fn latest_diagnosis(&self) -> Option<&Diagnosis> {
        self.update.as_ref().or(self.diagnosis.as_ref())
    }

    /// Returns true if the agent expects nothing of the case: it is with a person, or needs none.
    fn is_settled(&self) -> bool {
        let is_final = |verdict: &Verdict| match verdict {
            Verdict::Abstained { why } => !matches!(why, Abstention::TooEarly { .. }),
            Verdict::Cause { .. } | Verdict::Offer { .. } => verdict.remedy().is_none(),
        };
        let latest = self.latest_diagnosis();
        let has_nothing_to_try = match self.stage {
            CaseStage::Diagnose => {
                self.wait.is_none() && latest.is_some_and(|diagnosis| is_final(&diagnosis.verdict))
            }
            CaseStage::Done => !self.has_action_gone_wrong(),
            CaseStage::Waiting | CaseStage::Helped => false,
        };
        let playbooks = &self.playbooks.matches;
        has_nothing_to_try
            && self.is_open()
            && self.severity() != Severity::One
            && (self.needs_person_since.is_some()
                || self.paging.quiet == Some(Quiet::Informational))
            && self.suspicion.suspects.is_empty()
            && self.request.is_none()
            && playbooks.next.is_none()
            && playbooks.suspension.is_none()
    }

    pub(crate) fn may_rest(&self, now: Timestamp) -> bool {
        self.is_settled() && !self.is_diagnosis_due(now) && !self.incident.is_episode()
    }

    /// The published record must be current. The rest is no longer than the calm before it, because
    /// a diagnosis needs time to see a new symptom.
    pub(crate) fn begin_rest(&mut self, open_incidents: usize, now: Timestamp) {
        if open_incidents < STORM_INCIDENTS_MIN {
            return;
        }
        let calm_ms = now.since_ms(self.changed_at.max(self.since).max(self.waited_at));
        let turn_ms = REST_MS_PER_INCIDENT * open_incidents as i64;
        self.rest = Some(Rest {
            since: self.rest.map_or(now, |earlier| earlier.since),
            until: now.plus_ms(calm_ms.min(turn_ms).min(REST_MS_MAX)),
            next_at: self.next_at,
        });
    }

    pub(crate) const fn end_rest(&mut self) {
        self.rest = None;
    }

    /// Ends the rest if `next` says more than that the incident lasts.
    pub(super) fn note_change(&mut self, next: &Incident, now: Timestamp) {
        let known = &self.incident;
        let mut pairs = known.anomalies.iter().zip(&next.anomalies);
        let is_same = known.status == next.status
            && known.severity == next.severity
            && known.services == next.services
            && known.anomalies.len() == next.anomalies.len()
            && pairs.all(|(earlier, later)| only_lasts(earlier, later));
        if !is_same {
            self.changed_at = now;
            // It has not waited for its turn, so it must not overtake graver cases.
            if self.rest.take().is_some() {
                self.next_at = self.next_at.max(now);
            }
        }
    }

    fn valid_rest(&self) -> Option<Rest> {
        self.rest
            .filter(|rest| rest.next_at == self.next_at && self.is_settled())
    }

    /// Returns true while nothing is new about the case. Its next diagnosis decides whether that lasts.
    #[must_use]
    pub fn is_resting(&self, now: Timestamp) -> bool {
        self.valid_rest()
            .is_some_and(|rest| now < rest.until || self.stage == CaseStage::Diagnose)
    }

    /// Returns true if the diagnosis at the end of a rest is no reason to publish the record.
    pub(crate) fn is_repeated_by(&self, next: &Diagnosis) -> bool {
        let is_recent = |rest: Rest| next.at.since_ms(rest.since) < RENEWAL_MS;
        let is_same = |known: &Diagnosis| {
            let redated = Diagnosis {
                at: next.at,
                latency_ms: next.latency_ms,
                ..known.clone()
            };
            redated == *next
        };
        self.valid_rest().is_some_and(is_recent) && self.latest_diagnosis().is_some_and(is_same)
    }

    /// Returns true if its page was written during this rest.
    pub(crate) fn has_current_page(&self, now: Timestamp) -> bool {
        let is_written = |rest: Rest| rest.since <= self.paging.renewed_at;
        self.is_resting(now) && self.rest.is_some_and(is_written)
    }

    pub(crate) fn diagnosis_due_at(&self) -> Timestamp {
        self.valid_rest()
            .map_or(self.next_at, |rest| rest.until.max(self.next_at))
    }
}

/// Each look dates a state of the cluster's API anew. The date of a measurement is news, because the
/// observer reads it.
fn only_lasts(earlier: &Anomaly, later: &Anomaly) -> bool {
    let redated = || Anomaly {
        last_seen: later.last_seen,
        ..earlier.clone()
    };
    earlier == later || (earlier.detector == DetectorKind::Direct && redated() == *later)
}
