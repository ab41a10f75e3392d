//! Tracks the problems of a cluster over time: which are new, which existed before Picket, and
//! which have ended.

use crate::{Impact, Problem, ProblemReason, ProblemSubject};
use picket_core::time::Timestamp;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// A problem ends when it was not seen for this long. A container that keeps crashing looks healthy
/// while it runs.
const UNSEEN_PROBLEM_EXPIRY_MS: i64 = 60_000;

/// A problem with its history.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ListedProblem {
    /// The problem as it was last seen.
    #[serde(flatten)]
    pub problem: Problem,
    /// True if the problem existed when Picket first read the cluster. Such a problem is listed,
    /// but does not trigger a page.
    pub was_there_before: bool,
    #[serde(skip)]
    pub last_seen: Timestamp,
}

/// The current problems of one cluster.
#[derive(Debug, Default)]
pub struct ProblemTracker {
    problems: BTreeMap<ProblemSubject, ListedProblem>,
    first_update: Option<Timestamp>,
}

impl ProblemTracker {
    /// Updates the list with the current problems. Before the first call, the cluster must have
    /// been read completely.
    pub fn update(&mut self, found: Vec<Problem>, now: Timestamp) {
        for mut problem in found {
            let known = self.problems.get(&problem.workload);
            let was_there_before = known.map_or(self.first_update.is_none(), |known| {
                known.was_there_before && !self.is_new_fault(&problem, &known.problem)
            });
            // A pod's status forgets all crashes but the last.
            let is_loop = |problem: &Problem| problem.reason == ProblemReason::CrashLoop;
            if let Some(known) = known.filter(|known| is_loop(&known.problem) && is_loop(&problem))
            {
                problem.since = problem.since.min(known.problem.since);
            }
            self.problems.insert(
                problem.workload.clone(),
                ListedProblem {
                    problem,
                    was_there_before,
                    last_seen: now,
                },
            );
        }
        // The clock may have gone back since these times were taken.
        self.problems.retain(|_, listed| {
            listed.last_seen = listed.last_seen.min(now);
            now.since_ms(listed.last_seen) < UNSEEN_PROBLEM_EXPIRY_MS
        });
        self.first_update = Some(self.first_update.map_or(now, |first| first.min(now)));
    }

    /// Ends the problems of deleted namespaces at once. One that outlasted an agent's incident
    /// would page in its place.
    pub fn end_in(&mut self, deleted: &BTreeSet<String>) {
        (self.problems).retain(|_, listed| listed.problem.reaches_beyond(deleted));
    }

    /// Returns true if a workload with an old problem has lost its route, or its runs now fail in a
    /// row. Problems of pods never count, because one fault shows as several of them in turn.
    fn is_new_fault(&self, problem: &Problem, known: &Problem) -> bool {
        let is_other = problem.reason != known.reason && Some(problem.since) > self.first_update;
        let is_of_pods = problem.reason.symptom().is_some();
        !is_of_pods
            && problem.impact != Impact::AtRisk
            && (known.impact == Impact::AtRisk || is_other)
    }

    /// Returns the reason with this name, if a listed problem has it.
    #[must_use]
    pub fn reason_named(&self, name: &str) -> Option<ProblemReason> {
        let mut reasons = self.problems.values().map(|listed| listed.problem.reason);
        reasons.find(|reason| reason.as_str() == name)
    }

    /// Returns the problems that have not ended, worst first.
    #[must_use]
    pub fn current_problems(&self) -> Vec<&ListedProblem> {
        let mut listed: Vec<&ListedProblem> = self.problems.values().collect();
        listed.sort_by_key(|listed| (listed.problem.impact, listed.problem.since));
        listed
    }
}
