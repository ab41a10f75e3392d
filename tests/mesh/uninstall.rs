//! Tests `picket uninstall` on a simulated cluster.

use crate::json::{items, text};
use crate::up_run::{Workstation, api_server, simulated_cluster};
use picket_core::quarantine::{LABEL, REMOVED_LABELS_ANNOTATION, lifted_policy_spec};
use picket_kubernetes::{ACTION_ID, FENCING_TOKEN, REPLICAS_BEFORE_ZERO};
use picket_loadtest::store::ObjectKey;
use picket_test_kit::Run as _;
use serde_json::{Value, json};

const NETWORKING: &str = "networking.k8s.io/v1";

fn policy(name: &str, annotations: Value, spec: Value) -> Value {
    json!({"apiVersion": NETWORKING, "kind": "NetworkPolicy", "spec": spec,
        "metadata": {"namespace": "lab", "name": name, "annotations": annotations}})
}

fn objects() -> Vec<Value> {
    let labels = json!({"app": "cart"});
    let containers = json!([{"name": "app", "image": "app:2"}]);
    let isolating = json!({"podSelector": {"matchLabels": labels}, "policyTypes": ["Ingress"]});
    let actuator =
        json!({"app.kubernetes.io/part-of": "picket", "app.kubernetes.io/component": "actuator"});
    vec![
        json!({"apiVersion": "v1", "kind": "Namespace",
            "metadata": {"name": "lab", "annotations": { FENCING_TOKEN: "9" }}}),
        json!({"apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": {"namespace": "lab", "name": "cart",
                "annotations": { ACTION_ID: "act-1", REPLICAS_BEFORE_ZERO: "3", "team": "shop" }},
            "spec": {"replicas": 0, "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": {"containers": containers}}}}),
        policy(
            "picket-quarantine-cart",
            json!({ ACTION_ID: "act-2" }),
            isolating.clone(),
        ),
        policy(
            "picket-quarantine-db",
            json!({ FENCING_TOKEN: "9" }),
            lifted_policy_spec(),
        ),
        policy("picket-quarantine-of-the-team", json!({}), isolating),
        json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": containers},
            "metadata": {"namespace": "lab", "name": "actuator-0", "labels": actuator}}),
        json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": containers},
            "metadata": {"namespace": "lab", "name": "web-1", "labels": { LABEL: "web" },
                "annotations": { REMOVED_LABELS_ANNOTATION: r#"{"app":"web"}"# }}}),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn uninstall_lists_and_reverts_only_on_request() {
    let cluster = simulated_cluster(objects());
    let machine = Workstation::with_api_server(api_server(&cluster)).await;
    let uninstall = |options: &str| machine.on_cluster(&format!("uninstall {options}"));
    let list = || -> Vec<String> {
        let report = uninstall("--json").json();
        let describe = |row: &Value| format!("{} {}", text(&row["name"]), text(&row["left"]));
        items(&report["leftovers"]).iter().map(describe).collect()
    };
    let read = |version: &str, kind: &str, name: &str| {
        let key = ObjectKey::new(version, kind, "lab", name);
        let store = &cluster.lock().unwrap().store;
        store.get(&key).map(|object| (**object).clone())
    };

    uninstall("").prints("scale to 3");
    uninstall("--revert").fails("lab/actuator-0 still runs");
    assert_eq!(
        list(),
        [
            "web-1 quarantined_pod",
            "picket-quarantine-cart quarantine",
            "picket-quarantine-db lifted_quarantine",
            "cart scaled_to_zero",
            "lab annotations",
        ]
    );

    let actuator = ObjectKey::new("v1", "Pod", "lab", "actuator-0");
    let deleted = cluster.lock().unwrap().store.delete(&actuator, None);
    deleted.unwrap();
    uninstall("--revert --namespace lab").succeeds();
    assert_eq!(list(), [""; 0]);
    let cart = read("apps/v1", "Deployment", "cart").unwrap();
    assert_eq!(cart["spec"]["replicas"], 3);
    assert_eq!(cart["metadata"]["annotations"], json!({"team": "shop"}));
    let pod = read("v1", "Pod", "web-1").unwrap();
    assert_eq!(pod["metadata"]["labels"], json!({"app": "web"}));
    assert!(read(NETWORKING, "NetworkPolicy", "picket-quarantine-cart").is_none());
    assert!(read(NETWORKING, "NetworkPolicy", "picket-quarantine-of-the-team").is_some());
}
