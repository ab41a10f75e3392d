//! Sustained load exceeds the capacity of the replicas.

use picket_agent_runtime::causes::DiagnosticSign::{
    CpuNearLimit, Degraded, RolloutRecent, TrafficAbove, TrafficSustained,
};
use picket_agent_runtime::causes::{
    CPU_THROTTLED_SHARE, CPU_THROTTLED_SHARE_HEAVY, CauseProfile, DECISIVE_WEIGHT, MODERATE_WEIGHT,
    STRONG_WEIGHT, WEAK_WEIGHT, filter_finite_positive, reason_to_wait_for_load_to_fall,
    sign_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::incident::ChangeKind;
use picket_core::limits::SCALE_FACTOR_MAX;
use picket_core::ports::Readings;

/// Target CPU use per replica, as a share of its limit.
const TARGET_CPU_UTILISATION: f64 = 0.6;
/// One action multiplies the replica count by at most this, so that a wrong measurement cannot more
/// than double the cost. Heavy throttling confirms a request rate that calls for more.
const REPLICA_GROWTH_FACTOR_MAX: u32 = 2;
/// Minimum factor for the replicas of a throttled service. Its CPU use understates its demand.
const THROTTLED_GROWTH_FACTOR_MIN: f64 = 1.5;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("{name} gets more load than its replicas can carry"),
    rows: &[
        sign_weights(TrafficAbove, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        // A surge that has just begun may soon be over.
        sign_weights(TrafficSustained, MODERATE_WEIGHT, -MODERATE_WEIGHT),
        // Load that the replicas can handle is not a problem.
        sign_weights(CpuNearLimit, STRONG_WEIGHT, -STRONG_WEIGHT),
        sign_weights(Degraded, MODERATE_WEIGHT, -STRONG_WEIGHT),
        sign_weights(RolloutRecent, -MODERATE_WEIGHT, WEAK_WEIGHT),
    ],
    key: &[&[TrafficAbove], &[CpuNearLimit]],
    explains: &[
        Symptom::TrafficHigh,
        Symptom::CpuHigh,
        Symptom::MemoryHigh,
        Symptom::ConnectionsSaturated,
        Symptom::DependencyLatencyHigh,
        Symptom::DependencyErrorsHigh,
    ],
    standalone: false,
    remedies: &[RemediationKind::Scale, RemediationKind::SetReplicaBounds],
    // The load on the callees rises too.
    explains_on_callees: &[
        Symptom::TrafficHigh,
        Symptom::CpuHigh,
        Symptom::LatencyHigh,
        Symptom::ConnectionsSaturated,
        Symptom::ErrorRateHigh,
        Symptom::JointlyUnusual,
    ],
    // A callee does not cause higher load on its caller, but such load does not contradict a load
    // surge either.
    explains_on_callers: &[Symptom::TrafficHigh],
    // A surge loads every service on its path, and each of them needs more replicas.
    spreads_to_callees: true,
    has_cheap_remedy: true,
    size: |target| {
        let mut changes = target.context.changes.iter();
        let has_acted =
            changes.any(|c| c.service == *target.service && c.kind == ChangeKind::Picket);
        scale_up(target.readings?, has_acted)
    },
    waits: &[reason_to_wait_for_load_to_fall],
    phrases: &[
        "traffic spike",
        "load surge",
        "high load",
        "overloaded",
        "more traffic",
        "maxedout",
    ],
    phrase_rank: 8,
    ..CauseProfile::new(Cause::LoadSurge, "a surge of load")
};

/// `has_acted` means that Picket may have added replicas already. The usual request rate then no
/// longer belongs to their number, so CPU decides alone if it is known.
fn more_replicas(readings: &Readings, has_acted: bool) -> Option<Remediation> {
    let from = readings.replicas_desired.filter(|n| *n > 0)?;
    let throttled = filter_finite_positive(readings.cpu_throttled).unwrap_or(0.0);
    let by_throttling = (throttled >= CPU_THROTTLED_SHARE)
        .then(|| (1.0 / (1.0 - throttled)).max(THROTTLED_GROWTH_FACTOR_MIN));
    let by_cpu = filter_finite_positive(readings.cpu_utilization)
        .map(|used| used / TARGET_CPU_UTILISATION)
        .into_iter()
        .chain(by_throttling)
        .reduce(f64::max)
        .map(|ratio| ratio.min(f64::from(REPLICA_GROWTH_FACTOR_MAX)));
    let most = if throttled >= CPU_THROTTLED_SHARE_HEAVY {
        SCALE_FACTOR_MAX
    } else {
        REPLICA_GROWTH_FACTOR_MAX
    };
    let by_rate = filter_finite_positive(readings.request_rate)
        .zip(filter_finite_positive(readings.request_rate_usual))
        .filter(|_| !has_acted || by_cpu.is_none())
        .map(|(now, usual)| (now / usual).min(f64::from(most)));
    let ratio = by_rate.into_iter().chain(by_cpu).reduce(f64::max)?;
    let wanted = (f64::from(from) * ratio - 1e-6).ceil() as u32;
    Some(Remediation::Scale {
        replicas: wanted.max(from.saturating_add(1)),
        from,
    })
}

/// Scales the service. If an autoscaler controls the replicas, raises its maximum instead, but only
/// once the maximum is reached; until then the autoscaler can still scale by itself.
fn scale_up(readings: &Readings, has_acted: bool) -> Option<Remediation> {
    let more = more_replicas(readings, has_acted)?;
    let (Some(autoscaler), Remediation::Scale { replicas, from }) = (&readings.autoscaler, &more)
    else {
        return Some(more);
    };
    (*from >= autoscaler.max).then(|| Remediation::SetReplicaBounds {
        autoscaler: autoscaler.name.clone(),
        min: autoscaler.min.max(1),
        max: *replicas,
        from_max: autoscaler.max,
    })
}
