//! Chooses the remedy for a candidate cause, unless the evidence is too weak to act on.

use crate::engine::affected_object;
use crate::reason::ScoredCause;
use crate::self_healing::manual_rollback_reason;
use crate::signs::SERIOUS_FINDING_SCORE;
use crate::size::remedy_for;
use picket_core::action::Action;
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::incident::Incident;
use picket_core::ports::DiagnosisContext;

/// Returns the action for a cause, whether the built-in reasoner or a language model named the
/// cause.
pub(crate) fn choose_remedy(
    chosen: &ScoredCause,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Option<Action> {
    // Alerts and security events can concern these objects, but there are no remedies for them.
    if matches!(
        chosen.service.kind(),
        Some("Node" | "Alert" | "PersistentVolumeClaim")
    ) {
        return None;
    }
    let object = affected_object(incident, chosen);
    let shown = |symptom| {
        incident
            .anomalies
            .iter()
            .filter(move |a| a.service == chosen.service && a.symptom == symptom)
    };
    let is_enough = match chosen.cause {
        // A minor finding of a security sensor does not justify isolating the workload.
        Cause::SuspiciousWorkload => {
            shown(Symptom::SecurityFinding).any(|a| a.score >= SERIOUS_FINDING_SCORE)
        }
        // An alert's name for a certificate may differ from the name of its Secret. So renew it
        // only if Picket measured its expiry or the service has a certificate of that name.
        Cause::CertificateExpiring => {
            let is_known = || {
                context
                    .readings
                    .get(&chosen.service)
                    .is_some_and(|r| r.certificates.iter().any(|c| Some(c.0.as_str()) == object))
            };
            shown(Symptom::CertificateExpiring).any(|a| a.alert_level().is_none()) || is_known()
        }
        cause => manual_rollback_reason(cause, &chosen.service, incident, context).is_none(),
    };
    if is_enough {
        remedy_for(chosen.cause, &chosen.service, object, context)
    } else {
        None
    }
}
