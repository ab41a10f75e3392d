//! Conformance suites that every implementation of `Bus` or `AuditLog` MUST pass.

use picket_core::action::Digest;
use picket_core::audit::{AuditEntry, AuditRecord, verify};
use picket_core::ids::ServiceId;
use picket_core::ports::{AuditLog, Bus, Delivery, PortError, Subscription};
use picket_core::signal::{MetricPoint, MetricValue, Resource, Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;

/// Returns a test batch with a single gauge.
#[must_use]
pub fn gauge_batch(cluster: &str, value: u32) -> SignalBatch {
    let resource = Resource {
        service: ServiceId::new(cluster, "shop", "cart"),
        ..Resource::default()
    };
    let point = MetricPoint {
        resource,
        name: "queue.length".into(),
        unit: "1".into(),
        attributes: Default::default(),
        at: Timestamp(i64::from(value)),
        value: MetricValue::Gauge {
            value: f64::from(value),
        },
    };
    SignalBatch {
        cluster: cluster.into(),
        namespace: "shop".into(),
        kind: SignalKind::Metrics,
        replay: false,
        signals: vec![Signal::Metric(point)],
    }
}

/// Returns the gauge value of a delivered [`gauge_batch`].
///
/// # Panics
/// Panics if the delivery contains anything else.
#[must_use]
pub fn gauge_value(delivery: &Delivery) -> u32 {
    let batch = delivery.batch();
    match batch.as_ref().map(|batch| batch.signals.as_slice()) {
        Ok(
            [
                Signal::Metric(MetricPoint {
                    value: MetricValue::Gauge { value },
                    ..
                }),
            ],
        ) => *value as u32,
        other => panic!("not a batch of one gauge: {other:?}"),
    }
}

fn subscription(durable: &str, filter: &str) -> Subscription {
    Subscription {
        durable: durable.into(),
        filter: filter.into(),
    }
}

async fn publish_values<B: Bus>(bus: &B, cluster: &str, values: std::ops::RangeInclusive<u32>) {
    for n in values {
        bus.publish(
            &gauge_batch(cluster, n),
            &Digest::of(format!("{cluster}-{n}").as_bytes()),
        )
        .await
        .expect("publish");
    }
}

async fn pull_values<B: Bus>(bus: &B, from: &Subscription, max: usize) -> (Vec<u32>, u64) {
    let deliveries = bus.pull(from, max, 2_000).await.expect("pull");
    assert!(
        deliveries
            .windows(2)
            .all(|pair| pair[0].sequence < pair[1].sequence),
        "sequences MUST rise"
    );
    (
        deliveries.iter().map(gauge_value).collect(),
        deliveries.last().map_or(0, |d| d.sequence),
    )
}

/// Runs the suite for [`Bus`]. The bus must be empty.
///
/// # Panics
/// Panics if the implementation violates a requirement.
pub async fn run_bus_suite<B: Bus>(bus: &B) {
    delivers_unacknowledged_in_order(bus).await;
    deduplicates_batches_by_key(bus).await;
    separates_subjects_and_consumers(bus).await;
    keeps_latest_value_per_topic(bus).await;
}

async fn delivers_unacknowledged_in_order<B: Bus>(bus: &B) {
    let reader = subscription("suite-order", "telemetry.order.>");
    assert!(
        bus.pull(&reader, 8, 20).await.expect("pull").is_empty(),
        "a pull from an empty bus MUST return no batches"
    );
    publish_values(bus, "order", 1..=6).await;
    let (values, last) = pull_values(bus, &reader, 4).await;
    assert_eq!(values, [1, 2, 3, 4]);
    assert_eq!(
        pull_values(bus, &reader, 2).await.0,
        [1, 2],
        "unacknowledged batches MUST be redelivered"
    );
    bus.acknowledge(&reader, last).await.expect("acknowledge");
    bus.acknowledge(&reader, last)
        .await
        .expect("acknowledging twice MUST succeed");
    let (values, last) = pull_values(bus, &reader, 8).await;
    assert_eq!(
        values,
        [5, 6],
        "acknowledged batches MUST NOT be redelivered"
    );
    bus.acknowledge(&reader, last).await.expect("acknowledge");
    assert!(bus.pull(&reader, 8, 20).await.expect("pull").is_empty());
}

async fn deduplicates_batches_by_key<B: Bus>(bus: &B) {
    for _ in 0..3 {
        publish_values(bus, "once", 1..=2).await;
    }
    assert_eq!(
        pull_values(bus, &subscription("suite-once", "telemetry.once.>"), 9)
            .await
            .0,
        [1, 2],
        "batches with the same dedupe key MUST be stored only once"
    );
}

async fn separates_subjects_and_consumers<B: Bus>(bus: &B) {
    publish_values(bus, "east", 1..=2).await;
    publish_values(bus, "west", 3..=3).await;
    let mut recorded = gauge_batch("east", 4);
    recorded.replay = true;
    bus.publish(&recorded, &Digest::of(b"recorded"))
        .await
        .expect("publish");
    let (values, last) = pull_values(bus, &subscription("suite-east", "telemetry.east.>"), 9).await;
    assert_eq!(values, [1, 2]);
    bus.acknowledge(&subscription("suite-east", "telemetry.east.>"), last)
        .await
        .expect("acknowledge");
    assert_eq!(
        pull_values(bus, &subscription("suite-east-too", "telemetry.east.>"), 9)
            .await
            .0,
        [1, 2],
        "consumers MUST NOT share acknowledgements"
    );
    assert_eq!(
        pull_values(
            bus,
            &subscription("suite-metrics", "telemetry.west.*.metrics"),
            9
        )
        .await
        .0,
        [3]
    );
    assert_eq!(
        pull_values(bus, &subscription("suite-replay", "replay.>"), 9)
            .await
            .0,
        [4]
    );
    let other = bus
        .pull(&subscription("suite-east", "telemetry.west.>"), 9, 20)
        .await;
    assert!(
        matches!(other, Err(PortError::Refused { .. })),
        "reusing a durable name with another filter MUST be refused: {other:?}"
    );
    let error = format!("{other:?}");
    assert!(
        error.contains("telemetry.east.") && error.contains("telemetry.west."),
        "the error MUST name both filters: {error}"
    );
}

async fn keeps_latest_value_per_topic<B: Bus>(bus: &B) {
    for (topic, text) in [
        ("graph.east", "1"),
        ("graph.west", "2"),
        ("graph.east", "3"),
        ("incident.inc-1", "4"),
    ] {
        bus.put(topic, text.as_bytes().to_vec()).await.expect("put");
    }
    let entries = bus.latest("graph.", 0).await.expect("latest");
    let actual: Vec<_> = entries
        .iter()
        .map(|w| (w.topic.as_str(), w.value.as_slice()))
        .collect();
    assert_eq!(
        actual,
        [
            ("graph.west", b"2".as_slice()),
            ("graph.east", b"3".as_slice())
        ],
        "`latest` MUST return only the newest value of each topic, oldest first"
    );
    let since = entries.last().expect("two values").revision;
    assert_eq!(bus.latest("graph.", since).await.expect("latest"), vec![]);
    assert_eq!(
        bus.latest("gra", 0).await.expect("latest").len(),
        2,
        "a topic prefix MUST match even if it does not end at a dot"
    );
    assert_eq!(bus.latest("", 0).await.expect("latest").len(), 3);
    bus.put("graph.west", b"5".to_vec()).await.expect("put");
    let newer = bus.latest("graph.", since).await.expect("latest");
    assert_eq!(newer.len(), 1);
    assert!(
        newer[0].value == b"5" && newer[0].revision > since,
        "every put MUST increase the revision"
    );
    for (topic, revision, is_current) in [
        ("graph.west", 0, false),
        ("graph.west", entries[0].revision, false),
        ("graph.west", newer[0].revision, true),
        ("graph.west", newer[0].revision, false),
        ("graph.north", 0, true),
    ] {
        let written = bus.put_if_unchanged(topic, b"6".to_vec(), revision).await;
        let conflict = written.map_err(|error| matches!(error, PortError::Conflict { .. }));
        let expected = if is_current { Ok(()) } else { Err(true) };
        assert_eq!(
            conflict, expected,
            "a conditional write MUST need the current revision"
        );
    }
    for bad in ["", ".", "a..b", "a b", "graph.*", ">"] {
        assert!(
            matches!(bus.put(bad, vec![]).await, Err(PortError::Refused { .. })),
            "`{bad}` MUST be refused as a topic"
        );
    }
}

/// Runs the suite for [`AuditLog`]. The log must be empty.
///
/// # Panics
/// Panics if the implementation violates a requirement.
pub async fn run_audit_log_suite<L: AuditLog>(log: &L) {
    assert_eq!(log.read(1, 10).await.expect("read"), vec![]);
    let mut appended: Vec<AuditRecord> = Vec::new();
    for n in 1..=5_i64 {
        let entry = AuditEntry {
            at: Timestamp(n),
            actor: "agent:sre".into(),
            kind: "applied".into(),
            subject: format!("act-{n}"),
            detail: serde_json::json!({ "z": [n, null], "a": "é\"" }),
        };
        let record = log.append(entry.clone()).await.expect("append");
        assert_eq!(record.entry, entry);
        appended.push(record);
    }
    assert_eq!(
        log.read(1, 10).await.expect("read"),
        appended,
        "records MUST read back as they were appended"
    );
    assert_eq!(log.read(3, 2).await.expect("read"), appended[2..4]);
    assert_eq!(log.read(6, 2).await.expect("read"), vec![]);
    assert_eq!(verify(&appended).expect("the chain MUST verify").0, 5);
}
