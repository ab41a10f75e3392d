//! Simulates the on-call engineer, who receives pages and answers approval requests.

use super::SimulatedWorld;
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::ids::ClusterName;
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_core::time::Timestamp;
use picket_loadtest::store::ObjectKey;

/// Time until the on-call person answers a request.
const APPROVAL_DELAY_MS: i64 = 8000;

impl SimulatedWorld {
    pub(super) async fn receive_pages(&mut self) -> anyhow::Result<()> {
        for page in self.mesh.bus.send_pages(&mut self.page_sender).await? {
            let service = page.key.split('|').nth(1).unwrap_or_default();
            let cluster = service.split('/').next().unwrap_or_default();
            if let Some(sim) = self.clusters.get(&ClusterName::from(cluster)) {
                sim.lock().page_operator(service);
            }
        }
        Ok(())
    }

    /// Makes every action require an approval for the rest of the run.
    pub async fn require_approvals(&mut self) -> anyhow::Result<()> {
        self.keeps_assist = true;
        self.set_all_agents_to_assist().await
    }

    /// Makes every action require an approval, which the on-call person then denies.
    pub async fn deny_everything(&mut self) -> anyhow::Result<()> {
        self.denies = true;
        self.set_all_agents_to_assist().await
    }

    async fn set_all_agents_to_assist(&mut self) -> anyhow::Result<()> {
        let status = self.operator.status().await?;
        for (&agent, view) in &status.phases {
            if view.state.phase == Phase::Assist {
                continue;
            }
            let command = Command::SetPhase {
                agent,
                phase: Phase::Assist,
                stop_epoch: status.stop.epoch,
                why: "a person decides".into(),
            };
            let request_id = format!("assist-{agent}-{}", status.now.0);
            self.operator.submit(request_id.into(), command).await?;
        }
        Ok(())
    }

    pub(super) async fn answer_approvals(&mut self, now: Timestamp) -> anyhow::Result<()> {
        if self.keeps_assist {
            self.set_all_agents_to_assist().await?;
        }
        let stop_epoch = self.operator.status().await?.stop.epoch;
        for entry in self.operator.entries(0).await? {
            if entry.state != EntryState::AwaitingApproval {
                self.delete_blocking_pod(&entry);
                continue;
            }
            let since = *self.pending_since.entry(entry.id.clone()).or_insert(now);
            if now.since_ms(since) < APPROVAL_DELAY_MS {
                continue;
            }
            let (request_id, id) = (format!("answer-{}", entry.id).into(), entry.id);
            let workload = &entry.work.action().service;
            let is_needed = || {
                self.clusters
                    .get(&workload.cluster)
                    .is_some_and(|sim| sim.lock().is_cluster_dependency(workload))
            };
            let command = if self.denies {
                Command::Deny {
                    entry: id,
                    why: "not today".into(),
                }
            } else if self.emitter.is_some() && is_needed() {
                Command::Deny {
                    entry: id,
                    why: "the cluster itself depends on it".into(),
                }
            } else {
                Command::Approve {
                    entry: id,
                    digest: entry.digest,
                    stop_epoch,
                }
            };
            self.operator.submit(request_id, command).await?;
        }
        Ok(())
    }

    /// Runs the `kubectl delete pod` that an approved proposal asks for, once its change is made.
    fn delete_blocking_pod(&mut self, entry: &LedgerEntry) {
        if entry.state != EntryState::Observing || self.pending_since.remove(&entry.id).is_none() {
            return;
        }
        let workload = &entry.work.action().service;
        let command = format!("(kubectl -n {} delete pod ", workload.namespace);
        let rest = entry.proposal.sentence.split_once(&command);
        if let Some((pod, _)) = rest.and_then(|(_, rest)| rest.split_once(')'))
            && let Some(sim) = self.clusters.get(&workload.cluster)
        {
            let key = ObjectKey::new("v1", "Pod", &workload.namespace, pod);
            _ = sim.lock().store.delete(&key, None);
        }
    }
}
