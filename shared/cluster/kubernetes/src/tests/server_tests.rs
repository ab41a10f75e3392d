//! Tests that need a server, against the API server of a simulated cluster.

use super::conformance::TestCluster;
use crate::client::objects::{Kind, VersionedStore as _, WriteMode};
use crate::write::stamp::fencing_token;
use crate::{
    ApiObjects, ClusterAccess, KubernetesExecutor, KubernetesReader, WatchingReader, build_client,
    client_from_router,
};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use picket_core::action::Remediation;
use picket_core::facts::ServiceFacts;
use picket_core::guard::Guard;
use picket_core::ids::ServiceId;
use picket_core::outcome::ObjectRef;
use picket_core::ports::{ClusterReader, PortError, Readings, RemediationExecutor as _};
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use picket_executor_conformance::{action_on, assert_refused, expand_volume, renew_certificate};
use picket_loadtest::SimCluster;
use picket_loadtest::cluster::dependence::ClusterDependency;
use picket_loadtest::emitters::MonitoringSetup;
use picket_loadtest::kubernetes_api::{ApiTokens, router, router_with_admin};
use picket_loadtest::parameters::SimParameters;
use picket_loadtest::store::{ObjectKey, ObjectStore, StoreError};
use picket_test_kit::eventually;
use serde_json::{Value, json};
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, SystemTime};

const START_TIME: Timestamp = Timestamp(1_700_000_000_000);
const TIMEOUT_MS: u64 = 2000;

pub(crate) fn tokens() -> ApiTokens {
    ApiTokens {
        read: "reads".into(),
        write: "writes".into(),
    }
}

/// Returns the authorizer's answer to a request for a kind that the role does not mention.
pub(crate) fn forbidden(plural: &str) -> Response {
    let status = json!({
        "kind": "Status", "status": "Failure", "reason": "Forbidden", "code": 403,
        "message": format!("{plural} is forbidden: User \"a\" cannot list resource \"{plural}\""),
    });
    (StatusCode::FORBIDDEN, axum::Json(status)).into_response()
}

type RouterLayer = Arc<dyn Fn(axum::Router) -> axum::Router + Send + Sync>;

pub(crate) struct SimulatedServer {
    cluster: Arc<Mutex<SimCluster>>,
    layer: Option<RouterLayer>,
}

impl SimulatedServer {
    pub fn new() -> Self {
        Self::with_parameters(SimParameters::default())
    }

    /// Creates a cluster that also has StatefulSets and a DaemonSet.
    pub fn with_mixed_workloads() -> Self {
        Self::with_parameters(SimParameters {
            emitter: Some(MonitoringSetup::Every60s),
            ..SimParameters::default()
        })
    }

    fn with_parameters(parameters: SimParameters) -> Self {
        Self {
            cluster: Arc::new(Mutex::new(SimCluster::new(
                "east", 1, START_TIME, parameters,
            ))),
            layer: None,
        }
    }

    /// Adds a layer between the clients and the API.
    pub fn with_layer(
        self,
        layer: impl Fn(axum::Router) -> axum::Router + Send + Sync + 'static,
    ) -> Self {
        Self {
            layer: Some(Arc::new(layer)),
            ..self
        }
    }

    /// Answers the requests for which `answer` returns a response, in place of the API.
    pub fn intercepting(
        self,
        answer: impl Fn(&Request) -> Option<Response> + Clone + Send + Sync + 'static,
    ) -> Self {
        let intercept = move |request: Request, next: Next| {
            let response = answer(&request);
            async move {
                match response {
                    Some(response) => response,
                    None => next.run(request).await,
                }
            }
        };
        self.with_layer(move |router| router.layer(from_fn(intercept.clone())))
    }

    pub fn reader(&self) -> KubernetesReader {
        KubernetesReader::new("east".into(), self.objects("reads"))
    }

    /// Serves the API on a port until the test ends.
    async fn serve(&self, token: &str) -> ClusterAccess {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, router(self.cluster(), tokens())).into_future());
        ClusterAccess {
            url,
            token: token.into(),
            ca_pem: None,
        }
    }

    /// Creates a cluster without the simulated services, so that it contains only the suite's
    /// objects.
    pub fn empty() -> Self {
        // The suite creates hundreds of clusters, and starting the services' pods is slow.
        static SERVICES: LazyLock<Vec<&str>> = LazyLock::new(|| {
            picket_loadtest::topology::services()
                .iter()
                .map(|spec| spec.name)
                .collect()
        });
        let made = Self::with_parameters(SimParameters {
            omitted_services: &SERVICES,
            ..SimParameters::default()
        });
        made.cluster.lock().unwrap().store = ObjectStore::new(1, START_TIME);
        made
    }

    pub fn cluster(&self) -> Arc<Mutex<SimCluster>> {
        self.cluster.clone()
    }

    /// Returns a client with all permissions that is not subject to the fence.
    pub fn admin_client(&self) -> kube::Client {
        client_from_router(
            router_with_admin(self.cluster.clone(), tokens(), "admin".into()),
            "admin",
        )
    }

    pub fn objects(&self, token: &str) -> ApiObjects {
        let api = router(self.cluster.clone(), tokens());
        let api = match &self.layer {
            Some(layer) => layer(api),
            None => api,
        };
        ApiObjects::new(client_from_router(api, token), TIMEOUT_MS)
    }
}

fn key_of(at: &ObjectRef) -> ObjectKey {
    let api_version = Kind::from_name(&at.kind).unwrap().api_version();
    ObjectKey::new(&api_version, &at.kind, &at.namespace, &at.name)
}

impl TestCluster for SimulatedServer {
    type Objects = ApiObjects;

    fn objects(&self) -> ApiObjects {
        self.objects("writes")
    }

    fn put_external(&self, mut object: Value) {
        let store = &mut self.cluster.lock().unwrap().store;
        if store
            .get(&ObjectKey::from_object(&object).unwrap())
            .is_some()
        {
            object["metadata"]
                .as_object_mut()
                .unwrap()
                .remove("resourceVersion");
            store.replace(object).unwrap();
        } else {
            store.create(object).unwrap();
        }
    }

    fn delete_external(&self, at: &ObjectRef) {
        let store = &mut self.cluster.lock().unwrap().store;
        store.delete(&key_of(at), None).unwrap();
    }

    fn read(&self, at: &ObjectRef) -> Option<Value> {
        let key = key_of(at);
        self.cluster
            .lock()
            .unwrap()
            .store
            .get(&key)
            .map(|object| (**object).clone())
    }

    fn spec_changes(&self, at: &ObjectRef) -> u64 {
        let store = &self.cluster.lock().unwrap().store;
        let events = match store.events_after(0) {
            Err(StoreError::Gone { oldest, .. }) => store.events_after(oldest - 1),
            events => events,
        };
        let of_it = events
            .unwrap()
            .into_iter()
            .filter(|event| event.key.kind == at.kind && event.key.name == at.name);
        let mut specs: Vec<Value> = of_it
            .map(|event| json!([event.object["spec"], event.object["data"]]))
            .collect();
        specs.dedup();
        specs.len() as u64
    }
}

#[tokio::test]
async fn watches_and_lists_agree() {
    let world = SimulatedServer::new();
    let service = first_service(&world).await;
    let (listed, followed) = (world.reader(), WatchingReader::new(world.reader()));
    let key = ObjectKey::new("apps/v1", "Deployment", &service.namespace, &service.name);
    for replicas in [7, 2] {
        let resize = |deployment: &mut Value| deployment["spec"]["replicas"] = json!(replicas);
        world.cluster.lock().unwrap().store.update(&key, resize);
        let expected = read(&listed, &BTreeSet::new()).await;
        let at_once = read(&followed, &BTreeSet::from([service.clone()])).await;
        assert_eq!(
            at_once[&service], expected[&service],
            "the target of an open action is read directly"
        );
        let follows = async || read(&followed, &BTreeSet::new()).await == expected;
        eventually("the watches follow", follows).await;
    }
    let all = read_all(&followed).await;
    assert!(all.iter().all(|(.., readings)| readings.wiring.is_some()));
}

async fn read_all(reader: &impl ClusterReader) -> Vec<(ServiceId, ServiceFacts, Readings)> {
    let (reserved, targets) = (BTreeMap::new(), BTreeSet::new());
    reader.read(&reserved, &targets).await.unwrap()
}

async fn read(
    reader: &impl ClusterReader,
    targets: &BTreeSet<ServiceId>,
) -> BTreeMap<ServiceId, (ServiceFacts, Readings)> {
    let services = reader.read(&BTreeMap::new(), targets).await.unwrap();
    services
        .into_iter()
        .map(|(service, facts, mut readings)| {
            // It comes from the inventory, which the plain reader does not have.
            readings.wiring = None;
            (service, (facts, readings))
        })
        .collect()
}

#[tokio::test]
async fn read_credentials_cannot_prepare_or_write() {
    let world = SimulatedServer::new();
    let service = first_service(&world).await;
    let work = action_on(service.clone(), Remediation::RolloutRestart);
    let answer = KubernetesExecutor::new(world.objects("reads"))
        .prepare(&work)
        .await;
    assert_refused(&answer, "cannot get");
    let at = Kind::Deployment.object_ref(&service.namespace, &service.name);
    let answer = world
        .objects("reads")
        .patch(&at, &json!({"spec": {"replicas": 1}}), WriteMode::Commit)
        .await;
    assert_matches!(answer, Err(PortError::Refused { .. }));
    let answer = world.objects("nobody's").get(&at).await;
    assert_matches!(answer, Err(PortError::Unavailable { .. }));
}

async fn first_service(world: &SimulatedServer) -> ServiceId {
    let services = read_all(&world.reader()).await;
    services
        .into_iter()
        .find(|(_, facts, _)| !facts.protected)
        .unwrap()
        .0
}

#[tokio::test]
async fn reads_healthy_cluster() {
    let world = SimulatedServer::new();
    let services = read_all(&world.reader()).await;
    assert!(services.len() > 5);
    for (service, facts, readings) in &services {
        assert_eq!(
            (facts.ready, facts.total),
            (facts.desired, facts.desired),
            "{service}: {facts:?}"
        );
        assert!(
            facts.desired > 0 && !facts.foreign_rollout && facts.disrupted_by_others == 0,
            "{service}: {facts:?}"
        );
        assert!((1..=3).contains(&facts.tier));
        assert_eq!(
            (facts.guard, facts.kept_ready),
            (Guard::Free, Some(facts.desired - facts.desired / 4)),
            "{service}"
        );
        assert_eq!(readings.container.as_deref(), Some(service.name.as_str()));
        assert_eq!(readings.replicas_desired, Some(facts.desired));
        assert!(
            readings.memory_limit_bytes.is_some() && readings.cpu_request_cores.is_some(),
            "{service}: {readings:?}"
        );
    }
}

#[tokio::test]
async fn detects_cluster_dependencies_regardless_of_name() {
    let world = SimulatedServer::new();
    let depended = [
        ("cart", ClusterDependency::Dns, Guard::ClusterDns),
        ("stock", ClusterDependency::Webhook, Guard::Webhook),
        ("blob", ClusterDependency::Api, Guard::ApiService),
    ];
    for (name, how, _) in depended {
        let mut cluster = world.cluster.lock().unwrap();
        cluster.add_cluster_dependency(name, how);
    }
    world.cluster.lock().unwrap().reduce_to_single_pod("fraud");
    let reader = world.reader();
    assert_eq!(
        reader.missing_permissions().await.unwrap(),
        Vec::<String>::new()
    );
    for (service, facts, _) in read_all(&reader).await {
        let guard = depended
            .iter()
            .find(|(name, ..)| *name == service.name)
            .map_or(Guard::Free, |(.., guard)| *guard);
        assert_eq!(facts.guard, guard, "{service}");
        assert_eq!(
            facts.kept_ready == Some(0),
            service.name == "fraud",
            "{service}"
        );
    }
}

/// The roles of an older release do not let the observer list all kinds.
#[tokio::test]
async fn guard_is_unknown_without_list_permission() {
    let world = SimulatedServer::new().intercepting(|request| {
        let is_hidden = request.uri().path().ends_with("/apiservices");
        is_hidden.then(|| StatusCode::FORBIDDEN.into_response())
    });
    let reader = world.reader();
    assert_eq!(
        reader.missing_permissions().await.unwrap(),
        ["list apiservices"]
    );
    let services = read_all(&reader).await;
    assert!(
        !services.is_empty()
            && services
                .iter()
                .all(|(_, facts, _)| facts.guard == Guard::Unknown)
    );
}

#[tokio::test]
async fn sends_token_over_tcp() {
    let world = SimulatedServer::new();
    let list_pods = async |token| {
        let client = build_client(&world.serve(token).await).unwrap();
        ApiObjects::new(client, TIMEOUT_MS)
            .list(Kind::Pod, None)
            .await
    };
    assert!(!list_pods("reads").await.unwrap().is_empty());
    assert_matches!(list_pods("no").await, Err(PortError::Unavailable { .. }));
}

#[tokio::test]
async fn write_succeeds_with_a_renewed_token_without_a_restart() {
    let world = SimulatedServer::new();
    let access = world.serve("").await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "expired\n").unwrap();
    let token = picket_files::TokenFile::open(file.path()).unwrap();
    let objects = ApiObjects::new(build_client(&access).unwrap(), TIMEOUT_MS).with_token(token);
    let executor = KubernetesExecutor::new(objects);
    let answer = executor.fence_all(FencingToken(9)).await;
    assert_matches!(answer, Err(PortError::Unavailable { .. }));

    std::fs::write(&file, "writes\n").unwrap();
    // Backdate the token file, because the client does not read a file that has just changed and
    // may be incomplete.
    let a_minute_ago = SystemTime::now() - Duration::from_secs(60);
    file.as_file().set_modified(a_minute_ago).unwrap();
    executor.fence_all(FencingToken(9)).await.unwrap();
    let fence = world
        .read(&crate::write::fences::default_fence_ref())
        .unwrap();
    assert_eq!(fencing_token(&fence), Some(FencingToken(9)));
}

#[tokio::test]
async fn roles_for_deployments_alone_keep_working() {
    let world = SimulatedServer::with_mixed_workloads().intercepting(|request| {
        let newer = [
            "statefulsets",
            "daemonsets",
            "rollouts",
            "controllerrevisions",
            "certificates",
        ];
        let is_asked = |kind: &&str| request.uri().path().contains(kind);
        newer.into_iter().find(is_asked).map(forbidden)
    });
    let ids = world.cluster.lock().unwrap().service_ids();
    let named = |name| ids.iter().find(|id| id.workload_name() == name).unwrap();
    let reader = WatchingReader::new(world.reader());
    let services = read(&reader, &BTreeSet::from([named("cart").clone()])).await;
    assert!(services.contains_key(named("cart")) && !services.contains_key(named("stock")));

    let executor = KubernetesExecutor::new(world.objects("writes"));
    let work = |name, remediation| action_on(named(name).clone(), remediation);
    executor
        .prepare(&work("cart", Remediation::RolloutRestart))
        .await
        .unwrap();
    let expand = expand_volume("data", 64);
    let renew = renew_certificate("tls");
    for work in [work("stock", expand), work("cart", renew)] {
        let error = executor.prepare(&work).await.unwrap_err();
        assert!(error.is_missing_permission(), "{error}");
    }
    executor.fence_all(FencingToken(9)).await.unwrap();
}

#[tokio::test]
async fn reports_drain_to_the_workloads_that_it_evicts() {
    let world = SimulatedServer::with_mixed_workloads();
    let pods = world.objects("reads").list(Kind::Pod, None).await.unwrap();
    let pod = pods
        .iter()
        .find(|pod| pod["metadata"]["name"] == "stock-0")
        .unwrap();
    let taint =
        json!({"key": "node.kubernetes.io/unschedulable", "timeAdded": START_TIME.to_rfc3339()});
    world.put_external(json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": pod["spec"]["nodeName"]},
        "spec": {"unschedulable": true, "taints": [taint]},
    }));
    let reader = WatchingReader::new(world.reader());
    eventually("the lists are read", async || reader.names().is_some()).await;
    let services = read(&reader, &BTreeSet::new()).await;
    let drain = |prefix: &str| {
        let (_, (_, readings)) = services
            .iter()
            .find(|(id, _)| id.name.starts_with(prefix))
            .unwrap();
        readings
            .circumstances
            .drain
            .as_ref()
            .map(|drain| drain.since)
    };
    assert_eq!(
        (drain("StatefulSet/stock"), drain("DaemonSet/")),
        (Some(START_TIME), None)
    );
}

#[tokio::test]
async fn fence_outlasts_a_burst_of_status_updates() {
    let first_write = Arc::new(std::sync::OnceLock::new());
    let world = SimulatedServer::new().intercepting(move |request| {
        let elapsed = || first_write.get_or_init(std::time::Instant::now).elapsed();
        let conflicts = request.method() == "PATCH" && elapsed().as_millis() < 300;
        conflicts.then(|| StatusCode::CONFLICT.into_response())
    });
    let work = action_on(first_service(&world).await, Remediation::RolloutRestart);
    let at = crate::write::plan::target_object(work.action());
    let executor = KubernetesExecutor::new(world.objects("writes"));
    executor.fence(&work, FencingToken(9)).await.unwrap();
    assert_eq!(
        fencing_token(&world.read(&at).unwrap()),
        Some(FencingToken(9))
    );
}
