mod servers;

use super::server::{NatsChild, spawn};
use super::{JetStreamBus, StreamSettings};
use picket_adapters::conformance::{gauge_batch, gauge_value};
use picket_core::action::Digest;
use picket_core::config::{NatsSettings, TelemetryPayload};
use picket_core::ports::{Bus, PortError, Subscription};
use std::collections::BTreeSet;
use std::time::Duration;

async fn start_server() -> (tempfile::TempDir, NatsChild) {
    let dir = tempfile::tempdir().unwrap();
    let child = spawn(dir.path(), 0).expect("nats-server");
    (dir, child)
}

async fn connect(server: &NatsChild) -> JetStreamBus {
    JetStreamBus::connect(&server.url(), StreamSettings::default())
        .await
        .unwrap()
}

fn subscription(durable: &str) -> Subscription {
    Subscription {
        durable: durable.into(),
        filter: "telemetry.>".into(),
    }
}

fn dedupe_key(n: u32) -> Digest {
    Digest::of(&n.to_be_bytes())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn passes_conformance_suite() {
    let (_dir, server) = start_server().await;
    picket_adapters::conformance::run_bus_suite(&connect(&server).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn passes_conformance_suite_with_an_index() {
    let (_dir, server) = start_server().await;
    picket_adapters::conformance::run_bus_suite(&connect(&server).await.with_index()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn redelivers_in_order_after_process_dies() {
    let (_dir, server) = start_server().await;
    let first = connect(&server).await;
    for n in 1..=6 {
        first
            .publish(&gauge_batch("east", n), &dedupe_key(n))
            .await
            .unwrap();
    }
    let pulled = first.pull(&subscription("sre"), 2, 1_000).await.unwrap();
    first
        .acknowledge(&subscription("sre"), pulled[0].sequence)
        .await
        .unwrap();
    assert_eq!(
        first
            .pull(&subscription("sre"), 4, 1_000)
            .await
            .unwrap()
            .len(),
        4
    );
    drop(first);
    for _ in 0..3 {
        let next = connect(&server).await;
        let values: Vec<_> = next
            .pull(&subscription("sre"), 9, 1_000)
            .await
            .unwrap()
            .iter()
            .map(gauge_value)
            .collect();
        assert_eq!(values, [2, 3, 4, 5, 6]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn restarts_leave_no_consumers_behind() {
    let (_dir, server) = start_server().await;
    let settings = StreamSettings {
        telemetry_max_age_s: 2,
        duplicate_window_s: 1,
        ..StreamSettings::default()
    };
    let connect = async || {
        JetStreamBus::connect(&server.url(), settings.clone())
            .await
            .unwrap()
    };
    let context = async_nats::jetstream::new(async_nats::connect(server.url()).await.unwrap());
    let first = connect().await;
    first
        .publish(&gauge_batch("east", 1), &dedupe_key(1))
        .await
        .unwrap();
    // Earlier releases created consumers like this one.
    let stream = context.get_stream("TELEMETRY").await.unwrap();
    let config = async_nats::jetstream::consumer::pull::Config {
        durable_name: Some("observer-7-g1".into()),
        ..Default::default()
    };
    stream.create_consumer(config).await.unwrap();
    for start in 0..3 {
        assert_eq!(
            connect()
                .await
                .pull(&subscription(&format!("observer-{start}")), 9, 1_000)
                .await
                .unwrap()
                .len(),
            1
        );
    }
    let begun = std::time::Instant::now();
    let mut beat = tokio::time::interval(Duration::from_millis(200));
    for n in 2.. {
        beat.tick().await;
        first
            .publish(&gauge_batch("east", n), &dedupe_key(n))
            .await
            .unwrap();
        // Simulates a restarted process, which uses a new durable name.
        let stays = connect().await;
        stays
            .pull(&subscription(&format!("sre-{n}")), 9, 0)
            .await
            .unwrap();
        let names: Vec<String> = futures::TryStreamExt::try_collect(stream.consumer_names())
            .await
            .unwrap();
        if !names.iter().any(|name| name.starts_with("observer")) {
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(30), "{names:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn resumes_after_consumer_is_deleted() {
    let (_dir, server) = start_server().await;
    let bus = connect(&server).await;
    for n in 1..=3 {
        bus.publish(&gauge_batch("east", n), &dedupe_key(n))
            .await
            .unwrap();
    }
    let pulled = bus.pull(&subscription("sre"), 2, 1_000).await.unwrap();
    bus.acknowledge(&subscription("sre"), pulled[1].sequence)
        .await
        .unwrap();
    let context = async_nats::jetstream::new(async_nats::connect(server.url()).await.unwrap());
    context
        .get_stream("TELEMETRY")
        .await
        .unwrap()
        .delete_consumer("sre-g1")
        .await
        .unwrap();
    let mut values = Vec::new();
    for _ in 0..10 {
        // The first attempts fail, because the consumer no longer exists.
        let pulled = bus
            .pull(&subscription("sre"), 9, 500)
            .await
            .unwrap_or_default();
        values = pulled.iter().map(gauge_value).collect();
        if !values.is_empty() {
            break;
        }
    }
    assert_eq!(values, [3]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn replaces_a_consumer_that_starts_over() {
    let (_dir, server) = start_server().await;
    let (bus, from) = (connect(&server).await, subscription("sre"));
    for n in 1..=3 {
        let batch = gauge_batch("east", n);
        bus.publish(&batch, &dedupe_key(n)).await.unwrap();
    }
    let pulled = bus.pull(&from, 2, 1_000).await.unwrap();
    bus.acknowledge(&from, pulled[1].sequence).await.unwrap();
    // A cluster of servers that restarts keeps the consumer, but not what it had in memory.
    let context = async_nats::jetstream::new(async_nats::connect(server.url()).await.unwrap());
    let stream = context.get_stream("TELEMETRY").await.unwrap();
    let config = stream.consumer_info("sre-g1").await.unwrap().config;
    assert!(config.memory_storage);
    stream.delete_consumer("sre-g1").await.unwrap();
    stream.create_consumer(config).await.unwrap();
    assert!(bus.pull(&from, 1, 1_000).await.is_err());
    let pulled = bus.pull(&from, 1, 1_000).await.unwrap();
    assert_eq!(gauge_value(&pulled[0]), 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn delivers_invalid_payload_as_error() {
    let (_dir, server) = start_server().await;
    let bus = connect(&server).await;
    // The first pull creates the stream.
    bus.pull(&subscription("sre"), 9, 0).await.unwrap();
    let client = async_nats::connect(server.url()).await.unwrap();
    let context = async_nats::jetstream::new(client);
    context
        .publish("telemetry.east.shop.metrics", "rubbish".into())
        .await
        .unwrap()
        .await
        .unwrap();
    bus.publish(&gauge_batch("east", 1), &dedupe_key(1))
        .await
        .unwrap();
    let pulled = bus.pull(&subscription("sre"), 9, 1_000).await.unwrap();
    assert!(pulled[0].batch().is_err());
    assert_eq!(gauge_value(&pulled[1]), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn setting_keeps_the_payload_of_earlier_releases() {
    let (_dir, server) = start_server().await;
    let settings = NatsSettings {
        telemetry_payload: TelemetryPayload::Json,
        ..NatsSettings::default()
    };
    let json = JetStreamBus::connect_with(&server.url(), &settings).await;
    let (json, binary) = (json.unwrap(), connect(&server).await);
    let context = async_nats::jetstream::new(binary.client());
    for (n, bus, encoding) in [(1, &json, "gzip"), (2, &binary, "picket-1")] {
        let batch = gauge_batch("east", n);
        bus.publish(&batch, &dedupe_key(n)).await.unwrap();
        let stream = context.get_stream("TELEMETRY").await.unwrap();
        let stored = stream.get_raw_message(n.into()).await.unwrap();
        let header = stored.headers.get("Content-Encoding").unwrap();
        assert_eq!(header.as_str(), encoding);
    }
    let pulled = json.pull(&subscription("sre"), 9, 1_000).await.unwrap();
    assert_eq!(pulled.iter().map(gauge_value).collect::<Vec<_>>(), [1, 2]);
}

/// Returns the space that one batch takes in the stream.
async fn stored_batch_bytes() -> i64 {
    let (_dir, server) = start_server().await;
    let bus = connect(&server).await;
    bus.publish(&gauge_batch("east", 1), &dedupe_key(1))
        .await
        .unwrap();
    let context = async_nats::jetstream::new(async_nats::connect(server.url()).await.unwrap());
    let stream = context.get_stream("TELEMETRY").await.unwrap();
    stream.cached_info().state.bytes.try_into().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn full_stream_rejects_new_batches() {
    let (_dir, server) = start_server().await;
    let settings = StreamSettings {
        // Room for five and a half batches. Old servers accept a batch that exceeds the limit by
        // only a few bytes, and then drop the oldest one.
        telemetry_max_bytes: stored_batch_bytes().await * 11 / 2,
        ..StreamSettings::default()
    };
    let bus = JetStreamBus::connect(&server.url(), settings)
        .await
        .unwrap();
    let mut accepted = Vec::new();
    let refused = loop {
        let n = accepted.len() as u32 + 1;
        match bus.publish(&gauge_batch("east", n), &dedupe_key(n)).await {
            Ok(()) => accepted.push(n),
            Err(error) => break error,
        }
        assert!(n <= 5, "the stream accepted more batches than it can hold");
    };
    assert!(matches!(refused, PortError::Full { .. }), "{refused:?}");
    let values: Vec<_> = bus
        .pull(&subscription("sre"), 1_000, 1_000)
        .await
        .unwrap()
        .iter()
        .map(gauge_value)
        .collect();
    assert_eq!(values, accepted);
}

/// Publishes 1..=`last`, retries each batch until it is acknowledged, and reports the progress.
async fn publish_all(bus: JetStreamBus, last: u32, progress: tokio::sync::watch::Sender<u32>) {
    for n in 1..=last {
        while bus
            .publish(&gauge_batch("east", n), &dedupe_key(n))
            .await
            .is_err()
        {
            tokio::task::yield_now().await;
        }
        progress.send_replace(n);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn server_kill_neither_loses_nor_duplicates_batches() {
    const LAST_BATCH: u32 = 600;
    let (dir, mut server) = start_server().await;
    let bus = connect(&server).await;
    let (progress, mut published) = tokio::sync::watch::channel(0);
    let publisher = tokio::spawn(publish_all(bus.clone(), LAST_BATCH, progress));
    for kill_at in [100, 300] {
        published.wait_for(|n| *n >= kill_at).await.unwrap();
        server.kill();
        server = spawn(dir.path(), server.port()).expect("nats-server should restart");
    }
    tokio::time::timeout(Duration::from_secs(90), publisher)
        .await
        .expect("publishing should finish despite the restarts")
        .unwrap();
    assert_eq!(
        bus.pull(&subscription("sre"), 1, 5_000)
            .await
            .unwrap()
            .len(),
        1
    );
    let mut values = Vec::new();
    loop {
        let pulled = bus.pull(&subscription("sre"), 100, 200).await.unwrap();
        let Some(last) = pulled.last() else { break };
        values.extend(pulled.iter().map(gauge_value));
        bus.acknowledge(&subscription("sre"), last.sequence)
            .await
            .unwrap();
    }
    assert_eq!(
        values.len(),
        LAST_BATCH as usize,
        "each batch should be delivered exactly once"
    );
    assert_eq!(
        values.into_iter().collect::<BTreeSet<_>>(),
        (1..=LAST_BATCH).collect()
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn reader_resumes_after_server_kill() {
    let (dir, mut server) = start_server().await;
    let bus = connect(&server).await;
    for n in 1..=4 {
        bus.publish(&gauge_batch("east", n), &dedupe_key(n))
            .await
            .unwrap();
    }
    let pulled = bus.pull(&subscription("sre"), 2, 1_000).await.unwrap();
    bus.acknowledge(&subscription("sre"), pulled[1].sequence)
        .await
        .unwrap();
    server.kill();
    assert!(
        bus.pull(&subscription("sre"), 9, 50).await.is_err(),
        "pulling from a dead server must fail"
    );
    let _server = spawn(dir.path(), server.port()).expect("nats-server should restart");
    let values: Vec<_> = loop {
        // Reconnecting takes a moment; each attempt has its own deadline.
        if let Ok(pulled) = bus.pull(&subscription("sre"), 9, 1_000).await {
            break pulled.iter().map(gauge_value).collect();
        }
    };
    assert_eq!(values, [3, 4]);
}

#[tokio::test]
async fn connect_fails_without_server() {
    let free = std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port();
    let error = JetStreamBus::connect(
        &format!("nats://127.0.0.1:{free}"),
        StreamSettings::default(),
    )
    .await
    .unwrap_err();
    assert!(matches!(error, PortError::Unavailable { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn gateway_buffers_up_to_limit_during_outage() {
    use futures::FutureExt;
    use picket_core::ports::TelemetryIngestor;
    use picket_otlp::BusIngestor;
    let (dir, mut server) = start_server().await;
    let bus = std::sync::Arc::new(connect(&server).await);
    let ingestor = BusIngestor::new(std::sync::Arc::clone(&bus), 2)
        .with_publish_timeout(Duration::from_secs(60));
    server.kill();
    let mut held = Box::pin(ingestor.ingest(vec![gauge_batch("east", 1), gauge_batch("east", 2)]));
    assert!(
        (&mut held).now_or_never().is_none(),
        "the request must stay pending"
    );
    let refused = ingestor.ingest(vec![gauge_batch("east", 3)]).await;
    assert!(
        matches!(refused, Err(PortError::Full { .. })),
        "{refused:?}"
    );
    let _server = spawn(dir.path(), server.port()).expect("nats-server should restart");
    held.await.expect("the request succeeds after the restart");
    ingestor
        .ingest(vec![gauge_batch("east", 3)])
        .await
        .expect("the buffer should accept batches after the restart");
    let values: Vec<_> = bus
        .pull(&subscription("sre"), 9, 5_000)
        .await
        .unwrap()
        .iter()
        .map(gauge_value)
        .collect();
    assert_eq!(values, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn request_reaches_exactly_one_subscriber() {
    let (_dir, server) = start_server().await;
    let (asker, owner) = (connect(&server).await, connect(&server).await);
    let nobody = asker.ask("picket.test", b"who?".to_vec()).await;
    assert!(
        matches!(nobody, Err(PortError::NotFound { .. })),
        "{nobody:?}"
    );
    let mut questions = [
        owner.subscribe_to_questions("picket.test").await.unwrap(),
        owner.subscribe_to_questions("picket.test").await.unwrap(),
    ];
    // The server handles the messages of one connection in order, so it has both subscriptions
    // once it has responded to this.
    owner.ask("picket.other", Vec::new()).await.unwrap_err();
    // This payload exceeds the server's size limit unless it is compressed.
    let long = vec![b'x'; 3 << 20];
    let expected = long.clone();
    let answering = tokio::spawn(async move {
        let [first, second] = &mut questions;
        let question =
            tokio::select! { asked = first.next() => asked, asked = second.next() => asked }
                .unwrap();
        assert_eq!(question.text, b"who?");
        question.answer(&long).await.unwrap();
        questions
    });
    assert_eq!(
        asker.ask("picket.test", b"who?".to_vec()).await.unwrap(),
        expected
    );
    answering.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn read_of_topics_ends_while_they_keep_changing() {
    let (_dir, server) = start_server().await;
    let mut writers = tokio::task::JoinSet::new();
    let bus = connect(&server).await;
    for n in 0..40 {
        let (bus, topic) = (bus.clone(), format!("busy.{n}"));
        bus.put(&topic, vec![1]).await.unwrap();
        writers.spawn(async move { while bus.put(&topic, vec![2]).await.is_ok() {} });
    }
    let values = connect(&server).await.latest("busy.", 0).await.unwrap();
    let topics = BTreeSet::from_iter(values.iter().map(|one| &one.topic));
    assert_eq!((topics.len(), values.len()), (40, 40));
}
