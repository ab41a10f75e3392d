//! Tests the roles and admission policies of `changer.yaml` on a real API server. It needs no
//! controller and no node.

#[path = "../../../../../core/src/actions/bounds/cases.rs"]
mod cases;

use super::*;
use picket_core::steps::WORKLOAD_KINDS;

const MANIFESTS: &str = concat!(
    include_str!("../../../../../../deploy/helm/picket/manifests/changer.yaml"),
    "\n---\n",
    include_str!("../../../../../../deploy/helm/picket/manifests/config-maps.yaml"),
);
const CHANGER: &str = "system:serviceaccount:picket:changer";
const NAMESPACE: &str = "picket-live-bounds";
const MERGE_CONTENT_TYPE: &str = "application/merge-patch+json";
const CREATED_BY: &str = "picket.dev/created-by";
/// Begins the messages of the policy `picket-changer`, and of no evaluation error.
const NEVER: &str = "denied request: picket never";

/// Returns the path of the object's collection, and of the object.
fn paths_of(object: &Value) -> (String, String) {
    let text = |pointer| object.pointer(pointer).and_then(Value::as_str);
    let (kind, version) = (text("/kind").unwrap(), text("/apiVersion").unwrap());
    let root = if version == "v1" { "api" } else { "apis" };
    let is_global = kind.starts_with("Cluster") || kind.starts_with("Validating");
    let scope = match text("/metadata/namespace").unwrap_or(NAMESPACE) {
        _ if is_global => String::new(),
        namespace => format!("/namespaces/{namespace}"),
    };
    let plural = (kind.to_lowercase() + "s").replace("policys", "policies");
    let collection = format!("/{root}/{version}{scope}/{plural}");
    let own = format!("{collection}/{}", text("/metadata/name").unwrap());
    (collection, own)
}

fn merge_patch(before: &Value, after: &Value) -> Value {
    let (Value::Object(old), Value::Object(new)) = (before, after) else {
        return after.clone();
    };
    let changed = old.keys().chain(new.keys());
    let changed = changed.filter(|key| before[key] != after[key]);
    changed
        .map(|key| (key.clone(), merge_patch(&before[key], &after[key])))
        .collect()
}

fn stamped(mut body: Value, entry: &str, token: u64) -> Value {
    body["metadata"]["annotations"][stamp::ACTION_ID] = json!(entry);
    body["metadata"]["annotations"][stamp::FENCING_TOKEN] = json!(token.to_string());
    body
}

fn service(namespace: &str, name: &str) -> Value {
    let metadata = json!({"namespace": namespace, "name": name});
    json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"port": 80}]}})
}

/// Sends a request, and returns the message of a refusal.
async fn write(client: &kube::Client, method: &str, path: &str, body: &Value) -> Option<String> {
    let content_type = match method {
        "PATCH" => MERGE_CONTENT_TYPE,
        _ => JSON_CONTENT_TYPE,
    };
    let (code, answer) = send_request(client, method, path, content_type, body).await;
    (code >= 300).then(|| answer["message"].to_string())
}

struct Scene {
    fixture: Fixture,
    actuator: kube::Client,
    /// The actuator's token, impersonating the account.
    changer: kube::Client,
}

impl Scene {
    async fn new() -> Self {
        let fixture = Fixture::create_real_namespace("bounds", Kind::Deployment).await;
        let path = "/api/v1/namespaces/picket/serviceaccounts/actuator/token";
        let request =
            json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}});
        let (_, answer) =
            send_request(&fixture.admin, "POST", path, JSON_CONTENT_TYPE, &request).await;
        let token = answer["status"]["token"].as_str().unwrap();
        let kubeconfig = std::env::var(KUBECONFIG_ENV_VAR).unwrap();
        let client = async |impersonate: Option<&str>| {
            let read = kube::config::Kubeconfig::read_from(&kubeconfig).unwrap();
            let options = Default::default();
            let config = kube::Config::from_custom_kubeconfig(read, &options);
            let mut config = config.await.unwrap();
            config.auth_info = kube::config::AuthInfo {
                token: Some(token.to_owned().into()),
                impersonate: impersonate.map(str::to_owned),
                ..Default::default()
            };
            kube::Client::try_from(config).unwrap()
        };
        let scene = Self {
            actuator: client(None).await,
            changer: client(Some(CHANGER)).await,
            fixture,
        };
        for object in serde_saphyr::from_multiple::<Value>(MANIFESTS).unwrap() {
            scene.apply(&object).await;
        }
        // Keeps the controllers of a whole cluster from starting the samples.
        let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "none"}, "spec": {"hard": {"pods": "0"}}});
        scene.apply(&quota).await;
        let other = client(Some("system:serviceaccount:picket:observer")).await;
        let refusal = write(&other, "GET", "/api/v1/pods", &Value::Null).await;
        assert!(refusal.unwrap().contains("cannot impersonate"));
        scene
    }

    async fn apply(&self, object: &Value) {
        let path = paths_of(object).1 + "?fieldManager=test&force=true";
        let (code, answer) = send_request(
            &self.fixture.admin,
            "PATCH",
            &path,
            APPLY_CONTENT_TYPE,
            object,
        )
        .await;
        assert!(matches!(code, 200 | 201), "{answer}");
    }

    /// Repeats a dry run until the server's caches make it refuse for this reason.
    async fn expect_refusal(&self, method: &str, path: &str, body: &Value, reason: &str) {
        let (path, mut refusal) = (format!("{path}?dryRun=All"), None);
        for attempt in 1..60 {
            refusal = write(&self.changer, method, &path, body).await;
            if refusal.as_ref().is_some_and(|why| why.contains(reason)) {
                return;
            }
            self.fixture.actuator.pause(attempt).await;
        }
        panic!("{method} {path} must be refused with `{reason}`: {refusal:?}");
    }

    /// Creates `before` as an admin, and returns how the account's dry run of `after` is refused.
    async fn try_write(&self, name: &str, mut before: Value, mut after: Value) -> Option<String> {
        const OPTIONS: &str = "?dryRun=All&fieldValidation=Strict";
        after["metadata"]["name"] = json!(name);
        let (collection, own) = paths_of(&after);
        if before.is_null() {
            let new = stamped(after, "act", 1000);
            return write(&self.changer, "POST", &(collection + OPTIONS), &new).await;
        }
        before["metadata"]["name"] = json!(name);
        self.fixture.create(&collection, &before).await;
        let patch = stamped(merge_patch(&before, &after), "act", 1000);
        let refusal = write(&self.changer, "PATCH", &(own.clone() + OPTIONS), &patch).await;
        let unblock = json!({"metadata": {"finalizers": null}});
        write(&self.fixture.admin, "PATCH", &own, &unblock).await;
        self.fixture.request("DELETE", &own).await;
        refusal
    }

    async fn passes_the_table(&self, is_chosen: impl Fn(&str) -> bool, reason: &str) {
        let mut wrong = Vec::new();
        for (number, case) in cases::cases().into_iter().enumerate() {
            if !is_chosen(&case.kind) {
                continue;
            }
            let name = format!("picket-live-{number}");
            let answer = self.try_write(&name, case.before, case.after).await;
            let is_right = match (&answer, &case.refusal) {
                (Some(why), Some(_)) => case.is_never_admitted || why.contains(reason),
                (answer, expected) => answer == expected,
            };
            if !is_right {
                wrong.push(format!("{}: {answer:?}", case.name));
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    }

    async fn large_workload_fits_the_cost_limit(&self) {
        let workload = |image: &str| {
            let variable = |number: u32| match number % 3 {
                0 => json!({"name": format!("V{number}"), "value": image}),
                1 => json!({"name": format!("V{number}"), "value": "$(V0)"}),
                _ => {
                    json!({"name": format!("V{number}"), "valueFrom": {"secretKeyRef": {"name": "all", "key": format!("k{number}")}}})
                }
            };
            let name = |number| format!("n{number}");
            let env: Vec<_> = (0..300).map(variable).collect();
            let mount = |number| json!({"name": name(number), "mountPath": format!("/{number}")});
            let mounts: Vec<_> = (0..40).map(mount).collect();
            let container = |number| json!({"name": name(number), "image": image, "env": env, "volumeMounts": mounts});
            let volume = |number| json!({"name": name(number), "secret": {"secretName": "all"}});
            let mut workload = self.fixture.manifest("512Mi", 0);
            workload["spec"]["template"]["spec"]["containers"] = (0..10).map(container).collect();
            workload["spec"]["template"]["spec"]["volumes"] = (0..40).map(volume).collect();
            workload
        };
        let refusal = self.try_write("large", workload("app:2"), workload("app:1"));
        assert_eq!(refusal.await, None);
    }

    async fn set_fence(&self, floor: u64) {
        let annotations = json!({
            stamp::FENCING_TOKEN: floor.to_string(), stamp::HIGHEST_TOKEN: "10",
            format!("creation-fence.picket.dev/{NAMESPACE}"): "7",
        });
        let metadata =
            json!({"namespace": "picket", "name": "actuator-fence", "annotations": annotations});
        self.apply(&json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}))
            .await;
    }

    async fn deletes_only_its_own_creation_with_a_current_token(&self) {
        let (foreign, mut new) = (service(NAMESPACE, "foreign"), service(NAMESPACE, "created"));
        let ((collection, path), (_, foreign_path)) = (paths_of(&new), paths_of(&foreign));
        let no_body = &Value::Null;
        let stamp = |token| stamped(json!({}), "undo", token);
        self.set_fence(5).await;
        self.apply(&stamped(foreign, "act", 9)).await;
        let claim = stamped(
            json!({"metadata": {"annotations": {CREATED_BY: "act"}}}),
            "undo",
            9,
        );
        new["metadata"]["annotations"][CREATED_BY] = json!("act");
        for (method, path, body, reason) in [
            (
                "PATCH",
                &foreign_path,
                &stamp(8),
                "which the object has accepted",
            ),
            ("PATCH", &foreign_path, &claim, NEVER),
            ("DELETE", &foreign_path, no_body, NEVER),
            ("POST", &collection, &new, "bears no annotation"),
            (
                "POST",
                &collection,
                &stamped(new.clone(), "act", 4),
                "fence of the cluster",
            ),
            (
                "POST",
                &collection,
                &stamped(new.clone(), "act", 6),
                "fence for creations",
            ),
        ] {
            self.expect_refusal(method, path, body, reason).await;
        }
        let refusal = write(&self.actuator, "PATCH", &foreign_path, &claim).await;
        assert!(refusal.unwrap().contains("picket-revert"));

        let new = stamped(new, "act", 7);
        assert_eq!(write(&self.changer, "POST", &collection, &new).await, None);
        self.expect_refusal("DELETE", &path, no_body, NEVER).await;
        assert_eq!(write(&self.changer, "PATCH", &path, &stamp(8)).await, None);
        self.set_fence(9).await;
        self.expect_refusal("DELETE", &path, no_body, "fence of the cluster")
            .await;
        assert_eq!(write(&self.changer, "PATCH", &path, &stamp(9)).await, None);
        assert_eq!(write(&self.changer, "DELETE", &path, no_body).await, None);
    }
}

#[tokio::test]
#[ignore = "runs on request, with a cluster: cargo xtask test --real-cluster"]
async fn in_a_real_cluster() {
    let _alone = CLUSTER_FENCE.write().await;
    let scene = Scene::new().await;
    let accounts = "/api/v1/namespaces/picket/serviceaccounts";
    let mark = stamped(json!({}), "act", 1000);
    scene
        .expect_refusal("PATCH", &format!("{accounts}/changer"), &mark, NEVER)
        .await;
    let own = stamped(service("picket", "own"), "act", 1000);
    scene
        .expect_refusal("POST", &paths_of(&own).0, &own, "its own namespace")
        .await;

    let is_restorable =
        |kind: &str| WORKLOAD_KINDS.contains(&kind) || matches!(kind, "Service" | "ConfigMap");
    scene.passes_the_table(is_restorable, NEVER).await;
    scene
        .passes_the_table(|kind| !is_restorable(kind), "cannot patch")
        .await;
    scene.large_workload_fits_the_cost_limit().await;
    scene
        .deletes_only_its_own_creation_with_a_current_token()
        .await;

    // The policy also refuses the other kinds if somebody has widened the account's role.
    let group = "rbac.authorization.k8s.io";
    let widening = json!({
        "apiVersion": format!("{group}/v1"), "kind": "ClusterRoleBinding", "metadata": {"name": NAMESPACE},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "namespace": "picket", "name": "changer"}],
    });
    scene.apply(&widening).await;
    scene
        .expect_refusal("PATCH", &format!("{accounts}/observer"), &mark, NEVER)
        .await;
    scene
        .passes_the_table(|kind| !is_restorable(kind), NEVER)
        .await;
    for path in [paths_of(&widening).1, format!("{accounts}/actuator-fence")] {
        scene.fixture.request("DELETE", &path).await;
    }
    scene.fixture.clean_up().await;
}
