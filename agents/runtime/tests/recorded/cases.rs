//! Problems that users encountered with other systems.

use super::incidents::{DetectionPipeline, read_signals_by_line};
use super::read_signals;
use picket_core::anomaly::Symptom;

#[test]
fn accepts_empty_lists_and_newer_fields() {
    for (file, service) in [
        (
            "cases/04-attribute-with-an-empty-list/spans.json",
            "recommendation",
        ),
        ("cases/06-entity-without-a-schema/metrics.json", "cart"),
    ] {
        assert_eq!(read_signals(file)[0].resource().service.name, service);
    }
}

#[test]
fn attributes_crash_loop_event_to_deployment() {
    let signals = read_signals("cases/07-event-of-the-events-receiver/event.json");
    DetectionPipeline::after(signals).assert_opened("events-a/checkout", Symptom::CrashLoop);
}

#[test]
fn detects_leak_in_pod_with_sidecar() {
    let signals = read_signals_by_line("cases/11-leak-beside-a-sidecar/leak.jsonl");
    DetectionPipeline::after(signals).assert_opened("sidecars/orders", Symptom::MemoryHigh);
}

#[test]
fn restarts_of_a_pod_belong_to_its_workload() {
    let signals = read_signals_by_line("cases/17-pod-without-its-owner/restarts.jsonl");
    DetectionPipeline::after(signals).assert_opened("owners/cart", Symptom::Restarts);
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
