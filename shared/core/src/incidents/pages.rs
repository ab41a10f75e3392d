//! On-call pages. Unless [`why_quiet`] has a reason, the observer or an agent publishes an incident as
//! a [`ProblemPage`]. [`due_steps`] compares those pages with what a receiver was told. The notifier
//! calls it for each of its channels, and [`PageUrlSender`] for `mesh.page_url`.

mod delivery;
mod due;
mod lines;
mod outbox;
mod page_url;
mod published;
mod quiet;
mod same_change;
#[cfg(test)]
mod tests;
mod trouble;
mod tuning;

pub use delivery::{PageDelivery, SentPage};
pub use due::{Author, Medium, Mutes, Need, Recipient, Step, StepKind, Told, ToldState, due_steps};
pub use outbox::{Notice, Outbox};
pub use page_url::PageUrlSender;
pub use published::PublishedPages;
pub use quiet::{Effort, Quiet, Situation, Stake, why_quiet};
pub use same_change::{ONE_GO_MS, keys_of_helm_upgrade, keys_of_write};
pub use trouble::{Sign, Trouble};
pub use tuning::{Replayed, Tuning};

use crate::action::Digest;
use crate::ids::{AgentKind, ClusterName, IncidentId, ServiceId};
use crate::incident_record::IncidentRecord;
use crate::ports::{Bus, PortResult};
use crate::severity::Severity;
use crate::time::Timestamp;
use crate::topics;
use crate::words::PageLines;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The latest on-call page about a workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct ProblemPage {
    /// The workload that has the problem.
    pub workload: ServiceId,
    /// The incident that opened the page.
    pub incident: IncidentId,
    /// The highest severity of the incident so far.
    pub severity: Severity,
    /// The problem in one sentence.
    pub summary: String,
    /// The recommended next step for the on-call engineer.
    pub next_step: String,
    /// When the problem began.
    pub since: Timestamp,
    /// When the page ended; `None` while the problem lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub over_at: Option<Timestamp>,
    /// True for an agent's page, and for one of the observer that repeats an agent's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sent_by_agent: bool,
    /// True if the page ended because Picket saw the workload work again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_recovered: bool,
    /// True if an action of Picket has gone wrong. No mute holds such a page back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_about_action: bool,
    #[serde(default)]
    pub context: PageContext,
}

/// What decides who still has to hear of a page. Earlier releases publish none of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PageContext {
    /// The agent of the incident.
    pub agent: Option<AgentKind>,
    /// All workloads of an agent's incident.
    pub workloads: Vec<ServiceId>,
    /// The workloads that one change has broken and that need a person. Each counts like `workload`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub same_change: Vec<ServiceId>,
    /// True while the agent handles the incident, for example in a repair. The page stays open.
    pub is_handled: bool,
    /// True if it ended because its incident became part of another.
    pub is_merged: bool,
    /// The severity with which chat and PagerDuty hear of the incident's action.
    pub action_severity: Option<Severity>,
    /// The workloads whose receivers hear of that action. If there is none, it is `workload`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub action_targets: Vec<ServiceId>,
    /// True while an agent is about to send its page to `mesh.page_url`, which this one would repeat.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_agents_turn: bool,
    /// True while an offer waits for a person.
    pub is_offer: bool,
    /// True if the page about a suspended playbook speaks for the incident at `mesh.page_url`.
    pub has_suspension: bool,
    /// False in the records of earlier releases, whose sentences are masked on reading.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_masked: bool,
    /// The summary, line by line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lines: Option<Box<PageLines>>,
    /// The workloads whose data the texts hold. Other readers get texts from the incident's facts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sources: Option<BTreeSet<ServiceId>>,
    /// Identify the change and the workload that are blamed. A receiver gets one of the pages that share an entry.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub causes: BTreeSet<String>,
    /// When the incident's severity last rose, which ends an earlier mute of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worsened_at: Option<Timestamp>,
    /// When requests stopped reaching the workload's ready pods, or another fault began in the same
    /// incident. It pages also those who have an open page about the workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cut_off_at: Option<Timestamp>,
    /// True for security events. They have an alert of their own, so that they neither hide another
    /// fault of the workload nor are hidden by one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_security: bool,
    /// True while a setting of the workload's team keeps it from all but the security team.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_only_for_security: bool,
}

/// Metrics and the cluster's API date one fault up to this far apart.
const SAME_ONSET_MS: i64 = 30_000;

/// Returns true if a fault that began `at` this time is another than the one that began `earlier`.
#[must_use]
pub const fn is_later_fault(at: Timestamp, earlier: Timestamp) -> bool {
    at.since_ms(earlier) > SAME_ONSET_MS
}

/// Returns the entry of [`PageContext::causes`] for a workload whose requests or work suffer.
#[must_use]
pub fn cause_of_harm(workload: &ServiceId) -> String {
    Digest::of(format!("harm {workload}").as_bytes()).0
}

/// Returns the entry of [`PageContext::causes`] for the workload in which an agent places a fault.
#[must_use]
pub fn cause_of_place(agent: AgentKind, place: &ServiceId) -> String {
    Digest::of(format!("{agent} {place}").as_bytes()).0
}

impl ProblemPage {
    /// The prefix of the topics of all pages.
    pub const TOPIC_PREFIX: &'static str = topics::PAGE.prefix;

    /// Returns the topic of a workload's page.
    #[must_use]
    pub fn topic(workload: &ServiceId) -> String {
        topics::PAGE.of_service(workload).name
    }

    /// Returns true if the page is about a whole cluster, whose agents are capped.
    #[must_use]
    pub fn is_cap(&self) -> bool {
        self.workload.name.is_empty()
    }

    /// Makes this page the successor of `earlier`, whose highest severity it keeps.
    #[must_use]
    pub fn following(mut self, earlier: Option<&Self>) -> Self {
        if let Some(earlier) = earlier {
            self.severity = self.severity.max(earlier.severity);
            self.context.worsened_at = self.context.worsened_at.max(earlier.context.worsened_at);
            let cut_off_at = &mut self.context.cut_off_at;
            if !self.context.is_security {
                *cut_off_at = cut_off_at.and(earlier.context.cut_off_at).or(*cut_off_at);
            }
        }
        self
    }

    /// Ends the page of an agent whose incident is over.
    pub fn end_with(&mut self, record: &IncidentRecord) {
        self.over_at = Some(record.incident.updated_at);
        self.has_recovered = record.has_recovered;
        self.context.is_merged = record.incident.merged_into.is_some();
    }

    /// Returns what every channel shows, apart from the next step.
    #[must_use]
    pub fn lines(&self) -> PageLines {
        let lines = self.context.lines.as_deref().cloned();
        lines.unwrap_or_else(|| PageLines::of_summary(&self.summary))
    }

    /// Returns the workload, or the capped cluster, as a title names it.
    #[must_use]
    pub fn subject(&self) -> String {
        if self.is_cap() {
            format!("cluster {}", self.workload.cluster)
        } else {
            self.workload.to_string()
        }
    }

    /// Returns the message text.
    #[must_use]
    pub fn text(&self) -> String {
        self.lines()
            .text(self.severity, &self.subject(), &self.next_step)
    }

    /// Publishes the page on the bus.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn publish<B: Bus>(&self, bus: &B) -> PortResult<()> {
        topics::PAGE.of_service(&self.workload).put(bus, self).await
    }

    /// Returns the newest page of each workload in a cluster, including pages that have ended.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn list_for_cluster<B: Bus>(bus: &B, cluster: &ClusterName) -> PortResult<Vec<Self>> {
        Ok(topics::PAGE.of(cluster).read(bus).await?.collect())
    }
}
