mod operators;
mod releases;
mod restores;
mod shared;

use super::*;
use crate::History;
use serde_json::json;
use std::collections::BTreeSet;

const START: Timestamp = Timestamp(1_800_000_000_000);
const MINUTE: i64 = 60_000;

/// The namespace `shop`, in which `front` calls `api` through a Service.
struct Shop {
    inventory: Inventory,
    now: Timestamp,
}

fn id(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

fn deployment(name: &str) -> Value {
    let level = json!({"configMapKeyRef": {"name": "settings", "key": "level"}});
    let container = json!({"name": "app", "image": "app:1",
        "env": [{"name": "LEVEL", "valueFrom": level}],
        "ports": [{"name": "http", "containerPort": 8080}]});
    json!({"spec": {"replicas": 1, "template": {"metadata": {"labels": {"app": name}},
        "spec": {"serviceAccountName": name, "containers": [container]}}}})
}

fn service(target_port: Value) -> Value {
    json!({"spec": {"selector": {"app": "api"}, "clusterIP": "10.0.0.9",
        "ports": [{"name": "http", "port": 80, "targetPort": target_port}]}})
}

fn policy(caller: &str) -> Value {
    let from = json!([{"podSelector": {"matchLabels": {"app": caller}}}]);
    json!({"spec": {"podSelector": {"matchLabels": {"app": "api"}}, "ingress": [{"from": from}]}})
}

/// The status of a pod.
fn ready() -> Value {
    json!({"conditions": [{"type": "Ready", "status": "True"}]})
}

/// The status of a pod.
fn unschedulable(message: &str) -> Value {
    json!({"conditions": [{"type": "PodScheduled", "status": "False", "message": message}]})
}

impl Shop {
    fn new() -> Self {
        let mut shop = Self {
            inventory: Inventory::default(),
            now: START,
        };
        (shop.inventory.history.config_map_namespaces).insert("shop".to_owned());
        for kind in History::KINDS {
            shop.inventory.finish_list(kind, None, &BTreeSet::new());
        }
        shop.put(Kind::Namespace, "shop", json!({}));
        shop.put(Kind::Node, "one", json!({"spec": {}}));
        shop.put(Kind::Service, "api", service(json!(8080)));
        shop.settings("low", "a");
        for name in ["front", "api"] {
            shop.put(Kind::Deployment, name, deployment(name));
            shop.start_pod(name, ready());
        }
        shop.wait(48 * 60);
        shop
    }

    fn wait(&mut self, minutes: i64) {
        self.now = self.now.plus_ms(minutes * MINUTE);
    }

    fn put_as(&mut self, manager: &str, kind: Kind, name: &str, mut object: Value) {
        self.now = self.now.plus_ms(1000);
        let (metadata, time) = (&mut object["metadata"], self.now.to_rfc3339());
        (metadata["name"], metadata["uid"]) = (name.into(), name.into());
        metadata["managedFields"] = json!([{"manager": manager, "time": time}]);
        if kind.is_namespaced() {
            metadata["namespace"] = "shop".into();
        }
        if matches!(kind, Kind::Pod | Kind::Job) {
            metadata["creationTimestamp"] = time.into();
        }
        self.inventory.history.set_time(self.now);
        self.inventory.put(kind, &object);
    }

    fn put(&mut self, kind: Kind, name: &str, object: Value) {
        self.put_as("kubectl-edit", kind, name, object);
    }

    fn delete(&mut self, kind: Kind, name: &str) {
        self.inventory.history.set_time(self.now);
        self.inventory.remove(kind, &("shop".into(), name.into()));
    }

    fn settings(&mut self, level: &str, unread: &str) {
        let data = json!({"data": {"level": level, "unread": unread}});
        self.put(Kind::ConfigMap, "settings", data);
    }

    fn start_pod(&mut self, workload: &str, status: Value) {
        let owner =
            json!({"kind": "ReplicaSet", "name": format!("{workload}-1"), "controller": true});
        let pod = json!({"metadata": {"ownerReferences": [owner]}, "status": status});
        self.put(Kind::Pod, workload, pod);
    }

    fn roll_out(&mut self, pointer: &str, value: Value, status: Value) {
        let mut api = deployment("api");
        *api["spec"]["template"].pointer_mut(pointer).unwrap() = value;
        self.put(Kind::Deployment, "api", api);
        self.start_pod("api", status);
    }

    /// Gives the service account `api` a role that may list pods, and then takes that right away.
    fn narrow_role(&mut self, name: &str) {
        let role = |verb: &str| json!({"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": [verb]}]});
        let binding = json!({"roleRef": {"kind": "Role", "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": "api"}]});
        self.put(Kind::Role, name, role("list"));
        self.put(Kind::RoleBinding, "reader", binding);
        self.put(Kind::Role, name, role("get"));
    }

    fn refuse_pods(&mut self, message: &str) {
        let mut api = deployment("api");
        api["status"] = json!({"conditions": [{"type": "ReplicaFailure", "status": "True", "message": message}]});
        self.put(Kind::Deployment, "api", api);
    }

    fn of_failing_calls(&self) -> Vec<Suspect> {
        let failing = FailingWorkload {
            workload: id("front"),
            since: self.now,
            symptoms: vec![Symptom::DependencyErrorsHigh],
            hosts: vec!["api.shop.svc:80".to_owned()],
            ..FailingWorkload::default()
        };
        find_suspects(&self.inventory, &failing)
    }

    fn of_problem(&self, reason: ProblemReason) -> Vec<Suspect> {
        let failing = FailingWorkload {
            workload: id("api"),
            since: self.now,
            reason: Some(reason),
            ..FailingWorkload::default()
        };
        find_suspects(&self.inventory, &failing)
    }
}

#[track_caller]
fn only(mut suspects: Vec<Suspect>, kind: Kind) -> Suspect {
    assert_eq!(suspects.len(), 1, "{suspects:#?}");
    assert_eq!(suspects[0].change.object.kind, kind.as_str());
    suspects.remove(0)
}

fn command(text: &str) -> WayBack {
    WayBack::Command(text.to_owned())
}

#[test]
fn wrong_port_is_the_only_suspect_until_it_is_taken_back() {
    let mut shop = Shop::new();
    shop.put(Kind::Service, "api", service(json!(8081)));
    shop.roll_out("/spec/containers/0/image", json!("app:2"), ready());
    let suspect = only(shop.of_failing_calls(), Kind::Service);
    assert!(suspect.is_certain && suspect.workload == id("api"));
    let WayBack::Revert(revert) = suspect.way_back else {
        panic!("{suspect:?}");
    };
    let paths = Vec::from_iter(revert.fields.iter().map(|field| field.path.to_string()));
    assert_eq!(paths, ["spec.ports[name=http].targetPort"]);

    shop.put(Kind::Service, "api", service(json!(8080)));
    assert_eq!(shop.of_failing_calls(), []);
    // It does not explain a failure that starts later.
    shop.wait(1);
    let rollout = only(shop.of_failing_calls(), Kind::Deployment);
    assert_eq!(
        (rollout.is_certain, rollout.way_back),
        (false, WayBack::OwnRemedy)
    );
}

#[test]
fn harmless_changes_on_the_path_are_no_suspects() {
    let mut shop = Shop::new();
    let mut named = service(json!("http"));
    named["metadata"] = json!({"labels": {"team": "a"}});
    shop.put(Kind::Service, "api", named);
    shop.put(Kind::Service, "api-old", service(json!(8080)));
    shop.delete(Kind::Service, "api-old");
    shop.put(Kind::NetworkPolicy, "api", policy("front"));
    shop.put(
        Kind::ResourceQuota,
        "pods",
        json!({"spec": {"hard": {"pods": "1"}}}),
    );
    shop.settings("low", "b");
    let metadata = json!({"labels": {"app": "api", "team": "a"}, "annotations": {"note": "x"}});
    shop.roll_out("/metadata", metadata, ready());
    assert_eq!(shop.of_failing_calls(), []);
}

#[test]
fn object_that_changed_again_gets_a_command_instead_of_a_revert() {
    let mut shop = Shop::new();
    let mut broken = service(json!(8081));
    shop.put(Kind::Service, "api", broken.clone());
    let ports = broken["spec"]["ports"].as_array_mut().unwrap();
    ports.insert(0, json!({"name": "metrics", "port": 9090}));
    shop.put(Kind::Service, "api", broken);
    let patch = r#"[{"op":"test","path":"/spec/ports/1/name","value":"http"},{"op":"replace","path":"/spec/ports/1/targetPort","value":8080}]"#;
    assert_eq!(
        only(shop.of_failing_calls(), Kind::Service).way_back,
        command(&format!(
            "kubectl -n shop patch service api --type=json -p '{patch}'"
        ))
    );
}

#[test]
fn deleted_service_gets_a_manifest_without_its_address() {
    let mut shop = Shop::new();
    shop.delete(Kind::Service, "api");
    let WayBack::Manifest(text) = only(shop.of_failing_calls(), Kind::Service).way_back else {
        panic!("no manifest");
    };
    let manifest: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(
        manifest["metadata"],
        json!({"name": "api", "namespace": "shop"})
    );
    assert_eq!(
        manifest["spec"]["ports"],
        service(json!(8080))["spec"]["ports"]
    );
    assert!(manifest["spec"]["clusterIP"].is_null());
    shop.put(Kind::Service, "api", manifest);
    assert_eq!(shop.of_failing_calls(), []);
}

#[test]
fn policy_and_role_that_take_something_away_are_suspects() {
    let mut shop = Shop::new();
    shop.narrow_role("reader");
    let why = only(shop.of_failing_calls(), Kind::Role).why;
    assert!(why.ends_with("may no longer list pods"), "{why}");
    shop.put(Kind::NetworkPolicy, "closed", policy("other"));
    assert_eq!(
        only(shop.of_failing_calls(), Kind::NetworkPolicy).way_back,
        command("kubectl -n shop delete networkpolicy closed")
    );
    shop.delete(Kind::NetworkPolicy, "closed");
    shop.put_as("operator", Kind::NetworkPolicy, "closed", policy("other"));
    let again = only(shop.of_failing_calls(), Kind::NetworkPolicy);
    assert_eq!(again.repeated_by.as_deref(), Some("operator"));
}

#[test]
fn route_to_a_missing_backend_is_certain() {
    let mut shop = Shop::new();
    let ingress = |port: Value| json!({"spec": {"defaultBackend": {"service": {"name": "api", "port": port}}}});
    shop.put(Kind::Ingress, "shop", ingress(json!({"name": "http"})));
    shop.put(Kind::Ingress, "shop", ingress(json!({"number": 80})));
    assert_eq!(shop.of_problem(ProblemReason::MissingBackend), []);
    shop.put(Kind::Ingress, "shop", ingress(json!({"number": 81})));
    let suspects = shop.of_problem(ProblemReason::MissingBackend);
    assert!(only(suspects, Kind::Ingress).is_certain);
}

#[test]
fn old_edit_of_a_config_map_counts_once_a_pod_reads_it() {
    let mut shop = Shop::new();
    shop.settings("wrong", "b");
    assert_eq!(shop.of_failing_calls(), []);
    shop.wait(24 * 60);
    shop.start_pod("api", json!({}));
    let suspect = only(shop.of_problem(ProblemReason::CrashLoop), Kind::ConfigMap);
    let WayBack::Revert(revert) = suspect.way_back else {
        panic!("{suspect:?}");
    };
    let paths = Vec::from_iter(revert.fields.iter().map(|field| field.path.to_string()));
    assert_eq!(
        (paths, revert.needs_restart),
        (vec!["data.level".to_owned()], true)
    );
}

#[test]
fn refusal_points_to_the_guard_that_it_names_however_old() {
    let mut shop = Shop::new();
    let quota = json!({"spec": {"hard": {"pods": "1"}}});
    shop.put(Kind::ResourceQuota, "few", quota);
    let labels =
        json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    shop.put(Kind::Namespace, "shop", labels);
    let limits = json!({"spec": {"limits": [{"type": "Container", "max": {"memory": "1Mi"}}]}});
    shop.put(Kind::LimitRange, "small", limits);
    let webhooks = json!({"webhooks": [{"name": "a.example.com"}]});
    shop.put(Kind::ValidatingWebhookConfiguration, "guard", webhooks);
    shop.wait(24 * 60);
    let of_quota = "exceeded quota: few, requested: pods=1, used: pods=2";
    let of_labels = "violates PodSecurity \"restricted:latest\"";
    let of_limits = "maximum memory usage per Container is 1Mi";
    let of_webhook = "failed calling webhook \"a.example.com\": refused";
    for (message, kind) in [
        (of_quota, Kind::ResourceQuota),
        (of_labels, Kind::Namespace),
        (of_limits, Kind::LimitRange),
        (of_webhook, Kind::ValidatingWebhookConfiguration),
    ] {
        shop.refuse_pods(message);
        assert!(only(shop.of_problem(ProblemReason::FailedCreate), kind).is_certain);
    }
}

#[test]
fn taint_is_blamed_instead_of_the_rollout_that_meets_it() {
    let mut shop = Shop::new();
    let taints = json!([{"key": "gpu", "effect": "NoSchedule"}]);
    shop.put(Kind::Node, "one", json!({"spec": {"taints": taints}}));
    let waiting = unschedulable("untolerated taint");
    shop.roll_out("/spec/containers/0/image", json!("app:2"), waiting);
    assert_eq!(
        only(shop.of_problem(ProblemReason::FailedScheduling), Kind::Node).way_back,
        command("kubectl taint node one gpu:NoSchedule-")
    );
}

#[test]
fn new_volume_is_blamed_only_if_the_scheduler_names_storage() {
    for (message, count) in [
        ("1 node(s) did not have enough free storage.", 1),
        ("1 Insufficient cpu. no new claims to deallocate", 0),
    ] {
        let mut shop = Shop::new();
        let mut spec = deployment("api")["spec"]["template"]["spec"].clone();
        spec["volumes"] = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
        shop.roll_out("/spec", spec, unschedulable(message));
        let suspects = shop.of_problem(ProblemReason::FailedScheduling);
        assert_eq!(suspects.len(), count, "{message}");
    }
}

#[test]
fn change_after_the_symptom_is_no_suspect() {
    let mut shop = Shop::new();
    shop.wait(5);
    shop.put(Kind::Service, "api", service(json!(8081)));
    shop.wait(-5);
    assert_eq!(shop.of_failing_calls(), []);
}

#[test]
fn repeated_change_names_the_cron_job_that_may_write_the_object() {
    let mut shop = Shop::new();
    let rules = json!([{"apiGroups": [""], "resources": ["services"], "verbs": ["patch"]}]);
    shop.put(Kind::Role, "sync", json!({"rules": rules}));
    let binding = json!({"roleRef": {"kind": "Role", "name": "sync"},
        "subjects": [{"kind": "ServiceAccount", "name": "sync"}]});
    shop.put(Kind::RoleBinding, "sync", binding);
    shop.put(Kind::Service, "api", service(json!(8081)));
    assert_eq!(
        only(shop.of_failing_calls(), Kind::Service).repeated_by,
        None
    );
    shop.put_as("picket", Kind::Service, "api", service(json!(8080)));
    for name in ["sync", "backup"] {
        shop.put(
            Kind::CronJob,
            name,
            json!({"spec": {"jobTemplate": deployment(name)}}),
        );
        let owner = json!({"kind": "CronJob", "name": name, "controller": true});
        shop.put(
            Kind::Job,
            name,
            json!({"metadata": {"ownerReferences": [owner]}}),
        );
    }
    shop.put(Kind::Service, "api", service(json!(8081)));
    let suspect = only(shop.of_failing_calls(), Kind::Service);
    assert_eq!(suspect.repeated_by.as_deref(), Some("CronJob shop/sync"));
}

/// Returns the suspects after each manager has rolled out its image.
fn after_releases(releases: &[(&str, &str)]) -> Vec<Suspect> {
    let mut shop = Shop::new();
    for (manager, image) in releases {
        let mut api = deployment("api");
        api["spec"]["template"]["spec"]["containers"][0]["image"] = (*image).into();
        shop.put_as(manager, Kind::Deployment, "api", api);
        shop.start_pod("api", ready());
        shop.wait(1);
    }
    shop.of_failing_calls()
}

#[test]
fn rollback_by_picket_clears_itself_and_the_releases_before_it() {
    let releases = [
        ("kubectl", "app:2"),
        ("kubectl", "app:3"),
        ("picket", "app:1"),
    ];
    assert_ne!(after_releases(&releases[..2]), []);
    assert_eq!(after_releases(&releases), []);
}

#[test]
fn delivery_controller_repeats_a_change_only_against_a_direct_write() {
    const ARGO: &str = "argocd-controller";
    let repeated = |repairer| {
        let suspects = after_releases(&[(ARGO, "app:2"), (repairer, "app:1"), (ARGO, "app:2")]);
        suspects[0].repeated_by.clone()
    };
    assert_eq!(
        (repeated(ARGO), repeated("picket")),
        (None, Some(ARGO.to_owned()))
    );
}

#[test]
fn repair_of_a_port_is_no_suspect_while_the_symptom_lingers() {
    let mut shop = Shop::new();
    let mut moved = service(json!(8080));
    moved["spec"]["ports"][0]["protocol"] = "UDP".into();
    shop.put(Kind::Service, "api", moved);
    let since = shop.now;
    only(shop.of_failing_calls(), Kind::Service);
    shop.put(Kind::Service, "api", service(json!(8080)));
    shop.now = since;
    assert_eq!(shop.of_failing_calls(), []);
}

#[test]
fn object_with_a_redacted_annotation_gets_no_manifest() {
    for replacement in [None, Some(service(json!(8081)))] {
        let (mut shop, mut guarded) = (Shop::new(), service(json!(8080)));
        guarded["metadata"] = json!({"annotations": {"example.com/password": "hunter2"}});
        shop.put(Kind::Service, "api", guarded);
        shop.delete(Kind::Service, "api");
        if let Some(replacement) = replacement {
            shop.put(Kind::Service, "api", replacement);
        }
        let way_back = only(shop.of_failing_calls(), Kind::Service).way_back;
        assert!(matches!(way_back, WayBack::Unknown(_)), "{way_back:?}");
    }
}

#[test]
fn name_of_a_role_never_becomes_a_flag() {
    let mut shop = Shop::new();
    shop.narrow_role("--server=x");
    let way_back = only(shop.of_failing_calls(), Kind::Role).way_back;
    assert!(
        matches!(&way_back, WayBack::Command(text) if text.contains(" patch 'role/--server=x' ")),
        "{way_back:?}"
    );
}

#[test]
fn suspect_of_a_large_change_stays_small() {
    let mut shop = Shop::new();
    let mut large = service(json!(8080));
    large["spec"]["externalIPs"] = json!(vec!["10.0.0.1"; 20_000]);
    shop.put(Kind::Service, "api", large);
    shop.delete(Kind::Service, "api");
    let suspect = only(shop.of_failing_calls(), Kind::Service);
    assert!(serde_json::to_vec(&suspect).unwrap().len() <= SUSPECT_BYTES_MAX);
    assert!(matches!(suspect.way_back, WayBack::Unknown(_)));
}
