//! Raises the fences that a STOP requires (docs/internals/protocol.md, "STOP").

use super::Actuator;
use picket_core::coordination::{Answer, Command, CoordinatorStatus};
use picket_core::outcome::Report;
use picket_core::ports::{
    AuditLog, Coordinator, Journal, OuterLock, PortResult, RemediationExecutor,
};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use picket_core::topics::StopReport;

impl<C: Coordinator, X: RemediationExecutor, A: AuditLog, J: Journal, L: OuterLock>
    Actuator<C, X, A, J, L>
{
    /// Removes and returns the report on the last STOP. Later calls return `None` until the next
    /// STOP.
    pub const fn take_stop_report(&mut self) -> Option<StopReport> {
        self.stop_report.take()
    }

    /// Raises the cluster's fences to the token of the newest STOP if the coordinator is waiting
    /// for them, and reports once all are confirmed. Raising a fence is idempotent, so it is safe
    /// to repeat after a crash.
    pub(super) async fn raise_stop_fences(
        &mut self,
        status: &CoordinatorStatus,
        epoch: u64,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> PortResult<()> {
        let stop = &status.stop;
        let reported_epoch = self
            .registration
            .map_or(0, |registration| registration.fenced_stop);
        if reported_epoch >= stop.epoch {
            return Ok(());
        }
        if !stop.fences_missing.contains(&self.settings.cluster) {
            if self.fence_restored_in != epoch {
                self.fence_restored_in = epoch;
                if let Err(error) = self.ports.executor.restore_fence(stop.fence_token).await {
                    tracing::warn!(%error, "cannot restore the fence of the last STOP; run `picket doctor`");
                }
            }
            return Ok(());
        }
        let all = self.ports.executor.fence_all(stop.fence_token).await;
        let works = self.actions_that_may_still_land(status).await?;
        let mut each = Ok(());
        for work in &works {
            // A target that cannot be fenced must not leave the others open.
            each = each.and(self.ports.executor.fence(work, stop.fence_token).await);
        }
        let read_only_namespaces = each.and(all).inspect_err(|error| {
            self.stop_report = Some(StopReport {
                stop_epoch: stop.epoch,
                read_only_namespaces: Vec::new(),
                obstacle: Some(error.to_string()),
            })
        })?;
        let detail = serde_json::json!({
            "stop_epoch": stop.epoch,
            "token": stop.fence_token,
            "open_claims": works.len(),
            "read_only_namespaces": read_only_namespaces,
        });
        self.append_audit_record(
            clock(),
            "fences_raised",
            self.settings.cluster.as_str(),
            detail,
        )
        .await?;
        self.stop_report = Some(StopReport {
            stop_epoch: stop.epoch,
            read_only_namespaces,
            obstacle: None,
        });
        let id = format!("fence-{}-{epoch}-{}", self.settings.cluster, stop.epoch);
        let command = Command::FenceRaised {
            actuator_epoch: epoch,
            stop_epoch: stop.epoch,
        };
        if let Answer::Refused { violations } =
            self.ports.coordinator.submit(id.into(), command).await?
        {
            tracing::warn!(
                ?violations,
                "fences raised, but the coordinator refused the report because this actuator is \
                 no longer active"
            );
        }
        if let Some(registration) = &mut self.registration {
            registration.fenced_stop = stop.epoch;
        }
        Ok(())
    }

    /// Returns the actions that were claimed before the STOP and whose writes may still land. Reads
    /// the current ledger and also the journal, which may contain claims that a restored ledger
    /// lacks. All open claims of a restored ledger count: their tokens belong to the new restore
    /// epoch, but nothing has been claimed in that epoch yet.
    async fn actions_that_may_still_land(
        &self,
        status: &CoordinatorStatus,
    ) -> PortResult<Vec<Work>> {
        let (token, restored) = (status.stop.fence_token, status.restore.is_some());
        let ledger = self.ports.coordinator.entries(0).await?;
        let open = ledger
            .into_iter()
            .filter(|e| e.waits_for_fence() && self.targets_own_cluster(e));
        let mut works: Vec<Work> = open
            .filter(|e| restored || e.tokens.values().all(|t| *t < token))
            .map(|e| e.work)
            .collect();
        let journals = self.ports.journal.open_entries().await?;
        let unproven = journals
            .into_iter()
            .filter(|j| j.token < token && !j.report.as_ref().is_some_and(Report::is_fenced));
        works.extend(unproven.map(|j| j.work));
        Ok(works)
    }
}
