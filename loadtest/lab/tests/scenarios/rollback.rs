//! Tests which revision a rollback restores, and when it needs approval.

use crate::world::{finish, start, time_of_state, was_asked};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::RemediationKind;
use picket_core::config::Config;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::ports::Bus as _;
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use picket_core::topics::{self, PublishedService};
use picket_kubernetes::{FENCING_TOKEN, Kind, VersionedStore as _, WriteMode};
use picket_lab::eval::mesh::{Mesh, SharedCluster};
use picket_lab::eval::world::RunSpec;
use picket_loadtest::SimCluster;
use picket_loadtest::scenario::Scenario;
use picket_loadtest::store::ObjectKey;
use serde_json::{Value, json};

const START: Timestamp = Timestamp(1_700_000_000_000);

/// Starts a new observer and returns the target of a rollback after its first reading.
async fn observe_rollback_target(cluster: &SharedCluster, bus: &InMemoryBus) -> Option<i64> {
    let now = cluster.lock().now();
    let mut mesh = Mesh::new(Config::default(), now).with_bus(bus.clone());
    mesh.add_cluster(cluster).unwrap();
    mesh.send_changes();
    mesh.step_observers(now).await.unwrap();
    let topic = topics::service_topic(&ServiceId::new("east", "logistics", "tracking"));
    let message = bus.latest(&topic, 0).await.unwrap().remove(0);
    let service: PublishedService = serde_json::from_slice(&message.value).unwrap();
    service.readings.circumstances.history.rollback_target()
}

/// Changes an annotation of the pod template, and runs the cluster for a minute.
fn roll_out(cluster: &SharedCluster, annotation: &str, value: &str) {
    let mut cluster = cluster.lock();
    let key = ObjectKey::new("apps/v1", "Deployment", "logistics", "tracking");
    cluster.store.update(&key, |deployment| {
        deployment["spec"]["template"]["metadata"]["annotations"][annotation] = json!(value);
    });
    let end = cluster.now().plus_ms(60_000);
    cluster.advance(end);
}

#[tokio::test]
async fn rollback_target_survives_two_releases_and_observer_restarts() {
    let cluster = SharedCluster::new(SimCluster::new("east", 1, START, Default::default()));
    let bus = InMemoryBus::default();
    assert_eq!(observe_rollback_target(&cluster, &bus).await, None);
    for (annotation, value, expected) in [
        ("kubectl.kubernetes.io/restartedAt", "today", None),
        ("release", "first", Some(2)),
        ("release", "second", Some(2)),
    ] {
        roll_out(&cluster, annotation, value);
        let target = observe_rollback_target(&cluster, &bus).await;
        assert_eq!(target, expected, "{annotation}: {value}");
    }
    let empty_bus = InMemoryBus::default();
    assert_eq!(observe_rollback_target(&cluster, &empty_bus).await, None);
}

/// Runs the demo's faults with these annotations on every Deployment, and returns the rollbacks.
async fn run_and_collect_rollbacks(mut annotations: Value) -> Vec<LedgerEntry> {
    const RUN_S: i64 = 540;
    let mut world = start(&RunSpec::new(Scenario::Demo, 2, RUN_S)).await;
    annotations[FENCING_TOKEN] = json!("1");
    let patch = json!({"metadata": { "annotations": annotations }});
    for api in world.clusters.values().map(SharedCluster::actuator_api) {
        for deployment in api.list(Kind::Deployment, None).await.unwrap() {
            let field = |name: &str| deployment["metadata"][name].as_str().unwrap();
            let at = Kind::Deployment.object_ref(field("namespace"), field("name"));
            if deployment["metadata"]["labels"]["picket.dev/managed"] != "false" {
                api.patch(&at, &patch, WriteMode::Commit).await.unwrap();
            }
        }
    }
    world.run(RUN_S).await.unwrap();
    let mut ledger = finish(world).await.1.ledger;
    ledger.retain(|entry| {
        matches!(&entry.work, Work::Do { action } if action.kind() == RemediationKind::Rollback)
            && time_of_state(entry, EntryState::Permitted).is_some()
    });
    assert!(!ledger.is_empty());
    ledger
}

#[tokio::test]
#[ignore = "runs the demo's faults twice"]
async fn rollback_is_autonomous_unless_it_has_a_risk() {
    let explains = |entry: &LedgerEntry| entry.proposal.sentence.contains("needs approval");
    let plain = run_and_collect_rollbacks(json!({})).await;
    assert!(!plain.iter().all(was_asked), "{plain:?}");
    assert!(!plain.iter().any(explains), "{plain:?}");
    for entry in run_and_collect_rollbacks(json!({"meta.helm.sh/release-name": "shop"})).await {
        assert!(was_asked(&entry) && explains(&entry), "{entry:?}");
    }
}
