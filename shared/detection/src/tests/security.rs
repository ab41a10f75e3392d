//! Tests the score of security findings.

use super::direct::at_step;
use super::emitter::resource;
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Anomaly;
use picket_core::signal::{Resource, SecurityEvent, Signal};
use std::collections::BTreeMap;

#[test]
fn security_score_depends_on_priority_and_workload() {
    let graded = |priority: &str, rule: &str, tags: &str, image: &str| {
        let mut detector = Detector::new(DetectionSettings::default());
        detector.tick(at_step(0));
        let fields = [("tags", tags), ("container.image.repository", image)]
            .map(|(k, v)| (k.to_owned(), v.to_owned()));
        let mut resource = resource("velero", "p0");
        resource.service.namespace = "velero".to_owned();
        detector.observe(&Signal::Event(SecurityEvent {
            resource,
            at: at_step(1),
            rule: rule.to_owned(),
            priority: priority.to_owned(),
            output: String::new(),
            fields: BTreeMap::from(fields),
        }));
        detector.tick(at_step(1)).first().map(|a| a.score)
    };
    let reads = "Read sensitive file untrusted";
    assert_eq!(graded("Critical", reads, "", ""), Some(10.0));
    assert_eq!(graded("Error", reads, "", ""), Some(8.0));
    assert_eq!(
        graded("Warning", reads, "", ""),
        Some(4.0),
        "a warning must score too low for an action without approval"
    );
    assert_eq!(
        graded(
            "Notice",
            "Terminal shell in container",
            "shell,mitre_execution",
            ""
        ),
        Some(2.0)
    );
    assert_eq!(
        graded(
            "Notice",
            "Contact K8S API Server From Container",
            "mitre_discovery",
            ""
        ),
        None
    );
    assert_eq!(graded("Debug", reads, "mitre_execution", ""), None);
    assert_eq!(
        graded("Critical", "Falco internal: syscall event drop", "", ""),
        None
    );
    assert_eq!(
        graded("Warning", reads, "", "velero/velero"),
        None,
        "a warning about Velero reading secrets must be ignored"
    );
    assert_eq!(graded("Critical", reads, "", "velero/velero"), Some(4.0));
    assert_eq!(
        graded(
            "Critical",
            "Drop and execute new binary in container",
            "",
            "velero/velero"
        ),
        Some(10.0)
    );
    assert_eq!(
        graded("Warning", reads, "", "evil/velero"),
        Some(4.0),
        "an image from another organisation must not be treated as Velero"
    );
}

fn event(resource: Resource, priority: &str, rule: &str) -> SecurityEvent {
    SecurityEvent {
        resource,
        at: at_step(1),
        rule: rule.to_owned(),
        priority: priority.to_owned(),
        output: String::new(),
        fields: BTreeMap::new(),
    }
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
