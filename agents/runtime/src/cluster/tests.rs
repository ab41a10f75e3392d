use super::*;
use crate::samples::{publish, resource, shop};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::anomaly::DetectorKind;
use picket_core::manifest::PriorityClass;
use picket_core::signal::{MetricPoint, MetricValue, Resource, SignalKind};
use picket_core::topics;
use picket_core::workload_names::WorkloadNames;

#[test]
fn baseline_update_is_due_as_soon_as_report_arrives() {
    let time = |at, newest| BaselineUpdateTime {
        at: Timestamp(at),
        newest: Timestamp(newest),
    };
    let last = time(10_600, 10_000);
    let due = |at, newest, all_in| is_baseline_update_due(last, time(at, newest), all_in, 5_000);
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
    let bus = InMemoryBus::default();
    let workload = shop("accounts");
    let sent = resource("account-service");
    assert_eq!(
        view.detector.resolve_workload(&sent),
        Ok(sent.service.clone())
    );
    let mut names = WorkloadNames {
        workload: workload.clone(),
        ..WorkloadNames::default()
    };
    names.aliases.insert("account-service".to_owned());
    let topic = topics::NAMES.of_service(&workload);
    topic.put(&bus, &names).await.unwrap();
    let topic = topics::NAMES.of_service(&sent.service);
    bus.put(&topic.name, b"no names".to_vec()).await.unwrap();
    view.refresh(&bus).await.unwrap();
    assert_eq!(view.detector.resolve_workload(&sent), Ok(workload));
}

#[tokio::test]
async fn backlog_updates_baselines_once_per_interval() {
    let (cluster, bus) = (ClusterName::from("east"), InMemoryBus::default());
    let settings = AgentSettings::for_tests(&cluster);
    let start = Timestamp(1_797_988_380_000);
    let workload = shop("cart");
    let resource = Resource {
        pod: Some("cart-1".to_owned()),
        ..resource("cart")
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
        publish(&bus, SignalKind::Metrics, signals).await;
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

#[test]
fn a_deleted_namespace_ends_its_incidents_but_not_those_of_its_callers() {
    let cluster = ClusterName::from("east");
    let settings = AgentSettings::for_tests(&cluster);
    let profile = AgentProfile::new(AgentKind::Sre, PriorityClass::Repair);
    let mut view = ClusterView::new(&cluster, &[profile], &settings);
    let down = |namespace: &str, second| Anomaly {
        service: ServiceId::new("east", namespace, "api"),
        detector: DetectorKind::Direct,
        ..crate::samples::anomaly(Symptom::CrashLoop, second)
    };
    let mut round = |deleted: &[&str], second: i64| {
        view.facts_cache.deleted_namespaces = deleted.iter().map(|&name| name.into()).collect();
        let anomalies = vec![down("trial", second), down("front", second)];
        let events = view.correlate(anomalies, &settings, Timestamp(second * 1000));
        let changes = events.iter().filter_map(|event| match event {
            IncidentEvent::Opened(new) => Some(format!("{} opened", new.service.namespace)),
            IncidentEvent::Resolved(old) => Some(format!("{} ended", old.service.namespace)),
            IncidentEvent::Updated(_) => None,
        });
        changes.collect::<Vec<_>>()
    };
    assert_eq!(round(&[], 5), ["front opened", "trial opened"]);
    assert_eq!(round(&["trial"], 10), ["trial ended"]);
    // Metrics go on showing the fault.
    assert!(round(&["trial"], 15).is_empty());
}
