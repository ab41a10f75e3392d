//! Broken relations between objects, and the ordinary setups that look like them.

use super::cluster::*;
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_inventory::{History, Kind, ProblemTracker};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub fn service(app: &str, target: Value) -> Value {
    object(
        "api",
        json!({"selector": {"app": app}, "ports": [{"name": "http", "port": 80, "targetPort": target}]}),
    )
}

pub fn ingress(backend: &str) -> Value {
    object(
        "web",
        json!({"rules": [{"http": {"paths": [{"backend": {"service": {"name": backend, "port": {"number": 80}}}}]}}]}),
    )
}

fn autoscaler(target: &str) -> Value {
    object(
        "auto",
        json!({"scaleTargetRef": {"kind": "StatefulSet", "name": target}}),
    )
}

impl TestCluster {
    /// Adds a workload with two ready pods.
    pub fn add_server(&mut self, name: &str, app: &str, image: &str, port: u32) {
        let spec = json!({"nodeName": "node-1", "containers": [{"name": "app", "image": image, "ports": [{"name": "web", "containerPort": port}]}]});
        let template = json!({"metadata": {"labels": {"app": app}}, "spec": spec});
        self.put(
            Kind::StatefulSet,
            &object(name, json!({"replicas": 2, "template": template})),
        );
        for index in 0..2 {
            let mut pod = object(&format!("{name}-{index}"), spec.clone());
            pod["metadata"]["ownerReferences"] =
                json!([{"kind": "StatefulSet", "name": name, "controller": true}]);
            pod["status"] = running_pod_status("app");
            self.put(Kind::Pod, &pod);
        }
    }

    fn set_endpoints(&mut self, workloads: &[&str]) {
        let endpoint = |name| json!({"targetRef": {"kind": "Pod", "name": format!("{name}-0")}});
        let endpoints: Vec<_> = workloads.iter().map(endpoint).collect();
        let metadata = json!({"namespace": "shop", "name": "slice", "labels": {"kubernetes.io/service-name": "api"}});
        self.put(
            Kind::EndpointSlice,
            &json!({"metadata": metadata, "endpoints": endpoints}),
        );
    }

    pub fn headlines(&self) -> String {
        let problems = self.problems().into_iter();
        problems
            .map(|one| format!("{} {} {:?}", one.workload.name, one.reason, one.impact))
            .collect()
    }
}

/// Returns a working application. Its next changes are `seconds` old.
pub fn shop(seconds: i64) -> TestCluster {
    let mut cluster = TestCluster::new();
    for kind in History::KINDS {
        cluster.0.finish_list(kind, None, &BTreeSet::new());
    }
    cluster.add_server("server", "api", "api:1", 8080);
    cluster.put(Kind::Service, &service("api", json!(8080)));
    cluster.put(Kind::Ingress, &ingress("api"));
    cluster.put(Kind::HorizontalPodAutoscaler, &autoscaler("server"));
    cluster.set_endpoints(&["server"]);
    cluster.0.history.set_time(NOW.plus_ms(-seconds * 1000));
    cluster
}

#[test]
fn deleting_a_service_that_was_just_added_is_no_problem() {
    let mut cluster = shop(20);
    cluster.add_server("worker", "worker", "worker:1", 8080);
    let mut trial = object("trial", json!({"selector": {"app": "worker"}}));
    trial["metadata"]["creationTimestamp"] = json!(NOW.plus_ms(-21_000).to_rfc3339());
    cluster.put(Kind::Service, &trial);
    cluster.remove(Kind::Service, "trial");
    assert!(!cluster.headlines().contains("ServiceDeleted"));
}

pub type Edit = fn(&mut TestCluster);

#[test]
fn a_change_that_cuts_a_workload_off_is_its_problem() {
    let cases: [(Edit, &str, &str); 6] = [
        (
            |c| c.put(Kind::Service, &service("api", json!(8081))),
            "server PortMismatch Down",
            "Suspected: Service api sends requests to TCP port 8081 (spec.ports[name=http].targetPort)",
        ),
        (
            |c| c.put(Kind::Service, &service("api", json!("www"))),
            "server PortMismatch Down",
            "Service api sends",
        ),
        (
            |c| {
                c.put(Kind::Service, &service("apii", json!(8080)));
                c.set_endpoints(&[]);
            },
            "server NoEndpoints Down",
            "Service api no longer selects",
        ),
        (
            |c| c.remove(Kind::Service, "api"),
            "server ServiceDeleted Down",
            "Service api was deleted",
        ),
        (
            |c| c.put(Kind::Ingress, &ingress("apii")),
            "server MissingBackend Down",
            "Ingress web sends requests to Service apii",
        ),
        (
            |c| c.put(Kind::HorizontalPodAutoscaler, &autoscaler("old")),
            "server AutoscalerCannotScale AtRisk",
            "HorizontalPodAutoscaler auto cannot",
        ),
    ];
    for (edit, headline, summary) in cases {
        let (mut settled, mut in_release) = (shop(20), shop(2));
        edit(&mut settled);
        edit(&mut in_release);
        assert_eq!(settled.headlines(), headline);
        assert_eq!(in_release.headlines(), "", "{summary}");
        let problem = settled.problems().remove(0);
        assert!(problem.summary.starts_with(summary), "{problem:?}");
    }
}

#[test]
fn the_suspect_is_evidence() {
    let mut cluster = shop(20);
    cluster.put(Kind::Service, &service("api", json!(8081)));
    assert_eq!(
        cluster.problems()[0].evidence,
        ["Just before, someone changed Service api: targetPort 8080 → 8081"]
    );
}

fn budget(cluster: &mut TestCluster, min: u32) {
    let spec = json!({"minAvailable": min, "selector": {"matchLabels": {"app": "api"}}});
    cluster.put(Kind::PodDisruptionBudget, &object("keep", spec));
}

fn webhook(cluster: &mut TestCluster, policy: &str, service: &str) {
    let webhook = json!({"name": "check.example.com", "failurePolicy": policy, "rules": [{}], "clientConfig": {"service": {"namespace": "shop", "name": service}}});
    cluster.put(
        Kind::ValidatingWebhookConfiguration,
        &json!({"metadata": {"name": "gate"}, "webhooks": [webhook]}),
    );
}

fn delete_with_finalizer(cluster: &mut TestCluster, finalizer: &str) {
    let metadata = json!({"namespace": "shop", "name": "old", "deletionTimestamp": ago(200), "finalizers": [finalizer]});
    cluster.put(Kind::ConfigMap, &json!({"metadata": metadata}));
}

#[test]
fn standing_faults_are_risks_and_ordinary_setups_are_not() {
    let cases: [(Edit, &str); 14] = [
        (|_| {}, ""),
        (|c| c.put(Kind::Service, &service("api", json!("web"))), ""),
        (
            |c| {
                let mut wider = service("api", json!(8080));
                wider["spec"]["ports"]
                    .as_array_mut()
                    .unwrap()
                    .push(json!({"name": "metrics", "port": 9090}));
                c.put(Kind::Service, &wider);
            },
            "",
        ),
        (
            |c| {
                c.add_server("canary", "api", "mirror/api:2", 8080);
                c.set_endpoints(&["server", "canary"]);
            },
            "",
        ),
        (
            |c| {
                c.add_server("green", "green", "api:2", 8080);
                c.put(Kind::Service, &service("green", json!(8080)));
                c.set_endpoints(&["green"]);
            },
            "",
        ),
        (
            |c| {
                c.add_server("cache", "api", "redis:7", 6379);
                c.set_endpoints(&["server", "cache"]);
            },
            "api ForeignEndpoints AtRisk",
        ),
        (
            |c| {
                let spec = json!({"rules": [{"backendRefs": [{"name": "api", "port": 81}]}]});
                c.put(Kind::HttpRoute, &object("new", spec));
            },
            "new MissingBackend AtRisk",
        ),
        (|c| budget(c, 1), ""),
        (|c| budget(c, 2), ""),
        (
            |c| {
                c.remove(Kind::HorizontalPodAutoscaler, "auto");
                budget(c, 2);
            },
            "keep EvictionBlocked AtRisk",
        ),
        (
            |c| {
                webhook(c, "Fail", "api");
                delete_with_finalizer(c, "foregroundDeletion");
            },
            "",
        ),
        (|c| webhook(c, "Ignore", "gone"), ""),
        (
            |c| webhook(c, "Fail", "gone"),
            "gate WebhookUnavailable AtRisk",
        ),
        (
            |c| delete_with_finalizer(c, "example.com/hold"),
            "old StuckOnFinalizer AtRisk",
        ),
    ];
    for (index, (edit, headline)) in cases.into_iter().enumerate() {
        let mut cluster = shop(200);
        edit(&mut cluster);
        assert_eq!(cluster.headlines(), headline, "case {index}");
    }
}

#[test]
fn a_wrong_port_is_suspected_without_history() {
    let mut cluster = TestCluster::new();
    cluster.add_server("server", "api", "api:1", 8080);
    cluster.put(Kind::Service, &service("api", json!(8081)));
    cluster.set_endpoints(&["server"]);
    assert_eq!(cluster.headlines(), "api PortMismatch AtRisk");
}

#[test]
fn a_broken_route_stays_down_and_a_moved_one_is_well() {
    let mut cluster = shop(5 * 3600);
    cluster.put(Kind::Ingress, &ingress("apii"));
    assert_eq!(cluster.headlines(), "server MissingBackend Down");

    cluster.add_server("green", "green", "api:2", 8080);
    let mut green = service("green", json!(8080));
    green["metadata"]["name"] = json!("green");
    green["metadata"]["creationTimestamp"] = json!(ago(60));
    cluster.put(Kind::Service, &green);
    cluster.put(Kind::Ingress, &ingress("green"));
    assert_eq!(cluster.headlines(), "");
}

#[test]
fn a_route_may_move_only_to_ready_pods() {
    fn delete_old(cluster: &mut TestCluster) {
        cluster.remove(Kind::Service, "api");
    }
    let cases: [(bool, Edit, &str); 4] = [
        (true, |_| {}, ""),
        (true, delete_old, ""),
        (
            true,
            |c| {
                delete_old(c);
                let env = json!([{"name": "API_URL", "value": "http://api"}]);
                let template = json!({"spec": {"containers": [{"name": "app", "env": env}]}});
                let spec = json!({"replicas": 1, "template": template});
                c.put(Kind::Deployment, &object("caller", spec));
            },
            "server ServiceDeleted Down",
        ),
        (false, |_| {}, "server MissingBackend Down"),
    ];
    for (index, (is_ready, edit, headline)) in cases.into_iter().enumerate() {
        let mut cluster = shop(20);
        cluster.add_server("green", "green", "api:2", 8080);
        let mut green = service("green", json!(8080));
        green["metadata"]["name"] = json!("green");
        cluster.put(Kind::Service, &green);
        let metadata = json!({"namespace": "shop", "name": "green", "labels": {"kubernetes.io/service-name": "green"}});
        let endpoints =
            vec![json!({"targetRef": {"kind": "Pod", "name": "green-0"}}); usize::from(is_ready)];
        cluster.put(
            Kind::EndpointSlice,
            &json!({"metadata": metadata, "endpoints": endpoints}),
        );
        cluster.put(Kind::Ingress, &ingress("green"));
        edit(&mut cluster);
        assert_eq!(cluster.headlines(), headline, "case {index}");

        let (id, mut readings) = (
            ServiceId::new("east", "shop", "StatefulSet/server"),
            Readings::default(),
        );
        cluster.0.add_wiring([(&id, &mut readings)].into_iter());
        let moved_at = readings.wiring.unwrap().route_moved_at;
        assert_eq!(
            moved_at,
            is_ready.then_some(NOW.plus_ms(-20_000)),
            "case {index}"
        );
    }
}

#[test]
fn a_route_whose_requests_fall_to_a_catch_all_has_not_moved() {
    let mut cluster = shop(600);
    let paths = json!([{"path": "/orders", "backend": {"service": {"name": "orders", "port": {"number": 80}}}}]);
    let route = object("orders", json!({"rules": [{"http": {"paths": paths}}]}));
    cluster.put(Kind::Ingress, &route);
    cluster.0.history.set_time(NOW.plus_ms(-20_000));
    cluster.remove(Kind::Ingress, "orders");
    assert_eq!(cluster.0.route_moves(NOW.plus_ms(-60_000)), []);
}

#[test]
fn a_route_that_came_after_the_deletion_has_never_worked() {
    let mut cluster = shop(5 * 3600);
    cluster.remove(Kind::Ingress, "web");
    cluster.remove(Kind::Service, "api");
    let mut late = ingress("api");
    late["metadata"]["creationTimestamp"] = json!(ago(300));
    cluster.0.history.set_time(NOW);
    cluster.put(Kind::Ingress, &late);
    assert_eq!(cluster.headlines(), "web MissingBackend AtRisk");
}

#[test]
fn a_broken_route_is_new_beside_an_old_problem_of_the_pods() {
    let mut cluster = shop(20);
    for index in 0..2 {
        let mut pod = object(&format!("server-{index}"), json!({"nodeName": "node-1"}));
        pod["metadata"]["ownerReferences"] =
            json!([{"kind": "StatefulSet", "name": "server", "controller": true}]);
        pod["status"] = crashing_pod_status("app");
        cluster.put(Kind::Pod, &pod);
    }
    assert_eq!(cluster.headlines(), "server CrashLoopBackOff Down");
    let mut tracker = ProblemTracker::default();
    tracker.update(cluster.problems(), NOW.plus_ms(-30_000));
    cluster.put(Kind::Ingress, &ingress("apii"));
    tracker.update(cluster.problems(), NOW);
    assert_eq!(cluster.headlines(), "server MissingBackend Down");
    let listed = tracker.current_problems()[0];
    assert!(!listed.was_there_before);
    assert!(listed.problem.evidence.concat().contains("exit code 1"));
}

#[test]
fn an_ingress_that_loses_its_class_is_down() {
    fn of_class(class: &str) -> Value {
        let mut ingress = ingress("api");
        ingress["spec"]["ingressClassName"] = json!(class);
        ingress
    }
    let cases: [(Edit, Option<&str>); 3] = [
        (|c| c.put(Kind::Ingress, &of_class("traefik")), None),
        (
            |c| c.put(Kind::Ingress, &of_class("ngnix")),
            Some("Ingress"),
        ),
        (
            |c| {
                c.0.remove(Kind::IngressClass, &(String::new(), "nginx".into()))
            },
            Some("IngressClass"),
        ),
    ];
    for (edit, blamed) in cases {
        let mut cluster = shop(3000);
        for name in ["nginx", "traefik"] {
            cluster.put(
                Kind::IngressClass,
                &json!({"metadata": {"name": name}, "spec": {}}),
            );
        }
        cluster.put(Kind::Ingress, &of_class("nginx"));
        cluster.0.history.set_time(NOW.plus_ms(-20_000));
        edit(&mut cluster);
        let headline = blamed.map_or("", |_| "server RouteNotAccepted Down");
        assert_eq!(cluster.headlines(), headline);
        let first = cluster
            .problems()
            .pop()
            .map(|it| it.suspects(&cluster.0, &"east".into()));
        assert_eq!(
            first.as_ref().map(|all| all[0].change.object.kind.as_str()),
            blamed
        );
    }
}
