//! Picket lowered requests too far.

use crate::apply::HARM_AFTER_RIGHTSIZING;
use picket_agent_runtime::causes::DiagnosticSign::Shows;
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, RemedyTarget, STRONG_WEIGHT, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::requests::{REQUESTS_TOO_LOW, RequestChange};

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("Picket lowered the requests of {name} too far"),
    rows: &[symptom_weights(
        HARM_AFTER_RIGHTSIZING,
        DECISIVE_WEIGHT + STRONG_WEIGHT,
        -DECISIVE_WEIGHT,
    )],
    key: &[&[Shows(HARM_AFTER_RIGHTSIZING)]],
    explains: &[HARM_AFTER_RIGHTSIZING],
    remedies: &[RemediationKind::SetRequests],
    size: old_values,
    ..CauseProfile::new(REQUESTS_TOO_LOW, "requests that were lowered too far")
};

fn old_values(target: RemedyTarget<'_>) -> Option<Remediation> {
    let readings = target.readings?;
    let record = readings.request_record.as_ref()?;
    let lowered = record.still_lowered(&readings.requests);
    let changes: Vec<_> = lowered.iter().map(RequestChange::reversed).collect();
    (!changes.is_empty()).then_some(Remediation::SetRequests { changes })
}
