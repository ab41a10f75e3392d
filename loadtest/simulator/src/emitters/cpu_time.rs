//! Sums the CPU time of pods and nodes. These sums keep growing when a container restarts, while
//! the new container counts from zero.

use super::BATCH_INTERVAL_S;
use super::measured::{ContainerMeasurements, PodMeasurements};
use std::collections::BTreeMap;

/// The scheduler's periods last 100 ms.
const PERIODS_PER_BATCH: f64 = 10.0 * BATCH_INTERVAL_S as f64;
/// Requests come in bursts, so a limit throttles from this share of it on, long before the average
/// use reaches it.
const THROTTLED_FROM_SHARE: f64 = 0.3;

/// CPU time since the start, in seconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct CpuTimes {
    nodes: BTreeMap<String, f64>,
    /// The CPU time of each pod, by its uid.
    pods: BTreeMap<String, f64>,
    /// The last value of each container, by its id.
    containers: BTreeMap<String, f64>,
    /// The throttled periods and all periods of each container with a CPU limit, by its id.
    periods: BTreeMap<String, (f64, f64)>,
}

fn throttled_share(container: &ContainerMeasurements<'_>) -> Option<f64> {
    let excess = container.cores / container.cpu_limit? - THROTTLED_FROM_SHARE;
    Some(
        (excess / (1.0 - THROTTLED_FROM_SHARE))
            .clamp(0.0, 1.0)
            .powi(2),
    )
}

impl CpuTimes {
    /// Adds the CPU time that containers have used since the last call.
    pub(super) fn accumulate(&mut self, pods: &[PodMeasurements<'_>]) {
        let (of_pods, of_containers) = (
            std::mem::take(&mut self.pods),
            std::mem::take(&mut self.containers),
        );
        let periods = std::mem::take(&mut self.periods);
        let last = |of: &BTreeMap<String, f64>, name: &str| of.get(name).copied().unwrap_or(0.0);
        for pod in pods {
            let mut added_s = 0.0;
            for container in pod
                .containers
                .iter()
                .filter(|container| container.is_running)
            {
                added_s += (container.cpu_s - last(&of_containers, &container.id)).max(0.0);
                self.containers
                    .insert(container.id.clone(), container.cpu_s);
                if let Some(share) = throttled_share(container) {
                    let (throttled, all) = periods.get(&container.id).copied().unwrap_or_default();
                    let sums = (
                        throttled + share * PERIODS_PER_BATCH,
                        all + PERIODS_PER_BATCH,
                    );
                    self.periods.insert(container.id.clone(), sums);
                }
            }
            self.pods
                .insert(pod.uid.to_owned(), last(&of_pods, pod.uid) + added_s);
            *self.nodes.entry(pod.node.to_owned()).or_default() += added_s;
        }
    }

    /// Returns the throttled periods and all periods of a container that has a CPU limit.
    pub(super) fn periods(&self, container_id: &str) -> Option<(f64, f64)> {
        self.periods.get(container_id).copied()
    }

    pub(super) fn pod_cpu_seconds(&self, uid: &str) -> f64 {
        self.pods.get(uid).copied().unwrap_or(0.0)
    }

    pub(super) fn node_cpu_seconds(&self, name: &str) -> f64 {
        self.nodes.get(name).copied().unwrap_or(0.0)
    }
}

#[cfg(test)]
mod tests {
    use crate::SimCluster;
    use crate::emitters::MonitoringSetup;
    use crate::faults::{FaultKind, FaultPlan, RemedyOutcome};
    use crate::scenario::Scenario;
    use picket_core::time::Timestamp;
    use std::collections::BTreeMap;

    /// Returns start and value of the CPU times of `cart`, by metric and pod.
    fn exported_cpu_times(cluster: &mut SimCluster) -> BTreeMap<(String, String), (u64, f64)> {
        let metrics = serde_json::to_value(cluster.export_telemetry().metrics).unwrap();
        let mut found = BTreeMap::new();
        for resource in metrics["resourceMetrics"].as_array().unwrap() {
            let attributes = resource["resource"]["attributes"].as_array().unwrap();
            let pod = attributes
                .iter()
                .find(|attribute| attribute["key"] == "k8s.pod.name");
            let Some(pod) = pod
                .and_then(|pod| pod["value"]["stringValue"].as_str())
                .filter(|pod| pod.starts_with("cart-"))
            else {
                continue;
            };
            for metric in resource["scopeMetrics"][0]["metrics"].as_array().unwrap() {
                let name = metric["name"].as_str().unwrap();
                if name.ends_with(".cpu.time") {
                    let point = &metric["sum"]["dataPoints"][0];
                    let begun = point["startTimeUnixNano"]
                        .as_str()
                        .unwrap()
                        .parse()
                        .unwrap();
                    found.insert(
                        (name.to_owned(), pod.to_owned()),
                        (begun, point["asDouble"].as_f64().unwrap()),
                    );
                }
            }
        }
        found
    }

    #[test]
    fn restart_resets_only_container_cpu_time() {
        let start = Timestamp(1_767_600_000_000);
        let plan = FaultPlan {
            id: "fault-001".to_owned(),
            kind: FaultKind::OomKill,
            cluster: "east".into(),
            service: "cart".to_owned(),
            onset_s: 60.0,
            natural_s: 6_000.0,
            luck: RemedyOutcome::Works,
            slow_s: 0.0,
            person_after_s: 0.0,
            strength: 1.0,
            wrong_hides_s: 0.0,
        };
        let mut cluster = SimCluster::new(
            "east",
            1,
            start,
            MonitoringSetup::Every60s.parameters(Scenario::Demo),
        )
        .with_faults(&[plan]);
        let (mut before, mut restarts) = (BTreeMap::new(), 0);
        for second in (5..=600).step_by(5) {
            cluster.advance(start.plus_ms(second * 1_000));
            for ((name, pod), now) in exported_cpu_times(&mut cluster) {
                let (begun, value) = before.insert((name.clone(), pod), now).unwrap_or(now);
                if now.0 == begun {
                    assert!(now.1 >= value, "{name} falls from {value} to {}", now.1);
                } else {
                    assert_eq!(name, "container.cpu.time");
                    assert!(now.0 > begun && now.1 < value);
                    restarts += 1;
                }
            }
        }
        assert!(restarts > 0);
    }
}
