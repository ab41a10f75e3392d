//! Plays a night's faults in an API server without controllers, and reports their telemetry.

use super::night::{CLUSTER, Fault, Kind, Night, STEP_S, STORM_AT};
use picket_core::ids::ServiceId;
use picket_core::signal::SignalBatch;
use picket_core::time::Timestamp;
use picket_loadtest::store::{ObjectKey, ObjectStore};
use picket_otlp::{normalise_alerts, normalise_samples};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// 2026-12-01T01:00:00Z.
const START: Timestamp = Timestamp(1_796_086_800_000);
const MEMORY_LIMIT: &str = "256Mi";
const REQUESTS_PER_STEP: i64 = 100;

pub const fn at(second: i64) -> Timestamp {
    START.plus_ms(second * 1000)
}

fn stamp(second: i64) -> String {
    at(second).to_rfc3339()
}

fn key(version: &str, kind: &str, workload: &ServiceId, suffix: &str) -> ObjectKey {
    let name = format!("{}{suffix}", workload.workload_name());
    ObjectKey::new(version, kind, &workload.namespace, &name)
}

/// Returns a reference for the objects that it owns.
fn create(store: &mut ObjectStore, key: &ObjectKey, mut object: Value) -> Value {
    (object["apiVersion"], object["kind"]) = (json!(key.api_version), json!(key.kind));
    object["metadata"]["namespace"] = json!(key.namespace);
    object["metadata"]["name"] = json!(key.name);
    let uid = &store.create(object).unwrap()["metadata"]["uid"].clone();
    json!([{"apiVersion": key.api_version, "kind": key.kind, "name": key.name, "uid": uid, "controller": true}])
}

fn add_deployment(store: &mut ObjectStore, workload: &ServiceId, tier: u8) {
    let name = &workload.name;
    let container =
        json!({"name": "app", "image": name, "resources": {"limits": {"memory": MEMORY_LIMIT}}});
    let (pod, labels) = (json!({"containers": [container]}), json!({"app": name}));
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": labels}, "template": template});
    let tiered = json!({"labels": {"picket.dev/tier": tier.to_string()}});
    let owner = create(
        store,
        &key("apps/v1", "Deployment", workload, ""),
        json!({"metadata": tiered, "spec": spec}),
    );
    let set = json!({"metadata": {"ownerReferences": owner}, "spec": spec});
    let owner = create(
        store,
        &key("apps/v1", "ReplicaSet", workload, "-7d4b9c6f5"),
        set,
    );
    let metadata = json!({"ownerReferences": owner, "labels": labels});
    create(
        store,
        &key("v1", "Pod", workload, "-7d4b9c6f5-k2x9b"),
        json!({"metadata": metadata, "spec": pod}),
    );
    set_health(store, workload, None, -3600, -3600);
}

/// `crash` is the reason with which its container has ended since `since`.
fn set_health(
    store: &mut ObjectStore,
    workload: &ServiceId,
    crash: Option<&str>,
    since: i64,
    now: i64,
) {
    let mut container = json!({"name": "app", "ready": true, "restartCount": 0, "state": {"running": {"startedAt": stamp(since)}}});
    if let Some(reason) = crash {
        let code = if reason == "OOMKilled" { 137 } else { 1 };
        let ended = json!({"reason": reason, "exitCode": code, "startedAt": stamp(now - 2), "finishedAt": stamp(now)});
        container = json!({"name": "app", "ready": false, "restartCount": 3 + (now - since) / 30,
            "lastState": {"terminated": ended}, "state": {"waiting": {"reason": "CrashLoopBackOff"}}});
    }
    let is_ready = if crash.is_some() { "False" } else { "True" };
    let conditions =
        json!([{"type": "Ready", "status": is_ready, "lastTransitionTime": stamp(since)}]);
    let status =
        json!({"phase": "Running", "conditions": conditions, "containerStatuses": [container]});
    let pod = key("v1", "Pod", workload, "-7d4b9c6f5-k2x9b");
    store
        .update_status(&pod, |pod| pod["status"] = status)
        .unwrap();
    let ready = u8::from(crash.is_none());
    for (kind, suffix) in [("Deployment", ""), ("ReplicaSet", "-7d4b9c6f5")] {
        let set_status = |object: &mut Value| {
            object["status"] = json!({"observedGeneration": object["metadata"]["generation"], "replicas": 1,
                "updatedReplicas": 1, "readyReplicas": ready, "availableReplicas": ready});
        };
        store
            .update_status(&key("apps/v1", kind, workload, suffix), set_status)
            .unwrap();
    }
}

fn route(workload: &ServiceId, service: &str) -> (ObjectKey, Value) {
    let backend = json!({"service": {"name": service, "port": {"number": 80}}});
    let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
    let spec = json!({"rules": [{"host": "shop.example", "http": {"paths": paths}}]});
    (key("networking.k8s.io/v1", "Ingress", workload, ""), spec)
}

/// Creates the workloads as they were an hour before the night.
pub fn prepare(store: &mut ObjectStore, night: &Night) {
    store.set_now(at(-3600));
    for name in ["till", "pay"] {
        let namespace =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        store.create(namespace).unwrap();
    }
    add_deployment(store, &ServiceId::new(CLUSTER, "till", "healthy"), 1);
    for Fault {
        kind,
        workload,
        tier,
        begins,
        ..
    } in &night.faults
    {
        let is_new = store
            .get(&key("apps/v1", "Deployment", workload, ""))
            .is_none();
        if workload.kind().is_none() && is_new {
            add_deployment(store, workload, *tier);
        }
        match kind {
            Kind::OldCrash => set_health(store, workload, Some("Error"), *begins, -10),
            Kind::FailingCronJob => {
                let status =
                    json!({"lastSuccessfulTime": stamp(-3000), "lastScheduleTime": stamp(-3010)});
                let object = json!({"spec": {"schedule": "0 * * * *"}, "status": status});
                create(store, &key("batch/v1", "CronJob", workload, ""), object);
            }
            Kind::BrokenRoute => {
                let spec = json!({"selector": {"app": workload.name}, "ports": [{"port": 80}]});
                create(
                    store,
                    &key("v1", "Service", workload, ""),
                    json!({"spec": spec}),
                );
                let (key, spec) = route(workload, &workload.name);
                create(store, &key, json!({"spec": spec}));
            }
            _ => {}
        }
    }
}

/// Makes the changes of this second. Adds to `repairs` the workloads that Picket has repaired.
pub fn advance(store: &mut ObjectStore, night: &Night, now: i64, repairs: &mut Vec<(String, i64)>) {
    store.set_now(at(now));
    for fault in &night.faults {
        let (workload, begins) = (&fault.workload, fault.begins);
        let is_repaired = repairs.iter().any(|(name, _)| *name == workload.name);
        let crash = match fault.kind {
            _ if now < begins || now > fault.ends || is_repaired => continue,
            Kind::Crash | Kind::OldCrash | Kind::CrashInMaintenance => "Error",
            Kind::OutOfMemory | Kind::EndlessMemory => "OOMKilled",
            Kind::BrokenRoute if now == begins => {
                let (key, spec) = route(workload, "typo");
                store
                    .update(&key, |ingress| ingress["spec"] = spec)
                    .unwrap();
                continue;
            }
            Kind::FailingCronJob if now == begins => {
                fail_twice(store, workload, now);
                continue;
            }
            _ => continue,
        };
        let deployment = store
            .get(&key("apps/v1", "Deployment", workload, ""))
            .unwrap();
        let limits =
            &deployment["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"];
        if fault.kind == Kind::OutOfMemory && limits["memory"] != MEMORY_LIMIT {
            repairs.push((workload.name.clone(), now));
            set_health(store, workload, None, now, now);
        } else if now == fault.ends {
            set_health(store, workload, None, now, now);
        } else if (now - begins) % 30 == 0 {
            set_health(store, workload, Some(crash), begins, now);
        }
    }
}

fn fail_twice(store: &mut ObjectStore, cron_job: &ServiceId, now: i64) {
    let uid = store
        .get(&key("batch/v1", "CronJob", cron_job, ""))
        .unwrap()["metadata"]["uid"]
        .clone();
    let owner = json!([{"apiVersion": "batch/v1", "kind": "CronJob", "name": cron_job.workload_name(), "uid": uid, "controller": true}]);
    let failed = json!({"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded", "lastTransitionTime": stamp(now)});
    let job = json!({"metadata": {"ownerReferences": owner}, "status": {"failed": 1, "conditions": [failed]}});
    for suffix in ["-1", "-2"] {
        create(
            store,
            &key("batch/v1", "Job", cron_job, suffix),
            job.clone(),
        );
    }
}

/// Returns the alerts and the scrape of this second.
pub fn telemetry(night: &Night, now: i64) -> Vec<SignalBatch> {
    let alert = |namespace: &str, name: &str, severity: &str| {
        let labels = json!({"alertname": "QueueTooLong", "severity": severity, "namespace": namespace, "deployment": name});
        json!({"status": "firing", "labels": labels, "startsAt": stamp(now)})
    };
    let level = if night.storm.warnings() > 0 {
        "warning"
    } else {
        "info"
    };
    let storm = (0..night.storm.size()).filter(|_| now == STORM_AT);
    let mut alerts = Vec::from_iter(
        storm.map(|n| alert(&format!("team{}", n / 20), &format!("storm{n}"), level)),
    );
    let mut samples = Vec::new();
    let mut report = |workload: &ServiceId, fails_at: i64| {
        let counts = [("200", now.min(fails_at)), ("500", (now - fails_at).max(0))];
        for (code, seconds) in counts {
            let pod = format!("{}-7d4b9c6f5-k2x9b", workload.name);
            let labels = [
                ("__name__", "http_requests_total"),
                ("namespace", &workload.namespace),
                ("pod", &pod),
                ("container", "app"),
                ("code", code),
            ];
            let labels =
                BTreeMap::from(labels.map(|(name, value)| (name.to_owned(), value.to_owned())));
            samples.push((
                labels,
                at(now),
                (seconds / STEP_S * REQUESTS_PER_STEP) as f64,
            ));
        }
    };
    report(&ServiceId::new(CLUSTER, "till", "healthy"), i64::MAX / 2);
    for Fault {
        kind,
        workload,
        begins,
        ..
    } in &night.faults
    {
        let severity = match kind {
            Kind::FailingRequests => {
                report(workload, *begins);
                continue;
            }
            Kind::Warning if now == *begins => "warning",
            Kind::CriticalAlert if now == *begins => "critical",
            _ => continue,
        };
        alerts.push(alert(&workload.namespace, &workload.name, severity));
    }
    samples.retain(|_| {
        !night
            .blind
            .as_ref()
            .is_some_and(|blind| blind.contains(&now))
    });
    let (cluster, body) = (CLUSTER.into(), json!({"alerts": alerts}).to_string());
    let mut batches = normalise_alerts(body.as_bytes(), &cluster, at(now)).unwrap();
    batches.extend(normalise_samples(samples, &cluster));
    batches
}
