//! Describes a problem to the table that decides about pages. An agent may repair it, or say more
//! about it, so the observer lets the agent go first.

use super::{ProblemIncidents, is_crash};
use picket_core::cluster_problem::{ClusterProblem, Impact};
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::{Effort, Quiet, Sign, Situation, Stake, Trouble};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;

/// An agent gets this long for a problem that it can see, unless that is an outage.
const AGENTS_TURN_MS: i64 = 2 * 60_000;
/// An agent learns of a change that it can take back from the observer, and gets this long from then
/// on, however old the problem is.
const HANDOVER_MS: i64 = 30_000;
/// Objects that are applied together disagree for a moment. No agent can say more about such a fault.
const EDITS_SETTLE_MS: i64 = 20_000;
/// The observer's deadlines end this much later than those of the agent that has the problem.
pub(super) const BACKSTOP_MS: i64 = 15_000;

/// What the observer knows of a problem, apart from its incident.
#[derive(Copy, Clone)]
pub(super) struct Circumstances<'a> {
    pub severity: Severity,
    /// True if something is down that has served.
    pub is_outage: bool,
    pub has_telemetry: bool,
    pub covering: Option<&'a IncidentRecord>,
    pub has_paged: bool,
}

/// Describes a problem to its team's page settings. `own` is its incident, and `shown` another one
/// that stands for it.
pub(super) fn trouble_of(
    problem: &ClusterProblem,
    own: &IncidentRecord,
    shown: Option<&IncidentRecord>,
    stake: Stake,
) -> Trouble {
    let theirs = shown.and_then(|record| record.trouble.as_ref());
    let reason = || Sign::Problem(problem.reason.clone());
    // A setting names only the signs of the incident that is shown. An agent sees every crash, so a
    // crash that it lacks is news.
    let sign = Some(problem.symptom.map_or_else(reason, Sign::from));
    let sign = sign.filter(|_| theirs.is_none() || is_crash(problem));
    let signs = theirs
        .into_iter()
        .flat_map(|theirs| theirs.signs.iter().cloned());
    let stake = if problem.impact == Impact::Down {
        Stake::Outage
    } else {
        stake
    };
    let namespace = &shown.unwrap_or(own).incident.service.namespace;
    let mut workloads = own.incident.services.iter();
    let trouble = Trouble {
        is_shared: workloads.any(|workload| workload.namespace != *namespace),
        teams: own.incident.teams(own.diagnosis.as_ref(), &own.suspects),
        ..Trouble::new(stake, signs.chain(sign).collect(), own.incident.opened_at)
    };
    trouble.following(theirs)
}

impl ProblemIncidents {
    fn has_remedy(&self, problem: &ClusterProblem) -> bool {
        let best = self.suspects_of(&problem.workload).first();
        best.is_some_and(|best| best.way_back.is_action())
    }

    /// Returns true if an agent may open an incident about the problem.
    pub(super) fn is_visible(&self, problem: &ClusterProblem, has_telemetry: bool) -> bool {
        !problem.is_lost_metrics()
            && (has_telemetry || is_crash(problem) || self.has_remedy(problem))
    }

    /// Returns until when an agent gets to take back the change behind the problem.
    pub(super) fn handover_ends_at(&self, problem: &ClusterProblem) -> Option<Timestamp> {
        let seen_at = self.seen_at[&problem.workload];
        self.has_remedy(problem)
            .then(|| seen_at.plus_ms(HANDOVER_MS))
    }

    pub(super) fn situation(
        &self,
        problem: &ClusterProblem,
        known: Circumstances<'_>,
        now: Timestamp,
    ) -> Situation {
        let stake = match problem.impact {
            Impact::AtRisk => Stake::Information,
            // It stays listed for a minute, and a page stays open that long.
            _ if problem.has_ended && !known.has_paged => Stake::NoHarm,
            _ if known.is_outage => Stake::Outage,
            _ => Stake::Fault,
        };
        let turn = Effort::Searching {
            until: problem.since.plus_ms(AGENTS_TURN_MS),
        };
        let acting = || self.agents.acting_on(&problem.workload);
        let agents = known.covering.or_else(acting);
        let handover = self.handover_ends_at(problem).filter(|at| now < *at);
        let effort = match agents.map(|record| (&record.quiet, record.needs_person_since)) {
            Some((Some(Quiet::Repairing { .. }), _)) => Effort::Repairing,
            Some((None | Some(Quiet::SharesPage { .. }), Some(_))) => Effort::Exhausted,
            _ if known.has_paged => Effort::Exhausted,
            _ if let Some(until) = handover => Effort::FirstLook { until },
            Some((Some(Quiet::AwaitingApproval { .. }), _)) => Effort::AwaitingApproval,
            Some((&Some(Quiet::TooEarly { until }), _)) => Effort::Searching {
                until: until
                    .max(problem.since.plus_ms(AGENTS_TURN_MS))
                    .plus_ms(BACKSTOP_MS),
            },
            Some(_) => turn,
            None if self.cut_off.contains(&problem.workload) && !self.has_remedy(problem) => {
                let until = problem.since.plus_ms(EDITS_SETTLE_MS);
                Effort::Searching { until }
            }
            // A lesser problem often passes, as when a pod moves to another node.
            None if known.severity < Severity::Two && !problem.is_lost_metrics() => turn,
            None if self.is_visible(problem, known.has_telemetry) => turn,
            None => Effort::Exhausted,
        };
        let since = if stake == Stake::Outage {
            problem.since
        } else {
            self.seen_at[&problem.workload]
        };
        Situation {
            stake,
            since: since.plus_ms(agents.map_or(0, |_| BACKSTOP_MS)),
            predates_installation: self.first_scan.predates_first_scan(&problem.workload),
            effort,
            same_fault: known
                .covering
                .filter(|record| record.needs_person_since.is_some())
                .map(|record| record.incident.id.clone()),
        }
    }
}
