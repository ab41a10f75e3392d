//! Records of whether Picket's actions helped. A record is written when an action is graded, and
//! read when the same problem is diagnosed again.

use crate::action::{Digest, RemediationKind};
use crate::cause::Cause;
use crate::ids::{IncidentId, ServiceId};
use crate::time::Timestamp;
use crate::topics;
use serde::{Deserialize, Serialize};

/// The results of one remedy for one cause on one service. Diagnosis takes them into account, but
/// only a runbook can justify an action.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PostMortem {
    pub service: ServiceId,
    pub cause: Cause,
    pub remedy: RemediationKind,
    /// The last incident with this cause.
    pub incident: IncidentId,
    /// When its action was graded (event time).
    pub at: Timestamp,
    /// True if the action helped.
    pub recovered: bool,
    /// A description of the action's outcome.
    pub outcome: String,
    /// How often the remedy was tried.
    pub times: u32,
    /// How many of the latest attempts in a row did not help.
    pub failures_in_a_row: u32,
}

impl RemediationKind {
    /// Names a remedy in a sentence about its result, where `change` would read as its cause.
    #[must_use]
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Change => "restore",
            other => other.as_str(),
        }
    }
}

impl PostMortem {
    /// Prefix of the topics of all post-mortems.
    pub const TOPIC_PREFIX: &'static str = topics::POST_MORTEM.prefix;

    /// Returns the bus topic for one service, cause and remedy. Each new record replaces the
    /// previous one, so records do not accumulate.
    #[must_use]
    pub fn topic(service: &ServiceId, cause: Cause, remedy: RemediationKind) -> String {
        let digest = Digest::of(format!("{service}|{cause}|{remedy}").as_bytes());
        format!(
            "{}{}",
            Self::TOPIC_PREFIX,
            digest.0.get(..16).unwrap_or(&digest.0)
        )
    }

    /// Returns true if the record is about this service, cause and remedy.
    #[must_use]
    pub fn is_about(&self, service: &ServiceId, cause: Cause, remedy: RemediationKind) -> bool {
        &self.service == service && self.cause == cause && self.remedy == remedy
    }

    /// Adds the counts of the previous record `before` to this one.
    #[must_use]
    pub fn with_earlier_counts(self, before: Option<&Self>) -> Self {
        let (times, failures) = before.map_or((0, 0), |b| (b.times, b.failures_in_a_row));
        let failures_in_a_row = if self.recovered {
            0
        } else {
            failures.saturating_add(1)
        };
        Self {
            times: times.saturating_add(1),
            failures_in_a_row,
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_attempts_and_resets_failures_on_success() {
        let service = ServiceId::new("east", "shop", "cart");
        let one = |recovered| PostMortem {
            service: service.clone(),
            cause: Cause::StuckProcess,
            remedy: RemediationKind::RolloutRestart,
            incident: "i".into(),
            at: Timestamp(0),
            recovered,
            outcome: String::new(),
            times: 0,
            failures_in_a_row: 0,
        };
        let first = one(false).with_earlier_counts(None);
        let second = one(false).with_earlier_counts(Some(&first));
        assert_eq!((second.times, second.failures_in_a_row), (2, 2));
        let third = one(true).with_earlier_counts(Some(&second));
        assert_eq!((third.times, third.failures_in_a_row), (3, 0));
        assert!(third.is_about(
            &service,
            Cause::StuckProcess,
            RemediationKind::RolloutRestart
        ));
        let topic = |cause| PostMortem::topic(&service, cause, RemediationKind::RolloutRestart);
        assert_ne!(topic(Cause::StuckProcess), topic(Cause::MemoryLeak));
    }
}
