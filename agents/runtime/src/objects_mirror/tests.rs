//! Tests the mirror together with the observer's publisher.

use super::*;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::ports::TopicValue;
use picket_inventory::published::{ObjectSource, ObjectTexts, REQUEST_AGE_MS_MAX};
use picket_observer::ObjectPublisher;
use serde_json::json;
use std::sync::{Arc, Mutex};

#[derive(Debug)]
struct Pods(Mutex<Result<Arc<ObjectTexts>, String>>);

impl ObjectSource for Pods {
    fn objects(&self, kind: Kind) -> Result<Arc<ObjectTexts>, String> {
        assert_eq!(kind, Kind::Pod, "nobody asked for this kind");
        self.0.lock().unwrap().clone()
    }
}

struct World {
    bus: InMemoryBus,
    pods: Arc<Pods>,
    publisher: ObjectPublisher,
    mirror: ObjectsMirror,
    now: Timestamp,
    revision: u64,
}

impl World {
    /// Returns a world in which the mirror has asked for pods and nothing is published yet.
    async fn with_pods(count: usize, bytes: usize) -> Self {
        let pods = Arc::new(Pods(Mutex::new(Ok(Arc::default()))));
        let mut world = Self {
            bus: InMemoryBus::default(),
            publisher: ObjectPublisher::new("east".into(), pods.clone()),
            pods,
            mirror: ObjectsMirror::new("east".into(), [Kind::Pod]),
            now: Timestamp(0),
            revision: 0,
        };
        world.set_pods(count, bytes);
        world.refresh().await;
        world
    }

    fn set_pods(&self, count: usize, bytes: usize) {
        let pod = |number| {
            let metadata = json!({"namespace": "shop", "name": format!("p{number}")});
            let pod = json!({"metadata": metadata, "spec": "x".repeat(bytes)});
            (key_of(&pod).unwrap(), pod.to_string().into())
        };
        *self.pods.0.lock().unwrap() = Ok(Arc::new((0..count).map(pod).collect()));
    }

    async fn refresh(&mut self) -> bool {
        self.mirror.refresh(&self.bus, self.now).await.unwrap()
    }

    /// Runs one step of both sides after five seconds. Returns whether the mirror changed.
    async fn step(&mut self) -> bool {
        self.now = self.now.plus_ms(5_000);
        self.publisher.step(&self.bus, self.now).await.unwrap();
        self.refresh().await
    }

    fn seen(&self) -> Result<usize, String> {
        let objects = self.mirror.objects();
        let why = objects.why_unknown(Kind::Pod);
        why.map_or(Ok(objects.of_kind(Kind::Pod).count()), Err)
    }

    /// Returns what the observer has written since the last call.
    async fn written(&mut self) -> Vec<TopicValue> {
        let values = self.bus.latest("inventory.", self.revision).await.unwrap();
        let revisions = values.iter().map(|value| value.revision);
        self.revision = revisions.fold(self.revision, u64::max);
        values
    }
}

#[tokio::test]
async fn list_that_takes_several_steps_appears_at_once() {
    let mut world = World::with_pods(150, 10_000).await;
    world.step().await;
    assert!(!world.written().await.is_empty());
    assert!(world.seen().unwrap_err().contains("not published pods"));
    assert!(world.step().await);
    assert_eq!(world.seen(), Ok(150));
    // The number of shards grows, so most pods move to another one.
    world.set_pods(280, 10_000);
    for expected in [150, 150, 280] {
        world.step().await;
        assert_eq!(world.seen(), Ok(expected));
    }
}

#[tokio::test]
async fn quiet_cluster_sends_only_the_index_and_a_change_one_shard() {
    let mut world = World::with_pods(500, 1000).await;
    world.step().await;
    assert!(world.written().await.len() > 10);
    let mut topics = Vec::new();
    for _ in 0..36 {
        assert!(!world.step().await);
        topics.extend(world.written().await.into_iter().map(|value| value.topic));
    }
    assert_eq!(topics, vec![published::index_topic(&"east".into()); 6]);
    world.set_pods(499, 1000);
    assert!(world.step().await);
    assert_eq!((world.seen(), world.written().await.len()), (Ok(499), 2));
}

#[tokio::test]
async fn objects_are_unknown_while_the_observer_is_down_and_deletions_show_afterwards() {
    let mut world = World::with_pods(500, 1000).await;
    world.step().await;
    world.now = world.now.plus_ms(INDEX_AGE_MS_MAX + 1);
    assert!(world.refresh().await);
    assert!(world.seen().unwrap_err().contains("has not confirmed"));
    let mut restarted = ObjectsMirror::new("east".into(), [Kind::Pod]);
    restarted.refresh(&world.bus, world.now).await.unwrap();
    assert!(restarted.objects().why_unknown(Kind::Pod).is_some());

    world.set_pods(3, 1000);
    world.publisher.forget_published();
    world.step().await;
    assert_eq!(world.seen(), Ok(3));
}

#[tokio::test]
async fn shard_that_differs_from_the_index_is_written_again() {
    let mut world = World::with_pods(500, 1000).await;
    world.step().await;
    let topic = published::shard_topic_prefix(&"east".into(), Kind::Pod) + "0";
    let empty = published::encode_shard(&[]);
    world.bus.put(&topic, empty).await.unwrap();
    world.mirror = ObjectsMirror::new("east".into(), [Kind::Pod]);
    for _ in 0..5 {
        world.step().await;
        assert!(world.seen().is_err());
    }
    world.step().await;
    assert_eq!(world.seen(), Ok(500));
}

#[tokio::test]
async fn kind_that_cannot_be_read_or_sent_is_unknown_and_not_empty() {
    let mut world = World::with_pods(0, 0).await;
    world.step().await;
    assert_eq!(world.seen(), Ok(0));
    *world.pods.0.lock().unwrap() = Err("forbidden".into());
    assert!(world.step().await);
    assert_eq!(world.seen(), Err("forbidden".into()));
    world.set_pods(1, published::SHARD_BYTES_MAX);
    world.step().await;
    assert!(world.seen().unwrap_err().contains("largest is shop/p0"));
}

#[tokio::test]
async fn observer_stops_publishing_when_nobody_asks() {
    let mut world = World::with_pods(1, 0).await;
    world.step().await;
    world.written().await;
    world.mirror = ObjectsMirror::new("east".into(), []);
    world.now = world.now.plus_ms(REQUEST_AGE_MS_MAX);
    world.step().await;
    assert_eq!(world.written().await, []);
}
