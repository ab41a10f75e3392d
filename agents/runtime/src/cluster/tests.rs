use super::*;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::Digest;
use picket_core::signal::{MetricPoint, MetricValue, Resource, SignalBatch, SignalKind};
use picket_core::topics;
use picket_core::workload_names::WorkloadNames;

#[test]
fn baseline_update_is_due_as_soon_as_report_arrives() {
    let last = BaselineUpdateTime {
        at: Timestamp(10_600),
        newest: Timestamp(10_000),
    };
    let due = |at: i64, newest: i64, all_in: bool| {
        is_baseline_update_due(
            last,
            BaselineUpdateTime {
                at: Timestamp(at),
                newest: Timestamp(newest),
            },
            all_in,
            5_000,
        )
    };
    assert!(
        !due(15_300, 15_000, false),
        "an update must wait for the rest of a report"
    );
    assert!(due(15_300, 15_000, true));
    assert!(
        !due(12_000, 15_000, true),
        "two reports in quick succession must cause only one update"
    );
    assert!(
        due(15_600, 15_000, false),
        "continuous telemetry must still cause updates"
    );
    assert!(
        !due(16_000, 10_000, true) && due(18_100, 10_000, true),
        "a missing report must delay the update, not prevent it"
    );
}

#[tokio::test]
async fn attributes_telemetry_by_published_names() {
    let cluster = ClusterName::from("east");
    let settings = AgentSettings::for_tests(&cluster);
    let mut view = ClusterView::new(&cluster, &[], &settings);
    let (bus, workload) = (
        InMemoryBus::default(),
        ServiceId::new("east", "shop", "accounts"),
    );
    let sent = Resource {
        service: ServiceId::new("east", "shop", "account-service"),
        ..Resource::default()
    };
    assert_eq!(
        view.detector.resolve_workload(&sent),
        Ok(sent.service.clone())
    );
    let mut names = WorkloadNames {
        workload: workload.clone(),
        ..WorkloadNames::default()
    };
    names.aliases.insert("account-service".to_owned());
    bus.put(
        &topics::NAMES.of_service(&workload).name,
        serde_json::to_vec(&names).unwrap(),
    )
    .await
    .unwrap();
    bus.put(
        &topics::NAMES.of_service(&sent.service).name,
        b"no names".to_vec(),
    )
    .await
    .unwrap();
    view.refresh(&bus).await.unwrap();
    assert_eq!(view.detector.resolve_workload(&sent), Ok(workload));
}

#[tokio::test]
async fn backlog_updates_baselines_once_per_interval() {
    let (cluster, bus) = (ClusterName::from("east"), InMemoryBus::default());
    let settings = AgentSettings::for_tests(&cluster);
    let start = Timestamp(1_797_988_380_000);
    let workload = ServiceId::new("east", "shop", "cart");
    let resource = Resource {
        service: workload.clone(),
        pod: Some("cart-1".to_owned()),
        ..Resource::default()
    };
    for interval in 0..60_i64 {
        let at = start.plus_ms(interval * 30_000);
        let point = |name: &str, value| {
            let (unit, value) = ("By".to_owned(), MetricValue::Gauge { value });
            let attributes = Default::default();
            Signal::Metric(MetricPoint {
                resource: resource.clone(),
                name: name.to_owned(),
                unit,
                attributes,
                at,
                value,
            })
        };
        let signals = vec![
            point("container.memory.working_set", 50.0),
            point("k8s.container.memory_limit", 100.0),
        ];
        let batch = SignalBatch {
            cluster: cluster.clone(),
            namespace: "shop".into(),
            kind: SignalKind::Metrics,
            replay: false,
            signals,
        };
        bus.publish(&batch, &Digest::of(&interval.to_be_bytes()))
            .await
            .unwrap();
    }
    let mut view = ClusterView::new(&cluster, &[], &settings);
    view.detect_incidents(&bus, &settings, start.plus_ms(60 * 30_000))
        .await
        .unwrap();
    let memory = view
        .detector
        .series_of(&workload)
        .into_iter()
        .find(|series| series.name.contains("memory"))
        .unwrap();
    assert!(
        memory.points.len() >= 58 && memory.sigma.is_some(),
        "{} points",
        memory.points.len()
    );
}

#[tokio::test]
async fn cluster_without_telemetry_is_current_only_while_its_observer_reports() {
    let (cluster, bus) = (ClusterName::from("east"), InMemoryBus::default());
    let settings = AgentSettings::for_tests(&cluster);
    let mut view = ClusterView::new(&cluster, &[], &settings);
    for (seq, second, is_current) in [(1, 0, true), (1, 61, false), (2, 600, true)] {
        view.facts_cache.facts = Some(Arc::new(ClusterFacts {
            seq,
            ..ClusterFacts::default()
        }));
        let now = Timestamp(second * 1000);
        view.detect_incidents(&bus, &settings, now).await.unwrap();
        assert_eq!(view.is_telemetry_current(now), is_current, "{second}");
    }
}
