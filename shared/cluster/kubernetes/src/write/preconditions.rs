//! Checks the preconditions of an action against the current state of the cluster.

use super::certificate;
use crate::client::objects::{Kind, VersionedStore};
use crate::read::namespace::PodSummary;
use crate::read::{
    autoscalers, limit_ranges, quota, reader, revisions, rollout, stateful, strategy, workload,
};
use picket_core::action::{Action, Remediation};
use picket_core::kinds::{container_pointer, pod_level, volume::STORAGE_POINTER};
use picket_core::ports::{PortError, PortResult};
use picket_core::precondition::{GROWTH_FACTOR_MAX, Precondition, largest_step};
use picket_core::quantity;
use picket_core::workload::describe_blocking_pod;
use serde_json::Value;

/// Returns the reason why the action must not change `target` to `planned` now, or `None` if there
/// is no obstacle.
pub(crate) async fn find_violation<O: VersionedStore>(
    objects: &O,
    action: &Action,
    target: &Value,
    planned: &Value,
) -> PortResult<Option<String>> {
    let resized = resized_containers(action, target, planned);
    let mut preconditions = action.preconditions();
    // Only the whole objects show reliably whose resources a step sets.
    if !action.remediation.steps().is_empty() && !resized.is_empty() {
        preconditions.push(Precondition::ResourcesNotAutoscaled);
    }
    for precondition in preconditions {
        let why = match precondition {
            Precondition::NotPaused => strategy::paused_rollout_reason(planned)
                .filter(|hold| hold.blocks(action))
                .map(|hold| hold.to_string()),
            Precondition::NoBlockingPod => blocking_pod(objects, action, target).await?,
            Precondition::NoForeignRollout => rollout::is_in_progress_by_other_client(target)
                .then(|| "another client's rollout is in progress".to_owned()),
            Precondition::NotAutoscaled => {
                let by = describe_horizontal_autoscaler(objects, action).await?;
                let bound = match action.remediation {
                    Remediation::Scale { replicas, from } if replicas < from => {
                        "minimum would have to be lowered"
                    }
                    Remediation::Change { .. } => "bounds would have to be changed",
                    _ => "maximum would have to be raised",
                };
                by.map(|name| format!("{name} sets its replicas; its {bound}"))
            }
            Precondition::ScalesTheService => {
                (!reader::scales_workload(target, &workload::ref_for_service(&action.service)))
                    .then(|| format!("it does not set the replicas of {}", action.service))
            }
            Precondition::BoundsNotManaged => autoscalers::controller_of(target)
                .map(|name| format!("its bounds are set by {name}")),
            Precondition::ResourcesNotAutoscaled => {
                describe_vertical_autoscaler_conflict(objects, action, &resized).await?
            }
            Precondition::ReachesPods => {
                describe_rewritten_resources(objects, action, target).await?
            }
            Precondition::NoGreatLeap => describe_excessive_growth(action, target, planned),
            Precondition::WithinQuota => {
                capacity_violation(objects, action, target, planned).await?
            }
            Precondition::Bound => {
                let is_bound = target
                    .pointer("/status/phase")
                    .is_some_and(|phase| phase == "Bound");
                (!is_bound)
                    .then(|| "it is not bound to a volume yet, so it cannot be expanded".to_owned())
            }
            Precondition::CanBeIssued => {
                certificate::renewal_refusal_reason(objects, target).await?
            }
        };
        if why.is_some() {
            return Ok(why);
        }
    }
    Ok(None)
}

fn resized_containers<'a>(action: &'a Action, target: &Value, planned: &'a Value) -> Vec<&'a str> {
    if action.remediation.steps().is_empty() {
        return action.remediation.resized_containers();
    }
    let resized = |container: &'a Value| {
        let name = container["name"].as_str()?;
        let old = target.pointer(&container_pointer(target, name).ok()?)?;
        (old["resources"] != container["resources"]).then_some(name)
    };
    let pod = &planned["spec"]["template"]["spec"];
    let lists = [&pod["containers"], &pod["initContainers"]].into_iter();
    let containers = lists.filter_map(Value::as_array).flatten();
    containers.filter_map(resized).collect()
}

async fn blocking_pod<O: VersionedStore>(
    objects: &O,
    action: &Action,
    target: &Value,
) -> PortResult<Option<String>> {
    let repairs_template = matches!(action.remediation, Remediation::SetMemoryLimit { .. });
    if repairs_template || stateful::ready_pods_needed(target).is_none() {
        return Ok(None);
    }
    let namespace = &action.service.namespace;
    let pods = list_related(objects, Kind::Pod, namespace).await?;
    // The pods of an Argo Rollout belong to its ReplicaSets.
    let mut sets = Vec::new();
    if workload::kind(target) == Kind::Rollout {
        sets = list_related(objects, Kind::ReplicaSet, namespace).await?;
        sets.retain(|set| reader::is_owned_by(set, target));
    }
    let own: Vec<PodSummary> = pods
        .iter()
        .filter(|pod| {
            reader::is_owned_by(pod, target)
                || sets
                    .iter()
                    .any(|set| revisions::is_revision_of_pod(set, pod))
        })
        .map(PodSummary::from_json)
        .collect();
    Ok(stateful::blocking_pod(target, own.iter()).map(|pod| describe_blocking_pod(namespace, pod)))
}

/// Describes the first value that would grow by more than the allowed factor. A value that is not
/// set yet is not checked.
fn describe_excessive_growth(action: &Action, target: &Value, planned: &Value) -> Option<String> {
    let is_leap = |(old, new): (f64, f64)| new > largest_step(old);
    let leaps_at = |pointer: &str| {
        let amount = |object: &Value| quantity::parse_json_field(object.pointer(pointer)?);
        amount(target).zip(amount(planned)).is_some_and(is_leap)
    };
    let figure = match &action.remediation {
        Remediation::SetRequests { changes } => {
            let mut steps = changes.iter().map(|one| (one.from as f64, one.to as f64));
            steps.any(is_leap).then_some("request")
        }
        Remediation::ExpandVolume { .. } => leaps_at(STORAGE_POINTER).then_some("size"),
        other => {
            let at = container_pointer(target, other.resized_containers().first()?).ok()?;
            let leaps = |field: &str| leaps_at(&format!("{at}/resources/{field}"));
            (leaps("requests/cpu").then_some("CPU request"))
                .or(leaps("requests/memory").then_some("memory request"))
                .or(leaps("limits/memory").then_some("memory limit"))
                .or(leaps_at(pod_level::MEMORY_LIMIT_POINTER).then_some("pod's memory limit"))
        }
    };
    figure.map(|figure| {
        format!("its {figure} would become more than {GROWTH_FACTOR_MAX} times its current value")
    })
}

/// Returns the reason why the namespace would refuse the new pods, according to its `LimitRange`
/// and `ResourceQuota` objects.
async fn capacity_violation<O: VersionedStore>(
    objects: &O,
    action: &Action,
    target: &Value,
    planned: &Value,
) -> PortResult<Option<String>> {
    // Rolling back an unfinished rollout needs no extra quota: the old pods stay, and the new ones
    // are deleted.
    let count = |field: &str| target["status"][field].as_u64().unwrap_or(0);
    if matches!(
        action.remediation,
        Remediation::Rollback { .. } | Remediation::Change { .. }
    ) && target["spec"]["replicas"] == planned["spec"]["replicas"]
        && count("updatedReplicas") < count("replicas")
    {
        return Ok(None);
    }
    let is_rollout = target.pointer("/spec/template") != planned.pointer("/spec/template");
    if !is_rollout && quota::additional_resources(target, planned).is_empty() {
        return Ok(None);
    }
    let namespace = &action.service.namespace;
    let ranges = match list_related(objects, Kind::LimitRange, namespace).await {
        // Permission to list LimitRanges is required only if the action changes container
        // resources. Otherwise the server has already accepted pods with the same resources.
        Err(PortError::Refused { .. }) if action.remediation.resized_containers().is_empty() => {
            Vec::new()
        }
        answer => answer?,
    };
    let [target, planned] =
        [target, planned].map(|workload| limit_ranges::with_defaults(&ranges, workload));
    if let Some(why) = limit_ranges::find_limit_range_violation(&ranges, &planned) {
        return Ok(Some(format!("its new pods would be rejected: {why}")));
    }
    let added = quota::additional_resources(&target, &planned);
    if added.is_empty() {
        return Ok(None);
    }
    let quotas = list_related(objects, Kind::ResourceQuota, namespace).await?;
    Ok(quota::find_exceeded_quota(&quotas, &planned, &added))
}

/// Lists related objects of a kind. A refusal gets a message of its own, so that the caller does
/// not mistake it for a missing permission to write and choose another route.
async fn list_related<O: VersionedStore>(
    objects: &O,
    kind: Kind,
    namespace: &str,
) -> PortResult<Vec<Value>> {
    objects.list(kind, Some(namespace)).await.map_err(|error| match error {
        PortError::Refused { why, .. } => {
            tracing::debug!(%why, namespace, kind = kind.plural(), "cannot list the target's related objects");
            PortError::refused(
                format!("listing the {} of namespace {namespace}", kind.plural()),
                format!("the actuator's role differs from deploy/kubernetes/rbac.yaml: it lacks `list {}`", kind.plural()),
            )
        }
        other => other,
    })
}

async fn describe_vertical_autoscaler_conflict<O: VersionedStore>(
    objects: &O,
    action: &Action,
    containers: &[&str],
) -> PortResult<Option<String>> {
    let (service, kind) = (&action.service, Kind::VerticalPodAutoscaler);
    if !objects.serves(kind).await? {
        return Ok(None);
    }
    let all = list_related(objects, kind, &service.namespace).await?;
    let at = workload::ref_for_service(service);
    Ok(containers.iter().find_map(|container| {
        let name = autoscalers::find_vertical_autoscaler(&all, &at, container)?;
        Some(format!(
            "requests and limits of its container {container} are set by the \
             VerticalPodAutoscaler {name}"
        ))
    }))
}

/// Describes how the resources of the running pods differ from the template.
async fn describe_rewritten_resources<O: VersionedStore>(
    objects: &O,
    action: &Action,
    target: &Value,
) -> PortResult<Option<String>> {
    let namespace = &action.service.namespace;
    let sets = list_related(objects, revisions::revision_kind(target), namespace).await?;
    let newest = revisions::current_revision(target, &sets);
    let pods = list_related(objects, Kind::Pod, namespace).await?;
    let mut containers = action.remediation.resized_containers().into_iter();
    let how = containers
        .find_map(|name| autoscalers::describe_rewritten_container(target, newest, &pods, name));
    Ok(how.map(|how| {
        format!(
            "{how}: another component, possibly an admission webhook, rewrites the value and \
             would override this change"
        )
    }))
}

async fn describe_horizontal_autoscaler<O: VersionedStore>(
    objects: &O,
    action: &Action,
) -> PortResult<Option<String>> {
    let service = &action.service;
    let all = objects
        .list(Kind::HorizontalPodAutoscaler, Some(&service.namespace))
        .await?;
    let own = all.iter().find(|autoscaler| {
        reader::scales_workload(autoscaler, &workload::ref_for_service(service))
    });
    Ok(own.map(|a| {
        format!(
            "the HorizontalPodAutoscaler {}",
            a["metadata"]["name"].as_str().unwrap_or("without a name")
        )
    }))
}
