//! Resource requests far exceed usage.

use picket_agent_runtime::causes::DiagnosticSign::{CpuNearLimit, Degraded, Shows, TrafficAbove};
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, MIB, STRONG_WEIGHT, ZERO_WEIGHT, container_name,
    filter_finite_positive, round_up, sign_weights, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;

/// Rightsizing sets the memory request to at least this multiple of the peak working set.
const RIGHTSIZING_MEMORY_HEADROOM: f64 = 1.15;
/// Rightsizing sets the memory request to at least this multiple of the maximum heap size, to leave
/// room for the runtime's off-heap memory.
const HEAP_HEADROOM: f64 = 1.25;
/// Rightsizing: minimum memory request.
const MEMORY_FLOOR_MIB: f64 = 64.0;
/// Rightsizing: minimum and step of the CPU request, in millicores.
const CPU_FLOOR_MILLICORES: u64 = 25;
const CPU_STEP_MILLICORES: f64 = 10.0;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("{name} requests far more than it uses"),
    rows: &[
        symptom_weights(
            Symptom::OverRequested,
            DECISIVE_WEIGHT + STRONG_WEIGHT,
            -DECISIVE_WEIGHT,
        ),
        // Do not reduce the resources of a service that has problems.
        sign_weights(Degraded, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        sign_weights(CpuNearLimit, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        symptom_weights(Symptom::OomKilled, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        sign_weights(TrafficAbove, -STRONG_WEIGHT, ZERO_WEIGHT),
    ],
    key: &[&[Shows(Symptom::OverRequested)]],
    explains: &[Symptom::OverRequested],
    remedies: &[RemediationKind::SetResources],
    size: |target| rightsized_requests(target.readings?, target.service),
    obstacle: |readings, _| {
        let why = "it has several containers, and what each of them uses is not known";
        (!readings.containers.is_empty()).then(|| why.to_owned())
    },
    phrases: &[
        "over-requested",
        "overprovisioned",
        "over-provisioned",
        "rightsiz",
    ],
    phrase_rank: 10,
    ..CauseProfile::new(Cause::OverRequested, "resource requests far above use")
};

fn rightsized_requests(readings: &Readings, service: &ServiceId) -> Option<Remediation> {
    let cpu = readings
        .cpu_p95_cores
        .filter(|v| v.is_finite() && *v >= 0.0)?;
    let memory = filter_finite_positive(readings.memory_working_set_max_bytes)?;
    let heap = filter_finite_positive(readings.heap_limit_bytes).unwrap_or(0.0);
    let millicores =
        ((cpu * 1000.0 / CPU_STEP_MILLICORES - 1e-6).ceil().max(0.0) * CPU_STEP_MILLICORES) as u64;
    Some(Remediation::SetResources {
        container: container_name(readings, service),
        cpu_request_millicores: millicores.max(CPU_FLOOR_MILLICORES),
        memory_bytes: round_up(
            (memory * RIGHTSIZING_MEMORY_HEADROOM)
                .max(MEMORY_FLOOR_MIB * MIB)
                .max(heap * HEAP_HEADROOM),
            MIB,
        ),
    })
}
