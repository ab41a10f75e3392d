//! Finds the workloads that the revert or restore of an object changes.

use super::past::Moment;
use super::target::template_of;
use super::{Case, routing};
use crate::Kind;
use crate::record::ConfigSources;
use picket_core::change::{ChangedObject, FieldPath, FieldValue};
use picket_core::ids::ServiceId;
use picket_core::revert::Revert;
use serde_json::Value;

const KINDS: [Kind; 5] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::Rollout,
    Kind::CronJob,
];

pub(super) fn of_revert<'a>(
    case: &Case<'a>,
    now: Moment<'a>,
    revert: &Revert,
) -> Vec<(ServiceId, &'a Value)> {
    let values = revert.fields.iter().map(|it| (&it.path, &it.before));
    find(now, &case.target.id, &revert.object, values)
}

/// Returns the workloads that use the object now, or will once it has these values. It is in the
/// namespace of `beside`.
pub(super) fn find<'a, 'v>(
    now: Moment<'a>,
    beside: &'a ServiceId,
    object: &ChangedObject,
    values: impl Iterator<Item = (&'v FieldPath, &'v FieldValue)>,
) -> Vec<(ServiceId, &'a Value)> {
    let Some(object_kind) = Kind::from_name(&object.kind) else {
        return Vec::new();
    };
    let namespace = beside.namespace.as_str();
    let current = now.get(object_kind, namespace, &object.name);
    let mut restored = current.clone();
    for (path, value) in values {
        path.set(&mut restored, value.parsed());
    }
    let mut users = Vec::new();
    for kind in KINDS {
        for (name, workload) in now.list(kind, namespace) {
            let template = template_of(kind, workload);
            let uses = |version: &Value| match object_kind {
                Kind::ConfigMap => ConfigSources::read(&template["spec"])
                    .config_maps
                    .contains(&object.name),
                Kind::Service => routing::selects(version, template),
                Kind::Ingress => routing::routes_of(version).iter().any(|route| {
                    routing::selects(now.get(Kind::Service, namespace, route.service), template)
                }),
                _ => {
                    let scaled = &version["spec"]["scaleTargetRef"];
                    scaled["kind"] == kind.as_str() && scaled["name"] == name
                }
            };
            if uses(current) || uses(&restored) {
                let cluster = beside.cluster.clone();
                let id = ServiceId::of_workload(cluster, namespace, kind.as_str(), name);
                users.push((id, workload));
            }
        }
    }
    users
}
