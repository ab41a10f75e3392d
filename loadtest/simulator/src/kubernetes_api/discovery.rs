//! Serves the version and API discovery endpoints.

use super::resource::{RESOURCES, Resource};
use serde_json::{Value, json};

/// The API group of access reviews.
const ACCESS_REVIEW_API_VERSION: &str = "authorization.k8s.io/v1";

/// Returns the discovery document, or `None` if `path` is not a discovery endpoint.
pub(super) fn discovery_document(path: &str) -> Option<Value> {
    let verbs = json!([
        "create", "delete", "get", "list", "patch", "update", "watch"
    ]);
    match path.trim_end_matches('/') {
        "/version" => Some(json!({
            "major": "1", "minor": "33", "gitVersion": "v1.33.0+picket-simulated", "gitCommit": "", "gitTreeState": "clean",
            "buildDate": "2025-04-23T00:00:00Z", "goVersion": "none", "compiler": "rustc", "platform": "simulated",
        })),
        "/api" => Some(
            json!({"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []}),
        ),
        "/apis" => {
            let mut served: Vec<String> = RESOURCES
                .iter()
                .filter(|r| !r.group.is_empty())
                .map(Resource::api_version)
                .collect();
            served.push(ACCESS_REVIEW_API_VERSION.to_owned());
            served.sort();
            served.dedup();
            let group = |served: &String| {
                let (name, version) = served.split_once('/').unwrap_or_default();
                let version = json!({"groupVersion": served, "version": version});
                json!({"name": name, "versions": [version], "preferredVersion": version})
            };
            let groups: Vec<Value> = served.iter().map(group).collect();
            Some(json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}))
        }
        path if path.starts_with("/apis/") && path.matches('/').count() == 2 => {
            let all = discovery_document("/apis")?;
            let mut groups = all["groups"].as_array()?.iter();
            let mut group = groups
                .find(|group| group["name"] == path["/apis/".len()..])?
                .clone();
            (group["kind"], group["apiVersion"]) = (json!("APIGroup"), json!("v1"));
            Some(group)
        }
        path => {
            let version = path
                .strip_prefix("/apis/")
                .or_else(|| path.strip_prefix("/api/"))?;
            let reviews = json!({"name": "selfsubjectaccessreviews", "singularName": "", "namespaced": false, "kind": "SelfSubjectAccessReview", "verbs": ["create"]});
            let mut resources: Vec<Value> = RESOURCES
                .iter()
                .filter(|r| r.api_version() == version)
                .map(|r| json!({"name": r.plural, "singularName": r.kind.to_lowercase(), "namespaced": r.namespaced, "kind": r.kind, "verbs": verbs}))
                .collect();
            if version == ACCESS_REVIEW_API_VERSION {
                resources.push(reviews);
            }
            (!resources.is_empty())
                .then(|| json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version, "resources": resources}))
        }
    }
}
