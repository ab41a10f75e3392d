//! Identifies and lists the workloads that actions can change.

use super::reader::text_at;
use crate::client::objects::{Kind, VersionedStore};
use picket_core::ids::ServiceId;
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use serde_json::{Value, json};

pub(crate) const WORKLOAD_KINDS: [Kind; 4] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::Rollout,
];

pub(crate) fn ref_for_service(service: &ServiceId) -> ObjectRef {
    ObjectRef {
        kind: service
            .kind()
            .unwrap_or(Kind::Deployment.as_str())
            .to_owned(),
        namespace: service.namespace.clone(),
        name: service.workload_name().to_owned(),
    }
}

/// Returns the workload's kind. The API server omits `kind` in the items of a list, so the caller
/// must have added it.
pub(crate) fn kind(workload: &Value) -> Kind {
    workload["kind"]
        .as_str()
        .and_then(Kind::from_name)
        .unwrap_or(Kind::Deployment)
}

pub(crate) fn object_ref(workload: &Value) -> ObjectRef {
    let field = |pointer| text_at(workload, pointer).unwrap_or_default();
    kind(workload).object_ref(field("/metadata/namespace"), field("/metadata/name"))
}

/// Lists the workloads of these namespaces, or of all if there are none. Skips kinds other than
/// Deployments if they are not installed or not granted; the executor does not act on those.
pub(crate) async fn list<O: VersionedStore>(
    objects: &O,
    namespaces: &[String],
) -> PortResult<Vec<Value>> {
    let mut scopes: Vec<_> = namespaces.iter().map(|name| Some(name.as_str())).collect();
    if scopes.is_empty() {
        scopes.push(None);
    }
    let mut found = Vec::new();
    for scope in scopes {
        for kind in WORKLOAD_KINDS {
            let items = match objects.list(kind, scope).await {
                Err(error) if kind != Kind::Deployment && is_inaccessible(&error) => continue,
                answer => answer?,
            };
            for mut item in items {
                item["kind"] = json!(kind.as_str());
                found.push(item);
            }
        }
    }
    Ok(found)
}

const fn is_inaccessible(error: &PortError) -> bool {
    error.is_missing_permission() || matches!(error, PortError::NotFound { .. })
}
