//! Recognises metrics of the Java, Go, .NET, Node.js and Python runtimes.

use super::{Measure as M, MetricMapping, first_attribute};
use picket_core::signal::MetricPoint;

pub(super) fn map_to_measure(point: &MetricPoint) -> Option<MetricMapping<'_>> {
    let name = point.name.as_str();
    let measure = match name {
        // Usage after garbage collection shows live memory. Usage before it fluctuates constantly.
        "jvm.memory.used_after_last_gc"
        | "go.memory.used"
        | "dotnet.gc.last_collection.heap.size"
        | "v8js.memory.heap.used"
        | "process.memory.usage"
        | "process.runtime.cpython.memory"
        | "process.runtime.go.mem.heap_inuse" => M::RuntimeMemory,
        "jvm.memory.limit" if first_attribute(point, &["jvm.memory.type"]) == Some("heap") => {
            M::HeapLimit
        }
        "jvm.gc.duration"
        | "dotnet.gc.pause.time"
        | "v8js.gc.duration"
        | "nodejs.eventloop.delay.p99"
        | "go.schedule.duration" => M::RuntimePause,
        "jvm.cpu.recent_utilization"
        | "nodejs.eventloop.utilization"
        | "process.cpu.utilization" => M::RuntimeBusy,
        "http.server.active_requests" => M::RequestsActive,
        _ => {
            let runtimes = [
                "jvm.",
                "go.",
                "dotnet.",
                "v8js.",
                "nodejs.",
                "cpython.",
                "process.",
                "kestrel.",
                "aspnetcore.",
            ];
            return runtimes
                .iter()
                .any(|runtime| name.starts_with(runtime))
                .then_some(MetricMapping::Redundant);
        }
    };
    Some(MetricMapping::Measure(
        measure,
        first_attribute(
            point,
            &[
                "jvm.memory.pool.name",
                "v8js.heap.space.name",
                "dotnet.gc.heap.generation",
                "type",
            ],
        ),
    ))
}
