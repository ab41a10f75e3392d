//! Tests the cluster watcher against the simulated API server, whose responses match those recorded
//! from a real one.

use super::*;
use crate::client_from_router;
use crate::tests::server_tests::tokens;
use picket_core::time::Timestamp;
use picket_inventory::{Inventory, LiveInventory};
use picket_loadtest::SimCluster;
use picket_loadtest::kubernetes_api::{ApiFaults, router_with_faults};
use picket_loadtest::parameters::SimParameters;
use serde_json::json;
use std::sync::{Arc, Mutex};

const TIMEOUT_MS: u64 = 5000;

struct WatcherFixture {
    cluster: Arc<Mutex<SimCluster>>,
    trouble: ApiFaults,
    updates: mpsc::Receiver<InventoryUpdate>,
    view: LiveInventory,
    _tasks: JoinSet<()>,
}

fn pod(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "lab"}, "status": {"phase": "Running"}})
}

impl WatcherFixture {
    fn new(
        token: &str,
        watch_duration: Duration,
        prepare: impl FnOnce(&mut SimCluster, &ApiFaults),
    ) -> Self {
        let mut cluster = SimCluster::new("east", 1, Timestamp(0), SimParameters::default());
        let trouble = ApiFaults::default();
        prepare(&mut cluster, &trouble);
        let cluster = Arc::new(Mutex::new(cluster));
        let router = router_with_faults(cluster.clone(), tokens(), "admin".into(), trouble.clone());
        let follower = ClusterWatcher {
            watch_duration,
            end_grace: Duration::from_millis(500),
            ..ClusterWatcher::new(
                ApiObjects::new(client_from_router(router, token), TIMEOUT_MS),
                Vec::new(),
            )
        };
        let (sender, updates) = mpsc::channel(8);
        // The roles of observers do not allow reading secrets.
        let kinds: Vec<Kind> = Inventory::KINDS.into_iter().chain([Kind::Secret]).collect();
        let tasks = follower.start(&kinds, &sender);
        Self {
            cluster,
            trouble,
            updates,
            view: LiveInventory::default(),
            _tasks: tasks,
        }
    }

    /// Applies the watcher's updates to the inventory until it satisfies the condition.
    async fn wait_until(&mut self, what: &str, holds: impl Fn(&LiveInventory) -> bool) {
        let wait = async {
            while !holds(&self.view) {
                self.view
                    .apply_update(self.updates.recv().await.expect("the watcher is running"));
            }
        };
        tokio::time::timeout(Duration::from_secs(60), wait)
            .await
            .unwrap_or_else(|_| panic!("timed out: {what}"));
    }

    fn create_pod(&self, name: &str) {
        let mut cluster = self.cluster.lock().unwrap();
        cluster.store.create(pod(name)).unwrap();
    }
}

/// Returns the number of pods of the namespace `lab` in the inventory.
fn pod_count(view: &LiveInventory) -> usize {
    view.inventory
        .workloads()
        .iter()
        .filter(|workload| workload.workload.namespace == "lab")
        .count()
}

fn is_complete(view: &LiveInventory) -> bool {
    view.is_complete(&Inventory::KINDS, 0)
}

fn create_pods(count: usize) -> impl FnOnce(&mut SimCluster, &ApiFaults) {
    move |cluster, _| {
        (0..count).for_each(|index| drop(cluster.store.create(pod(&format!("pod-{index}")))))
    }
}

#[tokio::test]
async fn lists_all_pages_then_watches() {
    let mut lab = WatcherFixture::new("admin", WATCH_DURATION, create_pods(1100));
    lab.wait_until("everything is read", is_complete).await;
    assert_eq!(pod_count(&lab.view), 1100);
    lab.create_pod("new");
    lab.wait_until("the new pod is seen", |view| pod_count(view) == 1101)
        .await;
    let key = picket_loadtest::store::ObjectKey::new("v1", "Pod", "lab", "new");
    lab.cluster
        .lock()
        .unwrap()
        .store
        .delete(&key, None)
        .unwrap();
    lab.wait_until("the pod is gone", |view| pod_count(view) == 1100)
        .await;
}

#[tokio::test]
async fn replaces_stalled_watch_and_relists_expired_one() {
    let mut lab = WatcherFixture::new("admin", Duration::from_secs(1), create_pods(3));
    lab.wait_until("everything is read", is_complete).await;
    lab.trouble.stall_watches(true);
    for index in 0..=picket_loadtest::store::EVENTS_MAX {
        lab.create_pod(&format!("missed-{index}"));
    }
    lab.trouble.stall_watches(false);
    lab.wait_until("what was missed is seen", |view| {
        pod_count(view) == 3 + picket_loadtest::store::EVENTS_MAX + 1
    })
    .await;
}

#[tokio::test]
async fn reads_only_metadata_of_config_maps_unless_the_namespace_opted_in() {
    let map = |name: &str| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "lab"}, "data": {"key": "content"}});
    let mut cluster = SimCluster::new("east", 1, Timestamp(0), SimParameters::default());
    cluster.store.create(map("old")).unwrap();
    let cluster = Arc::new(Mutex::new(cluster));
    let router = router_with_faults(
        cluster.clone(),
        tokens(),
        "admin".into(),
        ApiFaults::default(),
    );
    let objects = ApiObjects::new(client_from_router(router, "reads"), TIMEOUT_MS);
    let page = objects
        .list_page(Kind::ConfigMap, Some("lab"), None)
        .await
        .unwrap();
    let mut events = objects
        .watch(Kind::ConfigMap, Some("lab"), &page.version, WATCH_DURATION)
        .await
        .unwrap();
    cluster.lock().unwrap().store.create(map("new")).unwrap();
    let Some(Ok(WatchEvent::Added(new))) = events.next().await else {
        panic!("expected an Added event")
    };
    for (name, object) in [("old", &page.items[0]), ("new", &new)] {
        assert_eq!(
            (&object["metadata"]["name"], object.get("data")),
            (&json!(name), None)
        );
    }

    let mut other = map("other");
    other["metadata"]["namespace"] = json!("closed");
    cluster.lock().unwrap().store.create(other).unwrap();
    let (sender, mut updates) = mpsc::channel(8);
    let watcher = ClusterWatcher::new(objects, Vec::new());
    let watcher = watcher.with_config_map_content(["lab".into()].into());
    let _tasks = watcher.start(&[Kind::ConfigMap], &sender);
    let (mut lists, mut seen) = (0, BTreeSet::new());
    while lists < 2 {
        match updates.recv().await.unwrap() {
            InventoryUpdate::Put { objects, .. } => {
                let has_data = |it: &Value| (key_of(it).unwrap().0, it.get("data").is_some());
                seen.extend(objects.iter().map(has_data));
            }
            InventoryUpdate::EndOfList { .. } => lists += 1,
            _ => {}
        }
    }
    assert_eq!(
        seen,
        [("closed".into(), false), ("lab".into(), true)].into()
    );
}

#[tokio::test]
async fn works_without_watch_permission() {
    let mut lab = WatcherFixture::new("reads", WATCH_DURATION, create_pods(3));
    lab.wait_until("pods are listed", |view| pod_count(view) == 3)
        .await;
    lab.wait_until("Secrets are reported as forbidden", |view| {
        view.forbidden_kinds().contains(&Kind::Secret)
    })
    .await;
}

#[tokio::test]
async fn reports_expired_token() {
    let mut lab = WatcherFixture::new("admin", WATCH_DURATION, |_, trouble| {
        trouble.expire_token("admin")
    });
    lab.wait_until("the reason is known", |view| {
        view.connection_error()
            .is_some_and(|why| why.contains("refuses the token"))
    })
    .await;
}

#[tokio::test]
async fn reports_a_list_that_never_ends() {
    let page = || async { axum::Json(json!({"metadata": {"continue": "again"}, "items": []})) };
    let client = client_from_router(axum::Router::new().fallback(page), "reads");
    let follower = ClusterWatcher::new(ApiObjects::new(client, TIMEOUT_MS), Vec::new());
    let (sender, mut updates) = mpsc::channel(8);
    let _tasks = follower.start(&[Kind::Pod], &sender);
    let mut view = LiveInventory::default();
    for _ in 0..=PAGES_MAX {
        view.apply_update(updates.recv().await.unwrap());
    }
    let why = view.connection_error().unwrap();
    assert!(why.contains("pods") && why.contains("1000 pages"), "{why}");
    assert!(!view.inventory.has_read(Kind::Pod));
}

#[tokio::test]
async fn reports_that_lists_leave_empty_are_read_once_each() {
    let report = |name: &str, spec: Value| json!({"metadata": {"namespace": "lab", "name": name, "resourceVersion": "1"}, "spec": spec});
    let kind = Kind::VulnerabilityManifest;
    let list = json!({"items": [report("deleted", json!({})), report("api", json!({}))]});
    let whole = report("api", json!({"payload": {}}));
    let answer =
        |body: Value| axum::routing::get(move || std::future::ready(axum::Json(body.clone())));
    let missing = json!({"kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404});
    let router = axum::Router::new()
        .route(&kind.collection_path(None), answer(list))
        .route(
            &format!("{}/api", kind.collection_path(Some("lab"))),
            answer(whole.clone()),
        )
        .fallback(move || {
            std::future::ready((
                axum::http::StatusCode::NOT_FOUND,
                axum::Json(missing.clone()),
            ))
        });
    let (sender, mut updates) = mpsc::channel(16);
    let mut watcher = KindWatcher {
        left_out: BTreeSet::new(),
        objects: ApiObjects::new(client_from_router(router, "reads"), TIMEOUT_MS),
        kind,
        namespace: None,
        updates: sender,
        watch_duration: WATCH_DURATION,
        end_grace: WATCH_END_GRACE,
        is_idle: None,
        fetched: BTreeMap::new(),
    };
    for _ in 0..2 {
        assert_eq!(
            watcher.list_and_watch(&mut 0).await.ok(),
            Some(REPORT_LIST_INTERVAL)
        );
    }
    let mut sent = Vec::new();
    while let Ok(update) = updates.try_recv() {
        if let InventoryUpdate::Put { objects, .. } = update {
            sent.extend(objects);
        }
    }
    assert_eq!(sent, [whole]);
}

/// Watches pods on a server that ends each watch after `lasts` or as requested. Returns the updates,
/// and the requested lengths in seconds.
fn watch_quiet_server(
    lasts: Option<Duration>,
    is_idle: watch::Receiver<bool>,
) -> (
    JoinSet<()>,
    mpsc::Receiver<InventoryUpdate>,
    Arc<Mutex<Vec<u64>>>,
) {
    let lengths = Arc::new(Mutex::new(Vec::new()));
    let asked = lengths.clone();
    let answer = move |query: axum::extract::Query<BTreeMap<String, String>>| async move {
        let Some(seconds) = query.get("watch").and(query.get("timeoutSeconds")) else {
            return json!({"metadata": {"resourceVersion": "1"}, "items": []})
                .to_string()
                .into();
        };
        let seconds = seconds.parse().unwrap();
        asked.lock().unwrap().push(seconds);
        let end = tokio::time::sleep(lasts.unwrap_or(Duration::from_secs(seconds)));
        let nothing =
            futures::stream::once(end).filter_map(async |()| None::<std::io::Result<String>>);
        axum::body::Body::from_stream(nothing)
    };
    let client = client_from_router(axum::Router::new().fallback(answer), "reads");
    let watcher = ClusterWatcher::new(ApiObjects::new(client, TIMEOUT_MS), Vec::new());
    let watcher = watcher
        .with_watch_duration(Duration::from_secs(4))
        .with_idle_switch(is_idle);
    let (sender, updates) = mpsc::channel(64);
    (watcher.start(&[Kind::Pod], &sender), updates, lengths)
}

#[tokio::test(start_paused = true)]
async fn idle_watch_is_long_and_gives_way_to_a_short_one() {
    let is_idle = watch::Sender::new(true);
    let (_tasks, mut updates, lengths) = watch_quiet_server(None, is_idle.subscribe());
    tokio::time::sleep(Duration::from_secs(250)).await;
    while updates.try_recv().is_ok() {}
    is_idle.send_replace(false);
    let needed_at = Instant::now();
    let Some(InventoryUpdate::Current { as_of, .. }) = updates.recv().await else {
        panic!("expected a proof")
    };
    assert_eq!(as_of, (needed_at + Duration::from_secs(4)).into_std());
    assert_eq!(lengths.lock().unwrap()[..4], [120, 120, 120, 4]);
}

#[tokio::test(start_paused = true)]
async fn watch_that_ends_early_proves_nothing_and_is_not_repeated_at_once() {
    let (_tasks, mut updates, lengths) =
        watch_quiet_server(Some(Duration::ZERO), watch::channel(false).1);
    tokio::time::sleep(Duration::from_secs(60)).await;
    let updates: Vec<_> = std::iter::from_fn(|| updates.try_recv().ok()).collect();
    let proofs = updates
        .iter()
        .filter(|one| matches!(one, InventoryUpdate::Current { .. }));
    assert_eq!(proofs.count(), 1, "only the list is a proof");
    assert!(matches!(
        updates.last(),
        Some(InventoryUpdate::Access {
            access: KindAccess::Lost { .. },
            ..
        })
    ));
    assert!(lengths.lock().unwrap().len() < 20);
}
