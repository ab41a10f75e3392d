//! Keeps an agent's incidents in step with the observer's suspects.

use super::Agent;
use crate::cluster::ClusterView;
use crate::suspects::{failure_of, keys_of_change};
use picket_core::coordination::Command;
use picket_core::ids::ClusterName;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::time::Timestamp;

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    /// Publishes the incidents of which the observer has news, and withdraws their outdated offers.
    pub(crate) async fn follow_suspects(
        &mut self,
        cluster: &ClusterName,
        view: &ClusterView,
        now: Timestamp,
    ) -> PortResult<()> {
        let (mut changed, mut outdated) = (Vec::new(), Vec::new());
        for (id, case) in &mut self.cases {
            if case.is_open() && case.incident.service.cluster == *cluster {
                let own = view
                    .readings(&case.incident.service)
                    .and_then(|known| known.failure.as_ref());
                if let Some(problem) = own.and_then(|failure| failure.problem.as_ref()) {
                    case.note_problem(problem);
                }
                let failure = failure_of(&case.incident, |service| view.readings(service));
                let suspects = failure.map(|failure| failure.suspects).unwrap_or_default();
                let has_new_suspects = case.record_suspects(suspects, now);
                let suspicion = &mut case.suspicion;
                // An incident that opens again forgets its change until the observer suspects it again.
                if has_new_suspects
                    || (suspicion.changes.is_empty() && suspicion.dropped_at.is_none())
                {
                    let best = suspicion.suspects.first().filter(|best| !best.is_hinted);
                    suspicion.changes = best
                        .map(|best| keys_of_change(best, view.readings(&best.workload)))
                        .unwrap_or_default();
                }
                let has_news = case.follow_observer(|service| view.readings(service), now);
                if has_new_suspects || has_news {
                    let entry = case
                        .outdated_revert()
                        .or_else(|| case.guess_before_restore());
                    outdated.extend(entry.filter(|_| has_new_suspects).cloned());
                    changed.push(id.clone());
                }
            }
        }
        self.unite_cases(cluster);
        self.wake_for_plans(now);
        outdated.extend(self.outdated_plans(cluster, view));
        let mut result = Ok(());
        for id in changed {
            result = result.and(self.publish_case(&id).await);
        }
        for entry in outdated {
            let command = Command::Withdraw {
                entry: entry.clone(),
                actuator_epoch: 0,
                why: "the object has changed again, or another change fits better".to_owned(),
            };
            result = result.and(self.update_entry(&entry, command, now).await);
        }
        result
    }
}
