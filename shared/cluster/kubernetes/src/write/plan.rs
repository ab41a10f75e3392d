//! Computes the changes of an action for one object. These are pure functions, so a write depends
//! only on what was read before the claim [M3].

use super::patch::{FieldsByPointer, values_at, widen_to_new_maps, with_fields};
use super::{certificate, excerpt, generation, stamp};
use crate::client::objects::Kind;
use crate::read::workload;
use picket_core::action::{Action, Remediation, Reversibility};
use picket_core::ids::EntryId;
use picket_core::isolation::Labels;
use picket_core::kinds::{Target, restart, revert, rollback};
use picket_core::masking::TEMPLATE;
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::proposal::Work;
use picket_core::quarantine;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) const RENEW_REQUESTED_ANNOTATION: &str = "picket.dev/renew-requested";
/// Argo Rollouts restarts the pods that are older than this time, without a new release.
const RESTART_AT_POINTER: &str = "/spec/restartAt";

/// The RBAC verb and kind of every write that needs no optional role.
pub(crate) const WRITE_PERMISSIONS: [(&str, Kind); 11] = [
    ("patch", Kind::Deployment),
    ("patch", Kind::HorizontalPodAutoscaler),
    ("patch", Kind::PersistentVolumeClaim),
    ("patch", Kind::StatefulSet),
    ("patch", Kind::DaemonSet),
    ("patch", Kind::Rollout),
    ("patch", Kind::Certificate),
    ("create", Kind::NetworkPolicy),
    ("patch", Kind::NetworkPolicy),
    ("patch", Kind::Service),
    ("patch", Kind::Ingress),
];

/// The result of all reads before the claim: [`picket_core::ports::TargetSnapshot::content`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PlanInput {
    /// The target; `None` if the action creates it.
    pub target: Option<Value>,
    /// The pod template that a rollback or its undo restores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<Value>,
    /// The UID of the revision that a rollback replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_revision_uid: Option<String>,
    /// The selector of the workload's pods, for a quarantine.
    #[serde(flatten)]
    pub pods: quarantine::PodSelector,
    /// The labels that a quarantined pod loses.
    #[serde(default, skip_serializing_if = "Labels::is_empty")]
    pub removed_labels: Labels,
    /// The fields in the server's dry run, with quantities as the server formats them. Fields that
    /// depend on the entry or the time are left out.
    #[serde(default)]
    pub expected: FieldsByPointer,
    /// The fields to write, if `target` is only an [`excerpt`] from which they cannot be computed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub planned: Option<FieldsByPointer>,
}

impl PlanInput {
    /// Replaces a ConfigMap by its [`excerpt`]. `fields` were planned for the whole object.
    pub(crate) fn cut_down(
        &mut self,
        at: &ObjectRef,
        fields: FieldsByPointer,
    ) -> Result<(), String> {
        if at.kind == Kind::ConfigMap.as_str()
            && let Some(target) = &mut self.target
        {
            *target = excerpt::of(target, &fields)?;
            self.planned = Some(fields);
        }
        Ok(())
    }
}

/// Returns the only one of [`Action::objects`] that a claim can have here. A renewal names a Secret
/// and writes the Certificate of that Secret; every other action writes the object itself.
pub(crate) fn target_object(action: &Action) -> ObjectRef {
    action.objects().into_iter().next().unwrap_or_default()
}

/// Removes fields that no action depends on.
pub(crate) fn strip_unneeded(mut object: Value) -> Value {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.remove("managedFields");
    }
    object
}

/// Returns the reason why Picket must not change this object, if there is one.
pub(crate) fn unmanaged_reason(object: &Value) -> Option<&'static str> {
    let metadata = object.get("metadata")?;
    if metadata
        .get("deletionTimestamp")
        .is_some_and(|t| !t.is_null())
    {
        return Some("it is being deleted");
    }
    let managed = metadata
        .get("labels")
        .and_then(|labels| labels.get("picket.dev/managed"))
        .and_then(Value::as_str);
    (managed == Some("false")).then_some("it is labelled picket.dev/managed=false")
}

/// Returns the fields that an action or undo sets, without the annotations for its id and fencing
/// token. `null` removes a field.
///
/// # Errors
/// Returns a message if the object does not allow the work.
pub(crate) fn fields_to_write(
    work: &Work,
    reading: &PlanInput,
    entry: &EntryId,
    now: Timestamp,
) -> Result<FieldsByPointer, String> {
    if let Some(planned) = &reading.planned {
        return Ok(planned.clone());
    }
    match work {
        Work::Do { action } if action.kind().is_containment() => {
            super::quarantine::fields_to_write(action, reading)
        }
        Work::Do { action } => action_fields(&action.remediation, reading, entry, now),
        Work::Undo { action, receipt } if receipt.is_masked() => {
            undo_fields(action, reading, &super::rollback::unmask(receipt, reading)?)
        }
        Work::Undo { action, receipt } => undo_fields(action, reading, receipt),
    }
}

fn action_fields(
    remediation: &Remediation,
    reading: &PlanInput,
    entry: &EntryId,
    now: Timestamp,
) -> Result<FieldsByPointer, String> {
    let target = reading.target.as_ref().ok_or("it does not exist")?;
    let shared_fields = || {
        remediation.fields(Target {
            object: target,
            is_manifest: false,
        })
    };
    Ok(match remediation {
        Remediation::RolloutRestart if workload::kind(target) == Kind::Rollout => {
            // The controller copies the time to the status in whole seconds.
            let time = stamp::rfc3339(Timestamp(now.0 - now.0 % 1000))?;
            FieldsByPointer::from([(RESTART_AT_POINTER.to_owned(), json!(time))])
        }
        Remediation::RolloutRestart => restart::fields(&stamp::rfc3339(now)?),
        Remediation::Rollback { to_revision } => {
            let template = reading.template.clone();
            rollback::fields(template.ok_or_else(|| format!("there is no revision {to_revision}"))?)
        }
        Remediation::Scale { replicas, .. } => {
            let mut fields = shared_fields()?;
            let existing = target["spec"]["replicas"].as_u64().unwrap_or(1);
            // The annotation with the previous number of replicas exists only while the workload is
            // scaled to zero.
            if (*replicas == 0) != (existing == 0) {
                let before_zero = if existing > 0 {
                    json!(existing.to_string())
                } else {
                    Value::Null
                };
                fields.insert(
                    stamp::annotation_pointer(stamp::REPLICAS_BEFORE_ZERO),
                    before_zero,
                );
            }
            fields
        }
        Remediation::RenewCertificate { .. } => FieldsByPointer::from([(
            stamp::annotation_pointer(RENEW_REQUESTED_ANNOTATION),
            json!(entry.as_str()),
        )]),
        Remediation::Harden { .. } => widen_to_new_maps(target, &shared_fields()?)?,
        Remediation::RevertChange { revert } => revert::fields(revert, target)?,
        _ => shared_fields()?,
    })
}

/// Returns the fields that an undo restores. The object must still be annotated with the original
/// action's id and have every value that the action wrote [M5].
pub(crate) fn undo_fields(
    action: &Action,
    reading: &PlanInput,
    receipt: &Receipt,
) -> Result<FieldsByPointer, String> {
    if action.kind().reversibility() == Reversibility::None {
        return Err(format!("{} cannot be undone", action.kind()));
    }
    if receipt.object != target_object(action) {
        return Err("the receipt belongs to another object".to_owned());
    }
    let target = reading.target.as_ref().ok_or("it no longer exists")?;
    let stamp = stamp::annotation_pointer(stamp::ACTION_ID);
    if receipt.after.get(&stamp).is_none_or(Value::is_null) {
        return Err("the receipt has no action id".to_owned());
    }
    for (pointer, value) in values_at(target, receipt.after.keys()) {
        // A label that a user has put back must not keep the others from being restored.
        let is_restored = receipt.object.kind == Kind::Pod.as_str()
            && pointer != stamp
            && receipt.before.get(&pointer) == Some(&value);
        if receipt.after[&pointer] != value && !is_restored {
            if pointer == TEMPLATE {
                return Err(super::rollback::TEMPLATE_HAS_CHANGED.to_owned());
            }
            // Nobody has checked a ConfigMap's new value for secrets.
            let value = if pointer.starts_with("/data") {
                json!("another value")
            } else {
                value
            };
            return Err(format!(
                "{pointer} has since been changed by another client: it is {value}, but the \
                 action set {}",
                receipt.after[&pointer]
            ));
        }
    }
    let mut fields = receipt.before.clone();
    fields.remove(&stamp);
    // An undo does not delete an object that the action created, but removes its effect.
    if let Some(spec) = fields.get_mut("/spec")
        && (spec.is_null() || super::quarantine::is_lifted(spec))
    {
        *spec = super::quarantine::lifted_spec(&receipt.object);
    }
    Ok(fields)
}

/// Returns whether the value of a field depends on the entry or the time, which a dry run does not
/// know.
pub(crate) fn is_unknown_in_dry_run(pointer: &str) -> bool {
    pointer == restart::RESTARTED_AT_POINTER
        || pointer == RESTART_AT_POINTER
        || pointer == stamp::annotation_pointer(RENEW_REQUESTED_ANNOTATION)
}

/// Returns whether the object's content is the same as in `before`, which proves that Picket's
/// write has not landed.
///
/// Every action on an object with a generation changes its spec and increases the generation, which
/// never decreases. Other objects (a volume claim, an autoscaler, a Certificate) are compared as a
/// whole, except for status, version and fence.
pub(crate) fn unchanged_since(at: &ObjectRef, before: &Value, current: &Value) -> bool {
    let uid = |object: &Value| object.pointer("/metadata/uid").cloned();
    if uid(before) != uid(current) {
        return false;
    }
    if generation::increments_on_spec_change(at) {
        let last_change = generation::last_content_change(before);
        return last_change.is_some() && last_change == generation::last_content_change(current);
    }
    if certificate::is_certificate(at) && certificate::has_issuance_started(before, current) {
        return false;
    }
    excerpt::matches(before, current)
        .unwrap_or_else(|| comparable_content(before) == comparable_content(current))
}

/// Returns whether a write that was planned for `before` may be sent on the version of `current`.
pub(crate) fn differs_only_in_status(at: &ObjectRef, before: &Value, current: &Value) -> bool {
    // The Deployment controller writes this annotation together with the status.
    let revision = stamp::annotation_pointer("deployment.kubernetes.io/revision");
    let ignored = FieldsByPointer::from([(revision, Value::Null)]);
    let content = |object| with_fields(object, &ignored).map(|object| comparable_content(&object));
    // An Argo Rollout that refers to another workload shows a new release only in its status.
    let is_same_release = ["/metadata/generation", "/status/currentPodHash"]
        .iter()
        .all(|pointer| before.pointer(pointer) == current.pointer(pointer));
    let token = |object| stamp::annotation_value(object, stamp::FENCING_TOKEN);
    is_same_release
        && unchanged_since(at, before, current)
        && token(before) == token(current)
        && excerpt::matches(before, current)
            .unwrap_or_else(|| content(before).is_ok_and(|before| Ok(before) == content(current)))
}

pub(super) fn comparable_content(object: &Value) -> Value {
    let mut object = strip_unneeded(object.clone());
    if let Value::Object(map) = &mut object {
        // The items of a list may lack their type.
        for key in ["status", "kind", "apiVersion"] {
            map.remove(key);
        }
    }
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        for key in ["resourceVersion", "generation"] {
            metadata.remove(key);
        }
        if let Some(Value::Object(annotations)) = metadata.get_mut("annotations") {
            annotations.remove(stamp::FENCING_TOKEN);
            if annotations.is_empty() {
                metadata.remove("annotations");
            }
        }
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_executor_conformance::{memory_limit, scale};

    fn deployment() -> Value {
        json!({"metadata": {"name": "cart", "uid": "u", "generation": 4, "resourceVersion": "9"},
               "spec": {"replicas": 3, "template": {"spec": {"containers": [{"name": "proxy"}, {"name": "cart"}],
                   "initContainers": [{"name": "mesh", "restartPolicy": "Always"}]}}}})
    }

    fn planned_fields(remediation: &Remediation) -> Result<FieldsByPointer, String> {
        let reading = PlanInput {
            target: Some(deployment()),
            ..PlanInput::default()
        };
        action_fields(
            remediation,
            &reading,
            &"act-1".into(),
            Timestamp(1_700_000_000_000),
        )
    }

    #[test]
    fn containers_are_found_by_name() {
        let fields = planned_fields(&memory_limit("cart", 1024)).unwrap();
        assert_eq!(
            fields["/spec/template/spec/containers/1/resources/limits/memory"],
            json!("1Gi")
        );
        let fields = planned_fields(&memory_limit("mesh", 1024)).unwrap();
        assert_eq!(
            fields["/spec/template/spec/initContainers/0/resources/limits/memory"],
            json!("1Gi"),
            "a native sidecar must be found among the init containers"
        );
        for limit_bytes in [0, 500, 1 << 20] {
            let tiny = Remediation::SetMemoryLimit {
                container: "cart".into(),
                limit_bytes,
            };
            let why = planned_fields(&tiny).unwrap_err();
            assert!(why.contains("too little memory"), "{why}");
        }
        assert!(planned_fields(&memory_limit("missing", 1024)).is_err());
    }

    #[test]
    fn one_write_sets_the_requests_of_all_containers_and_no_limit() {
        use picket_core::requests::{RequestChange, Requested};
        let mut target = deployment();
        let resources = json!({"requests": {"cpu": "1"}, "limits": {"cpu": "2"}});
        let pod = &mut target["spec"]["template"]["spec"];
        pod["containers"][1]["resources"] = resources.clone();
        pod["initContainers"][0]["resources"] = resources;
        let changes = ["cart", "mesh"].map(|name| RequestChange {
            container: name.into(),
            resource: Requested::Cpu,
            from: 1000,
            to: 500,
        });
        let remedy = Remediation::SetRequests {
            changes: changes.into(),
        };
        let reading = PlanInput {
            target: Some(target),
            ..PlanInput::default()
        };
        let fields = action_fields(&remedy, &reading, &"act-1".into(), Timestamp(0)).unwrap();
        assert_eq!(
            json!(fields),
            json!({
                "/spec/template/spec/containers/1/name": "cart",
                "/spec/template/spec/containers/1/resources/requests/cpu": "500m",
                "/spec/template/spec/initContainers/0/name": "mesh",
                "/spec/template/spec/initContainers/0/resources/requests/cpu": "500m",
            })
        );
    }

    #[test]
    fn restart_uses_event_time() {
        let fields = planned_fields(&Remediation::RolloutRestart).unwrap();
        let (pointer, value) = fields.first_key_value().unwrap();
        assert_eq!(
            pointer,
            "/spec/template/metadata/annotations/kubectl.kubernetes.io~1restartedAt"
        );
        assert_eq!(value, "2023-11-14T22:13:20Z");
    }

    #[test]
    fn rejects_reversed_scaling_direction() {
        assert!(planned_fields(&scale(3, 5)).is_ok());
        assert!(
            planned_fields(&scale(1, 2)).is_err(),
            "a scale-up must not become a scale-down"
        );
    }

    #[test]
    fn ignores_status_version_and_fence_changes() {
        let at = Kind::Deployment.object_ref("shop", "cart");
        let mut current = deployment();
        current["metadata"]["resourceVersion"] = json!("12");
        current["status"] = json!({"readyReplicas": 2});
        assert!(unchanged_since(&at, &deployment(), &current));
        current["metadata"]["generation"] = json!(5);
        assert!(!unchanged_since(&at, &deployment(), &current));
        let at = Kind::PersistentVolumeClaim.object_ref("shop", "data");
        let before = json!({"metadata": {"uid": "u", "resourceVersion": "1"}, "spec": {"a": 1}});
        let fenced = json!({"metadata": {"uid": "u", "resourceVersion": "2", "annotations": {"picket.dev/fencing-token": "9"}}, "spec": {"a": 1}});
        assert!(unchanged_since(&at, &before, &fenced));
        assert!(!unchanged_since(
            &at,
            &before,
            &json!({"metadata": {"uid": "u"}, "spec": {"a": 2}})
        ));
        assert!(
            !unchanged_since(
                &at,
                &before,
                &json!({"metadata": {"uid": "other"}, "spec": {"a": 1}})
            ),
            "a recreated object with another uid must count as changed"
        );
    }
}
