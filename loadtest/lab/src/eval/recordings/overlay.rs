//! The variants that put recordings into one cluster, and a proxy before their applications.

use super::file::{Case, Frame, Recording, Request, Scrape};
use picket_core::time::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const PROXY: &str = "traefik";
const REPLICA_SET: &str = "traefik-6b7c9d8f54";
const POD: &str = "traefik-6b7c9d8f54-x4k2p";
const SCRAPE_INTERVAL_MS: usize = 30_000;
const DURATION: &str = "traefik_service_request_duration_seconds";
const BOUNDS_S: [f64; 5] = [0.1, 0.3, 1.2, 5.0, f64::INFINITY];
/// The load generator gives up after this time.
const TIMEOUT_MS: f64 = 4000.0;

type Labels = BTreeMap<String, String>;

fn scrapes(recording: &mut Recording) -> impl Iterator<Item = &mut Scrape> {
    let frames = recording.frames.iter_mut();
    frames.filter_map(|(_, frame)| match frame {
        Frame::Scrape(scrape) => Some(scrape),
        _ => None,
    })
}

/// The result ends with the shorter recording, because missing telemetry would be a fault of its own.
pub fn overlay(mut own: Recording, mut other: Recording) -> Recording {
    // Both have scraped the kubelet and kube-state-metrics, and both have the node's series.
    for scrape in scrapes(&mut other) {
        scrape.target += " 2";
        for labels in scrape.series.iter_mut().flatten() {
            if ["kubelet", "kube-state-metrics"].contains(&labels["job"].as_str()) {
                labels.entry("instance".to_owned()).or_default().push('1');
            }
        }
    }
    own.began_at = own.began_at.min(other.began_at);
    own.ended_at = own.ended_at.min(other.ended_at);
    own.cases.extend(other.cases);
    own.frames.extend(other.frames);
    own.frames.sort_by_key(|(at, _)| *at);
    own
}

/// Gives the applications' metrics of requests names that Picket does not ask for.
pub fn hide_request_metrics(recording: &mut Recording) {
    for scrape in scrapes(recording).filter(|scrape| scrape.is_application) {
        for labels in scrape.series.iter_mut().flatten() {
            let name = labels.entry("__name__".to_owned()).or_default();
            *name = name.replace("request", "hidden");
        }
    }
}

fn proxy_objects(cases: &[Case], at: Timestamp) -> Vec<Value> {
    let (time, labels) = (at.to_rfc3339(), json!({"app": PROXY}));
    let item = |version: &str, kind: &str, namespace: &str, name: &str| {
        let uid = format!("{kind}-{namespace}");
        let metadata = json!({"namespace": namespace, "name": name, "uid": uid, "labels": labels,
            "generation": 1, "resourceVersion": "1", "creationTimestamp": time});
        json!({"apiVersion": version, "kind": kind, "metadata": metadata})
    };
    let owner = |kind: &str, name: &str| {
        let uid = format!("{kind}-{PROXY}");
        json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": uid, "controller": true}])
    };
    let containers = json!({"containers": [{"name": PROXY, "image": "traefik:v3.6.12"}]});
    let mut namespace = item("v1", "Namespace", "", PROXY);
    namespace["metadata"]["namespace"].take();
    let mut controllers = [("Deployment", PROXY), ("ReplicaSet", REPLICA_SET)]
        .map(|(kind, name)| item("apps/v1", kind, PROXY, name));
    for one in &mut controllers {
        one["metadata"]["annotations"] = json!({"deployment.kubernetes.io/revision": "1"});
        one["spec"] = json!({"replicas": 1, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": containers}});
        one["status"] = json!({"observedGeneration": 1, "replicas": 1, "updatedReplicas": 1,
            "readyReplicas": 1, "availableReplicas": 1});
    }
    controllers[1]["metadata"]["ownerReferences"] = owner("Deployment", PROXY);
    let mut pod = item("v1", "Pod", PROXY, POD);
    pod["metadata"]["ownerReferences"] = owner("ReplicaSet", REPLICA_SET);
    pod["spec"] = containers;
    pod["status"] = json!({"phase": "Running", "podIP": "10.1.9.9", "startTime": time,
        "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": time}],
        "containerStatuses": [{"name": PROXY, "ready": true, "restartCount": 0,
            "state": {"running": {"startedAt": time}}}]});
    let ingresses = cases.iter().map(|case| {
        let front = &case.workloads[0].1;
        let backend = json!({"service": {"name": front, "port": {"name": "http"}}});
        let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
        let host = format!("{}.example.com", case.namespace);
        let mut ingress = item("networking.k8s.io/v1", "Ingress", &case.namespace, front);
        ingress["spec"] = json!({"rules": [{"host": host, "http": {"paths": paths}}]});
        ingress
    });
    let own = [namespace, pod].into_iter().chain(controllers);
    own.chain(ingresses).collect()
}

/// Returns the series, in the form that Prometheus gives them, by which Traefik would have counted a
/// request of the load generator, each with its increase.
fn increases(request: &Request, case: &Case) -> Vec<(Labels, f64)> {
    // The load generator also waits for a queued order's receipt, so its result is not the proxy's.
    let has_queue = case.workloads.iter().any(|(_, name)| name == "broker");
    let code = match request.status {
        _ if has_queue && request.route == "/orders" => return Vec::new(),
        0 if request.ms >= TIMEOUT_MS => 499,
        0 => 503,
        status => status,
    };
    let series = |name: String, more: &[(&str, &str)]| {
        let code = code.to_string();
        let target = [("namespace", PROXY), ("pod", POD), ("job", PROXY)];
        let own = [("__name__", name.as_str()), ("code", &code)];
        let fixed = [("service", PROXY), ("method", "GET"), ("protocol", "http")];
        let all = [&target[..], &own, &fixed, more].concat().into_iter();
        Labels::from_iter(all.map(|(key, value)| (key.to_owned(), value.to_owned())))
    };
    let total = "traefik_entrypoint_requests_total".to_owned();
    let mut all = vec![(series(total, &[("entrypoint", "web")]), 1.0)];
    // Without a ready pod, only the entry point counts the request.
    if request.status != 0 || code == 499 {
        let route = format!("{}-{}-http@kubernetes", case.namespace, case.workloads[0].1);
        let (service, seconds) = (("exported_service", route.as_str()), request.ms / 1000.0);
        all.push((series(format!("{DURATION}_count"), &[service]), 1.0));
        all.push((series(format!("{DURATION}_sum"), &[service]), seconds));
        for bound in BOUNDS_S {
            let le = bound.to_string().replace("inf", "+Inf");
            let labels = series(format!("{DURATION}_bucket"), &[service, ("le", &le)]);
            all.push((labels, f64::from(seconds <= bound)));
        }
    }
    all
}

/// Puts a Traefik before the first workload of each case. It becomes a bystander.
pub fn add_proxy(recording: &mut Recording) {
    let created_at = recording.began_at.plus_ms(-3_600_000);
    let objects = proxy_objects(&recording.cases, created_at).into_iter();
    let mut added = Vec::from_iter(objects.map(|one| (created_at, Frame::Object(one))));
    let state = |name: &str, own: (&str, &str), owner: (&str, &str)| {
        let labels = [("__name__", name), ("namespace", PROXY), own];
        let all = labels.into_iter();
        let all = all.chain([("owner_kind", owner.0), ("owner_name", owner.1)]);
        let labels = all.map(|(key, value)| (key.to_owned(), value.to_owned()));
        (Labels::from_iter(labels), 1.0)
    };
    let (pod, set) = (("pod", POD), ("replicaset", REPLICA_SET));
    let mut samples = BTreeMap::from([
        state("kube_pod_owner", pod, ("ReplicaSet", REPLICA_SET)),
        state("kube_replicaset_owner", set, ("Deployment", PROXY)),
    ]);
    let mut frames = recording.frames.iter().peekable();
    let times = (recording.began_at.0..recording.ended_at.0).step_by(SCRAPE_INTERVAL_MS);
    for now in times.map(Timestamp) {
        while let Some((_, frame)) = frames.next_if(|(at, _)| *at <= now) {
            if let Frame::Request(request) = frame
                && let Some(case) = recording.cases.iter().find(|one| request.is_of(one))
            {
                for (labels, increase) in increases(request, case) {
                    *samples.entry(labels).or_default() += increase;
                }
            }
        }
        let scrape = Scrape {
            target: PROXY.to_owned(),
            is_application: false,
            began_at: now,
            series: Some(samples.keys().cloned().collect()),
            values: Vec::from_iter(samples.values().map(f64::to_string)).join(" "),
            ages_ms: Vec::new(),
        };
        added.push((now, Frame::Scrape(scrape)));
    }
    recording.frames.extend(added);
    recording.frames.sort_by_key(|(at, _)| *at);
    recording.cases.push(Case {
        name: PROXY.to_owned(),
        namespace: PROXY.to_owned(),
        is_harmless: true,
        is_bystander: true,
        broken_at: recording.began_at,
        ..Case::default()
    });
}
