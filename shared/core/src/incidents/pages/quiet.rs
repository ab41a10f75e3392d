//! Decides whether an open incident pages. It does, unless one of a few reasons holds. The observer
//! and the agents only describe their incidents, and both ask [`why_quiet`] through the
//! settings of the workload's team, in [`super::Trouble::why_quiet`].

use crate::ids::IncidentId;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Harm that is not urgent may become so within seven minutes. What outlasts that is no blip.
const SLIGHT_HARM_WAIT_MS: i64 = 10 * 60_000;

/// Why an open incident pages nobody, or not on its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub enum Quiet {
    /// Each sender applies the mutes for its own receivers, so [`why_quiet`] never returns this.
    Muted {
        until: Timestamp,
    },
    /// A setting of the workload's team holds it back. Only [`super::Trouble::why_quiet`] returns this.
    Tuned {
        setting: String,
        until: Option<Timestamp>,
        /// True for security events, whose page the security team still gets.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_security: bool,
    },
    Informational,
    Harmless,
    BeforeInstallation,
    TooEarly {
        until: Timestamp,
    },
    AwaitingApproval {
        until: Timestamp,
    },
    Repairing {
        until: Timestamp,
    },
    /// Receivers that got the page of that incident get no second one. The others get this one's.
    SharesPage {
        incident: IncidentId,
    },
}

impl Quiet {
    /// Returns true if the incident's author publishes no page for this reason.
    #[must_use]
    pub const fn holds_for_all_receivers(&self) -> bool {
        match self {
            Self::Muted { .. } | Self::SharesPage { .. } => false,
            Self::Tuned { is_security, .. } => !*is_security,
            _ => true,
        }
    }
}

/// What is wrong, the least first.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Stake {
    /// A risk, a finding, an informational alert or a deviation.
    Information,
    /// The harm has ended, or is too small to notice.
    NoHarm,
    /// Harm that is not urgent yet.
    SlightHarm,
    /// Something is broken, whatever users notice: a crash, an alert or a forecast.
    Fault,
    /// Urgent harm goes on.
    Harm,
    /// A workload is down, or half of its work suffers.
    Outage,
}

impl Stake {
    /// Returns how long a page waits for a diagnosis or an approval, and how long for a repair.
    const fn patience_ms(self) -> (i64, i64) {
        match self {
            // Most remedies wait a minute to be sure, and new pods need as long again.
            Self::Outage => (70_000, 150_000),
            Self::Harm => (150_000, 5 * 60_000),
            _ => (15 * 60_000, 15 * 60_000),
        }
    }
}

/// What Picket is doing about it.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Effort {
    /// The diagnosis is only moments away. Even an outage waits for it, since it may start a repair.
    FirstLook {
        until: Timestamp,
    },
    /// It waits for evidence, or for a limit to pass.
    Searching {
        until: Timestamp,
    },
    AwaitingApproval,
    Repairing,
    /// It has put a decision to a person.
    Asking,
    Exhausted,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Situation {
    pub stake: Stake,
    /// The deadlines count from here.
    pub since: Timestamp,
    pub predates_installation: bool,
    pub effort: Effort,
    /// Another incident that pages about the same fault.
    pub same_fault: Option<IncidentId>,
}

/// Returns the first reason that holds, or `None` if the incident pages.
#[must_use]
pub fn why_quiet(situation: &Situation, now: Timestamp) -> Option<Quiet> {
    let Situation { stake, effort, .. } = *situation;
    let ahead = |until: Timestamp| Some(until).filter(|until| now < *until);
    let after = |ms: i64| situation.since.plus_ms(ms);
    let (search_ms, repair_ms) = stake.patience_ms();
    let wait = match effort {
        Effort::FirstLook { until } => ahead(until).map(|until| Quiet::TooEarly { until }),
        Effort::Searching { until } => {
            ahead(until.min(after(search_ms))).map(|until| Quiet::TooEarly { until })
        }
        Effort::AwaitingApproval => {
            ahead(after(search_ms)).map(|until| Quiet::AwaitingApproval { until })
        }
        Effort::Repairing => ahead(after(repair_ms)).map(|until| Quiet::Repairing { until }),
        Effort::Asking | Effort::Exhausted => None,
    };
    let may_pass = ahead(after(SLIGHT_HARM_WAIT_MS))
        .filter(|_| stake == Stake::SlightHarm && effort != Effort::Asking);
    let reasons = [
        (stake == Stake::Information).then_some(Quiet::Informational),
        (stake == Stake::NoHarm).then_some(Quiet::Harmless),
        situation
            .predates_installation
            .then_some(Quiet::BeforeInstallation),
        wait,
        may_pass.map(|until| Quiet::TooEarly { until }),
        situation
            .same_fault
            .clone()
            .map(|incident| Quiet::SharesPage { incident }),
    ];
    reasons.into_iter().flatten().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_wait_ends_by_its_deadline() {
        let never = Timestamp(i64::MAX);
        let searching = Effort::Searching { until: never };
        for (stake, effort, deadline_s) in [
            (Stake::Outage, searching, 70),
            (Stake::Outage, Effort::AwaitingApproval, 70),
            (Stake::Outage, Effort::Repairing, 150),
            (Stake::Harm, searching, 150),
            (Stake::Harm, Effort::Repairing, 300),
            (Stake::Fault, searching, 900),
            (Stake::Fault, Effort::AwaitingApproval, 900),
            (Stake::Fault, Effort::Repairing, 900),
            (Stake::SlightHarm, Effort::Exhausted, 600),
            (Stake::SlightHarm, Effort::Repairing, 900),
        ] {
            let situation = Situation {
                stake,
                since: Timestamp(0),
                predates_installation: false,
                effort,
                same_fault: None,
            };
            let deadline = Timestamp(deadline_s * 1000);
            let (Quiet::TooEarly { until }
            | Quiet::AwaitingApproval { until }
            | Quiet::Repairing { until }) = why_quiet(&situation, deadline.plus_ms(-1)).unwrap()
            else {
                panic!("{situation:?} does not wait");
            };
            assert_eq!((until, why_quiet(&situation, deadline)), (deadline, None));
        }
    }
}
