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

fn get(what: &'static str, path: &str) -> TestRequest {
    TestRequest {
        what,
        method: "GET",
        path: path.to_owned(),
        content_type: JSON,
        accept: JSON,
        body: Value::Null,
    }
}

fn post(what: &'static str, path: &str, body: Value) -> TestRequest {
    TestRequest {
        method: "POST",
        body,
        ..get(what, path)
    }
}

fn merge(what: &'static str, path: &str, body: Value) -> TestRequest {
    TestRequest {
        method: "PATCH",
        content_type: MERGE_PATCH,
        ..post(what, path, body)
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
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}});
    let late = json!({"metadata": {"resourceVersion": "1"}, "data": {"key": "late"}});
    let watch = "watch=true&resourceVersion={first}&timeoutSeconds=1&allowWatchBookmarks=true";
    let mut all = vec![
        post(
            "create a namespace",
            "/api/v1/namespaces",
            namespace.clone(),
        ),
        post("create it again", "/api/v1/namespaces", namespace),
        post("create a ConfigMap", &maps, config_map("a")),
        post("create a ConfigMap", &maps, config_map("b")),
        post("create a ConfigMap", &maps, config_map("c")),
        get("the first page", &format!("{maps}?limit=2&{own}")),
        get(
            "the second page",
            &format!("{maps}?limit=2&{own}&continue={{next}}"),
        ),
        get(
            "a page that was never there",
            &format!("{maps}?limit=2&continue=e30"),
        ),
        TestRequest {
            accept: ACCEPT_METADATA_ONLY,
            ..get("metadata alone", &format!("{maps}?{own}"))
        },
        get("an object that is not there", &format!("{maps}/missing")),
        get("a kind that is not there", &format!("{core}/gadgets")),
        merge("change it", &map, json!({"data": {"key": "other"}})),
        merge("change it on an old version", &map, late),
        TestRequest {
            method: "DELETE",
            ..get("delete it", &map)
        },
        get("what has changed since", &format!("{maps}?{watch}&{own}")),
    ];
    for kind in ["Deployment", "StatefulSet"] {
        let collection = format!("{apps}/{}s", kind.to_lowercase());
        let dry_run = format!("{collection}/cart?dryRun=All");
        let annotated = json!({"metadata": {"annotations": {"note": "x"}}});
        let labelled = json!({"metadata": {"labels": {"note": "x"}}});
        let new_template = json!({"spec": {"template": annotated}});
        let new_selector = json!({"spec": {"selector": {"matchLabels": {"app": "other"}}, "template": {"metadata": {"labels": {"app": "other"}}}}});
        all.extend([
            post("create a workload", &collection, workload(kind, "cart")),
            merge("annotate it", &dry_run, annotated),
            merge("label it", &dry_run, labelled),
            merge("change its template", &dry_run, new_template),
            merge("change its selector", &dry_run, new_selector),
        ]);
    }
    all
}
