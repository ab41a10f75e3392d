//! Sends the write of a claim (docs/internals/protocol.md, "Write").

use super::{Actuator, SentClaim};
use picket_core::claim::ClaimedAction;
use picket_core::outcome::{Receipt, Report};
use picket_core::ports::{
    AuditLog, Coordinator, Journal, OuterLock, PortError, PortResult, RemediationExecutor,
};
use picket_core::time::Timestamp;

/// The maximum number of writes for one claim while the target's status keeps changing.
pub(super) const WRITE_ATTEMPTS_MAX: usize = 10;

impl<C: Coordinator, X: RemediationExecutor, A: AuditLog, J: Journal, L: OuterLock>
    Actuator<C, X, A, J, L>
{
    /// Writes the change and reports the result to the coordinator. `stop_epoch` is the STOP epoch
    /// in the permit.
    pub(super) async fn write_and_report(
        &mut self,
        epoch: u64,
        stop_epoch: u64,
        claimed: &ClaimedAction,
        sent: SentClaim,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> PortResult<()> {
        let written = self
            .write_with_retries(stop_epoch, claimed, &sent, clock)
            .await;
        let mut journal = sent.journal;
        match written {
            Ok(receipt) => {
                journal.report = Some(Report::Applied { receipt });
                self.record_and_report_outcome(epoch, journal, clock())
                    .await
            }
            // An error does not prove that the write had no effect, because the first copy may have
            // landed [M2].
            Err(error) => {
                tracing::warn!(entry = %journal.entry(), %error, "the write failed");
                self.determine_claim_outcome(epoch, journal, clock).await
            }
        }
    }

    /// Sends the write, and sends it again as long as it conflicts only with status updates.
    async fn write_with_retries(
        &self,
        stop_epoch: u64,
        claimed: &ClaimedAction,
        sent: &SentClaim,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> PortResult<Receipt> {
        let (executor, before) = (&self.ports.executor, &sent.journal.before);
        let (mut target, mut writes) = (before.clone(), 0);
        loop {
            self.check_time_left(sent, clock())?;
            writes += 1;
            let conflict = match executor
                .execute(claimed, &target, claimed.claimed_at())
                .await
            {
                Err(conflict @ PortError::Conflict { .. }) if writes < WRITE_ATTEMPTS_MAX => {
                    conflict
                }
                answer => return answer,
            };
            target = executor
                .refresh(claimed.work(), before, writes)
                .await?
                .ok_or(conflict)?;
            // Check the actuator epoch and the STOP epoch after reading the target. An actuator
            // that registers after this check fences the version that was just read, so the write
            // fails even if another client removes that fence.
            self.check_epochs(sent.journal.claim.actuator_epoch, stop_epoch)
                .await?;
        }
    }

    fn check_time_left(&self, sent: &SentClaim, now: Timestamp) -> PortResult<()> {
        let left_ms = self.settings.deadline_ms - now.since_ms(sent.sent_at);
        let locked_ms =
            i64::try_from(self.locks.remaining_ms(sent.journal.entry())).unwrap_or(i64::MAX);
        let what = if now < sent.sent_at {
            "the clock has gone back, so the time that is left for the action is unknown"
        } else if left_ms < self.settings.write_timeout_ms {
            "too little time is left before the action's deadline to start a write"
        } else if locked_ms < self.settings.write_timeout_ms {
            "the write was not started, because the outer lock may expire before it finishes"
        } else {
            return Ok(());
        };
        Err(PortError::Timeout { what: what.into() })
    }

    async fn check_epochs(&self, actuator_epoch: u64, stop_epoch: u64) -> PortResult<()> {
        let status = self.ports.coordinator.status().await?;
        let why = if status.actuator_epochs.get(&self.settings.cluster) != Some(&actuator_epoch) {
            "the coordinator does not confirm that this actuator is active"
        } else if status.stop.epoch != stop_epoch {
            "STOP was set after the claim"
        } else {
            return Ok(());
        };
        Err(PortError::refused("another attempt to write", why))
    }
}
