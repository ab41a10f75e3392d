//! A certificate expires soon.

use picket_agent_runtime::causes::DiagnosticSign::Shows;
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, RemedyTarget, STRONG_WEIGHT, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::incident::Incident;
use picket_core::ports::Readings;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("a certificate of {name} expires soon"),
    rows: &[symptom_weights(
        Symptom::CertificateExpiring,
        DECISIVE_WEIGHT + STRONG_WEIGHT,
        -DECISIVE_WEIGHT,
    )],
    key: &[&[Shows(Symptom::CertificateExpiring)]],
    explains: &[Symptom::CertificateExpiring],
    remedies: &[RemediationKind::RenewCertificate],
    object_symptom: Some(Symptom::CertificateExpiring),
    size: |target| certificate_renewal(target.readings, target.object),
    has_enough_evidence: is_certificate_known,
    phrases: &[
        "certificate expir",
        "certificate will expire",
        "expired certificate",
        "expiring certificate",
        "certificate is about to expire",
    ],
    phrase_rank: 3,
    ..CauseProfile::new(Cause::CertificateExpiring, "a certificate that ends soon")
};

fn certificate_renewal(readings: Option<&Readings>, object: Option<&str>) -> Option<Remediation> {
    let soonest = || {
        readings?
            .certificates
            .iter()
            .filter(|c| c.1.is_finite())
            .min_by(|a, b| a.1.total_cmp(&b.1))
            .map(|c| c.0.as_str())
    };
    object
        .or_else(soonest)
        .map(|secret| Remediation::RenewCertificate {
            secret: secret.to_owned(),
        })
}

/// An alert's name for a certificate may differ from the name of its Secret. So renew it only if
/// Picket measured its expiry or the service has a certificate of that name.
fn is_certificate_known(target: RemedyTarget<'_>, incident: &Incident) -> bool {
    let is_measured = incident.anomalies.iter().any(|a| {
        a.service == *target.service
            && a.symptom == Symptom::CertificateExpiring
            && a.alert_level().is_none()
    });
    is_measured
        || target.readings.is_some_and(|r| {
            r.certificates
                .iter()
                .any(|c| Some(c.0.as_str()) == target.object)
        })
}
