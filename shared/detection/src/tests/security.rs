//! Tests the score of security findings.

use super::emitter::{at_step, resource, security_event};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Anomaly;
use picket_core::signal::{Resource, SecurityEvent, Signal};

#[test]
fn security_score_depends_on_priority_and_workload() {
    let reads = "Read sensitive file untrusted";
    let shell = "Terminal shell in container";
    let calls_api = "Contact K8S API Server From Container";
    let internal = "Falco internal: syscall event drop";
    let drops = "Drop and execute new binary in container";
    for (priority, rule, tags, image, score) in [
        ("Critical", reads, "", "", Some(10.0)),
        ("Error", reads, "", "", Some(8.0)),
        // This is too low for an action without approval.
        ("Warning", reads, "", "", Some(4.0)),
        ("Notice", shell, "shell,mitre_execution", "", Some(2.0)),
        ("Notice", calls_api, "mitre_discovery", "", None),
        ("Debug", reads, "mitre_execution", "", None),
        ("Critical", internal, "", "", None),
        // Velero reads secrets as part of its job.
        ("Warning", reads, "", "velero/velero", None),
        ("Critical", reads, "", "velero/velero", Some(4.0)),
        ("Critical", drops, "", "velero/velero", Some(10.0)),
        ("Warning", reads, "", "evil/velero", Some(4.0)),
    ] {
        let mut detector = Detector::new(DetectionSettings::default());
        detector.tick(at_step(0));
        let mut event = event(resource("velero", "p0"), priority, rule);
        event.resource.service.namespace = "velero".to_owned();
        let fields = [("tags", tags), ("container.image.repository", image)];
        event.fields = fields.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        detector.observe(&Signal::Event(event));
        let found = detector.tick(at_step(1)).first().map(|a| a.score);
        assert_eq!(found, score, "{priority} {rule} in {image:?}");
    }
}

fn event(resource: Resource, priority: &str, rule: &str) -> SecurityEvent {
    security_event(resource, 1, priority, rule)
}

/// Returns the intrusions in the first window after the events, which ends at this step.
fn intrusions(events: impl IntoIterator<Item = SecurityEvent>, step: i64) -> Vec<Anomaly> {
    let mut detector = Detector::new(DetectionSettings::default());
    detector.tick(at_step(0));
    for event in events {
        detector.observe(&Signal::Event(event));
    }
    let mut found = detector.tick(at_step(step));
    found.retain(Anomaly::is_intrusion);
    found
}

#[test]
fn each_pod_of_an_intrusion_is_reported_although_late_and_among_many_warnings() {
    let warning = |number| event(resource("cart", "a"), "Warning", &format!("rule {number}"));
    let miners = ["a", "b"].map(|pod| event(resource("cart", pod), "Error", "miner"));
    let found = intrusions((0..200).map(warning).chain(miners), 100);
    let pods: Vec<_> = found.iter().filter_map(|a| a.pod.as_deref()).collect();
    assert_eq!(pods, ["a", "b"]);
}

#[test]
fn intrusion_in_a_controller_or_on_a_host_counts() {
    let mut of_velero = event(resource("velero", "p0"), "Error", "miner");
    of_velero.resource.service.namespace = "velero".to_owned();
    let image = ("container.image.repository".into(), "velero/velero".into());
    of_velero.fields = [image].into();
    assert_eq!(intrusions([of_velero], 1)[0].score, 4.0);

    let host = Resource {
        pod: None,
        node: Some("node-1".into()),
        ..resource("", "")
    };
    let found = intrusions([event(host, "Critical", "rootkit")], 1);
    assert_eq!(found[0].service.name, "Node/node-1");
}
