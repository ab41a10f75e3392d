//! Executes actions on Kubernetes objects: prepares a write, sends it once, and determines whether
//! it landed (docs/internals/protocol.md: Write, Proof, Undo).

mod change;
mod inspector;
mod proof;
mod receipts;
mod restart;

use self::receipts::{build_receipt, effect_proof, receipt_if_deleted, snapshot_of_deleted};
use super::patch::{FieldsByPointer, merge_patch, values_at, with_fields};
use super::plan::{self, PlanInput};
use super::{
    certificate, fences, generation, history, ownership, preconditions, quarantine, rollback, stamp,
};
use crate::client::error::without_values;
use crate::client::objects::{Kind, VersionedStore, WriteMode};
use crate::read::{revisions, stateful};
use picket_core::action::{Action, Remediation};
use picket_core::claim::ClaimedAction;
use picket_core::ids::EntryId;
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::ports::{
    ActionEffectStatus, PortError, PortResult, RemediationExecutor, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::steps::Operation;
use picket_core::time::Timestamp;
use picket_core::workload::unsupported_reason;
use picket_sealing::ActuatorKey;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Replaces the entry's id in a dry run. It is longer than any real id.
const DRY_RUN_ENTRY_ID: &str = "dry-run-of-an-act-with-an-identifier-as-long-as-they-come";

/// The maximum number of attempts if the object changes between the read and the dry run.
const PREPARE_ATTEMPTS_MAX: usize = 8;

const DELETES_VOLUMES: &str = "scaling down would delete volumes (`whenScaled: Delete`)";

/// Executes actions on any object store.
#[derive(Clone, Debug)]
pub struct ObjectExecutor<O> {
    objects: O,
    /// Namespaces that the credentials may read; empty for all.
    allowed_namespaces: Vec<String>,
    /// The object that holds the cluster's fence.
    pub(crate) fence: ObjectRef,
    /// The fences that this process has written to targets.
    pub(crate) fenced: Arc<Mutex<BTreeMap<ObjectRef, FencingToken>>>,
    /// Opens and seals the hidden values of general changes, which are refused without it.
    pub(crate) key: Option<Arc<ActuatorKey>>,
}

impl<O: VersionedStore> ObjectExecutor<O> {
    /// Creates an executor. `objects` must have write credentials.
    #[must_use]
    pub fn new(objects: O) -> Self {
        Self {
            objects,
            allowed_namespaces: Vec::new(),
            fence: fences::default_fence_ref(),
            fenced: Arc::default(),
            key: None,
        }
    }

    /// Lets the executor carry out general changes, if the cluster allows them.
    #[must_use]
    pub fn with_key(mut self, key: ActuatorKey) -> Self {
        self.key = Some(Arc::new(key));
        self
    }

    /// Keeps the cluster's fence in this ServiceAccount, which the admission policy must name.
    #[must_use]
    pub fn with_fence_in(mut self, namespace: &str, name: &str) -> Self {
        self.fence = Kind::ServiceAccount.object_ref(namespace, name);
        self
    }

    /// Limits the executor to the namespaces that the credentials may read; an empty list means
    /// all.
    #[must_use]
    pub fn limited_to_namespaces(self, allowed_namespaces: Vec<String>) -> Self {
        Self {
            allowed_namespaces,
            ..self
        }
    }

    #[cfg(test)]
    pub(crate) fn into_objects(self) -> O {
        self.objects
    }

    pub(crate) const fn objects(&self) -> &O {
        &self.objects
    }

    pub(crate) fn allowed_namespaces(&self) -> &[String] {
        &self.allowed_namespaces
    }

    /// Finds and reads the object that an action or undo writes. The object is `None` if the action
    /// creates it.
    async fn read_target(&self, work: &Work) -> PortResult<(ObjectRef, Option<Value>)> {
        let (at, remediation) = (
            plan::target_object(work.action()),
            &work.action().remediation,
        );
        if matches!(remediation, Remediation::RenewCertificate { .. }) {
            let (at, object) = certificate::find_for_secret(&self.objects, &at).await?;
            return Ok((at, Some(plan::strip_unneeded(object))));
        }
        match self.objects.get(&at).await {
            Ok(object) => Ok((at, Some(plan::strip_unneeded(object)))),
            Err(PortError::NotFound { .. }) if may_create_target(work) => Ok((at, None)),
            Err(error) => Err(error),
        }
    }

    /// Checks that the action applies to the kind of its workload, and that a STOP would fence its
    /// namespace. A STOP finds namespaces by listing workloads, and skips kinds it cannot list.
    async fn check_workload_kind(&self, action: &Action) -> PortResult<()> {
        if let Some(why) = unsupported_reason(action) {
            return Err(PortError::refused(action.kind().as_str(), why));
        }
        if let Some(kind) = action.service.kind().and_then(Kind::from_name) {
            let scope =
                (!self.allowed_namespaces.is_empty()).then_some(action.service.namespace.as_str());
            self.objects.list(kind, scope).await?;
        }
        Ok(())
    }

    /// Reads the other objects that the action or undo depends on.
    async fn read_related_objects(&self, work: &Work, reading: &mut PlanInput) -> PortResult<()> {
        let action = work.action();
        let workload = reading.target.as_ref().unwrap_or(&Value::Null);
        let (kind, namespace) = (
            revisions::revision_kind(workload),
            Some(action.service.namespace.as_str()),
        );
        match (work, &action.remediation) {
            (Work::Undo { receipt, .. }, _) if receipt.is_masked() => {
                let sets = self.objects.list(kind, namespace).await?;
                reading.template = rollback::replaced_template(workload, &sets, receipt);
            }
            (Work::Do { .. }, Remediation::Rollback { to_revision }) => {
                let sets = self.objects.list(kind, namespace).await?;
                rollback::read_revision(reading, &sets, *to_revision)
                    .map_err(|why| refusal_error(&plan::target_object(action), &why))?;
            }
            (Work::Do { .. }, _) if action.kind().is_containment() => {
                quarantine::read_related_objects(&self.objects, action, reading).await?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Writes the target only if its resource version still equals the one in `reading`.
    async fn write_if_unchanged(
        &self,
        at: &ObjectRef,
        reading: &PlanInput,
        fields: &FieldsByPointer,
        mode: WriteMode,
    ) -> PortResult<Value> {
        let (target, empty) = (reading.target.as_ref(), empty_object(at));
        let wanted = with_fields(target.unwrap_or(&empty), fields);
        let wanted = wanted.map_err(|why| refusal_error(at, &why))?;
        write_over(&self.objects, at, target, &wanted, mode).await
    }

    /// Does what follows a write that has landed, and cannot fail it. Returns the current object.
    async fn finish_write(
        &self,
        claimed: &ClaimedAction,
        at: &ObjectRef,
        written: Value,
        now: Timestamp,
    ) -> Value {
        let written = ownership::release_field_ownership(&self.objects, at, written).await;
        self.record_write(claimed, &written, now).await;
        written
    }

    async fn record_write(&self, claimed: &ClaimedAction, written: &Value, now: Timestamp) {
        let (work, entry, token) = (claimed.work(), claimed.entry(), claimed.token());
        history::create_event(&self.objects, work, entry, token, written, now).await;
        if let Err(error) = self.vouch_for(token).await {
            tracing::warn!(%error, "cannot record the write's fencing token in the cluster's fence");
        }
    }

    /// Reads the target again after a conflict. Returns `None` if more than its status has changed.
    async fn read_if_unchanged(
        &self,
        at: &ObjectRef,
        target: Option<&Value>,
        conflicts: usize,
    ) -> PortResult<Option<Value>> {
        let Some(target) = target else {
            return Ok(None);
        };
        self.objects.pause(conflicts).await;
        let current = plan::strip_unneeded(self.objects.get(at).await?);
        Ok(plan::differs_only_in_status(at, target, &current).then_some(current))
    }
}

/// Turns `target` into `wanted` if it still has its version, or creates the object if there is none.
async fn write_over<O: VersionedStore>(
    objects: &O,
    at: &ObjectRef,
    target: Option<&Value>,
    wanted: &Value,
    mode: WriteMode,
) -> PortResult<Value> {
    let Some(target) = target else {
        return objects.create(at, wanted, mode).await;
    };
    let mut patch = merge_patch(target, wanted);
    patch["metadata"]["resourceVersion"] = target["metadata"]["resourceVersion"].clone();
    // A fence may have given the target this same token. The merge patch would then omit it, but
    // the write must contain it.
    patch["metadata"]["annotations"][stamp::FENCING_TOKEN] =
        json!(stamp::annotation_value(wanted, stamp::FENCING_TOKEN));
    objects.patch(at, &patch, mode).await
}

impl<O: VersionedStore> ObjectExecutor<O> {
    /// Reads the target and its related objects, and checks the preconditions. Returns the fields
    /// that the action or undo would set.
    async fn read_and_plan(
        &self,
        work: &Work,
    ) -> PortResult<(ObjectRef, PlanInput, FieldsByPointer)> {
        let action = work.action();
        let (at, target) = self.read_target(work).await?;
        let mut reading = PlanInput {
            target,
            ..PlanInput::default()
        };
        if let Some(why) = reading.target.as_ref().and_then(plan::unmanaged_reason)
            && !lifts_quarantine(work)
        {
            return Err(refusal_error(&at, why));
        }
        self.read_related_objects(work, &mut reading).await?;
        let refuse = |why: String| refusal_error(&at, &why);
        let fields = plan::fields_to_write(work, &reading, &EntryId::from("dry-run"), Timestamp(0))
            .map_err(refuse)?;
        if let Some(target) = &reading.target {
            let planned = with_fields(target, &fields).map_err(refuse)?;
            // Unlike the preconditions, the check for deleted volumes also applies to an undo.
            if stateful::deletes_volumes(target, &planned) {
                return Err(refusal_error(&at, DELETES_VOLUMES));
            }
            if matches!(work, Work::Do { .. })
                && let Some(why) =
                    preconditions::find_violation(&self.objects, action, target, &planned).await?
            {
                return Err(refuse(why));
            }
        }
        Ok((at, reading, fields))
    }

    /// Reads the target and tries the write as a dry run.
    async fn dry_run(&self, work: &Work) -> PortResult<TargetSnapshot> {
        if let Some(step) = self.step_work(work)? {
            return Box::pin(step.dry_run()).await;
        }
        let (at, mut reading, fields) = self.read_and_plan(work).await?;
        let verb = if reading.target.is_some() {
            "patch"
        } else {
            "create"
        };
        if !self.objects.may(verb, &at).await? {
            let why = format!("the actuator's credentials do not allow `{verb}`");
            return Err(PortError::missing_permission(display_name(&at), why));
        }
        let is_foreign = |target: &Value| {
            let mut marks = [stamp::FENCING_TOKEN, stamp::ACTION_ID].into_iter();
            marks.all(|key| stamp::annotation_value(target, key).is_none())
        };
        if may_create_target(work) && reading.target.as_ref().is_some_and(is_foreign) {
            let why = "a policy of this name exists and was not created by Picket";
            return Err(refusal_error(&at, why));
        }
        let mut tried = fields.clone();
        // The dry run includes all annotations of the real write, because the object may have no
        // room for them.
        tried.extend(stamp::stamp_fields(
            &at,
            reading.target.as_ref(),
            work,
            &EntryId::from(DRY_RUN_ENTRY_ID),
            stamp::TOKEN_MAX,
        ));
        tried.extend(generation::placeholder_annotation(&at));
        let dry_run = self
            .write_if_unchanged(&at, &reading, &tried, WriteMode::DryRun)
            .await?;
        if certificate::is_certificate(&at)
            && let Some(target) = &reading.target
        {
            certificate::request_issuance(
                &self.objects,
                &at,
                target,
                Timestamp(0),
                WriteMode::DryRun,
            )
            .await?;
        }
        self.check_restart(work, &DRY_RUN_ENTRY_ID.into(), stamp::TOKEN_MAX)
            .await?;
        // Compare the values as the server formats them, so that an equal quantity in another
        // notation is no change.
        let after = values_at(&dry_run, fields.keys());
        if reading
            .target
            .as_ref()
            .is_some_and(|target| values_at(target, fields.keys()) == after)
        {
            return Err(refusal_error(&at, "already in the desired state"));
        }
        reading.expected = after
            .into_iter()
            .filter(|(pointer, _)| !plan::is_unknown_in_dry_run(pointer))
            .collect();
        let token = self
            .read_cluster_fence()
            .await?
            .token_of(reading.target.as_ref());
        let cut = reading.cut_down(&at, fields);
        cut.map_err(|why| refusal_error(&at, &why))?;
        Ok(TargetSnapshot {
            token,
            ..encode_snapshot(at, &reading)?
        })
    }
}

/// Returns whether the action creates its target object if it does not exist.
fn may_create_target(work: &Work) -> bool {
    matches!(work, Work::Do { action } if quarantine::writes_policy(action))
}

const fn lifts_quarantine(work: &Work) -> bool {
    matches!(work, Work::Undo { action, .. } if action.kind().is_containment())
}

fn encode_snapshot(at: ObjectRef, reading: &PlanInput) -> PortResult<TargetSnapshot> {
    let content = serde_json::to_value(reading).map_err(|e| refusal_error(&at, &e.to_string()))?;
    Ok(TargetSnapshot {
        resource_version: resource_version(reading.target.as_ref()),
        object: at,
        token: None,
        content,
    })
}

impl<O: VersionedStore> RemediationExecutor for ObjectExecutor<O> {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        self.check_workload_kind(work.action()).await?;
        // Controllers often update the status of an object. Nothing is claimed yet, so the executor
        // can read everything again.
        for attempt in 1..PREPARE_ATTEMPTS_MAX {
            match self.dry_run(work).await {
                Err(PortError::Conflict { .. }) => self.objects.pause(attempt).await,
                Err(PortError::NotFound { .. }) if lifts_quarantine(work) => {
                    return Ok(snapshot_of_deleted(work));
                }
                answer => {
                    return answer.map_err(|e| quarantine::explain_missing_role(work.action(), e));
                }
            }
        }
        self.dry_run(work).await
    }

    async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        if let Some(receipt) = receipt_if_deleted(before, claimed.entry(), now) {
            return Ok(receipt);
        }
        let (work, at) = (claimed.work(), &before.object);
        // The API server would refuse this write too (I3). This check saves the request.
        if before
            .token
            .is_some_and(|existing| existing > claimed.token())
        {
            return Err(refusal_error(at, "it has accepted a higher fencing token"));
        }
        if let Some(step) = self.step_work(work)? {
            return Box::pin(step.execute(claimed, before, now)).await;
        }
        let reading = decode_prepared_state(work, before)?;
        let mut fields = plan::fields_to_write(work, &reading, claimed.entry(), now)
            .map_err(|why| refusal_error(at, &why))?;
        let planned: Vec<String> = fields.keys().cloned().collect();
        fields.extend(stamp::stamp_fields(
            at,
            reading.target.as_ref(),
            work,
            claimed.entry(),
            claimed.token(),
        ));
        let mut written = self
            .write_if_unchanged(at, &reading, &fields, WriteMode::Commit)
            .await?;
        if certificate::is_certificate(at) {
            written =
                certificate::request_issuance(&self.objects, at, &written, now, WriteMode::Commit)
                    .await?;
        }
        self.restart(claimed, now).await?;
        let after = values_at(&written, &planned);
        let written = self.finish_write(claimed, at, written, now).await;
        Ok(build_receipt(
            before,
            &reading,
            claimed.entry(),
            after,
            resource_version(Some(&written)),
            now,
        ))
    }

    async fn refresh(
        &self,
        work: &Work,
        before: &TargetSnapshot,
        conflicts: usize,
    ) -> PortResult<Option<TargetSnapshot>> {
        if let Some(step) = self.step_work(work)? {
            return step.refresh(before, conflicts).await;
        }
        let at = &before.object;
        let mut reading = decode_prepared_state(work, before)?;
        let read = self.read_if_unchanged(at, reading.target.as_ref(), conflicts);
        let Some(current) = read.await? else {
            return Ok(None);
        };
        let mut refreshed = before.clone();
        refreshed.resource_version = resource_version(Some(&current));
        reading.target = Some(current);
        if let Some(fields) = reading.planned.take() {
            let cut = reading.cut_down(at, fields);
            cut.map_err(|why| refusal_error(at, &why))?;
        }
        refreshed.content["target"] = reading.target.into();
        Ok(Some(refreshed))
    }

    async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        if let Some(receipt) = receipt_if_deleted(before, entry, now) {
            return Ok(ActionEffectStatus::Effect(receipt));
        }
        if let Some(step) = self.step_work(work)? {
            return Box::pin(step.prove(entry, token, before, now)).await;
        }
        let at = &before.object;
        let reading = decode_prepared_state(work, before)?;
        if at.kind == Kind::Secret.as_str() {
            // Only an earlier release of Picket journals a write to a Secret. That write sets only
            // annotations and has no effect.
            return Ok(ActionEffectStatus::Neither(format!(
                "Picket cannot read {}",
                display_name(at)
            )));
        }
        let effect = |current: &Value| effect_proof(entry, work, before, &reading, current, now);
        self.prove_write(entry, token, work, before, &reading, effect)
            .await
    }

    async fn fence(&self, work: &Work, token: FencingToken) -> PortResult<()> {
        let action = work.action();
        match (work, action.remediation.steps()) {
            // Only a commit writes several steps under one claim.
            (_, [_, _, ..]) => Ok(()),
            (Work::Do { .. }, [step]) if step.operation == Operation::Create => {
                let at = plan::target_object(action);
                self.fence_creations(&at, token).await
            }
            (_, [_]) => self
                .fence_target(action, token)
                .await
                .map_err(without_values),
            (_, []) => self.fence_target(action, token).await,
        }
    }

    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        self.fence_cluster(token).await
    }

    async fn restore_fence(&self, token: FencingToken) -> PortResult<()> {
        self.raise_cluster_fence(token, token).await.map(drop)
    }
}

fn decode_prepared_state(work: &Work, before: &TargetSnapshot) -> PortResult<PlanInput> {
    let named = plan::target_object(work.action());
    let is_its_certificate = named.kind == Kind::Secret.as_str()
        && certificate::is_certificate(&before.object)
        && before.object.namespace == named.namespace
        && certificate::writes_secret(&before.content["target"], &named);
    if before.object != named && !is_its_certificate {
        return Err(refusal_error(
            &before.object,
            "this object is not the action's target",
        ));
    }
    serde_json::from_value(before.content.clone()).map_err(|e| PortError::Damaged {
        what: format!(
            "the saved state of {}/{}",
            before.object.namespace, before.object.name
        ),
        why: e.to_string(),
    })
}

pub(crate) fn resource_version(object: Option<&Value>) -> String {
    object
        .and_then(|o| o.pointer("/metadata/resourceVersion"))
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned()
}

pub(crate) fn refusal_error(at: &ObjectRef, why: &str) -> PortError {
    PortError::refused(display_name(at), why)
}

fn display_name(at: &ObjectRef) -> String {
    format!("{} {}/{}", at.kind, at.namespace, at.name)
}

pub(crate) fn empty_object(at: &ObjectRef) -> Value {
    let version = Kind::from_name(&at.kind)
        .map(Kind::api_version)
        .unwrap_or_default();
    json!({"apiVersion": version, "kind": at.kind, "metadata": {"name": at.name, "namespace": at.namespace}})
}

#[cfg(test)]
mod tests;
