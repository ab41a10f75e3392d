//! Reads what a step needs from the coordinator, and lets the step go on without it.

use super::{AgentGroup, ENDED_ENTRIES_MAX};
use picket_core::coordination::{CoordinatorStatus, LedgerEntry};
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::time::Timestamp;

#[derive(Default)]
pub(super) struct CoordinatorNews {
    /// The entries that are new to the agents, and the ledger's revision after them.
    pub entries: Vec<LedgerEntry>,
    pub revision: u64,
    /// `None` if the agents have nothing to decide.
    pub status: Option<CoordinatorStatus>,
}

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> AgentGroup<B, C, D, P> {
    /// After one failed call, the step makes no other, because each may take until its deadline.
    pub(super) async fn follow_coordinator(
        &mut self,
        now: Timestamp,
    ) -> (CoordinatorNews, PortResult<()>) {
        let read = self.read_coordinator(now).await;
        let was_cut_off = self.coordinator_error.is_some();
        self.coordinator_error = read.as_ref().err().cloned();
        let mut result = Ok(());
        for agent in &mut self.agents {
            agent.is_cut_off = read.is_err();
            if was_cut_off && !agent.is_cut_off {
                result = result.and(agent.withdraw_after_outage(now).await);
            }
        }
        match read {
            Ok(news) => (news, result),
            Err(error) => {
                let news = CoordinatorNews {
                    status: self.is_diagnosis_due(now).then(CoordinatorStatus::default),
                    ..CoordinatorNews::default()
                };
                (
                    news,
                    if error.is_outage() {
                        Ok(())
                    } else {
                        Err(error)
                    },
                )
            }
        }
    }

    async fn read_coordinator(&mut self, now: Timestamp) -> PortResult<CoordinatorNews> {
        let coordinator = &self.agents[0].ports.coordinator;
        let page = coordinator.watch(self.ledger_revision, 0).await?;
        let mut entries = self.deferred.clone();
        if page.compacted {
            entries.extend(coordinator.entries(ENDED_ENTRIES_MAX).await?);
        } else {
            entries.extend(page.changes.into_iter().map(|change| change.entry));
        }
        let mut status = None;
        if !entries.is_empty() || self.is_status_due(now) || self.is_diagnosis_due(now) {
            // The status contains the agents' autonomy phases and the coordinator's time. Read it
            // before the telemetry, so that a proposal never claims that its evidence is newer than
            // it is [M9].
            let read = status.insert(coordinator.status().await?);
            self.status_read_at = now;
            self.set_playbooks(&read.playbooks);
        }
        Ok(CoordinatorNews {
            entries,
            revision: page.revision,
            status,
        })
    }

    fn is_diagnosis_due(&self, now: Timestamp) -> bool {
        self.cases().any(|(_, case)| case.is_diagnosis_due(now))
    }
}
