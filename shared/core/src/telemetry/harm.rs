//! The one measure of harm: the share of a service's work that fails, is late or is left undone,
//! beyond what is usual for that service. Incidents, pages, remedies and grades all use it.

use crate::anomaly::{NOTICEABLE_DELAY_MS, Symptom};
use serde::{Deserialize, Serialize};

/// A backlog grows while its consumers do less, or for an hour. The anomaly's `object` names the
/// queue, `value` is its length and `expected` its length before.
pub const BACKLOG_GROWING: Symptom = Symptom::named("backlog_growing");
/// Steady work has ended at an hour when it never does. `value` and `expected` are per second.
pub const WORK_STOPPED: Symptom = Symptom::named("work_stopped");
pub const WORK_UNDONE: [Symptom; 2] = [BACKLOG_GROWING, WORK_STOPPED];
/// The team's objective in `object` burns its error budget `value` times as fast as it may.
pub const BUDGET_BURNING: Symptom = Symptom::named("budget_burning");

/// Harm that has gone on for this long pages, whatever its size and whatever Picket waits for.
pub const PAGE_WAIT_MAX_MS: i64 = 210_000;

/// How much of the work suffers.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Degree {
    None,
    Slight,
    Severe,
    Outage,
}

impl Degree {
    /// Takes the share that is beyond the usual one.
    #[must_use]
    pub fn of(share: f64) -> Self {
        let mut all = [Self::Outage, Self::Severe, Self::Slight].into_iter();
        all.find(|one| share >= one.share()).unwrap_or(Self::None)
    }

    /// Returns the share at which this degree begins.
    #[must_use]
    pub const fn share(self) -> f64 {
        match self {
            Self::None => 0.0,
            Self::Slight => 0.02,
            Self::Severe => 0.1,
            Self::Outage => 0.5,
        }
    }
}

/// Returns from when on a request is late, if all but the slowest 5 % usually take `usual_ms`.
#[must_use]
pub fn late_after_ms(usual_ms: f64) -> f64 {
    usual_ms + NOTICEABLE_DELAY_MS.max(usual_ms / 2.0)
}

/// Returns how long harm must last to open an incident. Twice the share needs a quarter of the
/// time, and 5 % need five minutes.
#[must_use]
pub fn incident_after_ms(share: f64) -> i64 {
    match Degree::of(share) {
        Degree::None => i64::MAX,
        _ => (750.0 / (share * share)) as i64,
    }
}

/// Returns how long the harm of an incident must last before it wakes a person.
#[must_use]
pub fn page_after_ms(share: f64) -> i64 {
    ((30_000.0 / share.max(0.0)) as i64).min(PAGE_WAIT_MAX_MS)
}

/// What a measurement calls for.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Urgency {
    /// The figure is unusual, which helps to place other harm, but opens nothing.
    #[default]
    Evidence,
    Incident,
    Page,
}

/// The harm behind an anomaly, from its onset until now.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Harm {
    pub urgency: Urgency,
    /// Whether the newest report still shows it.
    pub goes_on: bool,
    /// The requests or messages that failed, were late or were left undone.
    pub bad: f64,
    /// All work of that time.
    pub all: f64,
    /// The mean duration of the late requests, or 0.
    pub late_ms: f64,
    /// Set if one route suffers among healthy ones. The counts are then those of that route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route: Option<String>,
}

impl Harm {
    #[must_use]
    pub fn share(&self) -> f64 {
        (self.bad / self.all.max(1.0)).min(1.0)
    }
}
