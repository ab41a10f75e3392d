//! Decides whether and when an investigation without a conclusion runs again.

use picket_core::investigation::{Investigation, InvestigationEnd};
use picket_core::opinion::UnusableReason;
use picket_core::retry::Backoff;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::time::Duration;
use tokio::time::Instant;

/// A person waits, so a model that works again is noticed within three minutes.
const BACKOFF: Backoff = Backoff {
    first_ms: 30_000,
    max_ms: 180_000,
};
/// Of the runs that the model has worked on in vain. An outage does not use them up.
const WASTED_RUNS_MAX: u32 = 3;

/// Why a run has no conclusion.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The server is down, overloaded or too slow.
    Outage,
    /// The server refuses the key, the model's name or this one request.
    Rejected,
    HourSpent,
    IncidentSpent,
    /// The model has answered, but not usably.
    BadAnswer,
    /// The model has declined, and would again.
    Declined,
}

impl Failure {
    /// Returns `None` if the run has a conclusion, or has not ended.
    pub fn of(run: &Investigation) -> Option<Self> {
        if run.conclusion.is_some() {
            return None;
        }
        Some(match &run.end {
            InvestigationEnd::Running | InvestigationEnd::Queued | InvestigationEnd::Answered => {
                return None;
            }
            // The first request got no response.
            InvestigationEnd::OutOfTime if run.rounds == 1 && run.tokens == 0 => Self::Outage,
            InvestigationEnd::OutOfTime | InvestigationEnd::OutOfCalls => Self::BadAnswer,
            InvestigationEnd::Unusable { why } => match why {
                UnusableReason::RateLimited
                | UnusableReason::TimedOut
                | UnusableReason::Unavailable { .. }
                | UnusableReason::TooLong => Self::Outage,
                UnusableReason::Rejected { .. } => Self::Rejected,
                UnusableReason::HourSpent => Self::HourSpent,
                UnusableReason::IncidentSpent => Self::IncidentSpent,
                UnusableReason::Refused { .. } => Self::Declined,
                UnusableReason::Truncated
                | UnusableReason::Malformed { .. }
                | UnusableReason::OffCatalogue { .. }
                | UnusableReason::Uncited
                | UnusableReason::Contradicted { .. } => Self::BadAnswer,
            },
        })
    }
}

/// The time of a step. Waits use `instant`, which a jump of the clock does not move.
#[derive(Copy, Clone)]
pub(crate) struct Now {
    pub instant: Instant,
    pub wall: Timestamp,
}

impl Now {
    /// Returns the end of the wait after this many failures. The clock's milliseconds are the jitter.
    pub fn after_failures(self, failures: u32) -> Instant {
        let draw = self.wall.0.rem_euclid(1000) as f64 / 1000.0;
        self.instant + BACKOFF.delay(failures, draw)
    }
}

/// The failed runs of one incident since its last conclusion.
#[derive(Default)]
pub(crate) struct Retries {
    failures: u32,
    wasted: u32,
    /// The incident's severity when the newest run began.
    severity: Option<Severity>,
    began_in_outage: bool,
    next: Option<(Failure, Instant)>,
}

impl Retries {
    pub const fn begin(&mut self, severity: Severity, is_model_down: bool) {
        self.severity = Some(severity);
        self.began_in_outage = is_model_down;
        self.next = None;
    }

    /// Plans the next try after a run has ended. Returns how long it waits.
    pub fn plan(&mut self, run: &Investigation, now: Now) -> Option<Duration> {
        let Some(failure) = failure_to_mend(run) else {
            *self = Self::default();
            return None;
        };
        // While other incidents get answers, a rejection is about this one's request.
        let is_own_fault = failure == Failure::BadAnswer
            || (failure == Failure::Rejected && !self.began_in_outage);
        self.failures += 1;
        self.wasted += u32::from(is_own_fault || run.tokens > 0);
        let at = now.after_failures(self.failures);
        self.next = (self.wasted < WASTED_RUNS_MAX).then_some((failure, at));
        self.next.map(|_| at - now.instant)
    }

    /// Continues after another process. Its restart may have brought the right key, address or cap.
    pub fn take_over(&mut self, run: &Investigation, now: Now) {
        let failure = failure_to_mend(run).filter(|failure| *failure != Failure::BadAnswer);
        self.next = failure.map(|failure| (failure, now.instant));
    }

    /// Returns the severity with which the newest run has asked for money.
    pub fn severity(&self) -> Severity {
        self.severity.unwrap_or(Severity::Four)
    }

    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// Returns the failure after which another try is planned.
    pub fn pending(&self) -> Option<Failure> {
        self.next.map(|(failure, _)| failure)
    }

    /// An incident that has become more severe does not wait, because it may spend more.
    pub fn is_due(&self, severity: Severity, now: Now) -> bool {
        let has_worsened = self.severity.is_some_and(|before| severity > before);
        self.next
            .is_some_and(|(_, at)| has_worsened || at <= now.instant)
    }
}

fn failure_to_mend(run: &Investigation) -> Option<Failure> {
    // The next run would take the place of the second model's warning.
    let warns = run.offer.iter().any(|offer| run.warns_against(offer));
    let is_final = |failure| matches!(failure, Failure::IncidentSpent | Failure::Declined);
    Failure::of(run).filter(|failure| !warns && !is_final(*failure))
}
