//! Tests that all of an observer's facts arrive, also if they do not fit into one message.

use picket_assembly::ClusterSource;
use picket_core::config::Config;
use picket_core::ports::Bus as _;
use picket_core::time::Timestamp;
use picket_inventory::Kind;
use picket_kubernetes::{ApiObjects, KubernetesReader, client_from_router};
use picket_lab::eval::mesh::{CALL_TIMEOUT_MS, Mesh, MeshReader, send_list, signing_key};
use picket_state_machine::{InMemoryCoordinator, Settings};
use serde_json::{Value, json};

const NOW: Timestamp = Timestamp(1_700_000_000_000);
const WORKLOADS: usize = 2000;
/// The default limit of a NATS server.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Adds an observer that publishes only the state of `count` workloads of each of these kinds.
fn observe(mesh: &mut Mesh, kinds: &[Kind], count: usize) {
    let api = ApiObjects::new(client_from_router(axum::Router::new(), ""), CALL_TIMEOUT_MS);
    let (source, changes) = MeshReader::source(KubernetesReader::new("east".into(), api));
    for kind in Kind::ALL.into_iter().filter(|kind| *kind != Kind::Secret) {
        let workload = |number| {
            let metadata = json!({"namespace": "shop", "name": format!("app-{number}")});
            json!({"kind": kind.as_str(), "metadata": metadata})
        };
        let count = if kinds.contains(&kind) { count } else { 0 };
        send_list(&changes, kind, (0..count).map(workload).collect());
    }
    mesh.add_observer("east".into(), ClusterSource::listed(source.reader), None);
}

fn facts(mesh: &Mesh) -> Value {
    let mut state = serde_json::to_value(mesh.coordinator.clone_state()).unwrap();
    state["clusters"]["east"]["facts"]["services"].take()
}

#[tokio::test]
async fn facts_that_rule_level_1_dropped_arrive_once_the_level_is_raised() {
    let mut mesh = Mesh::new(Config::default(), NOW);
    mesh.coordinator =
        InMemoryCoordinator::at_first_level(Settings::default(), signing_key(), mesh.clock());
    observe(&mut mesh, &[Kind::Deployment], 1);
    mesh.step_observers(NOW).await.unwrap();
    assert_eq!(facts(&mesh)["east/shop/app-0"]["kept_ready"], Value::Null);
    mesh.coordinator.raise_rule_level();
    mesh.step_observers(NOW.plus_ms(2000)).await.unwrap();
    assert_eq!(facts(&mesh)["east/shop/app-0"]["kept_ready"], 1);
}

#[tokio::test]
async fn facts_of_every_workload_arrive_in_small_messages() {
    let mut mesh = Mesh::new(Config::default(), NOW);
    let kinds = [
        Kind::Deployment,
        Kind::StatefulSet,
        Kind::DaemonSet,
        Kind::Rollout,
    ];
    observe(&mut mesh, &kinds, WORKLOADS / kinds.len());
    mesh.step_observers(NOW).await.unwrap();

    assert_eq!(facts(&mesh).as_object().unwrap().len(), WORKLOADS);
    let messages = mesh.bus.latest("", 0).await.unwrap();
    let mut sizes = messages.iter().map(|message| message.value.len());
    assert!(sizes.clone().sum::<usize>() > MESSAGE_BYTES_MAX);
    assert!(sizes.all(|bytes| bytes < MESSAGE_BYTES_MAX));
}
