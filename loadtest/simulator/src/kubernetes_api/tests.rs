//! Tests the server with a real Kubernetes client.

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
    router_with_admin(
        cluster.clone(),
        ApiTokens {
            read: "reads".into(),
            write: "writes".into(),
        },
        "admin".into(),
    )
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
    let mut cluster = SimCluster::new(
        "east",
        1,
        Timestamp(1_700_000_000_000),
        crate::parameters::SimParameters::default(),
    );
    cluster.store.create(deployment()).unwrap();
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "lab"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}});
    cluster.store.create(claim).unwrap();
    cluster
        .store
        .create(crate::objects::namespace("lab"))
        .unwrap();
    let cluster = Arc::new(Mutex::new(cluster));
    Fixture {
        client: kube::Client::new(router_of(&cluster), "lab"),
        cluster,
    }
}

impl Fixture {
    async fn request(
        &self,
        token: &str,
        method: &str,
        path: &str,
        content_type: &str,
        body: &Value,
    ) -> (u16, Value) {
        let body = if body.is_null() {
            Vec::new()
        } else {
            body.to_string().into_bytes()
        };
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", content_type)
            .body(body.into())
            .unwrap();
        if !token.is_empty() {
            request.headers_mut().insert(
                "authorization",
                HeaderValue::from_str(&format!("Bearer {token}")).unwrap(),
            );
        }
        let response = self.client.send(request).await.unwrap();
        let code = response.status().as_u16();
        let text = response.into_body().collect_bytes().await.unwrap();
        (
            code,
            serde_json::from_slice(&text).unwrap_or_else(|_| json!(String::from_utf8_lossy(&text))),
        )
    }

    async fn get(&self, path: &str) -> (u16, Value) {
        self.request("admin", "GET", path, "", &Value::Null).await
    }

    async fn delete(&self, path: &str) -> (u16, Value) {
        self.request("admin", "DELETE", path, "", &Value::Null)
            .await
    }

    async fn post(&self, path: &str, body: &Value) -> (u16, Value) {
        self.request("admin", "POST", path, JSON, body).await
    }

    async fn put(&self, path: &str, body: &Value) -> (u16, Value) {
        self.request("admin", "PUT", path, JSON, body).await
    }

    async fn merge(&self, path: &str, body: &Value) -> (u16, Value) {
        self.request("admin", "PATCH", path, MERGE_PATCH, body)
            .await
    }

    async fn apply(&self, path: &str, body: &Value) -> (u16, Value) {
        self.request("admin", "PATCH", path, APPLY_PATCH, body)
            .await
    }

    fn revision(&self) -> u64 {
        self.cluster.lock().unwrap().store.revision()
    }

    fn cart_deployment(&self) -> Value {
        let key = ObjectKey::new("apps/v1", "Deployment", "lab", "cart");
        (**self.cluster.lock().unwrap().store.get(&key).unwrap()).clone()
    }

    fn cart_version(&self) -> String {
        self.cart_deployment()["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .to_owned()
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
    let (code, shown) = fixture
        .merge(
            &format!("{CART_PATH}?dryRun=All"),
            &json!({"spec": {"replicas": 7}}),
        )
        .await;
    assert_eq!(
        (
            code,
            &shown["spec"]["replicas"],
            &shown["metadata"]["generation"]
        ),
        (200, &json!(7), &json!(2))
    );
    let policy = json!({"metadata": {"name": "p"}, "spec": {"podSelector": {}}});
    let (code, shown) = fixture
        .post(&format!("{NETWORK_POLICIES_PATH}?dryRun=All"), &policy)
        .await;
    assert_eq!((code, shown["kind"].as_str()), (201, Some("NetworkPolicy")));
    assert!(shown["metadata"]["uid"].is_string());
    let (code, _) = fixture.delete(&format!("{CART_PATH}?dryRun=All")).await;
    assert_eq!(code, 200);
    assert_eq!((fixture.revision(), fixture.cart_deployment()), before);
}

#[tokio::test]
async fn supports_all_write_methods() {
    let fixture = fixture();
    let containers = |image: &str| json!({"spec": {"template": {"spec": {"containers": [{"name": "cart", "image": image}]}}}});
    let (code, made) = fixture
        .request(
            "admin",
            "PATCH",
            CART_PATH,
            STRATEGIC_MERGE_PATCH,
            &containers("c:2"),
        )
        .await;
    assert_eq!(
        (code, made["metadata"]["generation"].as_i64()),
        (200, Some(2))
    );
    let images = |object: &Value| {
        object["spec"]["template"]["spec"]["containers"]
            .as_array()
            .unwrap()
            .iter()
            .map(|c| c["image"].clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(images(&made), ["p:1", "c:2"]);
    assert_eq!(
        made["spec"]["template"]["spec"]["containers"][1]["resources"]["limits"]["memory"],
        "512Mi"
    );
    let (_, made) = fixture
        .apply(
            &format!("{CART_PATH}?fieldManager=t&force=true"),
            &containers("c:3"),
        )
        .await;
    assert_eq!(images(&made), ["p:1", "c:3"]);
    let operations = json!([{"op": "test", "path": "/metadata/resourceVersion", "value": fixture.cart_version()}, {"op": "replace", "path": "/spec/replicas", "value": 5}]);
    let (code, made) = fixture
        .request("admin", "PATCH", CART_PATH, JSON_PATCH, &operations)
        .await;
    assert_eq!((code, &made["spec"]["replicas"]), (200, &json!(5)));
    let mut whole = made.clone();
    whole["spec"]["replicas"] = json!(6);
    whole["status"] = json!({"readyReplicas": 99});
    let (code, made) = fixture.put(CART_PATH, &whole).await;
    assert_eq!(
        (code, &made["spec"]["replicas"], &made["status"]),
        (200, &json!(6), &json!({"observedGeneration": 1})),
        "only controllers write the status"
    );
    let (code, _) = fixture.put(CART_PATH, &whole).await;
    assert_eq!(
        code, 409,
        "a write with an outdated resource version should conflict"
    );
    let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"}, "spec": {"podSelector": {}}});
    let (code, _) = fixture
        .apply(
            &format!("{NETWORK_POLICIES_PATH}/p?fieldManager=t"),
            &policy,
        )
        .await;
    assert_eq!(code, 201, "apply creates");
    let (code, _) = fixture.delete(CART_PATH).await;
    assert_eq!(code, 200);
    let (code, _) = fixture.get(CART_PATH).await;
    assert_eq!(code, 404);
}

#[tokio::test]
async fn disruption_budget_blocks_eviction() {
    let fixture = fixture();
    let pods = {
        let cluster = fixture.cluster.lock().unwrap();
        cluster
            .store
            .list("v1", "Pod", None)
            .into_iter()
            .map(|pod| (*pod).clone())
            .collect::<Vec<_>>()
    };
    let pod = &pods[0];
    let (namespace, name) = (
        pod["metadata"]["namespace"].as_str().unwrap(),
        pod["metadata"]["name"].as_str().unwrap(),
    );
    let budgets = format!("/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets");
    let evict = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction");
    let labels = json!({"app": pod["metadata"]["labels"]["app"]});
    let budget = |name: &str, spec: Value| {
        let mut budget = json!({"metadata": {"name": name}, "spec": spec});
        budget["spec"]["selector"] = json!({"matchLabels": labels});
        budget
    };
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name, "namespace": namespace}});
    assert_eq!(
        fixture
            .post(&budgets, &budget("all", json!({"maxUnavailable": 0})))
            .await
            .0,
        201
    );
    let (code, status) = fixture.post(&evict, &eviction).await;
    assert_eq!(
        (code, status["reason"].as_str()),
        (429, Some("TooManyRequests")),
        "{status}"
    );
    assert_eq!(status["details"]["causes"][0]["reason"], "DisruptionBudget");
    assert!(status["details"].get("retryAfterSeconds").is_none());
    let one = json!({"spec": {"maxUnavailable": "100%"}});
    assert_eq!(fixture.merge(&format!("{budgets}/all"), &one).await.0, 200);
    assert_eq!(
        fixture
            .post(&format!("{evict}?dryRun=All"), &eviction)
            .await
            .0,
        201
    );
    assert_eq!(
        fixture
            .post(&budgets, &budget("again", json!({"minAvailable": 0})))
            .await
            .0,
        201
    );
    assert_eq!(
        fixture.post(&evict, &eviction).await.0,
        500,
        "evicting a pod with two disruption budgets should fail"
    );
    assert_eq!(fixture.delete(&format!("{budgets}/again")).await.0, 200);
    assert_eq!(fixture.post(&evict, &eviction).await.0, 201);
    assert_eq!(
        fixture.post(&evict, &eviction).await.0,
        404,
        "evicting a deleted pod should return 404"
    );
}

#[tokio::test]
async fn apply_conflicts_unless_forced() {
    let fixture = fixture();
    let scaled = |replicas: u32| json!({"spec": {"replicas": replicas}});
    let as_manager = |name: &str| format!("{CART_PATH}?fieldManager={name}");
    assert_eq!(fixture.apply(&as_manager("argo"), &scaled(4)).await.0, 200);
    assert_eq!(
        fixture.apply(&as_manager("argo"), &scaled(5)).await.0,
        200,
        "its own"
    );
    assert_eq!(
        fixture.apply(&as_manager("flux"), &scaled(5)).await.0,
        200,
        "two managers that apply the same value should share the field"
    );
    let (code, status) = fixture.apply(&as_manager("kim"), &scaled(6)).await;
    assert_eq!(
        (code, status["reason"].as_str()),
        (409, Some("Conflict")),
        "{status}"
    );
    let cause = &status["details"]["causes"][0];
    assert_eq!(
        (&cause["reason"], &cause["field"]),
        (&json!("FieldManagerConflict"), &json!(".spec.replicas"))
    );
    assert_eq!(fixture.cart_deployment()["spec"]["replicas"], 5);
    assert_eq!(
        fixture
            .apply(&format!("{}&force=true", as_manager("kim")), &scaled(6))
            .await
            .0,
        200
    );
    assert_eq!(
        fixture.apply(&as_manager("argo"), &scaled(5)).await.0,
        409,
        "applying a field that the manager kim now owns should conflict"
    );
    assert_eq!(
        fixture.merge(&as_manager("picket"), &scaled(7)).await.0,
        200,
        "a merge patch should take over the field without a conflict"
    );
    let (code, status) = fixture.apply(&as_manager("kim"), &scaled(6)).await;
    assert!(
        code == 409 && status["message"].as_str().unwrap().contains("picket"),
        "{status}"
    );
}

#[tokio::test]
async fn scale_subresource_sets_replicas() {
    let fixture = fixture();
    let scale = format!("{CART_PATH}/scale");
    let (code, read) = fixture.get(&scale).await;
    assert_eq!(
        (
            code,
            &read["kind"],
            &read["spec"]["replicas"],
            &read["metadata"]["annotations"]
        ),
        (200, &json!("Scale"), &json!(3), &Value::Null)
    );
    let mut written = read.clone();
    written["spec"]["replicas"] = json!(5);
    assert_eq!(fixture.put(&scale, &written).await.0, 200);
    assert_eq!(fixture.cart_deployment()["spec"]["replicas"], 5);
    assert_eq!(
        fixture.put(&scale, &written).await.0,
        409,
        "a write with an outdated resource version should conflict"
    );
}
