//! One change can break several workloads, as a quota or a script of like edits does. They
//! share one incident.

use super::ProblemIncidents;
use picket_core::cluster_problem::ClusterProblem;
use picket_core::ids::ServiceId;
use picket_core::pages::keys_of_write;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

impl ProblemIncidents {
    /// Returns the workloads that need no incident of their own, each with the workload whose
    /// incident includes it. `problems` are sorted by impact, so the worst one leads.
    pub(super) fn leads(
        &self,
        problems: &[ClusterProblem],
        now: Timestamp,
    ) -> BTreeMap<ServiceId, ServiceId> {
        let mut candidates: Vec<_> = problems.iter().collect();
        let has_incident = |problem: &ClusterProblem| self.open.contains_key(&problem.workload);
        candidates.sort_by_key(|problem| {
            (
                problem.affected.is_empty(),
                problem.impact,
                !has_incident(problem),
            )
        });
        let (mut first, mut leads) = (BTreeMap::<String, &ServiceId>::new(), BTreeMap::new());
        for problem in candidates {
            let workload = &problem.workload;
            if let Some(best) = self.suspects_of(workload).first()
                && self.covering(problem).is_none()
                && !self.is_aftermath(problem, now)
                && !self.first_scan.predates_first_scan(workload)
            {
                let mut keys = keys_of_write(best);
                keys.push(format!("{:?}", best.change.object));
                let known = keys.iter().find_map(|key| first.get(key).copied());
                let lead = known.unwrap_or(workload);
                for key in keys {
                    first.entry(key).or_insert(lead);
                }
                if lead != workload && !has_incident(problem) {
                    leads.insert(workload.clone(), lead.clone());
                }
            }
        }
        leads
    }
}
