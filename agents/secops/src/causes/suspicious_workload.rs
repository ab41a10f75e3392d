//! A workload shows signs of an intrusion.

use crate::containment::SERIOUS_EVENT_SCORE;
use picket_agent_runtime::causes::DiagnosticSign::{Own, Shows};
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, DiagnosticSignEvaluator, MODERATE_WEIGHT, Observation,
    RemedyTarget, STRONG_WEIGHT, sign_weights, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::incident::Incident;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("a workload of {name} shows signs of an intrusion"),
    rows: &[
        symptom_weights(Symptom::SecurityFinding, DECISIVE_WEIGHT, -DECISIVE_WEIGHT),
        // Minor findings are not an intrusion.
        sign_weights(
            Own(observe_serious_security_finding),
            MODERATE_WEIGHT,
            -STRONG_WEIGHT,
        ),
    ],
    key: &[&[Shows(Symptom::SecurityFinding)]],
    explains: &[Symptom::SecurityFinding],
    // Agents of earlier releases propose `quarantine`, and teams' runbooks name it.
    remedies: &[
        RemediationKind::DenyTraffic,
        RemediationKind::QuarantinePod,
        RemediationKind::Quarantine,
    ],
    size: next_step,
    obstacle: |readings, _| readings.planned.clone()?.err(),
    has_enough_evidence: has_serious_finding,
    phrases: &[
        "cryptomin",
        "crypto min",
        "compromised",
        "malware",
        "intrusion",
    ],
    phrase_rank: 13,
    ..CauseProfile::new(Cause::SuspiciousWorkload, "behaviour of an intruder")
};

/// Without a plan this is the first step, which is the same for every pod.
fn next_step(target: RemedyTarget<'_>) -> Option<Remediation> {
    match target.readings.and_then(|known| known.planned.clone()) {
        Some(planned) => planned.ok().filter(|step| step.kind().is_containment()),
        None => Some(Remediation::DenyTraffic {
            cluster_wide: false,
        }),
    }
}

fn observe_serious_security_finding(signs: &DiagnosticSignEvaluator<'_>) -> Observation {
    let name = &signs.service.name;
    let found = signs
        .anomalies_of(signs.service)
        .filter(|a| a.symptom == Symptom::SecurityFinding)
        .max_by(|a, b| a.score.total_cmp(&b.score));
    if found.is_none() {
        return signs.observation_without_data("a security sensor");
    }
    signs.observation_from_optional_anomaly(
        found.filter(|a| a.score >= SERIOUS_EVENT_SCORE),
        &format!("a serious security finding on {name}"),
        &format!("no serious security finding on {name}"),
    )
}

/// A minor finding of a security sensor does not justify isolating the workload.
fn has_serious_finding(target: RemedyTarget<'_>, incident: &Incident) -> bool {
    incident.anomalies.iter().any(|a| {
        a.service == *target.service
            && a.symptom == Symptom::SecurityFinding
            && a.score >= SERIOUS_EVENT_SCORE
    })
}
