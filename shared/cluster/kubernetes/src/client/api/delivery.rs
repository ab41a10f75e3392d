//! Lists the objects of Argo CD and Flux, which tell where a workload comes from.

use super::{ApiObjects, ApiTransport, CallKind, PAGES_MAX, percent_encode, port_error};
use axum::http::Request;
use picket_core::ports::{PortError, PortResult};
use serde_json::{Value, json};

const COLLECTIONS: [&str; 7] = [
    "argoproj.io/v1alpha1/applications",
    "kustomize.toolkit.fluxcd.io/v1/kustomizations",
    "helm.toolkit.fluxcd.io/v2/helmreleases",
    "source.toolkit.fluxcd.io/v1/gitrepositories",
    "source.toolkit.fluxcd.io/v1/helmrepositories",
    "source.toolkit.fluxcd.io/v1/ocirepositories",
    "source.extensions.fluxcd.io/v1beta1/artifactgenerators",
];
/// Asks for all groups with their kinds in one answer. Before Kubernetes 1.27, it has only the groups.
const DISCOVERY_TYPES: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,\
    application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList,application/json";
/// Shows that Image Updater would overtake a rollback.
const IMAGE_LIST: &str = "argocd-image-updater.argoproj.io/image-list";

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns each `GROUP/VERSION` and `GROUP/VERSION/KIND` of a discovery document.
fn api_names(document: &Value) -> Vec<String> {
    let mut names = Vec::new();
    for group in items(&document["items"])
        .iter()
        .chain(items(&document["groups"]))
    {
        let name = group["metadata"]["name"]
            .as_str()
            .or(group["name"].as_str());
        for version in items(&group["versions"]) {
            let parts: Vec<_> = name
                .into_iter()
                .chain(version["version"].as_str())
                .collect();
            let api = parts.join("/");
            let kinds = items(&version["resources"])
                .iter()
                .filter_map(|one| one["responseKind"]["kind"].as_str());
            names.extend(kinds.map(|kind| format!("{api}/{kind}")));
            names.push(api);
        }
    }
    names
}

impl<W: ApiTransport> ApiObjects<W> {
    async fn server_document(&self, path: &str) -> PortResult<Value> {
        let request = Request::builder()
            .uri(path)
            .header("accept", DISCOVERY_TYPES)
            .body(Vec::new())
            .map_err(|e| PortError::refused(path, e.to_string()))?;
        let answer = self.transport.send(request).await;
        answer.map_err(|e| port_error(path, CallKind::Read, e))
    }

    /// Returns what Argo CD and Flux tell Helm about the cluster.
    async fn capabilities(&self) -> PortResult<Value> {
        let version = self.server_document("/version").await?;
        let mut apis = api_names(&self.server_document("/api").await?);
        apis.extend(api_names(&self.server_document("/apis").await?));
        Ok(
            json!({"kind": "Capabilities", "kubeVersion": version["gitVersion"], "apiVersions": apis}),
        )
    }

    pub(super) async fn list_delivery_objects(&self) -> PortResult<Vec<Value>> {
        let mut objects = match self.capabilities().await {
            // A proxy or a stricter role may hide them. Charts then get Helm's defaults.
            Err(PortError::NotFound { .. } | PortError::Refused { .. }) => Vec::new(),
            answer => vec![answer?],
        };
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
                        "/status/history",
                        "/status/operationState",
                    ] {
                        object.pointer_mut(large).map(Value::take);
                    }
                    if let Some(Value::Object(all)) = object.pointer_mut("/metadata/annotations") {
                        all.retain(|key, _| key == IMAGE_LIST);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_apis_as_charts_test_them() {
        let versions = json!([{"version": "v1", "resources": [{"responseKind": {"kind": "A"}}]}]);
        let groups =
            json!([{"versions": versions}, {"metadata": {"name": "b.io"}, "versions": versions}]);
        assert_eq!(
            api_names(&json!({"items": groups})),
            ["v1/A", "v1", "b.io/v1/A", "b.io/v1"]
        );
    }
}
