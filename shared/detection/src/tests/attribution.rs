//! The detector remembers the services of resources, which must change no result.

use super::emitter::{CPU_USAGE, START_MS, gauge, resource, service_id_for};
use crate::{DetectionSettings, Detector, WorkloadDirectory};
use picket_core::signal::Signal;
use picket_core::time::Timestamp;
use picket_core::workload_names::{PodNames, WorkloadNames};
use proptest::prelude::*;

const NAMES: [&str; 4] = ["", "cart", "pay", "shared"];
const PODS: [Option<&str>; 4] = [None, Some("a-0"), Some("b-0"), Some("c-0")];

fn signal(name: usize, pod: usize, at: Timestamp) -> Signal {
    let mut signal = gauge("", "", CPU_USAGE, at, 0.1);
    if let Signal::Metric(point) = &mut signal {
        point.resource = resource(NAMES[name], "");
        point.resource.pod = PODS[pod].map(str::to_owned);
    }
    signal
}

proptest! {
    #[test]
    fn detector_agrees_with_its_directory(
        steps in prop::collection::vec((0..8, 0..NAMES.len(), 0..PODS.len(), 0..3_i64), 1..60),
    ) {
        let mut detector = Detector::new(DetectionSettings::default());
        let (mut directory, mut at) = (WorkloadDirectory::default(), Timestamp(START_MS));
        for (kind, name, pod, half_hours) in steps {
            at = at.plus_ms(half_hours * 1_800_000);
            if kind == 0 {
                let pods = PODS[pod].map(|pod| (pod.to_owned(), PodNames::default()));
                let names = WorkloadNames {
                    workload: service_id_for(["web", "cart", "pay", "db"][name]),
                    pods: pods.into_iter().collect(),
                    ..WorkloadNames::default()
                };
                detector.register_workload(names.clone());
                directory.update(names);
            } else {
                let sent = signal(name, pod, at);
                detector.observe(&sent);
                if let Ok(service) = directory.resolve_and_learn_name(sent.resource(), at) {
                    prop_assert!(detector.has_seen(&service));
                }
            }
            for other in 0..NAMES.len() * PODS.len() {
                let other = signal(other / PODS.len(), other % PODS.len(), at);
                prop_assert_eq!(detector.workload_of(&other), directory.resolve(other.resource()));
            }
        }
    }
}
