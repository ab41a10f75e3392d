//! Playbooks: the repairs that a team writes into the SRE agent's policy. The state machine calls
//! this module, so changing an answer or a playbook's JSON needs a new rule level.

mod obstacles;
mod record;
mod step;

pub use record::{
    ApprovalEnd, PlaybookRecord, PlaybookRun, Playbooks, RunResult, StandingApproval, Suspension,
    SuspensionReason,
};
pub use step::{APPROVAL_DAYS_MAX, PlaybookStep};

use crate::action::{Action, Digest, Remediation, RemediationKind};
use crate::cause::Cause;
use crate::config::Span;
use crate::facts::{PODS_MAX, ServiceFacts};
use crate::ids::ServiceId;
use crate::limits::{Message, Wording};
use crate::pattern;
use crate::selector::Selector;
use crate::time::DAY_MS;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What a playbook's proposal has in the place of a cause.
pub const PLAYBOOK: Cause = Cause::named("team_playbook");
/// Every status lists the playbooks.
pub const PLAYBOOKS_MAX: usize = 128;
/// A record keeps this many runs for [`RUNS_KEPT_MS`], so no rate can count more.
pub const RUNS_KEPT_MAX: u32 = 24;
pub const RUNS_KEPT_MS: i64 = 30 * DAY_MS;

const NAME_BYTES_MAX: usize = 63;
/// Each run's ledger entry repeats the trigger.
const TRIGGER_BYTES_MAX: usize = 256;

/// One action for some workloads, and when to take it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Playbook {
    pub name: String,
    #[serde(flatten)]
    pub selector: Selector,
    #[serde(flatten)]
    pub trigger: Trigger,
    /// How long the trigger must have held.
    pub for_ms: i64,
    #[serde(flatten)]
    pub action: PlaybookAction,
    /// Maximum number of runs on one workload within `per_ms`.
    pub max_runs: u32,
    pub per_ms: i64,
}

/// What starts a playbook. A run has succeeded when this has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "trigger", rename_all = "snake_case")]
pub enum Trigger {
    /// An alert of this name fires for the workload.
    Alert {
        #[serde(rename = "alert")]
        name: String,
    },
    /// The observer measures harm at the workload.
    Harm {
        /// Text that one of its errors must contain. `*` matches any text, and case is ignored.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        error: Option<String>,
    },
}

/// What a playbook does.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum PlaybookAction {
    Restart,
    /// Returns to the revision that the observer attests.
    Rollback,
    Scale {
        replicas: u32,
    },
}

/// The playbook behind a ledger entry. It has the trigger, so that a run can be graded after an edit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlaybookRef {
    pub name: String,
    pub digest: Digest,
    pub trigger: Trigger,
}

/// The observer's statement that a playbook's trigger has held for long enough.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Attestation {
    /// The only revision to which the playbook may roll back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_revision: Option<i64>,
    /// If this is set, a standing approval does not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unproven: Option<Unproven>,
}

/// The part of an attestation that rests on data which an agent could have written.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Unproven {
    Alert,
    Harm,
    Revision,
}

/// A playbook with its digest, which a reader cannot compute if some names are hidden.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListedPlaybook {
    pub digest: Digest,
    pub playbook: Playbook,
}

impl Trigger {
    #[must_use]
    pub fn matches_alert(&self, alert: &str) -> bool {
        matches!(self, Self::Alert { name } if name == alert)
    }

    /// Returns false if the trigger has no pattern.
    #[must_use]
    pub fn matches_error(&self, text: &str) -> bool {
        matches!(self, Self::Harm { error: Some(part) } if pattern::matches(&format!("*{part}*"), text))
    }

    /// Outsiders can put text into a log, so no pattern may start an action by itself.
    #[must_use]
    pub const fn can_run_unattended(&self) -> bool {
        !matches!(self, Self::Harm { error: Some(_) })
    }

    /// Says which runs a standing approval does not cover, because they are [`Unproven`].
    #[must_use]
    pub fn unattended_limit(&self) -> Option<&'static str> {
        matches!(self, Self::Harm { error: None })
            .then_some("a standing approval counts only while pods crash or are missing")
    }

    fn mistake(&self) -> Option<(&'static str, Message)> {
        let wording = Wording::Current;
        match self {
            Self::Alert { name } => {
                let is_exact = name.trim() == name.as_str() && !name.contains(['*', '{']);
                let is_valid = is_exact && (1..=TRIGGER_BYTES_MAX).contains(&name.len());
                (!is_valid).then(|| ("alert", wording.invalid_playbook_alert(TRIGGER_BYTES_MAX)))
            }
            Self::Harm { error } => {
                let text = error.as_ref()?;
                let is_blank = text.chars().all(|c| c == '*' || c.is_whitespace());
                let is_regex = text.contains(".*") || text.starts_with('^');
                (is_blank || is_regex || text.contains('\n') || text.len() > TRIGGER_BYTES_MAX)
                    .then(|| ("error", wording.invalid_error_pattern(TRIGGER_BYTES_MAX)))
            }
        }
    }
}

impl PlaybookAction {
    #[must_use]
    pub const fn kind(self) -> RemediationKind {
        match self {
            Self::Restart => RemediationKind::RolloutRestart,
            Self::Rollback => RemediationKind::Rollback,
            Self::Scale { .. } => RemediationKind::Scale,
        }
    }
}

impl Playbook {
    /// Returns each key whose value is refused, with the rest of a sentence about that key.
    pub(crate) fn mistakes(&self) -> Vec<(&'static str, Message)> {
        let (mut found, wording) = (Vec::from_iter(self.trigger.mistake()), Wording::Current);
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if !self.name.starts_with(|c: char| c.is_ascii_alphanumeric())
            || !self.name.chars().all(is_plain)
            || self.name.len() > NAME_BYTES_MAX
        {
            found.push(("name", wording.invalid_playbook_name(NAME_BYTES_MAX)));
        }
        // A forgotten key must not aim the action at everything.
        for (key, names) in [
            ("namespaces", &self.selector.namespaces),
            ("workloads", &self.selector.workloads),
        ] {
            if names.is_empty() {
                found.push((key, wording.playbook_needs_place()));
            }
        }
        for (key, ms, min, max) in [
            ("for_ms", self.for_ms, 0, DAY_MS),
            ("per_ms", self.per_ms, 60_000, RUNS_KEPT_MS),
        ] {
            if !(min..=max).contains(&ms) {
                found.push((
                    key,
                    wording.policy_value_not_within(Span::from_ms(min), Span::from_ms(max)),
                ));
            }
        }
        if !(1..=RUNS_KEPT_MAX).contains(&self.max_runs) {
            found.push((
                "max_runs",
                wording.policy_value_not_within(1, RUNS_KEPT_MAX),
            ));
        }
        if let PlaybookAction::Scale { replicas } = self.action
            && !(1..=PODS_MAX).contains(&replicas)
        {
            found.push(("replicas", wording.policy_value_not_within(1, PODS_MAX)));
        }
        found
    }
}

impl From<Playbook> for ListedPlaybook {
    fn from(playbook: Playbook) -> Self {
        let json = serde_json::to_vec(&playbook).expect("serialization cannot fail");
        Self {
            digest: Digest::of(&json),
            playbook,
        }
    }
}

impl ListedPlaybook {
    #[must_use]
    pub fn reference(&self) -> PlaybookRef {
        PlaybookRef {
            name: self.playbook.name.clone(),
            digest: self.digest.clone(),
            trigger: self.playbook.trigger.clone(),
        }
    }

    /// Returns the one action that is due on the workload, from the policy and the observer's facts alone.
    #[must_use]
    pub fn action_for(&self, service: &ServiceId, known: &ServiceFacts) -> Option<Action> {
        let attested = known.triggers.get(&self.digest)?;
        let remediation = match self.playbook.action {
            PlaybookAction::Restart => Remediation::RolloutRestart,
            PlaybookAction::Rollback => Remediation::Rollback {
                to_revision: attested.previous_revision.filter(|number| *number > 0)?,
            },
            PlaybookAction::Scale { replicas } if replicas == known.desired => return None,
            PlaybookAction::Scale { replicas } => Remediation::Scale {
                replicas,
                from: known.desired,
            },
        };
        self.playbook.selector.matches(service).then(|| Action {
            service: service.clone(),
            remediation,
        })
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Alert { name } => write!(f, "the alert {name}"),
            Self::Harm { error: None } => f.write_str("harm"),
            Self::Harm { error: Some(text) } => write!(f, "harm with the error `{text}`"),
        }
    }
}

impl fmt::Display for PlaybookAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Restart => f.write_str("restart"),
            Self::Rollback => f.write_str("roll back"),
            Self::Scale { replicas } => write!(f, "scale to {replicas}"),
        }
    }
}

/// Writes everything but the name.
impl fmt::Display for Playbook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lasts = match self.for_ms {
            ..=0 => "begins".to_owned(),
            ms => format!("has lasted {}", Span::from_ms(ms)),
        };
        let times = match self.max_runs {
            1 => "once".to_owned(),
            count => format!("{count} times"),
        };
        let per = Span::from_ms(self.per_ms.max(0));
        write!(
            f,
            "for {}, when {} {lasts}, {}, at most {times} in {per}",
            self.selector, self.trigger, self.action
        )
    }
}
