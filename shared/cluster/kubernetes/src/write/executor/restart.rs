//! Restarts the workload after a revert of a ConfigMap, or its undo. This is the only claim with
//! writes to two objects. The second is sent only after the first has landed, and never to a
//! workload with a higher fencing token.

use super::{ObjectExecutor, PREPARE_ATTEMPTS_MAX, display_name, refusal_error};
use crate::client::objects::{VersionedStore, WriteMode};
use crate::read::{strategy, workload};
use crate::write::plan::{self, PlanInput};
use crate::write::{fences, ownership, stamp};
use picket_core::action::{Action, Remediation};
use picket_core::claim::ClaimedAction;
use picket_core::ids::EntryId;
use picket_core::ports::{ActionEffectStatus, PortError, PortResult};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;

/// Returns the restart that follows the action's own write, if there is one.
fn restart_after(work: &Work) -> Option<Work> {
    let action = work.action();
    let restart = Action {
        service: action.service.clone(),
        remediation: Remediation::RolloutRestart,
    };
    let needs_restart = action.remediation.revert()?.needs_restart;
    needs_restart.then_some(Work::Do { action: restart })
}

impl<O: VersionedStore> ObjectExecutor<O> {
    /// Tries the restart as a dry run, so that the ConfigMap is not written in vain.
    pub(super) async fn check_restart(
        &self,
        work: &Work,
        entry: &EntryId,
        floor: FencingToken,
    ) -> PortResult<()> {
        let Some(restart) = restart_after(work) else {
            return Ok(());
        };
        self.write_restart(&restart, entry, floor, Timestamp(0), WriteMode::DryRun)
            .await
    }

    /// Every failure is a `Timeout`, because the first write has landed and only a proof may
    /// report the outcome.
    pub(super) async fn restart(&self, claim: &ClaimedAction, now: Timestamp) -> PortResult<()> {
        let Some(restart) = restart_after(claim.work()) else {
            return Ok(());
        };
        let (entry, token, mode) = (claim.entry(), claim.token(), WriteMode::Commit);
        for attempt in 1..=PREPARE_ATTEMPTS_MAX {
            match self.write_restart(&restart, entry, token, now, mode).await {
                Ok(()) => return Ok(()),
                Err(PortError::Conflict { .. }) => self.objects.pause(attempt).await,
                Err(error) => {
                    tracing::warn!(%error, "cannot restart the workload after its ConfigMap");
                    break;
                }
            }
        }
        Err(PortError::Timeout {
            what: format!("restart of {}", restart.action().service),
        })
    }

    /// Another client's rollout is no obstacle: a bad ConfigMap usually leaves one stuck.
    async fn write_restart(
        &self,
        restart: &Work,
        entry: &EntryId,
        token: FencingToken,
        now: Timestamp,
        mode: WriteMode,
    ) -> PortResult<()> {
        let at = workload::ref_for_service(&restart.action().service);
        let current = plan::strip_unneeded(self.objects.get(&at).await?);
        let refuse = |why: &str| refusal_error(&at, why);
        if let Some(why) = plan::unmanaged_reason(&current) {
            return Err(refuse(why));
        }
        if let Some(hold) = strategy::paused_rollout_reason(&current) {
            return Err(refuse(&hold.to_string()));
        }
        if self.read_cluster_fence().await?.token_of(Some(&current)) > Some(token) {
            return Err(refuse("it has accepted a higher fencing token"));
        }
        let stamps = stamp::stamp_fields(&at, Some(&current), restart, entry, token);
        let reading = PlanInput {
            target: Some(current),
            ..PlanInput::default()
        };
        let mut fields =
            plan::fields_to_write(restart, &reading, entry, now).map_err(|why| refuse(&why))?;
        fields.extend(stamps);
        let written = self
            .write_if_unchanged(&at, &reading, &fields, mode)
            .await?;
        if mode == WriteMode::Commit {
            ownership::release_field_ownership(&self.objects, &at, written).await;
        }
        Ok(())
    }

    /// Returns the proof for a claim whose first write has landed and whose restart has not. The
    /// workload is then fenced, so that it never will.
    pub(super) async fn prove_missing_restart(
        &self,
        work: &Work,
        entry: &EntryId,
        token: FencingToken,
    ) -> PortResult<Option<ActionEffectStatus>> {
        let Some(restart) = restart_after(work) else {
            return Ok(None);
        };
        let at = workload::ref_for_service(&restart.action().service);
        for is_fenced in [false, true] {
            let current = fences::get_optional(&self.objects, &at).await?;
            if current.is_some_and(|current| stamp::is_stamped_by(&current, entry)) {
                return Ok(None);
            }
            if !is_fenced {
                self.fence_target(restart.action(), stamp::fence_above(token))
                    .await?;
            }
        }
        Ok(Some(ActionEffectStatus::Neither(format!(
            "the ConfigMap was written, but {} shows no restart; restart it yourself",
            display_name(&at)
        ))))
    }
}
