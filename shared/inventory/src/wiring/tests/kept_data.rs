//! What counts as a workload's data.

use super::*;

fn data(shop: &Inventory, name: &str) -> Value {
    serde_json::to_value(wiring(shop, name)).unwrap()["data"].clone()
}

fn data_of_pod(spec: Value) -> Value {
    let (mut shop, mut api) = (shop(), workload("api", Value::Null));
    api["spec"]["template"]["spec"] = spec;
    shop.put(Kind::Deployment, &api);
    data(&shop, "api")
}

#[test]
fn empty_dir_holds_data_unless_it_is_scratch_space() {
    for (container, volume, path, is_filled, holds_data) in [
        ("app", "data", "/data", false, true),
        ("app", "files", "/srv/uploads", true, true),
        ("app", "cache", "/var/lib/app/db", false, true),
        ("app", "v", "/templates", false, true),
        ("app", "v", "/var/lib/commit-log", false, true),
        ("app", "config", "/config", false, true),
        ("app", "config", "/config", true, false),
        ("app", "v", "/tmp", false, false),
        ("app", "v", "/opt/app/tmp-files/", false, false),
        ("app", "v", "/var/cache/nginx", false, false),
        ("app", "v", "/home/app/.cache", false, false),
        ("app", "v", "/var/run/php", false, false),
        ("app", "v", "/dev/shm", false, false),
        ("app", "v", "/var/log/app", false, false),
        ("app", "php-socket", "/shared", false, false),
        ("app", "scratch", "/data", false, false),
        (
            "istio-proxy",
            "istio-data",
            "/var/lib/istio/data",
            false,
            false,
        ),
    ] {
        let mounts = json!([{"name": volume, "mountPath": path}]);
        let found = data_of_pod(json!({
            "containers": [{"name": "main"}, {"name": container, "volumeMounts": mounts}],
            "initContainers": [{"name": "init", "volumeMounts": is_filled.then_some(&mounts)}],
            "volumes": [{"name": volume, "emptyDir": {}}],
        }));
        let expected = json!(holds_data.then_some([path]));
        assert_eq!(found["volumes"], expected, "{volume} at {path}");
    }
}

#[test]
fn store_is_volatile_unless_its_own_container_has_a_lasting_volume() {
    let disk = json!([{"name": "disk", "mountPath": "/data"}]);
    let port = json!([{"containerPort": 5432}]);
    for (containers, is_volatile) in [
        (json!([{"image": "redis:7"}]), true),
        (json!([{"image": "redis/redis-stack-server"}]), true),
        (
            json!([{"image": "own", "command": ["/bin/redis-server"]}]),
            true,
        ),
        (json!([{"image": "own", "ports": port}]), true),
        (
            json!([{"image": "redis"}, {"image": "backup", "volumeMounts": disk}]),
            true,
        ),
        (json!([{"image": "redis", "volumeMounts": disk}]), false),
        (
            json!([{"image": "own"}, {"image": "cloud-sql-proxy:2", "ports": port}]),
            false,
        ),
        (json!([{"image": "oliver006/redis_exporter"}]), false),
    ] {
        let volumes = json!([{"name": "disk", "persistentVolumeClaim": {}}]);
        let found = data_of_pod(json!({"containers": containers, "volumes": volumes}));
        assert_eq!(
            found["is_volatile_store"] == true,
            is_volatile,
            "{containers}"
        );
    }
    // Only its Service shows what it is.
    assert_eq!(data(&shop(), "store")["is_volatile_store"], true);
}

#[test]
fn clients_of_databases_may_migrate_and_those_of_caches_do_not() {
    let variable = |name: &str, value: &str| json!({"env": [{"name": name, "value": value}]});
    let may_migrate = |container: &Value, init: Value| {
        let found = data_of_pod(json!({"containers": [container], "initContainers": [init]}));
        found["may_migrate"] == true
    };
    for (container, expected) in [
        (variable("UPSTREAM", "db:5432"), true),
        (variable("DATABASE_URL", ""), true),
        (variable("PGHOST", "pg.example.com"), true),
        (variable("X", "jdbc:mysql://sql.example.com/a"), true),
        (
            json!({"args": ["sh", "-c", "alembic upgrade head; serve"]}),
            true,
        ),
        (variable("CACHE", "redis://cache.example.com"), false),
    ] {
        assert_eq!(may_migrate(&container, json!({})), expected, "{container}");
    }
    assert!(may_migrate(&json!({}), json!({"name": "run-migrations"})));
    assert!(!may_migrate(
        &variable("REDIS_DB", "0"),
        json!({"name": "wait"})
    ));
}

#[test]
fn rollback_is_harmless_if_no_other_image_has_run() {
    let waiting = json!({"waiting": {"reason": "ImagePullBackOff"}});
    for (state, running) in [(waiting, json!(2)), (json!({"running": {}}), Value::Null)] {
        let mut shop = shop();
        let container = |image: &str| json!({"image": image, "env": [{"name": "DB_HOST"}]});
        shop.put(Kind::Deployment, &workload("api", container("api:2")));
        for (revision, image) in [(1, "api:2"), (2, "api:1"), (3, "api:2")] {
            let name = format!("api-{revision}");
            let mut set = workload(&name, container(image));
            set["metadata"]["annotations"] =
                json!({"deployment.kubernetes.io/revision": revision.to_string()});
            shop.put(Kind::ReplicaSet, &controlled_by("Deployment", "api", set));
        }
        for (set, state) in [("api-2", json!({"running": {}})), ("api-3", state)] {
            let pod = object(&format!("{set}-a"), Value::Null);
            let mut pod = controlled_by("ReplicaSet", set, pod);
            pod["status"] = json!({"containerStatuses": [{"name": "main", "state": state}]});
            shop.put(Kind::Pod, &pod);
        }
        let found = data(&shop, "api");
        assert_eq!(found["same_image_revisions"], json!([1, 3]));
        assert_eq!(found["running_revision"], running);
    }
}

#[test]
fn chart_declares_its_own_claims_and_not_those_of_a_stateful_set() {
    let mut shop = shop();
    let chart = json!({"helm.sh/chart": "api-1", "app.kubernetes.io/managed-by": "Helm"});
    let mut volumes = Vec::new();
    for (name, annotation) in [
        ("by-helm", "meta.helm.sh/release-name"),
        ("by-argo", "argocd.argoproj.io/tracking-id"),
        ("from-template", "volume.kubernetes.io/storage-provisioner"),
    ] {
        let mut claim = object(name, json!({}));
        claim["metadata"]["labels"] = chart.clone();
        claim["metadata"]["annotations"] = json!({annotation: "api"});
        shop.put(Kind::PersistentVolumeClaim, &claim);
        volumes.push(json!({"name": name, "persistentVolumeClaim": {"claimName": name}}));
    }
    let pod = object("api-1-a", json!({ "volumes": volumes }));
    shop.put(Kind::Pod, &controlled_by("ReplicaSet", "api-1", pod));
    assert_eq!(
        data(&shop, "api")["chart_claims"],
        json!(["by-argo", "by-helm"])
    );
}
