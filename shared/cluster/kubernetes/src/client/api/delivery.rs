//! Lists the objects of Argo CD and Flux, which tell where a workload comes from.

use super::{ApiObjects, ApiTransport, CallKind, PAGES_MAX, percent_encode};
use picket_core::ports::{PortError, PortResult};
use serde_json::Value;

const COLLECTIONS: [&str; 6] = [
    "argoproj.io/v1alpha1/applications",
    "kustomize.toolkit.fluxcd.io/v1/kustomizations",
    "helm.toolkit.fluxcd.io/v2/helmreleases",
    "source.toolkit.fluxcd.io/v1/gitrepositories",
    "source.toolkit.fluxcd.io/v1/helmrepositories",
    "source.toolkit.fluxcd.io/v1/ocirepositories",
];

impl<W: ApiTransport> ApiObjects<W> {
    pub(super) async fn list_delivery_objects(&self) -> PortResult<Vec<Value>> {
        let mut objects = Vec::new();
        for collection in COLLECTIONS {
            let mut next = String::new();
            for _ in 0..PAGES_MAX {
                let (what, path) = (
                    format!("list of {collection}"),
                    format!("/apis/{collection}?limit=50&continue={next}"),
                );
                let mut page = match self
                    .call(
                        what,
                        CallKind::Read,
                        "GET",
                        path,
                        "application/json",
                        Vec::new(),
                    )
                    .await
                {
                    Err(PortError::NotFound { .. } | PortError::Refused { .. }) => break,
                    page => page?,
                };
                for mut object in page
                    .get_mut("items")
                    .and_then(Value::as_array_mut)
                    .map(std::mem::take)
                    .unwrap_or_default()
                {
                    for large in [
                        "/metadata/managedFields",
                        "/metadata/annotations",
                        "/status/history",
                        "/status/operationState",
                    ] {
                        object.pointer_mut(large).map(Value::take);
                    }
                    objects.push(object);
                }
                next = percent_encode(page["metadata"]["continue"].as_str().unwrap_or_default());
                if next.is_empty() {
                    break;
                }
            }
        }
        Ok(objects)
    }
}
