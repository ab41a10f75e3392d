//! Tests that `docs/reference/kubernetes-api.md` contains every request that Picket sends to an API server,
//! and that the shipped roles grant exactly these requests.

use super::conformance::{self, TestCluster as _};
use super::server_tests::SimulatedServer;
use crate::WatchingReader;
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::middleware::{Next, from_fn};
use picket_core::ids::ServiceId;
use picket_core::ports::ClusterReader as _;
use picket_core::time::Timestamp;
use picket_inventory::Kind;
use picket_test_kit::eventually;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

const API_DOCUMENTATION: &str = include_str!("../../../../../docs/reference/kubernetes-api.md");
const RBAC_MANIFEST: &str = concat!(
    include_str!("../../../../../deploy/helm/picket/manifests/rbac.yaml"),
    "---\n",
    include_str!("../../../../../deploy/helm/picket/manifests/quarantine.yaml"),
    "---\n",
    include_str!("../../../../../deploy/helm/picket/manifests/config-maps.yaml"),
    "---\n",
    include_str!("../../../../../deploy/helm/picket/manifests/changer.yaml"),
);

/// The suffix for the paths of watches.
const WATCH_QUERY: &str = "?watch=true";

/// A request to the API server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ApiRequest {
    who: String,
    method: String,
    path: String,
    /// The content type of the body; empty without a body.
    body: String,
}

type RequestLog = Arc<Mutex<BTreeSet<ApiRequest>>>;

impl ApiRequest {
    fn from_http_request(request: &Request) -> Self {
        let header = |name| {
            request
                .headers()
                .get(name)
                .and_then(|value| value.to_str().ok())
                .unwrap_or_default()
        };
        let who = match header(AUTHORIZATION) {
            "Bearer reads" => "observer",
            "Bearer writes" if request.headers().contains_key("impersonate-user") => "changer",
            "Bearer writes" => "actuator",
            other => other,
        };
        let method = request.method().as_str();
        let body = if method == "GET" {
            ""
        } else {
            header(CONTENT_TYPE)
        };
        let is_watch = request.uri().to_string().contains("watch=true");
        let watch = if is_watch { WATCH_QUERY } else { "" };
        Self {
            who: who.into(),
            method: method.into(),
            path: path_with_placeholders(request.uri().path()) + watch,
            body: body.into(),
        }
    }

    /// Returns the account and its permission in the notation of roles: `patch deployments.apps`.
    /// Returns `None` for access reviews, which need no permission.
    fn required_permission(&self) -> Option<(String, String)> {
        let path = self.path.trim_end_matches(WATCH_QUERY);
        let steps: Vec<_> = path.trim_matches('/').split('/').collect();
        let (group, rest) = if steps[0] == "api" {
            ("", steps.get(2..)?)
        } else {
            (*steps.get(1)?, steps.get(3..)?)
        };
        let (plural, named) = match rest {
            ["namespaces", "{name}"] => ("namespaces".to_owned(), true),
            ["namespaces", _, plural, _, part] => (format!("{plural}/{part}"), true),
            ["namespaces", _, plural, named @ ..] => ((*plural).to_owned(), !named.is_empty()),
            [plural, named @ ..] => ((*plural).to_owned(), !named.is_empty()),
            [] => return None,
        };
        let verb = match (self.method.as_str(), named) {
            ("GET", true) => "get",
            ("GET", false) if path != self.path => "watch",
            ("GET", false) => "list",
            ("POST", _) => "create",
            ("DELETE", _) => "delete",
            _ => "patch",
        };
        (group != "authorization.k8s.io")
            .then(|| (self.who.clone(), format!("{verb} {plural}.{group}")))
    }
}

/// Returns a crashing pod, so that the reader requests its last log lines.
fn crashing_pod() -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "shop", "name": "broken"},
        "spec": {"nodeName": "n", "containers": [{"name": "app"}]},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "False"}], "containerStatuses": [
            {"name": "app", "restartCount": 7, "state": {"waiting": {"reason": "CrashLoopBackOff"}},
             "lastState": {"terminated": {"exitCode": 1}}}]}})
}

/// Replaces the names in a path with placeholders.
fn path_with_placeholders(path: &str) -> String {
    let steps: Vec<_> = path.split('/').collect();
    let Some(at) = steps.iter().position(|step| *step == "namespaces") else {
        return match steps[..] {
            ["", "apis", group, version, plural, _] => {
                format!("/apis/{group}/{version}/{plural}/{{name}}")
            }
            _ => path.to_owned(),
        };
    };
    let mut steps: Vec<String> = steps.into_iter().map(ToOwned::to_owned).collect();
    let below = steps.len() - at - 1;
    if let Some(name) = steps.get_mut(at + 1) {
        *name = if below == 1 { "{name}" } else { "{namespace}" }.to_owned();
    }
    if let Some(name) = steps.get_mut(at + 3) {
        *name = "{name}".to_owned();
    }
    steps.join("/")
}

/// Returns the requests that the tables in `docs/reference/kubernetes-api.md` list. A row stands for
/// each of its methods on each of its paths.
fn documented_requests() -> BTreeSet<ApiRequest> {
    let mut requests = BTreeSet::new();
    for section in API_DOCUMENTATION.split("### Requests of the ").skip(1) {
        let (who, table) = section.split_once('\n').unwrap();
        for row in table.lines().filter(|line| line.contains("| `/")) {
            let cells: Vec<_> = row.split('|').map(str::trim).collect();
            for method in cells[1].split(", ") {
                let (method, query, body) = match method {
                    "watch" => ("GET", WATCH_QUERY, ""),
                    "POST" | "DELETE" => (method, "", "application/json"),
                    "PATCH" => (method, "", "application/merge-patch+json"),
                    _ => (method, "", ""),
                };
                requests.extend(cells[2].split(", ").map(|path| ApiRequest {
                    who: who.to_owned(),
                    method: method.to_owned(),
                    path: format!("{}{query}", path.trim_matches('`')),
                    body: body.to_owned(),
                }));
            }
        }
    }
    requests
}

/// Returns the permissions in the shipped roles by service account.
fn granted_permissions() -> BTreeSet<(String, String)> {
    let documents: Vec<Value> = serde_saphyr::from_multiple(RBAC_MANIFEST).unwrap();
    let texts = |value: &Value| serde_json::from_value::<Vec<String>>(value.clone()).unwrap();
    let mut granted = BTreeSet::new();
    for binding in documents.iter().filter(|it| it["roleRef"].is_object()) {
        let name = &binding["roleRef"]["name"];
        let is_bound = |it: &&Value| it["kind"] == "ClusterRole" && it["metadata"]["name"] == *name;
        let role = documents.iter().find(is_bound).unwrap();
        let who = binding["subjects"][0]["name"].as_str().unwrap();
        for rule in role["rules"].as_array().unwrap() {
            for group in texts(&rule["apiGroups"]) {
                for resource in texts(&rule["resources"]) {
                    let permission = |verb| (who.to_owned(), format!("{verb} {resource}.{group}"));
                    granted.extend(texts(&rule["verbs"]).into_iter().map(permission));
                }
            }
        }
    }
    granted
}

/// This is also the run of the conformance suite against an API server.
#[tokio::test]
async fn every_request_is_documented_and_the_roles_grant_exactly_these() {
    let seen = RequestLog::default();
    let note = seen.clone();
    let listen = move |router: axum::Router| {
        let note = note.clone();
        router.layer(from_fn(move |request: Request, next: Next| {
            note.lock()
                .unwrap()
                .insert(ApiRequest::from_http_request(&request));
            next.run(request)
        }))
    };
    // Each creation waits for its fence.
    tokio::time::pause();
    conformance::run_suite(|| async { SimulatedServer::empty().with_layer(listen.clone()) }).await;
    tokio::time::resume();
    let cluster = SimulatedServer::empty().with_layer(listen.clone());
    let executor = crate::KubernetesExecutor::new(cluster.objects("writes"));
    executor.check_fence_enforcement().await.unwrap();
    picket_core::ports::TargetInspector::delivery_objects(&executor)
        .await
        .unwrap();
    cluster.put_external(crashing_pod());
    for kind in Kind::ALL.into_iter().filter(|k| k.is_listed_without_spec()) {
        let metadata = json!({"namespace": "shop", "name": "cart"});
        cluster.put_external(
            json!({"apiVersion": kind.api_version(), "kind": kind.as_str(), "metadata": metadata}),
        );
    }
    let reader = WatchingReader::new(cluster.reader()).with_problem_finders(vec![|_, _| {
        vec![crate::read::last_lines::crash_of_pod("broken")]
    }]);
    let reader = reader.with_key_from("");
    let target = ServiceId::new("east", "shop", "cart");
    reader
        .read(&BTreeMap::new(), &BTreeSet::from([target]))
        .await
        .unwrap();
    assert!(
        reader.usage().await.is_empty(),
        "the simulated cluster has no metrics server"
    );
    let target = ServiceId::new("east", "shop", "broken");
    reader.inspect_pod(&target, "broken", true).await.unwrap();
    for kind in crate::read::delivered::AWAITED {
        let receipt = crate::read::delivered::tests::committed_receipt(kind);
        reader.shows(&receipt).await.unwrap();
    }
    for kind in Kind::FOR_CHECKS {
        _ = reader.object_source().objects(kind);
    }
    let count = |end: &str| {
        let seen = seen.lock().unwrap();
        seen.iter()
            .filter(|asked| asked.path.ends_with(end))
            .count()
    };
    let is_read = |kind: &Kind| reader.object_source().objects(*kind).is_ok();
    eventually("everything is watched, and a log is read", async || {
        count(WATCH_QUERY) >= 49
            && Kind::FOR_CHECKS.iter().all(is_read)
            && reader.problems(Timestamp(0)).await.is_some()
            && count("/log") > 0
    })
    .await;
    let seen = seen.lock().unwrap().clone();
    let rows = |asked: &BTreeSet<ApiRequest>| {
        asked
            .iter()
            .map(|a| format!("{}: {} {} {}", a.who, a.method, a.path, a.body))
            .collect::<Vec<_>>()
            .join("\n")
    };
    assert_eq!(
        seen,
        documented_requests(),
        "the tables in docs/reference/kubernetes-api.md must contain\n{}",
        rows(&seen)
    );
    let impersonation = ("actuator".into(), "impersonate serviceaccounts.".into());
    assert_eq!(
        seen.iter()
            .filter_map(ApiRequest::required_permission)
            .chain([impersonation])
            .collect::<BTreeSet<_>>(),
        granted_permissions(),
        "the roles must grant exactly the permissions that the requests need"
    );
}

#[test]
fn names_are_left_out_of_paths() {
    assert_eq!(
        path_with_placeholders("/api/v1/namespaces/shop/secrets/tls"),
        "/api/v1/namespaces/{namespace}/secrets/{name}"
    );
    assert_eq!(
        path_with_placeholders("/api/v1/namespaces/shop"),
        "/api/v1/namespaces/{name}"
    );
    assert_eq!(
        path_with_placeholders("/apis/apps/v1/namespaces/shop/replicasets"),
        "/apis/apps/v1/namespaces/{namespace}/replicasets"
    );
    assert_eq!(path_with_placeholders("/api/v1/pods"), "/api/v1/pods");
}
