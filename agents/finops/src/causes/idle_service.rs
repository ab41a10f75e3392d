//! The service receives no requests.

use picket_agent_runtime::causes::DiagnosticSign::{CallersComplain, Own, Shows};
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, DiagnosticSignEvaluator, IDLE_REQUESTS_PER_SECOND, Observation,
    STRONG_WEIGHT, ZERO_WEIGHT, sign_weights, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::evidence::EvidenceSource;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("{name} gets no requests"),
    rows: &[
        symptom_weights(Symptom::Idle, DECISIVE_WEIGHT, -DECISIVE_WEIGHT),
        // The service's current metrics must also show that it gets no requests.
        sign_weights(
            Own(observe_no_traffic),
            STRONG_WEIGHT,
            -DECISIVE_WEIGHT - STRONG_WEIGHT,
        ),
        sign_weights(CallersComplain, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        symptom_weights(Symptom::CpuHigh, -STRONG_WEIGHT, ZERO_WEIGHT),
    ],
    key: &[&[Shows(Symptom::Idle)]],
    explains: &[Symptom::Idle, Symptom::TrafficLow, Symptom::CpuLow],
    remedies: &[RemediationKind::Scale],
    size: |target| {
        let from = target.readings?.replicas_desired.filter(|n| *n > 0)?;
        Some(Remediation::Scale { replicas: 0, from })
    },
    phrases: &[
        "idle service",
        "idle workload",
        "no longer used",
        "unused service",
    ],
    phrase_rank: 11,
    ..CauseProfile::new(Cause::IdleService, "idleness")
};

fn observe_no_traffic(signs: &DiagnosticSignEvaluator<'_>) -> Observation {
    let name = &signs.service.name;
    let Some(rate) = signs.readings.and_then(|r| r.request_rate) else {
        return signs.observation_without_data("the request rate");
    };
    signs.observation_from_condition(
        rate <= IDLE_REQUESTS_PER_SECOND,
        EvidenceSource::Facts,
        None,
        format!("{name} gets no requests"),
        format!("{name} gets {rate:.2} requests per second"),
    )
}
