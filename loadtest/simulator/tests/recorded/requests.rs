//! The requests whose answers are compared. None of their objects starts a pod.

use serde_json::{Value, json};

pub const NAMESPACE: &str = "picket-recorded";

const JSON: &str = "application/json";
const MERGE_PATCH: &str = "application/merge-patch+json";
const ACCEPT_METADATA_ONLY: &str =
    "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";

/// A request that is sent to both API servers. In its path, `{first}` is replaced by the version of
/// the first response, and `{next}` by the last continue token.
pub struct TestRequest {
    pub what: &'static str,
    pub method: &'static str,
    pub path: String,
    pub content_type: &'static str,
    pub accept: &'static str,
    pub body: Value,
}

impl TestRequest {
    fn new(
        what: &'static str,
        method: &'static str,
        path: &str,
        content_type: &'static str,
        body: Value,
    ) -> Self {
        Self {
            what,
            method,
            path: path.to_owned(),
            content_type,
            accept: JSON,
            body,
        }
    }

    fn get(what: &'static str, path: &str) -> Self {
        Self::new(what, "GET", path, JSON, Value::Null)
    }
}

/// Returns a workload with zero replicas.
fn workload(kind: &str, name: &str) -> Value {
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": name, "image": "none:1"}]}});
    let mut workload = json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name},
        "spec": {"replicas": 0, "selector": {"matchLabels": {"app": name}}, "template": template}});
    if kind == "StatefulSet" {
        workload["spec"]["serviceName"] = json!(name);
    }
    workload
}

fn config_map(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": {"part": "test"}}, "data": {"key": "value"}})
}

pub fn all_requests() -> Vec<TestRequest> {
    let core = format!("/api/v1/namespaces/{NAMESPACE}");
    let apps = format!("/apis/apps/v1/namespaces/{NAMESPACE}");
    let (maps, map) = (format!("{core}/configmaps"), format!("{core}/configmaps/b"));
    // Exclude the ConfigMap that Kubernetes creates in every namespace.
    let own = "labelSelector=part%3Dtest";
    let mut all = vec![
        TestRequest::new(
            "create a namespace",
            "POST",
            "/api/v1/namespaces",
            JSON,
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}),
        ),
        TestRequest::new(
            "create it again",
            "POST",
            "/api/v1/namespaces",
            JSON,
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}),
        ),
    ];
    for name in ["a", "b", "c"] {
        all.push(TestRequest::new(
            "create a ConfigMap",
            "POST",
            &maps,
            JSON,
            config_map(name),
        ));
    }
    all.extend([
        TestRequest::get("the first page", &format!("{maps}?limit=2&{own}")),
        TestRequest::get(
            "the second page",
            &format!("{maps}?limit=2&{own}&continue={{next}}"),
        ),
        TestRequest::get(
            "a page that was never there",
            &format!("{maps}?limit=2&continue=e30"),
        ),
        TestRequest {
            accept: ACCEPT_METADATA_ONLY,
            ..TestRequest::get("metadata alone", &format!("{maps}?{own}"))
        },
        TestRequest::get("an object that is not there", &format!("{maps}/missing")),
        TestRequest::get("a kind that is not there", &format!("{core}/gadgets")),
        TestRequest::new(
            "change it",
            "PATCH",
            &map,
            MERGE_PATCH,
            json!({"data": {"key": "other"}}),
        ),
        TestRequest::new(
            "change it on an old version",
            "PATCH",
            &map,
            MERGE_PATCH,
            json!({"metadata": {"resourceVersion": "1"}, "data": {"key": "late"}}),
        ),
        TestRequest::new("delete it", "DELETE", &map, JSON, Value::Null),
        TestRequest::get(
            "what has changed since",
            &format!(
                "{maps}?watch=true&resourceVersion={{first}}&timeoutSeconds=1&allowWatchBookmarks=true&{own}"
            ),
        ),
    ]);
    for (kind, plural) in [
        ("Deployment", "deployments"),
        ("StatefulSet", "statefulsets"),
    ] {
        let (collection, object) = (format!("{apps}/{plural}"), format!("{apps}/{plural}/cart"));
        all.extend([
            TestRequest::new("create a workload", "POST", &collection, JSON, workload(kind, "cart")),
            TestRequest::new(
                "annotate it",
                "PATCH",
                &format!("{object}?dryRun=All"),
                MERGE_PATCH,
                json!({"metadata": {"annotations": {"note": "x"}}}),
            ),
            TestRequest::new("label it", "PATCH", &format!("{object}?dryRun=All"), MERGE_PATCH, json!({"metadata": {"labels": {"note": "x"}}})),
            TestRequest::new(
                "change its template",
                "PATCH",
                &format!("{object}?dryRun=All"),
                MERGE_PATCH,
                json!({"spec": {"template": {"metadata": {"annotations": {"note": "x"}}}}}),
            ),
            TestRequest::new(
                "change its selector",
                "PATCH",
                &format!("{object}?dryRun=All"),
                MERGE_PATCH,
                json!({"spec": {"selector": {"matchLabels": {"app": "other"}}, "template": {"metadata": {"labels": {"app": "other"}}}}}),
            ),
        ]);
    }
    all
}
