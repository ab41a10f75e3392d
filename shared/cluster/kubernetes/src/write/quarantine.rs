//! Plans the writes of a quarantine: the policies that deny traffic, and the labels of the pod.

use super::executor::refusal_error;
use super::patch::{FieldsByPointer, escape_segment};
use super::plan::PlanInput;
use super::{plan, stamp};
use crate::client::objects::{Kind, VersionedStore};
use crate::read::{reader, workload};
use picket_core::action::{Action, Remediation};
use picket_core::isolation::{Isolation, Labels, labels_of};
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use picket_core::quarantine::{
    self, LABEL, LIFTED, PodSelector, REMOVED_LABELS_ANNOTATION, WORKLOAD_ANNOTATION, label_value,
};
use serde_json::{Value, json};
use std::slice;

/// Returns the spec with which a policy selects no pod.
pub(crate) fn lifted_spec(policy: &ObjectRef) -> Value {
    if policy.kind == Kind::ClusterNetworkPolicy.as_str() {
        return quarantine::cluster_deny_policy_spec(LIFTED, LIFTED);
    }
    quarantine::lifted_policy_spec()
}

pub(crate) fn is_lifted(spec: &Value) -> bool {
    [spec, &spec["subject"]["pods"]]
        .iter()
        .any(|pods| pods["podSelector"]["matchLabels"][LABEL] == LIFTED)
}

/// Returns whether the action's target is a policy, which it creates if necessary.
pub(crate) const fn writes_policy(action: &Action) -> bool {
    matches!(
        action.remediation,
        Remediation::Quarantine | Remediation::DenyTraffic { .. }
    )
}

pub(crate) fn label_pointer(key: &str) -> String {
    format!("/metadata/labels/{}", escape_segment(key))
}

/// Returns the fields that a step of a containment sets.
pub(crate) fn fields_to_write(
    action: &Action,
    reading: &PlanInput,
) -> Result<FieldsByPointer, String> {
    let (service, value) = (&action.service, label_value(&action.service.name));
    let spec = match action.remediation {
        Remediation::QuarantinePod { .. } => {
            let (removed, annotation) = (&reading.removed_labels, stamp::annotation_pointer);
            let record = json!(removed).to_string();
            let mut fields = FieldsByPointer::from([
                (label_pointer(LABEL), json!(value)),
                (annotation(REMOVED_LABELS_ANNOTATION), json!(record)),
                (annotation(WORKLOAD_ANNOTATION), json!(service.name)),
            ]);
            fields.extend(removed.keys().map(|key| (label_pointer(key), Value::Null)));
            return Ok(fields);
        }
        Remediation::DenyTraffic { cluster_wide: true } => {
            quarantine::cluster_deny_policy_spec(&service.namespace, &value)
        }
        Remediation::DenyTraffic { .. } => quarantine::deny_policy_spec(&value),
        _ => reading.pods.isolation_policy_spec()?,
    };
    Ok(FieldsByPointer::from([("/spec".to_owned(), spec)]))
}

/// Reads what a step of a containment depends on besides its target, and checks that it applies.
pub(crate) async fn read_related_objects<O: VersionedStore>(
    objects: &O,
    action: &Action,
    reading: &mut PlanInput,
) -> PortResult<()> {
    let service = &action.service;
    let at = workload::ref_for_service(service);
    let own = objects.get(&at).await?;
    if let Some(why) = plan::unmanaged_reason(&own) {
        return Err(refusal_error(&at, why));
    }
    match (&action.remediation, &reading.target) {
        (Remediation::Quarantine, _) => reading.pods = pod_selector(objects, &at, &own).await?,
        _ if at.kind != Kind::Deployment.as_str() => {
            let why = "only a Deployment replaces a pod that is taken out of it";
            return Err(refusal_error(&at, why));
        }
        (Remediation::DenyTraffic { cluster_wide: true }, None)
            if !objects.serves(Kind::ClusterNetworkPolicy).await? =>
        {
            let why = "its cluster has no kind ClusterNetworkPolicy";
            return Err(refusal_error(&at, why));
        }
        (Remediation::QuarantinePod { .. }, Some(pod)) => {
            reading.removed_labels = labels_to_remove(objects, action, &own, pod).await?;
        }
        _ => {}
    }
    Ok(())
}

async fn labels_to_remove<O: VersionedStore>(
    objects: &O,
    action: &Action,
    deployment: &Value,
    pod: &Value,
) -> PortResult<Labels> {
    let service = &action.service;
    let refuse = |why: &str| Err(refusal_error(&plan::target_object(action), why));
    let list = |kind| objects.list(kind, Some(service.namespace.as_str()));
    if labels_of(pod).contains_key(LABEL) {
        return refuse(&format!("it has the label {LABEL} already"));
    }
    // The limits and the approval cover one workload.
    let sets = list(Kind::ReplicaSet).await?;
    let is_own = sets.into_iter().any(|mut set| {
        set["kind"] = json!(Kind::ReplicaSet.as_str());
        reader::is_owned_by(&set, deployment) && reader::is_owned_by(pod, &set)
    });
    if !is_own {
        return refuse(&format!("it does not belong to {service}"));
    }
    // Without its labels the pod also leaves the policies that restrict it now.
    let policies = list(Kind::NetworkPolicy).await?;
    let denying = quarantine::deny_policy_spec(&label_value(&service.name));
    if !policies.iter().any(|policy| policy["spec"] == denying) {
        return refuse("no NetworkPolicy denies its traffic yet; `deny_traffic` comes first");
    }
    let (selector, services) = (&deployment["spec"]["selector"], list(Kind::Service).await?);
    Ok(Isolation::evaluate(service, pod, selector, &services, &policies).removed)
}

/// Adds the remedy to the error of credentials that lack the optional role.
pub(crate) fn explain_missing_role(action: &Action, error: PortError) -> PortError {
    let remedy = match &action.remediation {
        Remediation::QuarantinePod { .. } | Remediation::DenyTraffic { cluster_wide: true } => {
            "apply deploy/kubernetes/quarantine.yaml, or set the chart's `quarantine.enabled`"
        }
        Remediation::RevertChange { revert } if revert.object.kind == "ConfigMap" => {
            "apply deploy/kubernetes/config-maps.yaml in this namespace"
        }
        _ => return error,
    };
    match &error {
        PortError::Refused { what, why, .. } if error.is_missing_permission() => {
            PortError::missing_permission(what.as_str(), format!("{why}; {remedy}"))
        }
        _ => error,
    }
}

/// Returns the selector of the service's pods.
///
/// A NetworkPolicy selects pods by labels, whatever their owner. The limits and the approval cover
/// one workload, so a selector that also matches the pods of another one is refused.
async fn pod_selector<O: VersionedStore>(
    objects: &O,
    at: &ObjectRef,
    own: &Value,
) -> PortResult<PodSelector> {
    let all = workload::list(objects, slice::from_ref(&at.namespace)).await?;
    let also_selected = all
        .iter()
        .filter(|other| reader::selects_workload(&own["spec"]["selector"], other))
        .map(workload::object_ref)
        .find(|other| other != at);
    match also_selected {
        Some(other) => Err(refusal_error(
            at,
            &format!(
                "its selector also matches the pods of the {} {}, which would be isolated too",
                other.kind, other.name
            ),
        )),
        None => Ok(PodSelector::from_workload(own)),
    }
}
