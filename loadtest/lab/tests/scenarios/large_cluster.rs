//! Tests that all of an observer's facts arrive, also if they do not fit into one message.

use ed25519_dalek::SigningKey;
use picket_adapters::in_memory::InMemoryBus;
use picket_assembly::ClusterSource;
use picket_core::config::Config;
use picket_core::ids::Principal;
use picket_core::ports::Bus as _;
use picket_core::time::Timestamp;
use picket_kubernetes::{InMemoryObjects, ObjectReader};
use picket_observer::Observer;
use picket_state_machine::{InMemoryCoordinator, InMemoryHandle, Settings};
use serde_json::json;
use std::sync::Arc;

const NOW: Timestamp = Timestamp(1_700_000_000_000);
const WORKLOADS: usize = 2000;
/// The default limit of a NATS server.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

fn observer_of(
    objects: InMemoryObjects,
    coordinator: &InMemoryCoordinator,
    bus: &InMemoryBus,
) -> Observer<InMemoryBus, InMemoryHandle, ObjectReader<InMemoryObjects>> {
    let client = coordinator.handle_for(Principal::Observer("east".into()));
    let source = ClusterSource::listed(ObjectReader::new("east".into(), objects));
    picket_assembly::observer(
        &Config::default(),
        "east".into(),
        "observer",
        bus.clone(),
        client,
        source,
    )
}

#[tokio::test]
async fn facts_that_rule_level_1_dropped_arrive_once_the_level_is_raised() {
    let objects = InMemoryObjects::default();
    objects.put(json!({"kind": "Deployment", "metadata": {"namespace": "shop", "name": "web"}}));
    let (key, clock) = (SigningKey::from_bytes(&[7; 32]), Arc::new(|| NOW));
    let coordinator = InMemoryCoordinator::at_first_level(Settings::default(), key, clock);
    let mut observer = observer_of(objects, &coordinator, &InMemoryBus::default());
    let kept_ready = || {
        let state = serde_json::to_value(coordinator.clone_state()).unwrap();
        state["clusters"]["east"]["facts"]["services"]["east/shop/web"]["kept_ready"].as_u64()
    };
    observer.step(NOW).await.unwrap();
    assert_eq!(kept_ready(), None);
    coordinator.raise_rule_level();
    observer.step(NOW.plus_ms(2000)).await.unwrap();
    assert_eq!(kept_ready(), Some(1));
}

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
    let bus = InMemoryBus::default();
    let mut observer = observer_of(objects, &coordinator, &bus);
    observer.step(NOW).await.unwrap();

    let state = serde_json::to_value(coordinator.clone_state()).unwrap();
    let services = &state["clusters"]["east"]["facts"]["services"];
    assert_eq!(services.as_object().unwrap().len(), WORKLOADS);
    let messages = bus.latest("", 0).await.unwrap();
    let mut sizes = messages.iter().map(|message| message.value.len());
    assert!(sizes.clone().sum::<usize>() > MESSAGE_BYTES_MAX);
    assert!(sizes.all(|bytes| bytes < MESSAGE_BYTES_MAX));
}
