//! What the coordinator keeps about playbooks. It lies outside the policy, so that saving an
//! earlier policy again brings no approval back.

use super::{ListedPlaybook, Playbook};
use crate::access::{Access, Target};
use crate::action::Digest;
use crate::ids::{AgentKind, EntryId, ServiceId};
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The playbooks in force, and what has become of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Playbooks {
    /// In the order of the policy.
    pub listed: Vec<ListedPlaybook>,
    pub records: Vec<PlaybookRecord>,
}

/// One playbook on one workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlaybookRecord {
    /// The playbook's name.
    pub playbook: String,
    pub service: ServiceId,
    /// The last 24 runs of the last 30 days, oldest first. The audit has all.
    pub runs: Vec<PlaybookRun>,
    /// When the playbook was last edited or resumed. Earlier runs lead to no suspension.
    pub counted_from: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspension: Option<Suspension>,
    /// The newest standing approval, which may have ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<StandingApproval>,
}

/// An action that an actuator has claimed, or whose pull request a person has merged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlaybookRun {
    pub entry: EntryId,
    pub at: Timestamp,
    pub is_unattended: bool,
    /// `None` while the run is under way.
    pub result: Option<RunResult>,
}

/// Whether a run ended its trigger.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RunResult {
    Succeeded,
    Failed,
    /// It counts towards a suspension like a failure.
    Unknown,
}

/// Stops a playbook on a workload until a person resumes or edits it.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Suspension {
    pub since: Timestamp,
    pub why: SuspensionReason,
}

/// Why a playbook is suspended.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SuspensionReason {
    Failures,
    Rate,
}

/// An admin's approval of all runs of a playbook on one workload (I7).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StandingApproval {
    pub by: String,
    /// The digest of the playbook that the admin saw.
    pub digest: Digest,
    pub since: Timestamp,
    /// When it expires, or when something ended it.
    pub until: Timestamp,
    /// What ended it before it expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_by: Option<ApprovalEnd>,
}

/// What ends a standing approval early.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ApprovalEnd {
    Person,
    Edit,
    Stop,
    Regression,
    Demotion,
    Restore,
}

impl PlaybookRun {
    #[must_use]
    pub const fn describe_result(&self) -> &'static str {
        match self.result {
            None => "under way",
            Some(RunResult::Succeeded) => "succeeded",
            Some(RunResult::Failed) => "failed",
            Some(RunResult::Unknown) => "result unknown",
        }
    }
}

impl StandingApproval {
    #[must_use]
    pub fn is_in_force(&self, now: Timestamp) -> bool {
        self.ended_by.is_none() && now < self.until
    }
}

impl PlaybookRecord {
    /// Returns the next step in the page about a suspension.
    #[must_use]
    pub fn way_to_resume(&self) -> String {
        format!(
            "repair the workload, find the cause, and then run `picket playbook resume {} {}`",
            self.playbook, self.service
        )
    }

    #[must_use]
    pub fn is_for(&self, playbook: &str, service: &ServiceId) -> bool {
        self.playbook == playbook && self.service == *service
    }

    /// Returns the number of runs that count against `max_runs` now.
    #[must_use]
    pub fn runs_in_period(&self, playbook: &Playbook, now: Timestamp) -> usize {
        let runs = self.runs.iter();
        runs.filter(|run| run.at >= self.counted_from && now.since_ms(run.at) < playbook.per_ms)
            .count()
    }
}

impl Playbooks {
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.listed.is_empty() && self.records.is_empty()
    }

    pub fn for_service(&self, service: &ServiceId) -> impl Iterator<Item = &ListedPlaybook> {
        self.listed
            .iter()
            .filter(move |one| one.playbook.selector.matches(service))
    }

    #[must_use]
    pub fn find(&self, name: &str) -> Option<&ListedPlaybook> {
        self.listed.iter().find(|one| one.playbook.name == name)
    }

    #[must_use]
    pub fn record(&self, name: &str, service: &ServiceId) -> Option<&PlaybookRecord> {
        self.records.iter().find(|one| one.is_for(name, service))
    }

    pub(crate) fn show_to(&mut self, access: &Access) {
        let scopes = access.grants.iter().map(|grant| &grant.scope);
        let own: Vec<_> = scopes
            .filter(|scope| scope.has_agent(AgentKind::Sre))
            .collect();
        self.listed
            .retain_mut(|one| one.playbook.selector.show_to(&own));
        self.records
            .retain(|one| access.sees(&Target::service(&one.service).of_agent(AgentKind::Sre)));
    }
}

impl fmt::Display for SuspensionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Failures => "two runs in a row did not end its trigger",
            Self::Rate => "its trigger came back more often than its limit allows",
        })
    }
}

/// Completes "ended by".
impl fmt::Display for ApprovalEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Person => "a person",
            Self::Edit => "an edit of the playbook",
            Self::Stop => "STOP",
            Self::Regression => "an action that made the workload worse",
            Self::Demotion => "a demotion of the SRE agent",
            Self::Restore => "a restore from backup",
        })
    }
}
