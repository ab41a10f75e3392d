//! Workload problems that operators are notified of although Picket proposes no action.

use super::decide::OutgoingMessage;
use super::parts::due_health_messages;
use super::sent_log::SentMessageLog;
use picket_core::ids::{EntryId, IncidentId, ServiceId};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::sync::Arc;

/// A problem of a workload.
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
}

/// A function that returns the problems to report, including those that have ended.
pub type ProblemsView = Arc<dyn Fn() -> Vec<WorkloadProblem> + Send + Sync>;

/// A problem with the id under which its messages are recorded, for example
/// `problem-east/shop/cart`. All incidents about a workload share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProblemUpdate {
    pub id: EntryId,
    pub problem: WorkloadProblem,
}

impl From<WorkloadProblem> for ProblemUpdate {
    fn from(problem: WorkloadProblem) -> Self {
        Self {
            id: format!("problem-{}", problem.workload).into(),
            problem,
        }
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
