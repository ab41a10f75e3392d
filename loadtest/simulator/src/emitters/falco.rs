//! Findings of a runtime security sensor, in Falco's JSON.

use crate::cluster::SimCluster;
use crate::faults::FaultKind;
use crate::faults::lifecycle::FaultState;
use picket_core::time::Timestamp;
use rand::RngExt as _;
use serde_json::{Value, json};

/// Minimum time between two findings on one workload.
const FINDING_INTERVAL_S: i64 = 7;

/// The alerts that the simulated Falco reports, each as rule, priority, process and description.
const FINDINGS: [(&str, &str, &str, &str); 3] = [
    (
        "Detect outbound connections to common miner pool ports",
        "Critical",
        "xmrig",
        "connected to a mining pool on port 3333",
    ),
    (
        "Terminal shell in container",
        "Notice",
        "bash",
        "a shell was spawned with an attached terminal",
    ),
    (
        "Read sensitive file untrusted",
        "Warning",
        "cat",
        "opened /etc/shadow for reading",
    ),
];

impl SimCluster {
    pub(super) fn export_falco(&mut self) -> Vec<Value> {
        let mut findings = Vec::new();
        for index in 0..self.faults.len() {
            let fault = &self.faults[index];
            let at = fault.at;
            if fault.plan.kind != FaultKind::SuspiciousWorkload || fault.state != FaultState::Active
            {
                continue;
            }
            let first = !self.exported.falco_at.contains_key(&index);
            if self
                .exported
                .falco_at
                .get(&index)
                .is_some_and(|last| self.now.since_ms(*last) < FINDING_INTERVAL_S * 1000)
            {
                continue;
            }
            let service = &self.services[at];
            let (spec, Some(pod)) = (&service.spec, service.pod_named(&fault.intruded_pod)) else {
                continue;
            };
            self.exported.falco_at.insert(index, self.now);
            // The miner is reported every time, together with one of the other rules.
            let other = if first {
                FINDINGS.len() - 1
            } else {
                self.streams.telemetry.random_range(1..FINDINGS.len())
            };
            let time = falco_time(self.now);
            findings.extend([FINDINGS[0], FINDINGS[other]].map(|(rule, priority, process, did)| json!({
                "hostname": pod.node,
                "output": format!("{time}: {priority} {did} (process={process} container={} k8s.ns={} k8s.pod={})", spec.name, spec.namespace, pod.name),
                "priority": priority,
                "rule": rule,
                "source": "syscall",
                "tags": ["container", "mitre_execution"],
                "time": time,
                "output_fields": {
                    "container.name": spec.name,
                    "k8s.ns.name": spec.namespace,
                    "k8s.pod.name": pod.name,
                    "k8s.deployment.name": spec.name,
                    "proc.name": process,
                    "evt.time": self.now.0 * 1_000_000,
                },
            })));
        }
        findings
    }
}

/// Formats a time with nanosecond precision, as Falco does.
fn falco_time(at: Timestamp) -> String {
    let fraction = format!(".{:03}000000Z", at.0.rem_euclid(1000));
    at.to_rfc3339().replace('Z', &fraction)
}
