//! Containers, as the Collector's receivers kubeletstats and k8s_cluster report them, in their own
//! spelling and in that of the semantic conventions.

use super::{Measure as M, MetricMapping};
use picket_core::signal::MetricPoint;

pub(super) fn map_to_measure(point: &MetricPoint) -> Option<MetricMapping<'_>> {
    let measure = match point.name.as_str() {
        "container.cpu.usage"
        | "k8s.pod.cpu.usage"
        | "container.cpu.utilization"
        | "k8s.pod.cpu.utilization" => M::CpuUse,
        "container.cpu.time" | "k8s.pod.cpu.time" => M::CpuTime,
        "container.cpu.throttled" => M::CpuThrottled,
        "k8s.container.cpu_limit" | "k8s.container.cpu.limit" => M::CpuLimit,
        "k8s.container.cpu_request" | "k8s.container.cpu.request" => M::CpuRequest,
        "container.memory.working_set" | "k8s.pod.memory.working_set" => M::MemoryUse,
        "container.memory.available" | "k8s.pod.memory.available" => M::MemoryFree,
        "k8s.container.memory_limit" | "k8s.container.memory.limit" => M::MemoryLimit,
        "k8s.container.memory_request" | "k8s.container.memory.request" => M::MemoryRequest,
        "k8s.container.restarts" | "k8s.container.restart.count" => M::Restarts,
        "k8s.container.ready" => M::Ready,
        "container.filesystem.available" | "k8s.pod.filesystem.available" => M::DiskFree,
        "container.filesystem.capacity" | "k8s.pod.filesystem.capacity" => M::DiskSize,
        "container.filesystem.usage" | "k8s.pod.filesystem.usage" => M::DiskUse,
        name if is_redundant(name) => return Some(MetricMapping::Redundant),
        _ => return None,
    };
    MetricMapping::without_object(measure)
}

/// Returns true for container metrics that detection ignores. The kernel acts on the working set;
/// the other metrics vary without affecting users.
fn is_redundant(name: &str) -> bool {
    let rest = name
        .strip_prefix("container.")
        .or_else(|| name.strip_prefix("k8s.pod."));
    rest.is_some_and(|rest| {
        matches!(
            rest,
            "memory.usage"
                | "memory.rss"
                | "memory.page_faults"
                | "memory.major_page_faults"
                | "phase"
                | "uptime"
        ) || rest.starts_with("network.")
            || rest.ends_with("_utilization")
    }) || ["k8s.node.", "k8s.namespace.", "k8s.container."]
        .iter()
        .any(|beginning| name.starts_with(beginning))
}
