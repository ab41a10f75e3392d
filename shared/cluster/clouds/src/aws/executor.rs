//! Executes an action on AWS in four steps: check that the resource is unchanged, tag it with the
//! action's id, check again, and change it. Also determines afterwards whether the change landed.

use super::api::{AwsClient, RequestTiming};
use super::attempts::WriteAttempts;
use super::ecs;
use super::error::RequestFailure;
use super::fences::{FENCE_STEPS_MAX, FenceProgress, FenceStep};
use super::horizon;
use super::read_lag::StaleReadBackoff;
use super::reading::AwsResourceState;
use super::resource::AwsResource;
use super::stamp;
use crate::clock::Clock;
use crate::error::{CallKind, CloudError};
use crate::http::HttpClients;
use crate::object::{display_name, object_ref, refusal_error};
use crate::plan::{self, AppliedChange, ResourceChange, fence_above};
use crate::settings::{CloudSettings, CloudTarget};
use crate::snapshot::ResourceSnapshot;
use picket_core::claim::ClaimedAction;
use picket_core::ids::EntryId;
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::ports::{ActionEffectStatus, PortError, PortResult, TargetSnapshot};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The AWS client and its settings, shared by all targets of a cluster.
#[derive(Clone)]
pub(crate) struct AwsConnection {
    api: Arc<AwsClient>,
    attempts: Arc<WriteAttempts>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) lifetime_s: u64,
    pub(super) patience_s: u64,
    write_timeout: Duration,
    min_healthy_percentage: u8,
    immutable_repositories: Arc<[String]>,
}

impl AwsConnection {
    /// Creates the client.
    ///
    /// # Errors
    /// Returns an error if the environment lacks the credentials that the settings name.
    pub(crate) fn new(
        http: HttpClients,
        settings: &CloudSettings,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, CloudError> {
        let api = AwsClient::new(http, settings, clock.clone(), &|name| {
            std::env::var(name).ok()
        })?;
        Ok(Self {
            api: Arc::new(api),
            attempts: Arc::default(),
            clock,
            lifetime_s: settings.aws.effective_signature_life_s(),
            patience_s: settings.aws.patience_s,
            write_timeout: Duration::from_millis(settings.write_timeout_ms),
            min_healthy_percentage: settings.aws.min_healthy_percentage,
            immutable_repositories: settings.aws.immutable_repositories.as_slice().into(),
        })
    }

    /// Returns `None` if the target belongs to another cloud.
    pub(crate) fn target(&self, target: &CloudTarget) -> Option<AwsTarget> {
        let resource = AwsResource::from_target(target, self.min_healthy_percentage)?;
        Some(AwsTarget {
            aws: self.clone(),
            at: object_ref(target),
            target: target.clone(),
            resource,
        })
    }

    /// Returns the signing time (now) and the deadline for a read or for the write of a fence tag.
    pub(super) fn request_timing(&self) -> RequestTiming {
        RequestTiming {
            signed_s: self.clock.now_s(),
            until: Instant::now() + self.write_timeout,
        }
    }
}

/// A resource on AWS.
#[derive(Clone)]
pub(crate) struct AwsTarget {
    pub(super) aws: AwsConnection,
    pub(super) at: ObjectRef,
    target: CloudTarget,
    resource: AwsResource,
}

impl AwsTarget {
    /// Reads the resource. Returns it with the time on AWS's clock, or `None` if it does not exist.
    pub(super) async fn read(
        &self,
        timing: RequestTiming,
    ) -> PortResult<(Option<AwsResourceState>, i64)> {
        let reply = self
            .resource
            .read(&self.aws.api, timing)
            .await
            .map_err(|e| self.to_port_error(e, CallKind::Read))?;
        Ok((reply.body, reply.server_time_s))
    }

    pub(crate) async fn snapshot(&self) -> PortResult<Option<ResourceSnapshot>> {
        Ok(self
            .read(self.aws.request_timing())
            .await?
            .0
            .map(|reading| reading.snapshot))
    }

    pub(super) async fn set_tags(
        &self,
        id: &str,
        tags: &[(&'static str, String)],
        timing: RequestTiming,
    ) -> Result<(), RequestFailure> {
        self.resource
            .set_tags(&self.aws.api, id, tags, timing)
            .await
    }

    pub(super) fn to_port_error(&self, failure: RequestFailure, call: CallKind) -> PortError {
        failure.into_port_error(&display_name(&self.at), call)
    }

    fn plan_change(&self, work: &Work, reading: &AwsResourceState) -> PortResult<ResourceChange> {
        plan::plan_resource_change(work, &self.at, &self.target, &reading.snapshot)
            .map_err(|why| refusal_error(&self.at, why))
    }

    fn decode_prepared_state(&self, before: &TargetSnapshot) -> PortResult<AwsResourceState> {
        if before.object != self.at {
            return Err(refusal_error(
                &self.at,
                "the prepared state belongs to another object",
            ));
        }
        serde_json::from_value(before.content.clone()).map_err(|e| PortError::Damaged {
            what: format!("the prepared state of {}", display_name(&self.at)),
            why: e.to_string(),
        })
    }

    /// Refuses the restart of an ECS service with mutable image tags, because the new deployment
    /// would resolve them again and could release another image. A task definition never changes,
    /// so one check before the claim is enough.
    async fn ensure_images_pinned(&self, reading: &AwsResourceState) -> PortResult<()> {
        let AwsResource::Ecs { region, .. } = &self.resource else {
            return Ok(());
        };
        let definition = reading.snapshot.template.as_deref().unwrap_or_default();
        let images = ecs::task_definition_images(
            &self.aws.api,
            region,
            definition,
            self.aws.request_timing(),
        )
        .await
        .map_err(|e| self.to_port_error(e, CallKind::Read))?;
        ecs::ensure_images_immutable(&images, &self.aws.immutable_repositories)
            .map_err(|why| refusal_error(&self.at, why))
    }

    pub(crate) async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        let (reading, _) = self.read(self.aws.request_timing()).await?;
        let reading = reading.ok_or_else(|| PortError::NotFound {
            what: display_name(&self.at),
        })?;
        if self.plan_change(work, &reading)? == ResourceChange::Restart {
            self.ensure_images_pinned(&reading).await?;
        }
        let content =
            serde_json::to_value(&reading).map_err(|e| refusal_error(&self.at, e.to_string()))?;
        let (resource_version, token) = (reading.version(), stamp::highest_token(&reading));
        Ok(TargetSnapshot {
            object: self.at.clone(),
            resource_version,
            token,
            content,
        })
    }

    pub(crate) async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        let entry = claimed.entry();
        if !self.aws.attempts.try_record_attempt(entry) {
            return Err(refusal_error(&self.at, "this claim was already attempted"));
        }
        let mut effect_sent = false;
        let done = self
            .tag_and_apply_change(claimed, before, now, &mut effect_sent)
            .await;
        if done.is_err() && !effect_sent {
            self.aws.attempts.record_no_effect(entry);
        }
        done
    }

    /// Tags the resource with the action's id and fencing token, then applies the change. Sets
    /// `effect_sent` if AWS may have accepted the request that applies the change.
    async fn tag_and_apply_change(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
        effect_sent: &mut bool,
    ) -> PortResult<Receipt> {
        let (entry, token) = (claimed.entry(), claimed.token());
        let reading = self.decode_prepared_state(before)?;
        if before.token.is_some_and(|current| current > token) {
            return Err(refusal_error(
                &self.at,
                "it has accepted a higher fencing token",
            ));
        }
        if !stamp::is_valid_tag_value(entry) {
            return Err(refusal_error(
                &self.at,
                "the entry's id is not a valid tag value",
            ));
        }
        let change = self.plan_change(claimed.work(), &reading)?;
        // Take the time before the first comparison. All writes are signed with it, so AWS refuses
        // them after a fixed period.
        let timing = self.aws.request_timing();
        let predates_reading =
            |current: &AwsResourceState| stamp::highest_token(current) < before.token;
        self.ensure_unchanged(timing, &before.resource_version, predates_reading)
            .await?;
        let act = stamp::action_tags(entry, token);
        self.set_tags(&reading.snapshot.id, &act, timing)
            .await
            .map_err(|e| self.to_port_error(e, CallKind::Write))?;
        let mut stamped = reading.clone();
        (stamped.snapshot.action_id, stamped.snapshot.token) =
            (Some(entry.to_string()), Some(token));
        let predates_stamp = |current: &AwsResourceState| {
            current.version() == before.resource_version || predates_reading(current)
        };
        self.ensure_unchanged(timing, &stamped.version(), predates_stamp)
            .await?;
        *effect_sent = true;
        let rollout = match self
            .resource
            .apply_change(&self.aws.api, change, timing)
            .await
        {
            Ok(rollout) => rollout,
            Err(failure) => {
                *effect_sent = !failure.changed_nothing();
                return Err(self.to_port_error(failure, CallKind::Write));
            }
        };
        let mut made = stamped;
        match change {
            ResourceChange::Size(size) => made.snapshot.size = size,
            ResourceChange::Restart => made.snapshot.rollout = rollout,
        }
        Ok(self.build_receipt(entry, &reading, change, &made, before, now))
    }

    /// Checks that the resource still has `version`. The result can only prevent a write; it never
    /// replaces what was read before the claim [M3]. The read is retried only if it is outdated:
    /// once a read has shown a newer change, a retry could return old data that hides it.
    async fn ensure_unchanged(
        &self,
        timing: RequestTiming,
        version: &str,
        is_outdated: impl Fn(&AwsResourceState) -> bool,
    ) -> PortResult<()> {
        // Stop retrying the read early enough to leave a third of the write timeout for the write.
        let until = timing.until - self.aws.write_timeout / 3;
        let mut lag = StaleReadBackoff::default();
        loop {
            let (current, server_time_s) = self.read(timing).await?;
            if !horizon::is_clock_skew_acceptable(timing.signed_s, server_time_s) {
                return Err(self.clock_skew_error(timing, server_time_s));
            }
            let what = display_name(&self.at);
            match current {
                None => return Err(PortError::NotFound { what }),
                Some(current) if current.snapshot.busy.is_some() => {
                    return Err(PortError::Conflict { what });
                }
                Some(current) if current.version() == version => return Ok(()),
                Some(current) if is_outdated(&current) => {}
                Some(_) => return Err(PortError::Conflict { what }),
            }
            if !lag.pause(until).await {
                return Err(self.stale_read_error());
            }
        }
    }

    pub(super) fn stale_read_error(&self) -> PortError {
        PortError::Unavailable {
            what: display_name(&self.at),
            why: "AWS did not show Picket's tags within write_timeout_ms".to_owned(),
        }
    }

    fn build_receipt(
        &self,
        entry: &EntryId,
        read: &AwsResourceState,
        change: ResourceChange,
        made: &AwsResourceState,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> Receipt {
        plan::build_receipt(AppliedChange {
            at: &self.at,
            entry,
            before: &read.snapshot,
            change,
            rollout: made.snapshot.rollout.as_deref(),
            versions: (before.resource_version.clone(), made.version()),
            now,
        })
    }

    pub(crate) async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        let read = self.decode_prepared_state(before)?;
        let change = self.plan_change(work, &read)?;
        let known_absent = self.aws.attempts.is_known_to_have_no_effect(entry);
        let needed = fence_above(token, None);
        let mut progress = FenceProgress::new(self.aws.patience_s);
        for _ in 0..FENCE_STEPS_MAX {
            let timing = self.aws.request_timing();
            let (current, server_time_s) = self.read(timing).await?;
            let Some(current) = current else {
                return Ok(ActionEffectStatus::Neither(format!(
                    "{} does not exist any more",
                    display_name(&self.at)
                )));
            };
            let has_stamp = current.snapshot.action_id.as_deref() == Some(entry.as_str());
            if !known_absent
                && has_stamp
                && plan::resource_reflects_change(change, &read.snapshot, &current.snapshot)
            {
                return Ok(ActionEffectStatus::Effect(
                    self.build_receipt(entry, &read, change, &current, before, now),
                ));
            }
            if known_absent && current.fence >= Some(needed) {
                return Ok(ActionEffectStatus::Absence);
            }
            match self
                .advance_fence(needed, &current, server_time_s, timing, &mut progress)
                .await?
            {
                FenceStep::Again => {}
                FenceStep::Passed => {
                    return Ok(self.determine_outcome_after_fence(entry, change, &read, &current));
                }
                // Return `Refused`, because `Unavailable` would make the actuator retry at once and
                // delay its other actions.
                FenceStep::NotYet(left_s) => {
                    let why = format!(
                        "the outcome is not known yet: a write signed before the fence may still \
                         take effect in the next {left_s} s"
                    );
                    return Err(refusal_error(&self.at, why));
                }
            }
        }
        Err(self.contention_error())
    }

    /// Decides the outcome after the fence has become effective, when no write of the claim can
    /// land any more.
    fn determine_outcome_after_fence(
        &self,
        entry: &EntryId,
        change: ResourceChange,
        read: &AwsResourceState,
        current: &AwsResourceState,
    ) -> ActionEffectStatus {
        let (was, is) = (&read.snapshot, &current.snapshot);
        if is.action_id.as_deref() == Some(entry.as_str()) {
            // The executor tags the resource before it sends the change, so the tag alone does not
            // show that the change landed.
            return if change == ResourceChange::Restart
                && self.resource.keeps_rollout_history()
                && is.rollout == was.rollout
            {
                ActionEffectStatus::Absence
            } else {
                ActionEffectStatus::Neither(format!(
                    "{} is tagged with this action's id but does not show the action's change",
                    display_name(&self.at)
                ))
            };
        }
        if (&is.action_id, is.token) != (&was.action_id, was.token) {
            return ActionEffectStatus::Neither(format!(
                "{} has another action's stamp",
                display_name(&self.at)
            ));
        }
        // The previous action's tags are still there, so this action set no tags and therefore sent
        // no change. If there were no earlier tags, another client may have removed this action's
        // tags, so the size, rollout and template must be unchanged too.
        let as_it_was =
            (is.size, &is.rollout, &is.template) == (was.size, &was.rollout, &was.template);
        if was.action_id.is_some() || as_it_was {
            ActionEffectStatus::Absence
        } else {
            ActionEffectStatus::Neither(format!(
                "{} was changed by another writer and has no stamp",
                display_name(&self.at)
            ))
        }
    }

    pub(super) fn clock_skew_error(&self, timing: RequestTiming, server_time_s: i64) -> PortError {
        refusal_error(
            &self.at,
            format!(
                "this machine's clock differs from AWS's by {} s",
                timing.signed_s.abs_diff(server_time_s)
            ),
        )
    }
}
