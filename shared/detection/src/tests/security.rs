//! Tests the score of security findings.

use super::direct::at_step;
use super::emitter::resource;
use crate::{DetectionSettings, Detector};
use picket_core::signal::{SecurityEvent, Signal};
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
