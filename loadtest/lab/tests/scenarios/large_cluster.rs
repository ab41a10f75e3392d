//! Tests an observer of a cluster whose facts do not fit into one message.

use ed25519_dalek::SigningKey;
use picket_adapters::in_memory::InMemoryBus;
use picket_cluster_control::observer::{Observer, ObserverSettings};
use picket_core::ids::Principal;
use picket_core::ports::Bus as _;
use picket_core::time::Timestamp;
use picket_kubernetes::{InMemoryObjects, ObjectReader};
use picket_state_machine::{InMemoryCoordinator, Settings};
use serde_json::json;
use std::sync::Arc;

const NOW: Timestamp = Timestamp(1_700_000_000_000);
const WORKLOADS: usize = 2000;
/// The default limit of a NATS server.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

#[tokio::test]
async fn facts_of_every_workload_arrive_in_small_messages() {
    let objects = InMemoryObjects::default();
    let kinds = ["Deployment", "StatefulSet", "DaemonSet", "Rollout"];
    for (number, kind) in (0..WORKLOADS).zip(kinds.iter().cycle()) {
        let name = format!("app-{}", number / kinds.len());
        objects.put(json!({"kind": kind, "metadata": {"namespace": "shop", "name": name}}));
    }
    let key = SigningKey::from_bytes(&[7; 32]);
    let coordinator = InMemoryCoordinator::new(Settings::default(), key, Arc::new(|| NOW));
    let settings = ObserverSettings {
        cluster: "east".into(),
        name: "observer".into(),
        facts_period_ms: 2000,
        graph_refresh_ms: 30_000,
        tick_ms: 5000,
        monitor_window_ms: 600_000,
        detection: Default::default(),
    };
    let bus = InMemoryBus::default();
    let client = coordinator.handle_for(Principal::Observer("east".into()));
    let mut observer = Observer::new(
        settings,
        bus.clone(),
        client,
        ObjectReader::new("east".into(), objects),
    );
    observer.step(NOW).await.unwrap();

    let state = serde_json::to_value(coordinator.clone_state()).unwrap();
    let services = &state["clusters"]["east"]["facts"]["services"];
    assert_eq!(services.as_object().unwrap().len(), WORKLOADS);
    let messages = bus.latest("", 0).await.unwrap();
    let mut sizes = messages.iter().map(|message| message.value.len());
    assert!(sizes.clone().sum::<usize>() > MESSAGE_BYTES_MAX);
    assert!(sizes.all(|bytes| bytes < MESSAGE_BYTES_MAX));
}
