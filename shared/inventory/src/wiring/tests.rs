mod kept_data;

use super::*;
use crate::suspects::{FailingWorkload, find_suspects, find_suspects_with_hints};
use picket_core::anomaly::Symptom;
use picket_core::change::WayBack;
use picket_core::kept_data::KeptData;
use picket_core::time::Timestamp;
use serde_json::Value;

fn id(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

fn at(second: i64) -> String {
    format!("1970-01-01T00:00:{second:02}Z")
}

fn object(name: &str, spec: Value) -> Value {
    let metadata =
        json!({"namespace": "shop", "name": name, "uid": name, "creationTimestamp": at(1)});
    json!({"metadata": metadata, "spec": spec})
}

fn controlled_by(kind: &str, name: &str, mut object: Value) -> Value {
    object["metadata"]["ownerReferences"] =
        json!([{"kind": kind, "name": name, "controller": true}]);
    object
}

fn workload(name: &str, container: Value) -> Value {
    let pod = json!({"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}});
    object(name, json!({"template": pod}))
}

fn client(name: &str) -> Value {
    workload(
        name,
        json!({"args": ["--db=postgres://app:hunter2@db/api"]}),
    )
}

fn service(name: &str, app: &str) -> Value {
    object(
        name,
        json!({"selector": {"app": app}, "ports": [{"port": 5432}]}),
    )
}

/// Both `api` and `store` name the Service `db`, which leads to `store`.
fn shop() -> Inventory {
    let mut shop = Inventory::default();
    shop.put(Kind::Deployment, &client("api"));
    shop.put(Kind::Deployment, &client("store"));
    shop.put(Kind::Service, &service("db", "store"));
    let listed = ["api", "store", "db"].map(|name| ("shop".to_owned(), name.to_owned()));
    for kind in [Kind::Deployment, Kind::Service] {
        shop.finish_list(kind, None, &listed.clone().into());
    }
    shop
}

fn wiring(shop: &Inventory, name: &str) -> Wiring {
    let mut readings = Readings {
        container: Some("main".into()),
        ..Readings::default()
    };
    shop.add_wiring([(&id(name), &mut readings)].into_iter());
    *readings.wiring.unwrap()
}

#[test]
fn hints_follow_the_services_and_keep_no_value() {
    let mut shop = shop();
    let store = Wiring {
        hosts: ["db".to_owned()].into(),
        address_since: Some(Timestamp(1000)),
        is_stateful: true,
        is_database: true,
        data: Some(KeptData {
            is_volatile_store: true,
            may_migrate: true,
            ..KeptData::default()
        }),
        ..Wiring::default()
    };
    assert_eq!(wiring(&shop, "store"), store);
    shop.remove(Kind::Service, &("shop".into(), "db".into()));
    let client = Wiring {
        data: Some(KeptData {
            may_migrate: true,
            ..KeptData::default()
        }),
        ..Wiring::default()
    };
    assert_eq!(wiring(&shop, "api"), client);
    shop.put(Kind::Service, &service("db", "store"));
    assert_eq!(wiring(&shop, "api").hinted_callees, [id("store")].into());
    assert!(!format!("{:?}{:?}", shop.deployments, shop.links).contains("hunter2"));
}

#[test]
fn variables_come_from_others_and_from_config_maps_that_may_be_read() {
    let key = json!({"configMapKeyRef": {"name": "settings", "key": "DB_HOST"}});
    let all = json!([{"configMapRef": {"name": "settings"}}]);
    let own = json!({"name": "NS", "valueFrom": {"fieldRef": {"fieldPath": "metadata.namespace"}}});
    let all_but_empty = json!({"envFrom": all, "env": [{"name": "DB_HOST"}]});
    let key_as = |name: &str| json!({"env": [{"name": name, "valueFrom": key}]});
    for (container, may_read, count) in [
        (json!({"env": [own], "args": ["db.$(NS).svc"]}), false, 1),
        (json!({"envFrom": all}), true, 1),
        (json!({"envFrom": all}), false, 0),
        (all_but_empty, true, 0),
        (key_as("PGHOST"), true, 1),
        (key_as("TITLE"), true, 0),
    ] {
        let (mut shop, mut map) = (shop(), object("settings", Value::Null));
        shop.history
            .config_map_namespaces
            .extend(may_read.then(|| "shop".to_owned()));
        map["data"] = json!({"DB_HOST": "db"});
        shop.put(Kind::ConfigMap, &map);
        shop.put(Kind::Deployment, &workload("api", container.clone()));
        assert_eq!(
            wiring(&shop, "api").hinted_callees.len(),
            count,
            "{container}"
        );
    }
}

#[test]
fn running_jobs_come_before_the_newest_that_ended() {
    let mut shop = shop();
    for second in 1..9 {
        let mut job = client(&format!("job-{second}"));
        let kind = ["Complete", "Failed"][second as usize % 2];
        let end = json!([{"type": kind, "status": "True", "lastTransitionTime": at(30)}]);
        job["status"] = json!({"startTime": at(second), "conditions": (second > 1).then_some(end)});
        shop.put(Kind::Job, &job);
    }
    let jobs = wiring(&shop, "store").jobs.into_iter();
    let found = Vec::from_iter(jobs.map(|job| (job.started_at.0 / 1000, job.ended_at)));
    let end = Some(Timestamp(30_000));
    assert_eq!(found, [(1, None), (8, end), (7, end), (6, end), (5, end)]);
    assert!(wiring(&shop, "api").jobs.is_empty());
}

#[test]
fn only_written_volumes_hold_data() {
    for (kind, is_read_only, lasts, scratch) in [
        ("persistentVolumeClaim", false, true, 0),
        ("persistentVolumeClaim", true, false, 0),
        ("emptyDir", false, false, 1),
        ("ephemeral", false, false, 1),
        ("configMap", false, false, 0),
    ] {
        let mounts = json!({"volumeMounts": [{"name": "data", "readOnly": is_read_only}]});
        let (mut shop, mut api) = (shop(), workload("api", mounts));
        api["spec"]["template"]["spec"]["volumes"] = json!([{"name": "data", kind: {}}]);
        shop.put(Kind::Deployment, &api);
        let found = wiring(&shop, "api");
        assert_eq!([found.is_stateful, found.has_lasting_volume], [lasts; 2]);
        assert_eq!(found.scratch_volumes.len(), scratch, "{kind}");
    }
}

#[test]
fn a_workload_runs_since_its_oldest_main_container_started() {
    let mut shop = shop();
    for (name, second) in [("proxy", 2), ("main", 5), ("main", 9)] {
        let pod = object(&format!("api-{second}"), Value::Null);
        let mut pod = controlled_by("ReplicaSet", "api-1", pod);
        let state = json!({"running": {"startedAt": at(second)}});
        pod["status"] = json!({"containerStatuses": [{"name": name, "state": state}]});
        shop.put(Kind::Pod, &pod);
    }
    assert_eq!(wiring(&shop, "api").running_since, Some(Timestamp(5000)));
}

#[test]
fn the_limit_of_names_is_reported() {
    let mut shop = shop();
    for number in 0..NAMES_MAX {
        assert!(shop.wiring_blind_spot().is_none());
        shop.put(Kind::Service, &service(&format!("db-{number}"), "store"));
    }
    assert_eq!(wiring(&shop, "store").hosts.len(), NAMES_MAX);
    assert!(shop.wiring_blind_spot().is_some());
}

#[test]
fn a_hint_finds_the_change_that_cut_a_dependency_off_but_proves_nothing() {
    for is_deleted in [false, true] {
        let mut shop = shop();
        shop.history.set_time(Timestamp(3_600_000));
        if is_deleted {
            shop.remove(Kind::Service, &("shop".into(), "db".into()));
        } else {
            shop.put(Kind::Service, &service("db", "typo"));
        }
        let mut failing = FailingWorkload {
            workload: id("api"),
            since: Timestamp(3_610_000),
            symptoms: vec![Symptom::ErrorRateHigh],
            ..FailingWorkload::default()
        };
        assert!(find_suspects(&shop, &failing).is_empty());
        let found = find_suspects_with_hints(&shop, &failing).remove(0);
        assert!(found.is_hinted && !found.is_certain && found.workload == id("store"));
        assert_eq!(matches!(found.way_back, WayBack::Revert(_)), !is_deleted);
        failing.callees = vec![id("search")];
        assert!(find_suspects_with_hints(&shop, &failing).is_empty());
    }
}

#[test]
fn links_outlast_a_new_status_but_not_a_new_template() {
    let (mut shop, mut api) = (shop(), client("api"));
    shop.links();
    api["status"] = json!({"updatedReplicas": 2});
    shop.put(Kind::Deployment, &api);
    assert!(shop.links.get().is_some());
    shop.put(Kind::Deployment, &workload("api", json!({})));
    assert!(wiring(&shop, "api").hinted_callees.is_empty());
}

#[test]
fn a_job_of_another_namespace_is_not_named() {
    let mut shop = shop();
    let mut job = workload("payroll", json!({"args": ["db.shop.svc"]}));
    job["metadata"]["namespace"] = json!("bank");
    shop.put(Kind::Job, &job);
    assert_eq!(wiring(&shop, "store").jobs[0].name, "of another namespace");
}
