//! What one cluster's real certificates cannot do to another cluster.

use super::{TestHub, link, observer, publish_gauge};
use picket_adapters::conformance::{gauge_batch, gauge_value};
use picket_coordinator_client::CoordinatorClient;
use picket_core::action::Digest;
use picket_core::audit::AuditRecord;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{AgentKind, Principal, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::parts::{Part, PartReport};
use picket_core::phase::Phase;
use picket_core::ports::{Bus as _, Coordinator as _, PortError, PortResult, Subscription};
use picket_core::scope::Scope;
use picket_core::signal::SignalBatch;
use picket_core::time::Timestamp;
use picket_store::RedactedAuditRecord;
use serde_json::json;

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: PortResult<T>) {
    assert!(
        matches!(result, Err(PortError::Refused { .. })),
        "{result:?}"
    );
}

fn bytes(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap()
}

/// Returns the topic and the value of an incident in `cluster`, under an id for one in `id_of`.
fn observers_incident(cluster: &str, id_of: &str) -> (String, Vec<u8>) {
    let stored = include_str!("../../fixtures/stored/incident.json");
    let stored = stored.replace("east/", &format!("{cluster}/"));
    let mut record: IncidentRecord = serde_json::from_str(&stored).unwrap();
    let workload = Digest::of(format!("{id_of}/shop/cart").as_bytes());
    record.incident.id = format!("api-{}-1", &workload.0[..12]).into();
    record.entry = None;
    (IncidentRecord::topic(&record.incident.id), bytes(&record))
}

fn subscription(filter: &str) -> Subscription {
    Subscription {
        durable: "observer".to_owned(),
        filter: filter.to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn cluster_neither_reads_nor_forges_the_data_of_another() {
    let hub = TestHub::start();
    // The one name begins with the other.
    let (east, other) = (hub.join("east").await, hub.join("east-2").await);
    let own = link(&east, &observer("east")).await;
    let theirs = link(&other, &observer("east-2")).await;

    // Both use the same key for their batches, and the same name for their subscriptions.
    publish_gauge(&own, "east", 1).await.unwrap();
    let (batch, key) = (gauge_batch("east-2", 2), Digest::of(b"1"));
    theirs.publish(&batch, &key).await.unwrap();
    for (bus, cluster, value) in [(&own, "east", 1), (&theirs, "east-2", 2)] {
        let from = subscription(&format!("telemetry.{cluster}.>"));
        let pulled = bus.pull(&from, 10, 2_000).await.unwrap();
        assert_eq!(pulled.iter().map(gauge_value).collect::<Vec<_>>(), [value]);
        bus.acknowledge(&from, pulled[0].sequence).await.unwrap();
        assert!(bus.pull(&from, 10, 0).await.unwrap().is_empty());
        let (topic, incident) = observers_incident(cluster, cluster);
        bus.put(&topic, incident).await.unwrap();
        bus.put(&format!("marker.{cluster}"), vec![1])
            .await
            .unwrap();
    }

    for filter in ["telemetry.east-2.>", "telemetry.>", "telemetry.*.>"] {
        assert_refused(own.pull(&subscription(filter), 10, 0).await);
    }
    for prefix in ["", "marker.", "marker.east-2", "finding.", "part."] {
        assert_refused(own.latest(prefix, 0).await);
    }
    let incident = observers_incident("east", "east").0;
    for (prefix, expected) in [
        ("marker.east", "marker.east"),
        ("incident.", incident.as_str()),
    ] {
        let mut values = own.latest(prefix, 0).await.unwrap();
        values.retain(|one| !one.value.is_empty());
        let topics: Vec<_> = values.iter().map(|one| one.topic.as_str()).collect();
        assert_eq!(topics, [expected]);
    }

    let disguised = SignalBatch {
        cluster: "east".into(),
        ..gauge_batch("east-2", 3)
    };
    assert_refused(own.publish(&gauge_batch("east-2", 3), &key).await);
    assert_refused(own.publish(&disguised, &key).await);
    let names = |cluster: &str| {
        bytes(&json!({ "workload": ServiceId::new(cluster, "shop", "cart"), "pods": {} }))
    };
    own.put("names.east.1", names("east")).await.unwrap();
    let usage = |cluster: &str| {
        let workload = ServiceId::new(cluster, "shop", "cart");
        bytes(&json!({ "workload": workload, "until": 0, "containers": {} }))
    };
    own.put("usage.east.1", usage("east")).await.unwrap();
    let cluster = "east-2".into();
    let report = PartReport::new(Part::Observer { cluster }, String::new(), Timestamp(0));
    for (topic, value) in [
        ("names.east.1".to_owned(), names("east-2")),
        ("names.east-2.1".to_owned(), names("east")),
        ("usage.east.1".to_owned(), usage("east-2")),
        ("marker.east-2".to_owned(), Vec::new()),
        ("accepted.east.inc-1".to_owned(), Vec::new()),
        ("part.observer-east".to_owned(), bytes(&report)),
        (report.part.topic(), bytes(&report)),
        observers_incident("east", "east-2"),
        observers_incident("east-2", "east-2"),
    ] {
        assert_refused(own.put(&topic, value).await);
    }
    let gateway = link(&east, &Principal::Gateway).await;
    assert_refused(gateway.put("marker.east", Vec::new()).await);
    assert_refused(gateway.latest("marker.east", 0).await);
    let actuator = Principal::Actuator("east".into());
    let actuator = link(&east, &actuator).await;
    let stored = include_str!("../../fixtures/stored/audit.json");
    let record = serde_json::from_str::<Vec<AuditRecord>>(stored)
        .unwrap()
        .remove(0);
    let forged = [RedactedAuditRecord::from_record("east-2".into(), record)];
    let error = actuator.store_audit(&forged).await.unwrap_err().to_string();
    assert!(error.contains("may not store"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn cluster_takes_no_lease_and_changes_no_phase_elsewhere() {
    let hub = TestHub::start();
    let (east, west) = (hub.join("east").await, hub.join("west").await);
    let theirs = west.coordinator_client(&observer("west")).unwrap();
    theirs.submit_once(Command::Register).await.unwrap();
    for role in [observer("east"), Principal::Actuator("east".into())] {
        let own = east.coordinator_client(&role).unwrap();
        own.submit_once(Command::Register).await.unwrap();
        let status = own.status().await.unwrap();
        let seen = status
            .actuator_epochs
            .keys()
            .chain(status.fleet.members.keys());
        let seen: Vec<_> = seen.map(|name| name.as_str()).collect();
        assert!(
            seen.contains(&"east") && !seen.contains(&"west"),
            "{seen:?}"
        );
        for command in [
            Command::AcquireLease {
                scopes: vec![Scope::Namespace("west".into(), "shop".to_owned())],
                ttl_ms: 10_000,
            },
            Command::SetPhase {
                agent: AgentKind::Sre,
                phase: Phase::Observe,
                stop_epoch: 0,
                why: "a test".to_owned(),
            },
        ] {
            let answer = own.submit_once(command).await.unwrap();
            assert!(matches!(answer, Answer::Refused { .. }), "{answer:?}");
        }
    }
    // A node does not know the issuer, so no cluster gets around the endpoint.
    let nodes = vec![hub.coordinator.clone()];
    let direct = CoordinatorClient::from_pki_dir(east.pki_dir(), &observer("east"), nodes);
    direct.unwrap().status().await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn cluster_fills_only_its_own_share_of_the_bus() {
    let hub = TestHub::start();
    let (east, west) = (hub.join("east").await, hub.join("west").await);
    let noisy = link(&east, &observer("east")).await;
    let (mut batches, mut shards) = (0, 0);
    // The share of each stream is 839 kB, and metrics may take 60 % of it at once.
    let error = loop {
        batches += 1;
        assert!(batches < 2_000, "the hub should limit the telemetry");
        if let Err(error) = publish_gauge(&noisy, "east", batches).await {
            break error;
        }
    };
    assert!(matches!(error, PortError::Full { .. }), "{error}");
    let shard = async |n: u32| {
        noisy
            .put(&format!("inventory.east.pods.{n}"), vec![0; 100_000])
            .await
    };
    while shards < 20 && shard(shards).await.is_ok() {
        shards += 1;
    }
    assert_eq!(shards, 8);
    shard(0).await.unwrap();

    let quiet = link(&west, &observer("west")).await;
    publish_gauge(&quiet, "west", 1).await.unwrap();
    quiet
        .put("inventory.west.pods.0", vec![0; 100_000])
        .await
        .unwrap();
    let stored = hub.bus().await;
    assert_eq!(stored.latest("inventory.", 0).await.unwrap().len(), 9);
}
