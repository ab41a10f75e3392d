//! Resource requests far exceed usage.

use crate::apply::{advised_amounts, next_step};
use crate::sizing::advice_in;
use picket_agent_runtime::causes::DiagnosticSign::{CpuNearLimit, Degraded, Shows, TrafficAbove};
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, MIB, RemedyTarget, STRONG_WEIGHT, ZERO_WEIGHT, container_name,
    filter_finite_positive, round_up, sign_weights, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::advice::WorkloadAdvice;
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::ids::ServiceId;
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::requests::{RequestChange, Requested};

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
    // Agents of earlier releases propose `set_resources`, and teams' runbooks name it.
    remedies: &[RemediationKind::SetRequests, RemediationKind::SetResources],
    size: step,
    obstacle: |readings, _| obstacle(readings),
    left_to_person: |service, _, context| {
        let why = "its requests are as low as their floors and this week's steps allow";
        let changes = next_changes(service, context)?;
        changes.is_empty().then(|| why.to_owned())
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

fn step(target: RemedyTarget<'_>) -> Option<Remediation> {
    let changes = next_changes(target.service, target.context)?;
    (!changes.is_empty()).then_some(Remediation::SetRequests { changes })
}

/// Returns `None` if a reading is missing.
fn next_changes(service: &ServiceId, context: &DiagnosisContext) -> Option<Vec<RequestChange>> {
    let readings = context.readings.get(service)?;
    let wanted = match &readings.advice {
        Some(_) => changes_by_advice(&advice_in(readings)?, readings),
        None => changes_by_telemetry(readings, service)?,
    };
    let record = readings.request_record.as_ref();
    Some(next_step(wanted, record, context.now))
}

fn obstacle(readings: &Readings) -> Option<String> {
    let why = match &readings.advice {
        Some(WorkloadAdvice {
            obstacle: Some(why),
            ..
        }) => why.as_str(),
        _ if readings.autoscaler.is_some() => "its requests decide when its autoscaler adds pods",
        None if !readings.containers.is_empty() => {
            "it has several containers, and what each of them uses is not known"
        }
        _ => return None,
    };
    Some(why.to_owned())
}

/// Leaves out the requests that the pod template does not set.
fn changes_by_advice(advice: &WorkloadAdvice, readings: &Readings) -> Vec<RequestChange> {
    let mut changes = Vec::new();
    for one in &advice.containers {
        for (resource, to) in advised_amounts(one) {
            let change = RequestChange {
                container: one.container.clone(),
                resource,
                from: 0,
                to,
            };
            if let Some(from) = change.amount_among(&readings.requests) {
                changes.push(RequestChange { from, ..change });
            }
        }
    }
    changes
}

/// Sizes the only container of a workload that has no usage history.
fn changes_by_telemetry(readings: &Readings, service: &ServiceId) -> Option<Vec<RequestChange>> {
    let cpu = readings
        .cpu_p95_cores
        .filter(|v| v.is_finite() && *v >= 0.0)?;
    let memory = filter_finite_positive(readings.memory_working_set_max_bytes)?;
    let heap = filter_finite_positive(readings.heap_limit_bytes).unwrap_or(0.0);
    let millicores =
        ((cpu * 1000.0 / CPU_STEP_MILLICORES - 1e-6).ceil().max(0.0) * CPU_STEP_MILLICORES) as u64;
    let bytes = (memory * RIGHTSIZING_MEMORY_HEADROOM)
        .max(MEMORY_FLOOR_MIB * MIB)
        .max(heap * HEAP_HEADROOM);
    let change = |resource: Requested, now: Option<f64>, to: u64| {
        Some(RequestChange {
            container: container_name(readings, service),
            resource,
            from: resource.amount(now?),
            to,
        })
    };
    let mut changes = vec![
        change(
            Requested::Cpu,
            readings.cpu_request_cores,
            millicores.max(CPU_FLOOR_MILLICORES),
        )?,
        change(
            Requested::Memory,
            readings.memory_request_bytes,
            round_up(bytes, MIB),
        )?,
    ];
    changes.retain(RequestChange::lowers);
    Some(changes)
}
