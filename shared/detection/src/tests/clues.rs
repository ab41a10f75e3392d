//! What spans and exporters tell about single pods, silent callees and Secrets.

use super::emitter::{self, CPU_USAGE, gauge_point, resource};
use crate::intake::exporters::PrometheusSampleConverter;
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Symptom;
use picket_core::clues::{Clues, Difference, ErrorKind};
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::signal::{MetricPoint, MetricValue, Resource, Signal, Span, SpanKind};
use picket_core::time::Timestamp;
use picket_core::workload_names::{PodNames, WorkloadNames};

const FAULT_AT_S: i64 = 200;
const END_S: i64 = 260;

fn api() -> ServiceId {
    ServiceId::new("east", "shop", "api")
}

fn span(kind: SpanKind, pod: &str, second: i64, attributes: &[(&str, &str)]) -> Signal {
    let end = Timestamp(second * 1000);
    Signal::Span(Span {
        name: "GET".into(),
        attributes: (attributes.iter().map(|&(k, v)| (k.into(), v.into()))).collect(),
        ..emitter::span(resource("api", pod), kind, end.plus_ms(-20), end)
    })
}

fn served(pod: &str, second: i64, status: &str) -> Signal {
    span(
        SpanKind::Server,
        pod,
        second,
        &[("http.status_code", status)],
    )
}

/// Returns the symptoms and the clues after `spans` has given those of each second.
fn after(spans: impl Fn(i64, bool) -> Vec<Signal>) -> (Vec<Symptom>, Clues) {
    let mut detector = Detector::new(DetectionSettings::default());
    let mut found = Vec::new();
    for second in 1..=END_S {
        for span in spans(second, second >= FAULT_AT_S) {
            detector.observe(&span);
        }
        found = detector.tick(Timestamp(second * 1000));
    }
    let clues = detector.clues(&api(), &ServiceGraph::default(), Timestamp(END_S * 1000));
    (found.iter().map(|a| a.symptom).collect(), clues)
}

#[test]
fn spans_name_the_pod_that_fails() {
    let (_, clues) = after(|second, is_broken| {
        let odd = served("c", second, if is_broken { "500" } else { "200" });
        vec![served("a", second, "200"), served("b", second, "200"), odd]
    });
    let contrast = clues.contrast().unwrap();
    assert_eq!(
        (contrast.by, &*contrast.bad_pods[0].name),
        (Difference::Pods, "c")
    );
    assert!(clues.good_start_since(Timestamp(0)).is_some());
}

#[test]
fn successes_that_become_404_are_failures() {
    let status = |is_broken| if is_broken { "404" } else { "200" };
    let (symptoms, clues) =
        after(|second, is_broken| vec![served("a", second, status(is_broken)); 3]);
    assert!(symptoms.contains(&Symptom::ErrorRateHigh), "{symptoms:?}");
    assert_eq!(clues.errors[0].text, "HTTP 404 Not Found");
}

#[test]
fn request_that_cannot_connect_stands_for_the_call_without_a_span() {
    let error =
        r#"OperationalError: connection to server at "db" (10.0.0.7) failed: timeout expired"#;
    let (symptoms, clues) = after(|second, is_broken| {
        let failed = [("http.status_code", "500"), (Span::ERROR_ATTRIBUTE, error)];
        let query = span(SpanKind::Client, "a", second, &[("net.peer.name", "db")]);
        match is_broken {
            true => vec![span(SpanKind::Server, "a", second, &failed)],
            false => vec![query, served("a", second, "200")],
        }
    });
    assert!(
        symptoms.contains(&Symptom::DependencyErrorsHigh),
        "{symptoms:?}"
    );
    assert_eq!(clues.failing_callee().unwrap().0.name, "db");
    assert!(clues.has_error(ErrorKind::Timeout, Timestamp(END_S * 1000)));
}

#[test]
fn new_version_of_a_secret_counts_for_the_older_pods_that_read_it() {
    let changed = |versions: [f64; 2], created_s: i64| {
        let mut detector = Detector::new(DetectionSettings::default());
        let pod = PodNames {
            created: Some(Timestamp(created_s * 1000)),
            ..PodNames::default()
        };
        detector.register_workload(WorkloadNames {
            workload: api(),
            pods: [("a".to_owned(), pod)].into(),
            secrets: ["db".to_owned()].into(),
            ..WorkloadNames::default()
        });
        let mut converter = PrometheusSampleConverter::default();
        for (value, at) in versions.into_iter().zip([30_000, 60_000]) {
            let name = "kube_secret_metadata_resource_version";
            let labels = [("__name__", name), ("namespace", "shop"), ("secret", "db")];
            let sample = Signal::Metric(MetricPoint {
                resource: Resource::default(),
                name: name.into(),
                unit: String::new(),
                attributes: labels.map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
                at: Timestamp(at),
                value: MetricValue::Gauge { value },
            });
            for point in converter.convert_signal(&sample).unwrap() {
                detector.observe(&Signal::Metric(point));
            }
        }
        (detector.clues(&api(), &ServiceGraph::default(), Timestamp(60_000))).changed_secret
    };
    assert_eq!(
        changed([7.0, 9.0], 0),
        Some(("db".into(), Timestamp(60_000)))
    );
    assert_eq!(changed([7.0, 7.0], 0), None);
    assert_eq!(changed([7.0, 9.0], 70), None);
}

#[test]
fn workload_is_stalled_only_if_it_was_always_busy_before() {
    let is_stalled = |cores: fn(i64) -> f64| {
        let mut detector = Detector::new(DetectionSettings::default());
        for second in (0..=600).step_by(30) {
            let at = Timestamp(second * 1000);
            let mut usage = gauge_point("api", "a", CPU_USAGE, at, cores(second));
            usage.unit = "{cpu}".into();
            detector.observe(&Signal::Metric(usage));
        }
        !detector.stalled_workloads(Timestamp(600_000)).is_empty()
    };
    assert!(is_stalled(|s| if s < 540 { 0.002 } else { 0.0 }));
    assert!(!is_stalled(|s| if s < 540 { 0.002 } else { 0.0001 }));
    assert!(!is_stalled(|s| if s % 120 == 0 { 0.0 } else { 0.5 }));
}
