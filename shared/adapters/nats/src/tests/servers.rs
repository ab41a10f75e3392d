//! Tests with servers that are protected, shared, absent, far away, or have lost their storage.

use super::{connect, context, dedupe_key, start_server, subscription};
use crate::JetStreamBus;
use crate::server::{spawn, spawn_with};
use async_nats::jetstream::stream::Config;
use picket_adapters::conformance::{gauge_batch, gauge_value};
use picket_core::config::NatsSettings;
use picket_core::ports::{Bus, PortError};
use picket_test_kit::eventually;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn signs_in_over_tls_at_one_of_several_servers() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).display().to_string()
    };
    let made = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).unwrap();
    let cert = file("cert.pem", &made.cert.pem());
    let key = file("key.pem", &made.signing_key.serialize_pem());
    let lines = format!(
        "authorization {{ user: kim, password: hush, timeout: 20 }}\n\
         tls {{ cert_file: {cert:?}, key_file: {key:?}, ca_file: {cert:?}, verify: true, timeout: 20 }}\n"
    );
    let server = spawn_with(dir.path(), 0, &lines).unwrap();
    let (_other_dir, mut stopped) = start_server().await;
    stopped.kill();
    let settings = NatsSettings {
        user: "kim".into(),
        password_file: file("password", "hush\n"),
        ca_file: cert.clone(),
        cert_file: cert,
        key_file: key,
        ..NatsSettings::default()
    };
    let urls = format!("{}, {}", stopped.url(), server.url());
    let bus = JetStreamBus::connect_with(&urls, &settings).await.unwrap();
    bus.put("graph.east", vec![1]).await.unwrap();

    let wrong = NatsSettings {
        password_file: file("wrong", "guess"),
        ..settings
    };
    let url = server.url().replace("://", "://kim:hush@");
    let bus = JetStreamBus::start(&url, &wrong).await.unwrap();
    let error = bus.latest("graph.", 0).await.unwrap_err().to_string();
    assert!(error.contains("authorization"), "{error}");
    assert!(!error.contains("hush"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn changes_no_existing_stream_and_reading_creates_none() {
    let (_dir, server) = start_server().await;
    let context = context(&server).await;
    let foreign = Config {
        name: "TELEMETRY".into(),
        subjects: vec!["cars.>".into()],
        ..Config::default()
    };
    context.create_stream(foreign).await.unwrap();
    let (bus, batch) = (connect(&server).await, gauge_batch("east", 1));
    assert_eq!(bus.latest("graph.", 0).await.unwrap(), []);
    assert!(context.get_stream("PICKET_TOPICS").await.is_err());
    let refused = bus.publish(&batch, &dedupe_key(1)).await;
    assert!(matches!(refused, Err(PortError::Refused { .. })));

    let mut differences = Vec::new();
    for telemetry_max_bytes in [30_000_000, 20_000_000] {
        let settings = NatsSettings {
            telemetry_stream: "OURS".into(),
            telemetry_max_bytes,
            ..NatsSettings::default()
        };
        let url = server.url();
        let bus = JetStreamBus::connect_with(&url, &settings).await.unwrap();
        bus.publish(&batch, &dedupe_key(1)).await.unwrap();
        differences.extend(bus.stream_differences().await.unwrap());
    }
    let expected = "stream OURS has 30000000 bytes, not 20000000";
    assert_eq!(differences, [expected]);
    let foreign = context.get_stream("TELEMETRY").await.unwrap();
    assert_eq!(foreign.cached_info().config.subjects, ["cars.>"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn starts_before_the_server_and_outlives_its_storage() {
    let (dir, mut server) = start_server().await;
    server.kill();
    let (url, from) = (server.url(), subscription("sre"));
    let settings = NatsSettings::default();
    let bus = &JetStreamBus::start(&url, &settings).await.unwrap();
    let mut revision = 0;
    // The second stream gets more messages, so their numbers alone do not show that it is new.
    for (disk, values) in [("first", vec![1, 2]), ("second", vec![3, 4, 5])] {
        let _server = spawn(&dir.path().join(disk), server.port()).unwrap();
        for n in &values {
            let (batch, key) = (gauge_batch("east", *n), dedupe_key(*n));
            eventually("publish", || bus.publish(&batch, &key)).await;
            let topic = format!("graph.{n}");
            eventually("put", || bus.put(&topic, vec![])).await;
        }
        let read = eventually("latest", || bus.latest("graph.", revision)).await;
        assert_eq!(read.len(), values.len());
        assert!(read[0].revision > revision);
        revision = read[values.len() - 1].revision;
        let pulled = eventually("pull", || bus.pull(&from, 9, 1_000)).await;
        assert_eq!(pulled.iter().map(gauge_value).collect::<Vec<_>>(), values);
        let last = pulled[values.len() - 1].sequence;
        bus.acknowledge(&from, last).await.unwrap();
    }
}

/// Passes bytes on 50 ms after they arrive.
async fn copy_with_delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut queue) = tokio::sync::mpsc::channel::<(Instant, Vec<u8>)>(4_096);
    tokio::spawn(async move {
        while let Some((due, bytes)) = queue.recv().await {
            tokio::time::sleep_until(due).await;
            _ = to.write_all(&bytes).await;
        }
    });
    let mut buffer = vec![0; 65_536];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        let due = Instant::now() + Duration::from_millis(50);
        _ = sender.send((due, buffer[..length].to_vec())).await;
    }
}

/// With one round trip per value, this read would take 200 seconds and miss its deadline.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn reads_2000_topics_over_100_ms_of_delay() {
    let (_dir, server) = start_server().await;
    let near = connect(&server).await;
    let topics: Vec<_> = (0..2_000).map(|n| format!("service.east.{n}")).collect();
    near.put("service.west.0", vec![]).await.unwrap();
    for topic in &topics {
        near.put(topic, vec![0; 1_000]).await.unwrap();
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, port) = (listener.local_addr().unwrap().to_string(), server.port());
    tokio::spawn(async move {
        let client = listener.accept().await.unwrap().0.into_split();
        let server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let server = server.into_split();
        tokio::spawn(copy_with_delay(client.0, server.1));
        copy_with_delay(server.0, client.1).await;
    });
    let settings = NatsSettings::default();
    let far = JetStreamBus::connect_with(&url, &settings).await.unwrap();
    let read = far.latest("service.east.", 0).await.unwrap();
    let last = read.last().unwrap().revision;
    assert!(read.iter().map(|value| &value.topic).eq(&topics));
    assert_eq!(far.latest("service.east.", last).await.unwrap(), []);
}
