//! Keeps an agent's incidents in step with the observer's suspects.

use super::Agent;
use crate::cluster::ClusterView;
use crate::suspects::{failure_of, keys_of_change};
use picket_core::coordination::Command;
use picket_core::ids::ClusterName;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::time::Timestamp;

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    /// Publishes the incidents whose suspects have changed, and withdraws their outdated reverts.
    pub(crate) async fn follow_suspects(
        &mut self,
        cluster: &ClusterName,
        view: &ClusterView,
        now: Timestamp,
    ) -> PortResult<()> {
        let mut changed = Vec::new();
        for (id, case) in &mut self.cases {
            if case.is_open() && case.incident.service.cluster == *cluster {
                let own = view
                    .readings(&case.incident.service)
                    .and_then(|known| known.failure.as_ref());
                if let Some(problem) = own.and_then(|failure| failure.problem.as_ref()) {
                    case.note_problem(problem);
                }
                let failure = failure_of(&case.incident, |service| view.readings(service));
                if case.record_suspects(failure.map(|f| f.suspects).unwrap_or_default(), now) {
                    let best = case
                        .suspicion
                        .suspects
                        .first()
                        .filter(|best| !best.is_hinted);
                    case.suspicion.changes = best
                        .map(|best| keys_of_change(best, view.readings(&best.workload)))
                        .unwrap_or_default();
                    changed.push((id.clone(), case.outdated_revert().cloned()));
                }
            }
        }
        let mut result = Ok(());
        for (id, outdated) in changed {
            result = result.and(self.publish_case(&id).await);
            if let Some(entry) = outdated {
                let command = Command::Withdraw {
                    entry: entry.clone(),
                    actuator_epoch: 0,
                    why: "the object has changed again, or another change fits better".to_owned(),
                };
                result = result.and(self.update_entry(&entry, command, now).await);
            }
        }
        result
    }
}
