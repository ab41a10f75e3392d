//! Finds resource requests far above actual usage. Missing measurements never count as evidence of
//! waste.

use super::idle::is_quiet;
use picket_agent_runtime::{Found, FoundSymptom, UsageCheck, UsageResult, WorkloadUsage};
use picket_core::anomaly::{Direction, Symptom};
use picket_core::finding::FindingSeverity;

/// Minimum number of usage samples before waste is reported. Rightsizing tools ask for about a
/// hundred; at one sample every 5 s, this minimum takes five minutes.
const MEASUREMENTS_MIN: u64 = 60;
/// Usage must be known for this many different hours of the day, because the service may need much
/// more in an hour that was not measured.
const HOURS_OF_DAY_MEASURED_MIN: u32 = 24;
/// A request of up to this many times the 95th percentile of use counts as normal headroom.
const HEADROOM_FACTOR_MAX: f64 = 2.5;
/// CPU requests below this many cores are too small to be worth reducing.
const CPU_REQUEST_CORES_MIN: f64 = 0.1;

pub(super) const CHECK: UsageCheck = UsageCheck {
    name: "over-requested",
    needs: "requests and a whole day of CPU and memory use from all its pods",
    run: |usage| judge(usage).unwrap_or(UsageResult::Unknown),
};

/// Returns `None` if a measurement is missing.
fn judge(usage: &WorkloadUsage<'_>) -> Option<UsageResult> {
    // If the number of replicas is unknown, Picket cannot check that all pods were measured.
    let replicas = usage.readings.replicas_desired?;
    // A service without pods wastes nothing. The usage of a service without traffic does not show
    // how much it needs, so it is reported as idle or not at all.
    if replicas == 0 || usage.idleness.as_ref().is_some_and(is_quiet) {
        return Some(UsageResult::Passed);
    }
    let summary = usage.summary.as_ref()?;
    if summary.points < MEASUREMENTS_MIN
        || summary.hours < HOURS_OF_DAY_MEASURED_MIN
        || summary.pods < replicas as usize
    {
        return None;
    }
    let (requested, used) = (summary.cpu_request_cores?, summary.cpu_p95_cores?);
    let (memory, memory_used) = (summary.memory_request_bytes?, summary.memory_max_bytes?);
    let over = requested >= CPU_REQUEST_CORES_MIN
        && requested > used * HEADROOM_FACTOR_MAX
        && memory > memory_used * 1.15;
    if !over {
        return Some(UsageResult::Passed);
    }
    let symptom = FoundSymptom {
        expected: requested,
        direction: Direction::Down,
        series: "container.cpu.usage against k8s.container.cpu_request",
        lasted_ms: summary.span_ms,
        ..FoundSymptom::new(Symptom::OverRequested, used)
    };
    let text = format!(
        "each pod requests {requested:.2} cores, and uses at most {used:.2} for 95 % of the time"
    );
    let found = Found::new(usage.subject(), FindingSeverity::Low, text)
        .with_fix("lower its CPU and memory requests")
        .with_symptom(usage.subject(), symptom);
    Some(UsageResult::Found(Box::new(found)))
}
