mod servers;

use super::server::{NatsChild, spawn};
use super::{JetStreamBus, StreamSettings};
use async_nats::jetstream::Context;
use async_nats::jetstream::stream::Stream;
use picket_adapters::conformance::{gauge_batch, gauge_value};
use picket_core::action::Digest;
use picket_core::config::{NatsSettings, TelemetryPayload};
use picket_core::ports::{Bus, Delivery, PortError, PortResult, Subscription};
use picket_test_kit::eventually;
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

async fn context(server: &NatsChild) -> Context {
    async_nats::jetstream::new(async_nats::connect(server.url()).await.unwrap())
}

async fn telemetry_stream(server: &NatsChild) -> Stream {
    context(server).await.get_stream("TELEMETRY").await.unwrap()
}

/// Publishes a batch with the value `n`.
async fn publish(bus: &JetStreamBus, n: u32) -> PortResult<()> {
    bus.publish(&gauge_batch("east", n), &dedupe_key(n)).await
}

async fn pull(bus: &JetStreamBus, max: usize, wait_ms: u64) -> Vec<Delivery> {
    bus.pull(&subscription("sre"), max, wait_ms).await.unwrap()
}

async fn pull_eventually(bus: &JetStreamBus) -> Vec<Delivery> {
    eventually("a pull returns batches", async || {
        let pulled = bus.pull(&subscription("sre"), 9, 1_000).await;
        pulled.ok().filter(|pulled| !pulled.is_empty())
    })
    .await
}

async fn acknowledge(bus: &JetStreamBus, last: &Delivery) {
    let from = subscription("sre");
    bus.acknowledge(&from, last.sequence).await.unwrap();
}

fn values(pulled: &[Delivery]) -> Vec<u32> {
    pulled.iter().map(gauge_value).collect()
}

/// Publishes the values from 1 to `count`, and acknowledges the first two.
async fn connect_and_read_two_of(count: u32, server: &NatsChild) -> JetStreamBus {
    let bus = connect(server).await;
    for n in 1..=count {
        publish(&bus, n).await.unwrap();
    }
    acknowledge(&bus, &pull(&bus, 2, 1_000).await[1]).await;
    bus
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
        publish(&first, n).await.unwrap();
    }
    let pulled = pull(&first, 2, 1_000).await;
    acknowledge(&first, &pulled[0]).await;
    assert_eq!(pull(&first, 4, 1_000).await.len(), 4);
    drop(first);
    for _ in 0..3 {
        let next = connect(&server).await;
        assert_eq!(values(&pull(&next, 9, 1_000).await), [2, 3, 4, 5, 6]);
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
    let first = connect().await;
    publish(&first, 1).await.unwrap();
    // Earlier releases created consumers like this one.
    let stream = telemetry_stream(&server).await;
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
        publish(&first, n).await.unwrap();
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
    let bus = connect_and_read_two_of(3, &server).await;
    let stream = telemetry_stream(&server).await;
    stream.delete_consumer("sre-g1").await.unwrap();
    // The first attempts fail, because the consumer no longer exists.
    assert_eq!(values(&pull_eventually(&bus).await), [3]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn replaces_a_consumer_that_starts_over() {
    let (_dir, server) = start_server().await;
    let bus = connect_and_read_two_of(3, &server).await;
    // A cluster of servers that restarts keeps the consumer, but not what it had in memory.
    let stream = telemetry_stream(&server).await;
    let config = stream.consumer_info("sre-g1").await.unwrap().config;
    assert!(config.memory_storage);
    stream.delete_consumer("sre-g1").await.unwrap();
    stream.create_consumer(config).await.unwrap();
    assert!(bus.pull(&subscription("sre"), 1, 1_000).await.is_err());
    assert_eq!(values(&pull(&bus, 1, 1_000).await), [3]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn delivers_invalid_payload_as_error() {
    let (_dir, server) = start_server().await;
    let bus = connect(&server).await;
    // The first pull creates the stream.
    pull(&bus, 9, 0).await;
    let context = context(&server).await;
    context
        .publish("telemetry.east.shop.metrics", "rubbish".into())
        .await
        .unwrap()
        .await
        .unwrap();
    publish(&bus, 1).await.unwrap();
    let pulled = pull(&bus, 9, 1_000).await;
    assert!(pulled[0].batch().is_err());
    assert!(pulled[0].lend_signals(&mut |_| ()).is_err());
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
    let pulled = pull(&json, 9, 1_000).await;
    assert_eq!(values(&pulled), [1, 2]);
    for delivery in pulled {
        let mut lent = Vec::new();
        let lending = delivery.lend_signals(&mut |signal| lent.push(signal.clone()));
        assert_eq!(
            (lending, &lent),
            (Ok(()), &delivery.batch().unwrap().signals)
        );
    }
}

/// Returns the space that one batch takes in the stream.
async fn stored_batch_bytes() -> i64 {
    let (_dir, server) = start_server().await;
    let bus = connect(&server).await;
    publish(&bus, 1).await.unwrap();
    let stream = telemetry_stream(&server).await;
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
        match publish(&bus, n).await {
            Ok(()) => accepted.push(n),
            Err(error) => break error,
        }
        assert!(n <= 5, "the stream accepted more batches than it can hold");
    };
    assert!(matches!(refused, PortError::Full { .. }), "{refused:?}");
    assert_eq!(values(&pull(&bus, 1_000, 1_000).await), accepted);
}

/// Publishes 1..=`last`, retries each batch until it is acknowledged, and reports the progress.
async fn publish_all(bus: JetStreamBus, last: u32, progress: tokio::sync::watch::Sender<u32>) {
    for n in 1..=last {
        while publish(&bus, n).await.is_err() {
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
    assert_eq!(pull(&bus, 1, 5_000).await.len(), 1);
    let mut values = Vec::new();
    loop {
        let pulled = pull(&bus, 100, 200).await;
        let Some(last) = pulled.last() else { break };
        values.extend(pulled.iter().map(gauge_value));
        acknowledge(&bus, last).await;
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
    let bus = connect_and_read_two_of(4, &server).await;
    server.kill();
    assert!(
        bus.pull(&subscription("sre"), 9, 50).await.is_err(),
        "pulling from a dead server must fail"
    );
    let _server = spawn(dir.path(), server.port()).expect("nats-server should restart");
    assert_eq!(values(&pull_eventually(&bus).await), [3, 4]);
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
    assert_eq!(values(&pull(&bus, 9, 5_000).await), [1, 2, 3]);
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
