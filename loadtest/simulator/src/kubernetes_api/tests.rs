//! Tests the server with a real Kubernetes client.

mod changer;
mod errors;
mod fences;
mod reads;

use super::{ApiTokens, router_with_admin};
use crate::SimCluster;
use crate::store::ObjectKey;
use axum::http::{HeaderValue, Request};
use futures::StreamExt as _;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ListParams, Patch, PatchParams, PostParams, WatchEvent, WatchParams};
use picket_core::time::Timestamp;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

const CART_PATH: &str = "/apis/apps/v1/namespaces/lab/deployments/cart";
const DEPLOYMENTS_PATH: &str = "/apis/apps/v1/namespaces/lab/deployments";
const VOLUME_CLAIM_PATH: &str = "/api/v1/namespaces/lab/persistentvolumeclaims/data";
const NETWORK_POLICIES_PATH: &str = "/apis/networking.k8s.io/v1/namespaces/lab/networkpolicies";
const JSON: &str = "application/json";
const MERGE_PATCH: &str = "application/merge-patch+json";
const JSON_PATCH: &str = "application/json-patch+json";
const STRATEGIC_MERGE_PATCH: &str = "application/strategic-merge-patch+json";
const APPLY_PATCH: &str = "application/apply-patch+yaml";

struct Fixture {
    cluster: Arc<Mutex<SimCluster>>,
    client: kube::Client,
}

fn router_of(cluster: &Arc<Mutex<SimCluster>>) -> axum::Router {
    let tokens = ApiTokens {
        read: "reads".into(),
        write: "writes".into(),
    };
    router_with_admin(cluster.clone(), tokens, "admin".into())
}

fn deployment() -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "cart", "namespace": "lab", "labels": {"app": "cart"}},
        "spec": {"replicas": 3, "selector": {"matchLabels": {"app": "cart"}}, "template": {
            "metadata": {"labels": {"app": "cart"}},
            "spec": {"containers": [
                {"name": "proxy", "image": "p:1"},
                {"name": "cart", "image": "c:1", "resources": {"requests": {"memory": "256Mi"}, "limits": {"memory": "512Mi"}}},
            ]},
        }},
        "status": {"observedGeneration": 1},
    })
}

fn fixture() -> Fixture {
    let mut cluster = SimCluster::new("east", 1, Timestamp(1_700_000_000_000), Default::default());
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "lab"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}});
    for object in [deployment(), claim, crate::objects::namespace("lab")] {
        cluster.store.create(object).unwrap();
    }
    let cluster = Arc::new(Mutex::new(cluster));
    Fixture {
        client: kube::Client::new(router_of(&cluster), "lab"),
        cluster,
    }
}

/// A request with a method and a path, by the administrator unless [`Call::by`] says otherwise.
#[derive(Debug)]
struct Call {
    token: &'static str,
    impersonates: bool,
    method: &'static str,
    path: String,
    content_type: &'static str,
    body: Value,
}

impl Call {
    fn new(method: &'static str, path: &str, body: &Value) -> Self {
        Self {
            token: "admin",
            impersonates: false,
            method,
            path: path.to_owned(),
            content_type: JSON,
            body: body.clone(),
        }
    }

    fn by(self, token: &'static str) -> Self {
        Self { token, ..self }
    }
}

fn get(path: &str) -> Call {
    Call::new("GET", path, &Value::Null)
}

fn delete(path: &str) -> Call {
    Call::new("DELETE", path, &Value::Null)
}

fn post(path: &str, body: &Value) -> Call {
    Call::new("POST", path, body)
}

fn put(path: &str, body: &Value) -> Call {
    Call::new("PUT", path, body)
}

fn patch(path: &str, content_type: &'static str, body: &Value) -> Call {
    Call {
        content_type,
        ..Call::new("PATCH", path, body)
    }
}

fn merge(path: &str, body: &Value) -> Call {
    patch(path, MERGE_PATCH, body)
}

fn scaled(replicas: i64) -> Value {
    json!({"spec": {"replicas": replicas}})
}

fn network_policy(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"podSelector": {}}})
}

/// Returns a patch of the container `cart`.
fn with_container(field: &str, value: Value) -> Value {
    json!({"spec": {"template": {"spec": {"containers": [{"name": "cart", field: value}]}}}})
}

impl Fixture {
    /// Sends the request, asserts the status code and returns the body of the answer.
    async fn expect(&self, code: u16, call: Call) -> Value {
        let mut request = Request::builder()
            .method(call.method)
            .uri(&call.path)
            .header("content-type", call.content_type);
        if !call.token.is_empty() {
            request = request.header("authorization", format!("Bearer {}", call.token));
        }
        if call.impersonates {
            request = request.header("impersonate-user", changer::USER);
        }
        let body = match &call.body {
            Value::Null => Vec::new(),
            body => body.to_string().into_bytes(),
        };
        let request = request.body(body.into()).unwrap();
        let response = self.client.send(request).await.unwrap();
        let status = response.status();
        let text = response.into_body().collect_bytes().await.unwrap();
        assert_eq!(status, code, "{call:?}: {text:?}");
        serde_json::from_slice(&text).unwrap_or_default()
    }

    fn revision(&self) -> u64 {
        self.cluster.lock().unwrap().store.revision()
    }

    fn cart_deployment(&self) -> Value {
        let key = ObjectKey::new("apps/v1", "Deployment", "lab", "cart");
        (**self.cluster.lock().unwrap().store.get(&key).unwrap()).clone()
    }

    /// Returns a client that sends this token with every request.
    fn client_with_token(&self, token: &'static str) -> kube::Client {
        let bearer = axum::middleware::map_request(
            move |mut request: Request<axum::body::Body>| async move {
                request
                    .headers_mut()
                    .insert("authorization", HeaderValue::from_static(token));
                request
            },
        );
        kube::Client::new(router_of(&self.cluster).layer(bearer), "lab")
    }
}

fn with_fencing_token(token: &str, rest: Value) -> Value {
    let mut patch = rest;
    patch["metadata"]["annotations"]["picket.dev/fencing-token"] = json!(token);
    patch
}

#[tokio::test]
async fn dry_run_stores_nothing() {
    let fixture = fixture();
    let before = (fixture.revision(), fixture.cart_deployment());
    let [cart, policies] = [CART_PATH, NETWORK_POLICIES_PATH].map(|p| format!("{p}?dryRun=All"));
    let shown = fixture.expect(200, merge(&cart, &scaled(7))).await;
    assert_eq!(shown["spec"]["replicas"], 7);
    assert_eq!(shown["metadata"]["generation"], 2);
    let policy = network_policy("p");
    let shown = fixture.expect(201, post(&policies, &policy)).await;
    assert_eq!(shown["kind"], "NetworkPolicy");
    assert!(shown["metadata"]["uid"].is_string());
    fixture.expect(200, delete(&cart)).await;
    assert_eq!((fixture.revision(), fixture.cart_deployment()), before);
}

#[tokio::test]
async fn supports_all_write_methods() {
    let fixture = fixture();
    let forced = format!("{CART_PATH}?fieldManager=t&force=true");
    for (path, kind, image, generation) in [
        (CART_PATH, STRATEGIC_MERGE_PATCH, "c:2", 2),
        (forced.as_str(), APPLY_PATCH, "c:3", 3),
    ] {
        let change = with_container("image", json!(image));
        let made = fixture.expect(200, patch(path, kind, &change)).await;
        assert_eq!(made["metadata"]["generation"], generation, "{kind}");
        let mut expected = deployment()["spec"]["template"]["spec"]["containers"].take();
        expected[1]["image"] = json!(image);
        assert_eq!(made["spec"]["template"]["spec"]["containers"], expected);
    }
    let version = &fixture.cart_deployment()["metadata"]["resourceVersion"];
    let operations = json!([
        {"op": "test", "path": "/metadata/resourceVersion", "value": version},
        {"op": "replace", "path": "/spec/replicas", "value": 5},
    ]);
    let change = patch(CART_PATH, JSON_PATCH, &operations);
    let mut whole = fixture.expect(200, change).await;
    assert_eq!(whole["spec"]["replicas"], 5);
    whole["spec"]["replicas"] = json!(6);
    whole["status"] = json!({"readyReplicas": 99});
    let made = fixture.expect(200, put(CART_PATH, &whole)).await;
    assert_eq!(made["spec"]["replicas"], 6);
    // Only controllers write the status.
    assert_eq!(made["status"], json!({"observedGeneration": 1}));
    // Its resource version is now outdated.
    fixture.expect(409, put(CART_PATH, &whole)).await;
    let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"}, "spec": {"podSelector": {}}});
    let new = format!("{NETWORK_POLICIES_PATH}/p?fieldManager=t");
    fixture.expect(201, patch(&new, APPLY_PATCH, &policy)).await;
    fixture.expect(200, delete(CART_PATH)).await;
    fixture.expect(404, get(CART_PATH)).await;
}

#[tokio::test]
async fn disruption_budget_blocks_eviction() {
    let fixture = fixture();
    let pods = fixture
        .cluster
        .lock()
        .unwrap()
        .store
        .list("v1", "Pod", None);
    let ObjectKey {
        namespace, name, ..
    } = ObjectKey::from_object(&pods[0]).unwrap();
    let budgets = format!("/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets");
    let add_budget = |name: &str, limit: &str| {
        let selector = json!({"matchLabels": {"app": pods[0]["metadata"]["labels"]["app"]}});
        let spec = json!({limit: 0, "selector": selector});
        post(&budgets, &json!({"metadata": {"name": name}, "spec": spec}))
    };
    let evict = |query: &str| {
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name, "namespace": namespace}});
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction{query}");
        post(&path, &eviction)
    };
    fixture
        .expect(201, add_budget("all", "maxUnavailable"))
        .await;
    let status = fixture.expect(429, evict("")).await;
    assert_eq!(status["reason"], "TooManyRequests");
    assert_eq!(status["details"]["causes"][0]["reason"], "DisruptionBudget");
    assert!(status["details"].get("retryAfterSeconds").is_none());
    let generous = json!({"spec": {"maxUnavailable": "100%"}});
    for (code, call) in [
        (200, merge(&format!("{budgets}/all"), &generous)),
        (201, evict("?dryRun=All")),
        // A pod with two budgets cannot be evicted.
        (201, add_budget("again", "minAvailable")),
        (500, evict("")),
        (200, delete(&format!("{budgets}/again"))),
        (201, evict("")),
        (404, evict("")),
    ] {
        fixture.expect(code, call).await;
    }
}

#[tokio::test]
async fn apply_conflicts_unless_forced() {
    let fixture = fixture();
    let path_for = |manager: &str| format!("{CART_PATH}?fieldManager={manager}");
    let apply = |manager, replicas| patch(&path_for(manager), APPLY_PATCH, &scaled(replicas));
    // Two managers that apply the same value share the field.
    for (manager, replicas) in [("argo", 4), ("argo", 5), ("flux", 5)] {
        fixture.expect(200, apply(manager, replicas)).await;
    }
    let status = fixture.expect(409, apply("kim", 6)).await;
    assert_eq!(status["reason"], "Conflict");
    let cause = &status["details"]["causes"][0];
    assert_eq!(cause["reason"], "FieldManagerConflict");
    assert_eq!(cause["field"], ".spec.replicas");
    assert_eq!(fixture.cart_deployment()["spec"]["replicas"], 5);
    fixture.expect(200, apply("kim&force=true", 6)).await;
    fixture.expect(409, apply("argo", 5)).await;
    // A merge patch takes the field over without a conflict.
    let takeover = merge(&path_for("picket"), &scaled(7));
    fixture.expect(200, takeover).await;
    let status = fixture.expect(409, apply("kim", 6)).await;
    let message = status["message"].as_str().unwrap();
    assert!(message.contains("picket"), "{message}");
}

#[tokio::test]
async fn scale_subresource_sets_replicas() {
    let fixture = fixture();
    let path = format!("{CART_PATH}/scale");
    let mut scale = fixture.expect(200, get(&path)).await;
    assert_eq!(scale["kind"], "Scale");
    assert_eq!(scale["spec"]["replicas"], 3);
    assert!(scale["metadata"]["annotations"].is_null());
    scale["spec"]["replicas"] = json!(5);
    fixture.expect(200, put(&path, &scale)).await;
    assert_eq!(fixture.cart_deployment()["spec"]["replicas"], 5);
    // Its resource version is now outdated.
    fixture.expect(409, put(&path, &scale)).await;
}
