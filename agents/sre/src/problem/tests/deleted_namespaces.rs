//! A namespace that is deleted has no problems, in whichever order its objects go.

use super::cluster::*;
use super::relations::{Edit, shop};
use picket_inventory::{Kind, KindAccess};
use serde_json::json;

fn put_namespace(cluster: &mut TestCluster, deleted_s: Option<i64>) {
    let metadata = json!({"name": "shop", "deletionTimestamp": deleted_s.map(ago)});
    cluster.put(Kind::Namespace, &json!({ "metadata": metadata }));
}

fn remove_namespace(cluster: &mut TestCluster) {
    put_namespace(cluster, Some(30));
    let key = (String::new(), "shop".to_owned());
    cluster.0.remove(Kind::Namespace, &key);
}

/// Without the right to read Namespaces.
fn remove_marker(cluster: &mut TestCluster) {
    let history = &mut cluster.0.history;
    history.set_access(Kind::Namespace, None, &KindAccess::Refused);
    cluster.put(Kind::ServiceAccount, &object("default", json!({})));
    cluster.remove(Kind::ServiceAccount, "default");
}

#[test]
fn nothing_is_a_problem_until_the_namespace_is_back() {
    let faults: [Edit; 3] = [
        |c| c.remove(Kind::Service, "api"),
        |c| c.add_deployment("cart", &[crashing_pod_status("cart")]),
        |c| {
            c.add_deployment("cart", &[running_pod_status("cart")]);
            c.remove(Kind::Pod, "cart-5d4f8-0");
        },
    ];
    let states: [(Edit, bool); 6] = [
        (|c| put_namespace(c, None), false),
        (|c| put_namespace(c, Some(30)), true),
        (remove_namespace, true),
        (
            |c| {
                remove_namespace(c);
                put_namespace(c, None);
            },
            false,
        ),
        (remove_marker, true),
        (
            |c| {
                remove_marker(c);
                c.put(Kind::ServiceAccount, &object("default", json!({})));
            },
            false,
        ),
    ];
    for (index, (state, is_deleted)) in states.into_iter().enumerate() {
        for fault in faults {
            let mut cluster = shop(20);
            state(&mut cluster);
            fault(&mut cluster);
            assert_eq!(cluster.problems().is_empty(), is_deleted, "state {index}");
        }
    }
}

#[test]
fn a_deletion_that_hangs_is_only_a_risk_of_the_namespace() {
    let mut cluster = shop(3600);
    put_namespace(&mut cluster, Some(3600));
    cluster.add_deployment("cart", &[crashing_pod_status("cart")]);
    assert_eq!(cluster.headlines(), "shop StuckOnFinalizer AtRisk");
}

#[test]
fn a_route_of_another_namespace_is_down_without_its_backend() {
    let mut cluster = shop(3000);
    let backend = json!({"namespace": "shop", "name": "api", "port": 80});
    let mut route = object("portal", json!({"rules": [{"backendRefs": [backend]}]}));
    route["metadata"]["namespace"] = json!("front");
    cluster.put(Kind::HttpRoute, &route);
    cluster.0.history.set_time(NOW.plus_ms(-20_000));
    put_namespace(&mut cluster, Some(20));
    cluster.remove(Kind::Service, "api");
    assert_eq!(cluster.headlines(), "portal MissingBackend Down");
}
