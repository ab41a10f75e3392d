//! Workload problems that operators are notified of although Picket proposes no action.

use super::decide::OutgoingMessage;
use super::parts::due_health_messages;
use super::sent_log::SentMessageLog;
use picket_core::fleet::ClusterCap;
use picket_core::ids::{AgentKind, ClusterName, EntryId, IncidentId, ServiceId};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::sync::Arc;

/// A problem of a workload, or the cap of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkloadProblem {
    pub workload: ServiceId,
    /// The incident that reported it.
    pub incident: IncidentId,
    pub severity: Severity,
    /// A description in one sentence.
    pub summary: String,
    /// The suggested next step for an operator.
    pub next_step: String,
    /// When the problem started, on the mesh's clock, which a demo may speed up.
    pub since: Timestamp,
    pub is_over: bool,
    /// True if it is over because Picket saw the workload work again.
    pub has_recovered: bool,
    /// True if an action of Picket has gone wrong.
    pub is_about_action: bool,
}

impl WorkloadProblem {
    /// Returns the problem of a whole cluster, which lasts while its cap pages. It names no workload
    /// and no incident.
    #[must_use]
    pub fn of_cap(cluster: &ClusterName, cap: Option<&ClusterCap>) -> Self {
        let describe = |cap: &ClusterCap| {
            let (phase, why) = (cap.at_most, &cap.why);
            format!("Agents are capped at {phase} in {cluster}: {why}")
        };
        Self {
            workload: ServiceId::new(cluster.clone(), "", ""),
            incident: IncidentId::default(),
            severity: Severity::Two,
            summary: cap.map(describe).unwrap_or_default(),
            next_step: format!(
                "find the cause, then run `picket cluster cap {cluster} --at-most PHASE --why \
                 REASON`"
            ),
            since: cap.map(|cap| cap.since).unwrap_or_default(),
            is_over: cap.is_none_or(|cap| !cap.paging),
            has_recovered: false,
            is_about_action: true,
        }
    }

    /// Returns true if the problem is that of a whole cluster.
    #[must_use]
    pub fn is_cap(&self) -> bool {
        self.workload.name.is_empty()
    }
}

/// A function that returns the problems to report, including those that have ended.
pub type ProblemsView = Arc<dyn Fn() -> Vec<WorkloadProblem> + Send + Sync>;

/// A problem with the id under which its messages are recorded, for example
/// `problem-east/shop/cart`. All incidents about a workload share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProblemUpdate {
    pub id: EntryId,
    pub problem: WorkloadProblem,
    /// The agent of its incident, which the channel looks up.
    pub agent: Option<AgentKind>,
    /// Set if the page is over only because of a mute.
    pub muted_until: Option<Timestamp>,
}

impl From<WorkloadProblem> for ProblemUpdate {
    fn from(problem: WorkloadProblem) -> Self {
        Self {
            id: format!("problem-{}", problem.workload).into(),
            problem,
            agent: None,
            muted_until: None,
        }
    }
}

impl ProblemUpdate {
    /// A mute closes the page. An open alert would go on escalating, and PagerDuty would add the
    /// page after the mute to it without notifying anybody.
    #[must_use]
    pub fn with_mute(mut self, until: Option<Timestamp>) -> Self {
        self.problem.is_over |= until.is_some();
        self.muted_until = until;
        self
    }
}

/// Returns the messages that are still needed for a problem: one when it starts, and one when it
/// has ended.
#[must_use]
pub fn due_problem_messages(
    previous: &SentMessageLog,
    update: &ProblemUpdate,
) -> Vec<OutgoingMessage> {
    due_health_messages(previous, &update.id, Some(!update.problem.is_over))
}
