//! What an observer reads over its link, and what it reads inside its cluster.

use super::{TestHub, error_logs, link, observer, send_logs_until};
use crate::gateways::random_line;
use picket::setup::wiring::Wiring;
use picket_adapters::conformance::gauge_batch;
use picket_core::action::Digest;
use picket_core::ids::Principal;
use picket_core::ports::{Bus as _, Subscription};
use picket_test_kit::free_address;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// Returns an address that leads to `hub`, and the number of bytes that the hub sends there.
async fn counting_proxy(hub: String) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let count = Arc::new(AtomicUsize::new(0));
    let result = (address, count.clone());
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let (mut from_hub, mut to_hub) = TcpStream::connect(&hub).await.unwrap().into_split();
            let ((mut from_cluster, mut to_cluster), count) = (near.into_split(), count.clone());
            tokio::spawn(async move { tokio::io::copy(&mut from_cluster, &mut to_hub).await });
            tokio::spawn(async move {
                let mut buffer = vec![0; 4_096];
                while let Ok(bytes @ 1..) = from_hub.read(&mut buffer).await {
                    count.fetch_add(bytes, Ordering::SeqCst);
                    _ = to_cluster.write_all(&buffer[..bytes]).await;
                }
            });
        }
    });
    result
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn observer_reads_from_the_hub_only_what_no_gateway_has() {
    const RANDOM_BYTES: usize = 4_000;
    let hub = TestHub::start();
    let east = hub.join("east").await;
    let mut config: Value = serde_json::from_str(&hub.read("east.yaml")).unwrap();
    let copies = free_address();
    config["hub"] = json!({ "join": hub.address, "copies_listen": copies, "copies_from": copies });
    hub.write("east.yaml", config.to_string());
    hub.start_gateway("east");
    let (proxy, received) = counting_proxy(hub.address.clone()).await;
    config["hub"]["join"] = proxy.into();
    hub.write("observer.yaml", config.to_string());

    let lines = [(); 10].map(|()| random_line(2 * RANDOM_BYTES / 10));
    send_logs_until(200, &east, &error_logs(&lines)).await;
    // This replica serves no copies.
    let other = link(&east, &Principal::Gateway).await;
    let gauge = gauge_batch("east", 1);
    other.publish(&gauge, &Digest::of(b"1")).await.unwrap();

    let wiring = Wiring::load(&hub.path("observer.yaml")).unwrap();
    let bus = link(&wiring, &observer("east")).await;
    let from = Subscription {
        durable: "observer".to_owned(),
        filter: "telemetry.east.>".to_owned(),
    };
    let pull = async || {
        received.store(0, Ordering::SeqCst);
        let pulled = bus.pull(&from, 10, 2_000).await.unwrap().into_iter();
        let batches: Vec<_> = pulled.map(|one| one.batch().unwrap()).collect();
        (batches, received.load(Ordering::SeqCst))
    };
    // The bytes of the first call include the handshake.
    let (stored, _) = pull().await;
    assert_eq!(**stored.last().unwrap(), gauge);
    let (batches, bytes) = pull().await;
    assert_eq!(batches, stored);
    assert!(bytes < RANDOM_BYTES / 4, "{bytes}");

    hub.kill("gateway");
    let (batches, bytes) = pull().await;
    assert_eq!(batches, stored);
    assert!(bytes > RANDOM_BYTES, "{bytes}");
}
