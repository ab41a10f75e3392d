//! How grave a problem is. The agents learn that too, so that whoever pages first says the same.

use super::{Facts, ProblemIncidents};
use picket_core::cluster_problem::{ClusterProblem, Impact};
use picket_core::facts::ServiceFacts;
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_core::severity::{Severity, assess_severity};

/// The criticality tier of a service that has none configured.
const DEFAULT_TIER: u8 = 2;

impl ProblemIncidents {
    /// Returns the severity, and whether something is down that has served.
    pub(super) fn severity(
        &self,
        problem: &ClusterProblem,
        facts: Option<&Facts>,
    ) -> (Severity, bool) {
        let workload = &problem.workload;
        let suffering = std::iter::once(workload).chain(&problem.affected);
        let suffering = suffering.filter_map(|workload| facts?.get(workload));
        // A drain that takes one workload down may cost a more critical one only a replica.
        let is_node = workload.kind() == Some("Node");
        let most_critical = suffering.min_by_key(|facts| {
            let is_spared = is_node && problem.impact == Impact::Down && facts.ready > 0;
            (is_spared, facts.tier)
        });
        // A node or a Gateway is down if a workload is down with it.
        let carries_others = !problem.affected.is_empty() || is_node;
        let has_expired = problem.facts.as_ref().is_some_and(|own| own.has_expired);
        let has_served = self.served.contains(workload)
            || ((carries_others || has_expired) && !self.first_scan.predates_first_scan(workload));
        let is_outage = problem.impact == Impact::Down && (has_served || problem.is_lost_metrics());
        (severity_of(problem, most_critical, is_outage), is_outage)
    }

    /// Notes the severity of each problem that an agent's incident covers, or will once it opens.
    pub(super) fn note_severities(&mut self, problems: &[ClusterProblem], facts: Option<&Facts>) {
        let is_for_agents = |problem: &&ClusterProblem| {
            let workload = &problem.workload;
            let may_be_covered = || {
                problem.affected.is_empty()
                    && !self.cut_off.contains(workload)
                    && !self.agents.is_about(workload)
            };
            problem.impact != Impact::AtRisk
                && !problem.has_ended
                && !self.first_scan.predates_first_scan(workload)
                && (self.covering(problem).is_some() || may_be_covered())
        };
        let severities = problems.iter().filter(is_for_agents).map(|problem| {
            let (severity, is_outage) = self.severity(problem, facts);
            let down_since = is_outage.then_some(problem.since);
            (problem.workload.clone(), (severity, down_since))
        });
        self.severities = severities.collect();
    }

    pub fn add_severity(&self, workload: &ServiceId, readings: &mut Readings) {
        if let Some(&(severity, down_since)) = self.severities.get(workload) {
            readings.api_severity = Some(severity);
            readings.api_down_since = down_since;
        }
    }
}

fn severity_of(
    problem: &ClusterProblem,
    facts: Option<&ServiceFacts>,
    is_outage: bool,
) -> Severity {
    let tier = facts.map_or(DEFAULT_TIER, |facts| facts.tier);
    let by_impact = match (problem.impact, tier) {
        (Impact::AtRisk, _) => Severity::Four,
        (Impact::Down, 1) => Severity::One,
        (Impact::Degraded, 1) => Severity::Two,
        _ if is_outage => Severity::Two,
        _ => Severity::Three,
    };
    let facts = ServiceFacts {
        tier,
        ..facts.cloned().unwrap_or_default()
    };
    by_impact.max(assess_severity(problem.symptom.as_slice(), 1, Some(&facts)))
}
