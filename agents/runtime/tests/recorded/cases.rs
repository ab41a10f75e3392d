//! Problems that users encountered with other systems.

use super::incidents::{DetectionPipeline, read_signals_by_line};
use super::read_signals;
use picket_core::anomaly::Symptom;

#[test]
fn accepts_empty_lists_and_newer_fields() {
    assert_eq!(
        read_signals("cases/04-attribute-with-an-empty-list/spans.json")[0]
            .resource()
            .service
            .name,
        "recommendation"
    );
    assert_eq!(
        read_signals("cases/06-entity-without-a-schema/metrics.json")[0]
            .resource()
            .service
            .name,
        "cart"
    );
}

#[test]
fn attributes_crash_loop_event_to_deployment() {
    let mut watch = DetectionPipeline::new();
    watch.replay_signals(read_signals(
        "cases/07-event-of-the-events-receiver/event.json",
    ));
    assert_eq!(
        watch.opened,
        [("events-a/checkout".to_owned(), vec![Symptom::CrashLoop])]
    );
}

#[test]
fn detects_leak_in_pod_with_sidecar() {
    let mut watch = DetectionPipeline::new();
    watch.replay_signals(read_signals_by_line(
        "cases/11-leak-beside-a-sidecar/leak.jsonl",
    ));
    assert_eq!(
        watch.opened,
        [("sidecars/orders".to_owned(), vec![Symptom::MemoryHigh])]
    );
}

#[test]
fn restarts_of_a_pod_belong_to_its_workload() {
    let mut watch = DetectionPipeline::new();
    watch.replay_signals(read_signals_by_line(
        "cases/17-pod-without-its-owner/restarts.jsonl",
    ));
    assert_eq!(
        watch.opened,
        [("owners/cart".to_owned(), vec![Symptom::Restarts])]
    );
}

#[test]
fn reads_file_exporter_output() {
    let kept = read_signals_by_line("cases/22-telemetry-kept-in-a-file/export.jsonl");
    assert_eq!(
        kept.iter()
            .map(|signal| signal.resource().service.name.as_str())
            .collect::<Vec<_>>(),
        ["cart", "cart"]
    );
}

#[test]
fn reads_the_heap_limit_that_rightsizing_must_respect() {
    let mut detector = super::detector();
    let sent = read_signals("cases/10-java-heap-cut-below-its-maximum/every-5-seconds.json");
    for signal in &sent {
        detector.observe(signal);
    }
    let readings = detector.readings(&sent[0].resource().service, sent[0].at());
    assert_eq!(readings.heap_limit_bytes, Some(f64::from(1 << 30)));
}
