//! A Deployment would not survive the loss of a zone and a pod.

use crate::{FEW_REPLICAS, REPLICAS_MIN};
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, DiagnosticSign, RemedyTarget, STRONG_WEIGHT, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::cause::Cause;

pub const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("{name} has too little redundancy"),
    rows: &[symptom_weights(
        FEW_REPLICAS,
        DECISIVE_WEIGHT + STRONG_WEIGHT,
        -DECISIVE_WEIGHT,
    )],
    key: &[&[DiagnosticSign::Shows(FEW_REPLICAS)]],
    remedies: &[RemediationKind::Scale],
    size,
    ..CauseProfile::new(
        Cause::named("too_little_redundancy"),
        "too little redundancy",
    )
};

fn size(target: RemedyTarget<'_>) -> Option<Remediation> {
    // An autoscaler would take the new replicas away again.
    let known = target.readings.filter(|known| known.autoscaler.is_none())?;
    let from = known.replicas_desired?;
    (1..REPLICAS_MIN)
        .contains(&from)
        .then_some(Remediation::Scale {
            replicas: REPLICAS_MIN,
            from,
        })
}
