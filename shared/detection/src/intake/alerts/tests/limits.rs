//! Tests that neither a limit nor the loss of metrics passes for the end of an alert.

use super::*;
use crate::intake::alerts::ALERTS_MAX;
use picket_core::signal::SignalBatch;

#[test]
fn alerts_are_bounded_and_expire() {
    let mut bench = AlertPipeline::new();
    for n in 0..ALERTS_MAX + 5 {
        let alert = Alert::of_deployment("Custom", "cart", 0).with_pod(&n.to_string());
        bench.detector.observe(&alert.to_signal(0, None));
    }
    assert_eq!(bench.anomalies()[0].value, ALERTS_MAX as f64);
    assert_eq!(bench.detector.blind_spots()[0].kind, "alerts");
    bench.now_s = 27 * 3_600;
    assert!(bench.anomalies().is_empty());
}

#[test]
fn least_severe_alert_gives_way_and_does_not_recover() {
    let mut bench = AlertPipeline::new();
    let warning = Alert::of_deployment("Custom", "cart", 0).with_level(Level::Warning);
    let warnings = (1..ALERTS_MAX).map(|n| warning.clone().with_pod(&n.to_string()));
    bench.send_firing(&Vec::from_iter(warnings));
    bench.send_firing(&[Alert::of_deployment("Hint", "blog", 0).with_level(Level::Info)]);
    bench.run_for_seconds(5);
    bench.send_firing(&[Alert::of_deployment("Outage", "pay", 5)]);
    let last = bench
        .run_for_seconds(30)
        .into_iter()
        .rfind(|event| event.incident().service.name == "blog");
    assert!(matches!(last, Some(IncidentEvent::Resolved(blog)) if blog.has_given_way));
    assert_eq!(bench.roots(), ["cart", "pay"]);
}

#[test]
fn no_incident_ends_until_lost_metrics_are_back() {
    let mut bench = AlertPipeline::new();
    let alerts = [Alert::of_deployment("HighErrorRate", "cart", 0)];
    let report = |bench: &mut AlertPipeline, reports: usize, attribute: &str| {
        for _ in 0..reports {
            let mut point = gauge_point("cart", "", MEMORY_USED, at_second(bench.now_s), 1e6);
            point.unit = "By".to_owned();
            point.resource.pod = None;
            point.resource.attributes = [(attribute.to_owned(), "any".to_owned())].into();
            bench.detector.observe(&Signal::Metric(point));
            bench.run_for_seconds(30);
        }
        bench.open_incidents().len()
    };
    bench.send_firing(&alerts);
    assert_eq!(report(&mut bench, 10, "scraped"), 1);
    // Other metrics go on, and Alertmanager gives up on the alert.
    report(&mut bench, 8, SignalBatch::SOURCE_ATTRIBUTE);
    bench.send_resolved(&alerts);
    assert_eq!(report(&mut bench, 60, "telemetry.sdk.language"), 1);
    assert_eq!(report(&mut bench, 2, "scraped"), 1);
    assert_eq!(report(&mut bench, 2, "scraped"), 0);
}
