//! Tests rollouts that show only in pods with another template, without an event or a version.

use super::emitter::{CPU_USAGE, START_MS, gauge, gauge_point, kubernetes_event, service_id_for};
use crate::{DetectionSettings, Detector};
use picket_core::anomaly::Symptom;
use picket_core::incident::ChangeKind;
use picket_core::signal::Signal;
use picket_core::time::Timestamp;

fn at_second(second: i64) -> Timestamp {
    Timestamp(START_MS + second * 1_000)
}

/// Simulates pods that report every 20 seconds while they live. Returns the seconds at which
/// rollouts were detected.
fn detected_rollout_seconds(pods: &[(&str, std::ops::Range<i64>)]) -> Vec<i64> {
    let mut detector = Detector::new(DetectionSettings::default());
    for second in (0..2_000).step_by(20) {
        for (pod, _) in pods.iter().filter(|(_, lives)| lives.contains(&second)) {
            detector.observe(&gauge("cart", pod, CPU_USAGE, at_second(second), 0.1));
        }
    }
    let changes = detector.changes_since(at_second(0));
    assert!(
        changes
            .iter()
            .all(|c| c.kind == ChangeKind::Deployment && c.service == service_id_for("cart"))
    );
    changes
        .into_iter()
        .map(|c| c.at.since_ms(at_second(0)) / 1_000)
        .collect()
}

#[test]
fn a_pod_of_another_template_is_a_rollout() {
    let old = "cart-7d4b9c6f5-x2x9k";
    let same = "cart-7d4b9c6f5-9kdzm";
    let new = "cart-5c8d4f7b9-h4tqs";
    let check = |pods: &[(&str, std::ops::Range<i64>)], seconds: &[i64]| {
        assert_eq!(detected_rollout_seconds(pods), seconds, "{pods:?}");
    };
    check(&[(old, 0..600), (new, 600..2_000)], &[600]);
    // A return to the old template is a second rollout.
    let back = [(old, 0..700), (new, 600..1_000), (same, 1_000..2_000)];
    check(&back, &[600, 1_000]);
    // Late samples of a pod that has gone are none.
    let late = [(old, 0..600), (new, 600..2_000), (old, 1_000..1_100)];
    check(&late, &[600]);
    // Nor is a new pod with the same template, even after an outage.
    check(&[(old, 0..600), (same, 600..2_000)], &[]);
    check(&[(old, 0..600), (same, 900..2_000)], &[]);
    // Both templates existed when detection started.
    check(&[(old, 0..2_000), (new, 20..2_000)], &[]);
    let side_by_side = [(old, 0..2_000), (new, 600..2_000), (same, 900..2_000)];
    check(&side_by_side, &[600]);
    // The names of a StatefulSet's pods contain no template hash.
    check(&[("cart-0", 0..600), ("cart-1", 600..2_000)], &[]);
}

#[test]
fn detects_rollout_from_replica_set_event() {
    let mut detector = Detector::new(DetectionSettings::default());
    let scaled = |body: &str, second: i64| {
        let Signal::Log(mut log) =
            kubernetes_event("cart", "ScalingReplicaSet", at_second(second), &[])
        else {
            unreachable!()
        };
        log.body = body.to_owned();
        Signal::Log(log)
    };
    let usage = |pod: &str, second: i64| gauge("cart", pod, CPU_USAGE, at_second(second), 0.1);
    for second in (0..400).step_by(20) {
        detector.observe(&usage("cart-7d4b9c6f5-x2x9k", second));
    }
    for signal in [
        scaled("Scaled up replica set cart-7d4b9c6f5 from 1 to 2", 400),
        scaled("Scaled up replica set cart-5c8d4f7b9 from 0 to 1", 410),
        usage("cart-5c8d4f7b9-h4tqs", 420),
    ] {
        detector.observe(&signal);
    }
    let rollouts: Vec<_> = detector
        .changes_since(at_second(0))
        .into_iter()
        .filter(|c| c.kind == ChangeKind::Deployment)
        .map(|c| c.at)
        .collect();
    assert_eq!(rollouts, [at_second(410)]);
}

/// Simulates a `StatefulSet` with four replicas, of which `ready` are ready during `short`. Its
/// pods are replaced in turn at the given seconds. Returns when missing replicas were first
/// reported.
fn first_replica_shortage_second(
    replaced: &[i64],
    short: std::ops::Range<i64>,
    ready: f64,
) -> Option<i64> {
    let mut detector = Detector::new(DetectionSettings::default());
    (0..1_200).step_by(10).find(|second| {
        for number in 0..4 {
            let replacements = replaced.iter().skip(number).step_by(4);
            let generation = replacements.filter(|then| *then <= second).count();
            let pod = format!("cart-{number}");
            let mut point = gauge_point("cart", &pod, CPU_USAGE, at_second(*second), 0.1);
            let uid = format!("{pod}-{generation}");
            point.resource.attributes.insert("k8s.pod.uid".into(), uid);
            detector.observe(&Signal::Metric(point));
        }
        let ready = if short.contains(second) { ready } else { 4.0 };
        for (name, value) in [("desired_pods", 4.0), ("ready_pods", ready)] {
            let name = format!("k8s.statefulset.{name}");
            detector.observe(&gauge("cart", "cart-0", &name, at_second(*second), value));
        }
        let found = detector.tick(at_second(*second));
        found
            .iter()
            .any(|a| a.symptom == Symptom::ReplicasUnavailable)
    })
}

#[test]
fn reports_missing_replicas_unless_a_healthy_rollout_explains_them() {
    let endless: Vec<_> = (300..1_200).step_by(60).collect();
    for (replaced, until_s, ready, reported_s) in [
        (&[300, 390, 480, 570][..], 660, 3.0, None),
        (&[], 1_200, 3.0, Some(320)),
        // A stuck update is reported once its new pod should have started.
        (&[300], 1_200, 3.0, Some(420)),
        // A rolling update does not excuse the loss of most replicas.
        (&[300], 1_200, 1.0, Some(320)),
        (&endless[..], 1_200, 3.0, Some(780)),
    ] {
        let found = first_replica_shortage_second(replaced, 300..until_s, ready);
        assert_eq!(found, reported_s, "{replaced:?} with {ready} ready");
    }
}
