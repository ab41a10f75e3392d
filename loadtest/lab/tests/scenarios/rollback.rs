//! Tests which revision a rollback restores, and when it needs approval.

use ed25519_dalek::SigningKey;
use picket_adapters::in_memory::InMemoryBus;
use picket_assembly::ClusterSource;
use picket_core::action::RemediationKind;
use picket_core::config::Config;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{Principal, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::ports::Bus as _;
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use picket_core::topics::{self, PublishedService};
use picket_kubernetes::{
    ApiObjects, FENCING_TOKEN, Kind, ObjectReader, VersionedStore as _, WriteMode,
    client_from_router,
};
use picket_lab::eval::world::SimulatedWorld;
use picket_loadtest::SimCluster;
use picket_loadtest::disturbance::Disturbance;
use picket_loadtest::kubernetes_api::{ApiTokens, router};
use picket_loadtest::scenario::Scenario;
use picket_loadtest::store::ObjectKey;
use picket_state_machine::{InMemoryCoordinator, Settings};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

const START: Timestamp = Timestamp(1_700_000_000_000);

/// Starts a new observer and returns the target of a rollback after its first reading.
async fn observe_rollback_target(
    cluster: &Arc<Mutex<SimCluster>>,
    bus: &InMemoryBus,
) -> Option<i64> {
    let now = cluster.lock().unwrap().now();
    let key = SigningKey::from_bytes(&[7; 32]);
    let coordinator = InMemoryCoordinator::new(Settings::default(), key, Arc::new(move || now));
    let tokens = ApiTokens {
        read: "read".into(),
        write: "write".into(),
    };
    let api = client_from_router(router(cluster.clone(), tokens), "read");
    let reader = ObjectReader::new("east".into(), ApiObjects::new(api, 30_000));
    let client = coordinator.handle_for(Principal::Observer("east".into()));
    let (config, source) = (Config::default(), ClusterSource::listed(reader));
    let mut observer = picket_assembly::observer(
        &config,
        "east".into(),
        "observer",
        bus.clone(),
        client,
        source,
    );
    observer.step(now).await.unwrap();
    let topic = topics::service_topic(&ServiceId::new("east", "logistics", "tracking"));
    let message = bus.latest(&topic, 0).await.unwrap().remove(0);
    let service: PublishedService = serde_json::from_slice(&message.value).unwrap();
    service.readings.circumstances.history.rollback_target()
}

/// Changes an annotation of the pod template, and runs the cluster for a minute.
fn roll_out(cluster: &Mutex<SimCluster>, annotation: &str, value: &str) {
    let mut cluster = cluster.lock().unwrap();
    let key = ObjectKey::new("apps/v1", "Deployment", "logistics", "tracking");
    cluster.store.update(&key, |deployment| {
        deployment["spec"]["template"]["metadata"]["annotations"][annotation] = json!(value);
    });
    let end = cluster.now().plus_ms(60_000);
    cluster.advance(end);
}

#[tokio::test]
async fn rollback_target_survives_two_releases_and_observer_restarts() {
    let cluster = SimCluster::new("east", 1, START, Default::default());
    let (cluster, bus) = (Arc::new(Mutex::new(cluster)), InMemoryBus::default());
    assert_eq!(observe_rollback_target(&cluster, &bus).await, None);
    roll_out(&cluster, "kubectl.kubernetes.io/restartedAt", "today");
    assert_eq!(
        observe_rollback_target(&cluster, &bus).await,
        None,
        "only restarted"
    );
    for release in ["first", "second"] {
        roll_out(&cluster, "release", release);
        assert_eq!(
            observe_rollback_target(&cluster, &bus).await,
            Some(2),
            "{release}"
        );
    }
    assert_eq!(
        observe_rollback_target(&cluster, &InMemoryBus::default()).await,
        None
    );
}

/// Runs the demo's faults with these annotations on every Deployment, and returns the rollbacks.
async fn run_and_collect_rollbacks(mut annotations: Value) -> Vec<LedgerEntry> {
    const RUN_S: i64 = 540;
    let retriever = tokio::task::spawn_blocking(picket::roles::agent::load_shared_retriever);
    let retriever = retriever.await.unwrap().unwrap();
    let quiet = Disturbance::default();
    let mut world = SimulatedWorld::new(Scenario::Demo, 2, RUN_S, &quiet, &retriever)
        .await
        .unwrap();
    annotations[FENCING_TOKEN] = json!("1");
    let patch = json!({"metadata": { "annotations": annotations }});
    for api in [world.actuator_api(0), world.actuator_api(1)] {
        for deployment in api.list(Kind::Deployment, None).await.unwrap() {
            let field = |name: &str| deployment["metadata"][name].as_str().unwrap();
            let at = Kind::Deployment.object_ref(field("namespace"), field("name"));
            if deployment["metadata"]["labels"]["picket.dev/managed"] != "false" {
                api.patch(&at, &patch, WriteMode::Commit).await.unwrap();
            }
        }
    }
    world.run(RUN_S).await.unwrap();
    let mut ledger = world.finish().await.unwrap().1.ledger;
    ledger.retain(|entry| {
        matches!(&entry.work, Work::Do { action } if action.kind() == RemediationKind::Rollback)
            && reached_state(entry, EntryState::Permitted)
    });
    assert!(!ledger.is_empty());
    ledger
}

fn reached_state(entry: &LedgerEntry, wanted: EntryState) -> bool {
    entry.history.iter().any(|(_, state)| *state == wanted)
}

#[tokio::test]
#[ignore = "runs the demo's faults twice"]
async fn rollback_is_autonomous_unless_it_has_a_risk() {
    let asked = |entry: &LedgerEntry| reached_state(entry, EntryState::AwaitingApproval);
    let explains = |entry: &LedgerEntry| entry.proposal.sentence.contains("needs approval");
    let plain = run_and_collect_rollbacks(json!({})).await;
    assert!(!plain.iter().all(asked), "{plain:?}");
    assert!(!plain.iter().any(explains), "{plain:?}");
    for entry in run_and_collect_rollbacks(json!({"meta.helm.sh/release-name": "shop"})).await {
        assert!(asked(&entry) && explains(&entry), "{entry:?}");
    }
}
