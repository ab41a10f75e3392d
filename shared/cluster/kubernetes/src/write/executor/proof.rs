//! Determines whether a conditional write has landed (docs/internals/protocol.md, "Proof").

use super::{ObjectExecutor, display_name};
use crate::client::objects::VersionedStore;
use crate::write::plan::{self, PlanInput};
use crate::write::{certificate, fences, quarantine, stamp};
use picket_core::ids::EntryId;
use picket_core::ports::{ActionEffectStatus, PortError, PortResult, TargetSnapshot};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use serde_json::Value;

impl<O: VersionedStore> ObjectExecutor<O> {
    /// `effect` gets the object if that has the entry's stamp.
    pub(super) async fn prove_write(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        reading: &PlanInput,
        effect: impl FnOnce(&Value) -> PortResult<ActionEffectStatus> + Send,
    ) -> PortResult<ActionEffectStatus> {
        let at = &before.object;
        let created = before.resource_version.is_empty();
        let mut read = reading.target.clone();
        for attempt in 0..fences::FENCE_ATTEMPTS_MAX {
            let current = match self.objects.get(at).await {
                Ok(current) => Some(current),
                Err(PortError::NotFound { .. }) => None,
                Err(error) => return Err(error),
            };
            let mut once_fenced = ActionEffectStatus::Absence;
            if let Some(current) = current
                .as_ref()
                .filter(|current| stamp::is_stamped_by(current, entry))
            {
                if let Some(proof) = self.prove_missing_restart(work, entry, token).await? {
                    return Ok(proof);
                }
                let earlier = reading.target.as_ref().unwrap_or(&Value::Null);
                if !certificate::is_certificate(at)
                    || certificate::has_issuance_started(earlier, current)
                {
                    return effect(current);
                }
                // The Certificate has this action's id, but the status write that starts the
                // renewal may still be in flight.
                once_fenced = ActionEffectStatus::Neither(format!(
                    "{} was annotated with the action's id, but no renewal has started",
                    display_name(at)
                ));
                read = Some(current.clone());
            } else if let Some(current) = &current {
                // The first attempt fences the version that was read before the claim. If the
                // object has a newer version, the write can no longer land. If only its status or
                // fence has changed, the write has not landed earlier either, and the executor
                // fences the current version.
                if attempt > 0 {
                    if created
                        && quarantine::is_lifted(&current["spec"])
                        && stamp::annotation_value(current, stamp::ACTION_ID).is_none()
                    {
                        return Ok(ActionEffectStatus::Absence); // An earlier proof has taken the name.
                    }
                    if !reading
                        .target
                        .as_ref()
                        .is_some_and(|target| plan::unchanged_since(at, target, current))
                    {
                        return Ok(ActionEffectStatus::Neither(format!(
                            "{} {}/{} has since been changed by another client",
                            at.kind, at.namespace, at.name
                        )));
                    }
                    read = Some(current.clone());
                }
            } else if !created {
                return Ok(ActionEffectStatus::Neither(format!(
                    "{} {}/{} no longer exists",
                    at.kind, at.namespace, at.name
                )));
            }
            match self
                .raise_fence_at_version(at, read.as_ref(), stamp::fence_above(token))
                .await
            {
                Ok(()) => return Ok(once_fenced),
                Err(PortError::Conflict { .. }) => self.objects.pause(attempt + 1).await,
                Err(error) => return Err(error),
            }
        }
        Err(fences::contention_error(at))
    }
}
