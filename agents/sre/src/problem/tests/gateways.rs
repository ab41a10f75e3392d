//! Routes that a Gateway refuses, and Gateways that stop serving their routes.

use super::cluster::*;
use super::relations::{Edit, shop};
use picket_core::anomaly::Symptom;
use picket_core::change::WayBack;
use picket_core::ids::ServiceId;
use picket_inventory::suspects::{FailingWorkload, find_suspects};
use picket_inventory::{Kind, KindAccess};
use serde_json::{Value, json};

fn condition(name: &str, reason: Option<&str>) -> Value {
    let status = reason.map_or("True", |_| "False");
    json!({"type": name, "status": status, "reason": reason, "observedGeneration": 1, "lastTransitionTime": ONE_HOUR_AGO})
}

fn gateway() -> Value {
    let listener = |name, port, protocol| json!({"name": name, "port": port, "protocol": protocol, "allowedRoutes": {"namespaces": {"from": "All"}}});
    json!({"metadata": {"namespace": "edge", "name": "public", "generation": 1, "creationTimestamp": ONE_HOUR_AGO},
        "spec": {"listeners": [listener("http", 80, "HTTP"), listener("https", 443, "HTTPS")]},
        "status": {"conditions": [condition("Programmed", None)]}})
}

fn route(name: &str, refusal: Option<&str>) -> Value {
    let parent = json!({"namespace": "edge", "name": "public"});
    let rules = json!([{"backendRefs": [{"name": "api", "port": 80}]}]);
    let mut route = object(
        name,
        json!({"parentRefs": [parent], "hostnames": [format!("{name}.example.com")], "rules": rules}),
    );
    route["metadata"]["generation"] = json!(1);
    let conditions = [
        condition("Accepted", refusal),
        condition("ResolvedRefs", None),
    ];
    route["status"] = json!({"parents": [{"parentRef": parent, "conditions": conditions}]});
    route
}

/// Returns a Gateway with two working routes. The next changes are half a minute old.
fn served() -> TestCluster {
    let mut cluster = shop(3000);
    cluster.put(Kind::Gateway, &gateway());
    for name in ["cart", "search"] {
        cluster.put(Kind::HttpRoute, &route(name, None));
    }
    cluster.0.history.set_time(NOW.plus_ms(-30_000));
    cluster
}

fn refuse_route(cluster: &mut TestCluster, name: &str, reason: &str) {
    cluster.put(Kind::HttpRoute, &route(name, Some(reason)));
}

fn edit_route(cluster: &mut TestCluster, refusal: Option<&str>, pointer: &str, value: Value) {
    let mut cart = route("cart", refusal);
    *cart.pointer_mut(pointer).unwrap() = value;
    cluster.put(Kind::HttpRoute, &cart);
}

fn edit_gateway(cluster: &mut TestCluster, edit: fn(&mut Vec<Value>)) {
    let mut gateway = gateway();
    edit(gateway["spec"]["listeners"].as_array_mut().unwrap());
    cluster.put(Kind::Gateway, &gateway);
}

#[test]
fn a_broken_gateway_is_one_problem_and_the_suspect_of_its_victims() {
    let cases: [(Edit, &str); 5] = [
        (
            |c| {
                edit_gateway(c, |all| {
                    for listener in all {
                        listener["allowedRoutes"]["namespaces"]["from"] = json!("Same");
                    }
                });
                refuse_route(c, "cart", "NotAllowedByListeners");
            },
            "2 routes: the allowedRoutes of its listener http changed",
        ),
        (
            |c| edit_gateway(c, |all| all.truncate(1)),
            "2 routes: its listener https was removed",
        ),
        (
            |c| edit_gateway(c, |all| all[1]["hostname"] = json!("cart.example.com")),
            "1 route: the hostname of its listener https changed",
        ),
        (
            |c| c.0.remove(Kind::Gateway, &("edge".into(), "public".into())),
            "2 routes: it was deleted",
        ),
        (
            |c| {
                let mut closed = gateway();
                closed["spec"]["listeners"][1]["port"] = json!(444);
                closed["status"] = json!({"conditions": [condition("Accepted", Some("ListenersNotValid"))],
                    "listeners": [{"name": "https", "conditions": [condition("Accepted", Some("PortUnavailable"))]}]});
                c.put(Kind::Gateway, &closed);
            },
            "2 routes: its listener https does not work: PortUnavailable",
        ),
    ];
    for (edit, summary) in cases {
        let mut cluster = served();
        edit(&mut cluster);
        assert_eq!(
            cluster.headlines(),
            "public GatewayNotServing Down",
            "{summary}"
        );
        let problem = cluster.problems().remove(0);
        assert_eq!(
            problem.summary,
            format!("Gateway public does not serve {summary}")
        );
        assert_eq!(problem.since, NOW.plus_ms(-30_000));
        let is_condition = summary.contains("does not work");
        assert_eq!(problem.to_facts(&[]).is_gateway_condition, is_condition);
        assert_eq!(json!(problem.affected), json!(["shop/StatefulSet/server"]));
        let victim = FailingWorkload {
            workload: ServiceId::new("east", "shop", "StatefulSet/server"),
            since: problem.since,
            symptoms: vec![Symptom::TrafficLow],
            ..FailingWorkload::default()
        };
        let own = problem.suspects(&cluster.0, &"east".into());
        for best in [&own[0], &find_suspects(&cluster.0, &victim)[0]] {
            assert!(
                best.is_certain && best.change.object.kind == "Gateway",
                "{best:?}"
            );
            assert!(matches!(
                best.way_back,
                WayBack::Command(_) | WayBack::Manifest(_)
            ));
        }
        cluster.put(Kind::Gateway, &gateway());
        cluster.put(Kind::HttpRoute, &route("cart", None));
        assert_eq!(cluster.headlines(), "");
    }
}

fn unprogrammed(reason: &str) -> Value {
    let mut gateway = gateway();
    gateway["status"]["conditions"][0] = condition("Programmed", Some(reason));
    gateway
}

#[test]
fn only_what_has_worked_is_down() {
    const REFUSED: &str = "server RouteNotAccepted Down";
    let cases: [(Edit, &str); 10] = [
        (|c| edit_gateway(c, |all| drop(all.remove(0))), ""),
        (|c| edit_gateway(c, |all| all[1]["name"] = json!("tls")), ""),
        (|c| c.put(Kind::Gateway, &unprogrammed("Pending")), ""),
        (
            |c| c.put(Kind::Gateway, &unprogrammed("Invalid")),
            "public GatewayNotServing Down",
        ),
        (|c| refuse_route(c, "cart", "UnsupportedValue"), REFUSED),
        (
            |c| refuse_route(c, "new", "UnsupportedValue"),
            "new RouteNotAccepted AtRisk",
        ),
        (
            |c| edit_route(c, Some("Old"), "/metadata/generation", json!(2)),
            "",
        ),
        (
            |c| edit_route(c, None, "/spec/parentRefs/0/name", json!("pubilc")),
            REFUSED,
        ),
        (
            |c| {
                let denied = condition("ResolvedRefs", Some("RefNotPermitted"));
                edit_route(c, None, "/status/parents/0/conditions/1", denied);
            },
            "server MissingBackend Down",
        ),
        (
            |c| {
                c.0.history
                    .set_access(Kind::Gateway, None, &KindAccess::Refused);
                c.0.remove(Kind::Gateway, &("edge".into(), "public".into()));
                refuse_route(c, "cart", "NotAllowedByListeners");
            },
            REFUSED,
        ),
    ];
    for (index, (edit, headline)) in cases.into_iter().enumerate() {
        let mut cluster = served();
        edit(&mut cluster);
        assert_eq!(cluster.headlines(), headline, "case {index}");
    }
}

#[test]
fn the_edit_of_a_refused_route_is_its_suspect() {
    let mut cluster = served();
    let mut edited = route("cart", None);
    edited["spec"]["parentRefs"][0]["sectionName"] = json!("htps");
    cluster.put(Kind::HttpRoute, &edited);
    let suspects = cluster.problems()[0].suspects(&cluster.0, &"east".into());
    let WayBack::Command(command) = &suspects[0].way_back else {
        panic!("{suspects:?}")
    };
    assert!(suspects[0].is_certain && command.starts_with("kubectl -n shop patch httproute cart"));
}

#[test]
fn a_restart_remembers_that_a_route_has_worked() {
    let (mut cluster, mut saved) = (served(), Vec::new());
    cluster.0.history.save(&mut saved).unwrap();
    cluster.0.history = picket_inventory::History::restore(&saved[..], [].into()).unwrap();
    refuse_route(&mut cluster, "cart", "NotAllowedByListeners");
    assert_eq!(cluster.headlines(), "server RouteNotAccepted Down");
}

#[test]
fn reports_a_refused_route_at_first_sight_but_no_old_refusal() {
    let case = include_str!(
        "../../../../../tests/fixtures/cases/71-route-that-the-gateway-refuses/objects.yaml"
    );
    let objects: Vec<Value> =
        serde_saphyr::from_multiple(&case.replace("2026-12-01", "2026-01-05")).unwrap();
    // With one namespace, the Gateways are unknown.
    for namespace in [Some("web"), None] {
        let mut inventory = picket_inventory::Inventory::default();
        for kind in [Kind::Service, Kind::HttpRoute, Kind::Gateway] {
            let is_read = |object: &&Value| {
                object["kind"] == kind.as_str()
                    && namespace.is_none_or(|name| object["metadata"]["namespace"] == name)
            };
            let read = objects.iter().filter(is_read);
            read.clone().for_each(|object| inventory.put(kind, object));
            inventory.finish_list(
                kind,
                namespace,
                &read.filter_map(picket_inventory::key_of).collect(),
            );
        }
        let cluster = TestCluster(inventory);
        assert_eq!(
            cluster.headlines(),
            "portal RouteNotAccepted AtRisktypo MissingBackend AtRisk"
        );
        assert!(
            cluster.problems()[0]
                .summary
                .contains("edge/public: NotAllowedByListeners: No listener")
        );
    }
}
