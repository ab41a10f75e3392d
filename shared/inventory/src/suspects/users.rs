//! Finds the workloads that the revert of an object changes.

use super::past::Moment;
use super::target::template_of;
use super::{Case, routing};
use crate::Kind;
use crate::record::ConfigSources;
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

/// Returns the workloads that use the object now, or will after the revert.
pub(super) fn find<'a>(
    case: &Case<'a>,
    now: Moment<'a>,
    revert: &Revert,
) -> Vec<(ServiceId, &'a Value)> {
    let object = &case.change.object;
    let namespace = object.namespace.as_str();
    let current = now.get(case.kind, namespace, &object.name);
    let mut restored = current.clone();
    for field in &revert.fields {
        field.path.set(&mut restored, field.before.parsed());
    }
    let mut users = Vec::new();
    for kind in KINDS {
        for (name, workload) in now.list(kind, namespace) {
            let template = template_of(kind, workload);
            let uses = |version: &Value| match case.kind {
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
                let cluster = case.target.id.cluster.clone();
                let id = ServiceId::of_workload(cluster, namespace, kind.as_str(), name);
                users.push((id, workload));
            }
        }
    }
    users
}
