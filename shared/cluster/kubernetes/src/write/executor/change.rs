//! Carries out one step of a general change, or its undo. The coordinator runs a change of several
//! steps as one entry for each.

use super::receipts::build_receipt;
use super::{DELETES_VOLUMES, DRY_RUN_ENTRY_ID, ObjectExecutor, display_name, empty_object};
use super::{refusal_error, resource_version, write_over};
use crate::client::error::without_values;
use crate::client::objects::{VersionedStore, WriteMode};
use crate::read::stateful;
use crate::write::changer::HOW_TO_ENABLE;
use crate::write::patch::{FieldsByPointer, merge_patch, with_fields};
use crate::write::plan::{self, PlanInput};
use crate::write::step::undo::{self, UndoRecord};
use crate::write::{fences, generation, preconditions, stamp, step};
use picket_core::action::Remediation;
use picket_core::bounds;
use picket_core::claim::ClaimedAction;
use picket_core::ids::EntryId;
use picket_core::kinds::restart;
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::ports::{ActionEffectStatus, PortError, PortResult, TargetSnapshot};
use picket_core::preview::STEP_DRY_RUN;
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::steps::{ObjectStep, Operation};
use picket_core::time::Timestamp;
use picket_sealing::ActuatorKey;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The key of the [`PreparedStep`] in a snapshot's content.
const SEALED: &str = "sealed";

/// What was read and planned before the claim. A snapshot has it sealed, because the journal keeps
/// the snapshot, and the ledger its digest.
#[derive(Serialize, Deserialize)]
struct PreparedStep {
    /// `None` for a creation.
    target: Option<Value>,
    /// The merge patch with the edits; `None` for a deletion.
    patch: Option<Value>,
    /// Set for a patch that is no undo.
    undo: Option<UndoRecord>,
    /// True for an undo that puts back what no restore may add, such as a container. The policy
    /// would refuse that, so the actuator's own account writes it, as it does for a rollback.
    leaves_bounds: bool,
}

/// A step or its undo, with what every stage needs.
pub(super) struct StepWork<'a, O> {
    executor: &'a ObjectExecutor<O>,
    work: &'a Work,
    step: &'a ObjectStep,
    key: &'a ActuatorKey,
    at: ObjectRef,
}

impl<O: VersionedStore> ObjectExecutor<O> {
    /// Returns `None` for any action but a change.
    pub(super) fn step_work<'a>(&'a self, work: &'a Work) -> PortResult<Option<StepWork<'a, O>>> {
        let Remediation::Change { steps } = &work.action().remediation else {
            return Ok(None);
        };
        let refuse = |why| PortError::refused("a restore", why);
        let [step] = steps.as_slice() else {
            return Err(refuse("each of its objects needs a claim of its own"));
        };
        let key = self.key.as_ref();
        Ok(Some(StepWork {
            executor: self,
            work,
            step,
            key: key.ok_or_else(|| refuse("this executor has no key"))?,
            at: plan::target_object(work.action()),
        }))
    }
}

impl<O: VersionedStore> StepWork<'_, O> {
    fn refuse(&self, why: impl Into<String>) -> PortError {
        refusal_error(&self.at, &why.into())
    }

    const fn is_undo(&self) -> bool {
        matches!(self.work, Work::Undo { .. })
    }

    async fn write(
        &self,
        prepared: &PreparedStep,
        object: &Value,
        mode: WriteMode,
    ) -> PortResult<Value> {
        let changer = self.executor.changer()?;
        let writer = if prepared.leaves_bounds {
            self.executor.objects()
        } else {
            &changer
        };
        let written = write_over(writer, &self.at, prepared.target.as_ref(), object, mode);
        written.await.map_err(without_values)
    }

    /// Reads the target and checks the step. Returns the object before and after it.
    async fn read_and_plan(&self) -> PortResult<[Option<Value>; 2]> {
        let (objects, action) = (self.executor.objects(), self.work.action());
        bounds::check_steps(&action.service, action.remediation.steps())
            .map_err(|why| self.refuse(why))?;
        if self.at.namespace == self.executor.fence.namespace {
            return Err(self.refuse("Picket restores nothing in its own namespace"));
        }
        let target = fences::get_optional(objects, &self.at).await?;
        let target = target.map(plan::strip_unneeded);
        let planned = match self.work {
            Work::Do { .. } => {
                step::edited(self.step, &self.at, target.as_ref(), self.key).map(Some)
            }
            Work::Undo { receipt, .. } => {
                undo::undone(self.step, receipt, target.as_ref(), self.key)
            }
        };
        let planned = planned.map_err(|why| self.refuse(why))?;
        if let Some(why) = target
            .iter()
            .chain(&planned)
            .find_map(plan::unmanaged_reason)
        {
            return Err(self.refuse(why));
        }
        if let Some(planned) = &planned
            && !self.is_undo()
        {
            self.check_bounds(target.as_ref(), planned)?;
        }
        if let (Some(target), Some(planned)) = (&target, &planned) {
            if stateful::deletes_volumes(target, planned) {
                return Err(self.refuse(DELETES_VOLUMES));
            }
            let restarted = self.with_fields(planned, &self.restart_fields(Timestamp(0))?)?;
            if !self.is_undo()
                && let Some(why) =
                    preconditions::find_violation(objects, action, target, &restarted).await?
            {
                return Err(self.refuse(why));
            }
        }
        Ok([target, planned])
    }

    fn check_bounds(&self, before: Option<&Value>, after: &Value) -> PortResult<()> {
        let before = before.map(step::content).unwrap_or_default();
        bounds::check_difference(&self.at.kind, &before, &step::content(after))
            .map_err(|why| self.refuse(why))
    }

    fn with_fields(&self, object: &Value, fields: &FieldsByPointer) -> PortResult<Value> {
        with_fields(object, fields).map_err(|why| self.refuse(why))
    }

    fn restart_fields(&self, now: Timestamp) -> PortResult<FieldsByPointer> {
        if self.step.operation != Operation::PatchAndRestart {
            return Ok(FieldsByPointer::new());
        }
        let time = stamp::rfc3339(now).map_err(|why| self.refuse(why))?;
        Ok(restart::fields(&time))
    }

    /// Returns the object to write. A deletion first writes only the stamp, because its own request
    /// cannot show a token to the admission policy.
    fn stamped(
        &self,
        prepared: &PreparedStep,
        entry: &EntryId,
        token: FencingToken,
        now: Timestamp,
    ) -> PortResult<Value> {
        let target = prepared.target.as_ref();
        let mut object = target.cloned().unwrap_or_else(|| empty_object(&self.at));
        let mut fields = stamp::stamp_fields(&self.at, target, self.work, entry, token);
        fields.extend(self.restart_fields(now)?);
        if let Some(patch) = &prepared.patch {
            json_patch::merge(&mut object, patch);
        }
        if target.is_none() {
            fields.insert(stamp::annotation_pointer(stamp::CREATED_BY), json!(entry));
        }
        self.with_fields(&object, &fields)
    }

    fn snapshot(&self, target: Option<&Value>, content: Value) -> TargetSnapshot {
        TargetSnapshot {
            object: self.at.clone(),
            resource_version: resource_version(target),
            token: None,
            content,
        }
    }

    fn snapshot_context(&self) -> String {
        json!(["snapshot", self.step.digest(), self.is_undo()]).to_string()
    }

    fn seal(&self, prepared: &PreparedStep) -> Value {
        let text = json!(prepared).to_string();
        json!(self.key.seal(&self.snapshot_context(), text.as_bytes()))
    }

    fn open(&self, before: &TargetSnapshot) -> PortResult<PreparedStep> {
        let sealed = before.content[SEALED].as_str().unwrap_or_default();
        let text = self.key.open_own(&self.snapshot_context(), sealed).ok();
        let prepared = text.and_then(|text| serde_json::from_slice(&text).ok());
        prepared.ok_or_else(|| self.refuse("the actuator has lost the key to its journal entry"))
    }

    /// The content has the hidden values in plain, so it must stay in memory.
    pub(super) async fn inspect(&self) -> PortResult<TargetSnapshot> {
        let [target, planned] = self.read_and_plan().await?;
        let content = json!({"target": target, "planned": planned});
        Ok(self.snapshot(target.as_ref(), content))
    }

    pub(super) async fn dry_run(&self) -> PortResult<TargetSnapshot> {
        let (executor, at) = (self.executor, &self.at);
        executor.check_changes().await?;
        let [target, planned] = self.read_and_plan().await?;
        let verb = match (&target, &planned) {
            (None, _) => "create",
            (_, None) => "delete",
            _ => "patch",
        };
        if !executor.changer()?.may(verb, at).await? {
            let why = format!("Picket may not `{verb}` it; {HOW_TO_ENABLE}");
            return Err(PortError::missing_permission(display_name(at), why));
        }
        let base = target.clone().unwrap_or_else(|| empty_object(at));
        let is_outside = |planned: &Value| self.check_bounds(target.as_ref(), planned).is_err();
        let mut prepared = PreparedStep {
            leaves_bounds: self.is_undo() && planned.as_ref().is_some_and(is_outside),
            target,
            patch: planned.map(|planned| merge_patch(&base, &planned)),
            undo: None,
        };
        let entry = EntryId::from(DRY_RUN_ENTRY_ID);
        let sent = self.stamped(&prepared, &entry, stamp::TOKEN_MAX, Timestamp(0))?;
        let room = generation::placeholder_annotation(at).into_iter().collect();
        let sent = self.with_fields(&sent, &room)?;
        let target = prepared.target.as_ref();
        let answered = self.write(&prepared, &sent, WriteMode::DryRun).await?;
        let mut content = json!({});
        if !self.is_undo() {
            self.check_bounds(target, &answered)?;
            let [read, sent, result] = [&base, &sent, &answered].map(step::content);
            if read == result {
                return Err(self.refuse("the API server or a webhook takes the edits back"));
            }
            let run = step::dry_run(self.step, [&read, &sent, &result], self.key);
            content[STEP_DRY_RUN] = json!(run);
            let undo = target.map(|target| UndoRecord::of_patch(self.step, target, &answered));
            prepared.undo = undo.transpose().map_err(|why| self.refuse(why))?;
        }
        content[SEALED] = self.seal(&prepared);
        let token = match target {
            Some(_) => executor.read_cluster_fence().await?.token_of(target),
            None => executor.read_creation_fence(&at.namespace).await?,
        };
        Ok(TargetSnapshot {
            token,
            ..self.snapshot(target, content)
        })
    }

    pub(super) async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        let (executor, at, entry) = (self.executor, &self.at, claimed.entry());
        let mut prepared = self.open(before)?;
        let sent = self.stamped(&prepared, entry, claimed.token(), now)?;
        let target = prepared.target.as_ref();
        let written = self.write(&prepared, &sent, WriteMode::Commit).await?;
        if prepared.patch.is_none() {
            let uid = sent["metadata"]["uid"].as_str().unwrap_or_default();
            let version = resource_version(Some(&written));
            let deleted = executor.changer()?.delete(at, uid, &version).await;
            deleted.map_err(without_values)?;
            executor.record_write(claimed, &written, now).await;
            return Ok(self.receipt(before, &prepared, entry, None, now));
        }
        if target.is_none() {
            prepared.undo = Some(UndoRecord::of_creation(&written));
        }
        let written = executor.finish_write(claimed, at, written, now).await;
        // A copy of the request could create the object again after its undo.
        if target.is_none() {
            let above = stamp::fence_above(claimed.token());
            executor.fence_creations(at, above).await?;
        }
        Ok(self.receipt(before, &prepared, entry, Some(&written), now))
    }

    /// The receipt shows no value but the action's id. The step itself says what was written.
    fn receipt(
        &self,
        before: &TargetSnapshot,
        prepared: &PreparedStep,
        entry: &EntryId,
        written: Option<&Value>,
        now: Timestamp,
    ) -> Receipt {
        let (reading, version) = (reading_of(prepared), resource_version(written));
        let mut receipt = build_receipt(before, &reading, entry, [].into(), version, now);
        if let Some(record) = &prepared.undo {
            record.seal_into(&mut receipt, self.step, self.key);
        }
        receipt
    }

    pub(super) async fn refresh(
        &self,
        before: &TargetSnapshot,
        conflicts: usize,
    ) -> PortResult<Option<TargetSnapshot>> {
        let mut prepared = self.open(before)?;
        let target = prepared.target.as_ref();
        let read = self.executor.read_if_unchanged(&self.at, target, conflicts);
        let Some(current) = read.await? else {
            return Ok(None);
        };
        let mut refreshed = before.clone();
        refreshed.resource_version = resource_version(Some(&current));
        prepared.target = Some(current);
        refreshed.content[SEALED] = self.seal(&prepared);
        Ok(Some(refreshed))
    }

    pub(super) async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        let (executor, at) = (self.executor, &self.at);
        let (prepared, above) = (self.open(before)?, stamp::fence_above(token));
        let effect = |written: Option<&Value>| {
            ActionEffectStatus::Effect(self.receipt(before, &prepared, entry, written, now))
        };
        let Some(target) = &prepared.target else {
            executor.fence_creations(at, above).await?;
            let current = fences::get_optional(executor.objects(), at).await?;
            if current
                .as_ref()
                .is_some_and(|found| stamp::is_stamped_by(found, entry))
            {
                return Ok(effect(current.as_ref()));
            }
            return Ok(ActionEffectStatus::Neither(format!(
                "{} is missing or belongs to another client, but Picket may have created it before",
                display_name(at)
            )));
        };
        if prepared.patch.is_some() {
            let reading = reading_of(&prepared);
            let effect = |written: &Value| Ok(effect(Some(written)));
            let proof = executor.prove_write(entry, token, self.work, before, &reading, effect);
            return proof.await.map_err(without_values);
        }
        // A stamp proves no deletion. Both requests need a version, so a newer one blocks them.
        for attempt in 1..=fences::FENCE_ATTEMPTS_MAX {
            let current = fences::get_optional(executor.objects(), at).await?;
            let remains = current.as_ref().is_some_and(|found| {
                found["metadata"]["uid"] == target["metadata"]["uid"]
                    && found["metadata"]["deletionTimestamp"].is_null()
            });
            if !remains {
                return Ok(effect(None));
            }
            match executor
                .raise_fence_at_version(at, current.as_ref(), above)
                .await
            {
                Ok(()) => return Ok(ActionEffectStatus::Absence),
                Err(PortError::Conflict { .. } | PortError::NotFound { .. }) => {
                    executor.objects().pause(attempt).await;
                }
                Err(error) => return Err(without_values(error)),
            }
        }
        Err(fences::contention_error(at))
    }
}

fn reading_of(prepared: &PreparedStep) -> PlanInput {
    PlanInput {
        target: prepared.target.clone(),
        ..PlanInput::default()
    }
}
