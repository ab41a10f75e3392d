//! A workload's pods have privileges that the policy wants taken away.

use crate::hardening::SPARE_PRIVILEGES;
use picket_agent_runtime::causes::DiagnosticSign::Shows;
use picket_agent_runtime::causes::{CauseProfile, DECISIVE_WEIGHT, STRONG_WEIGHT, symptom_weights};
use picket_core::action::RemediationKind;
use picket_core::hardening::MISSING_HARDENING;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("the pod template of {name} lacks hardening"),
    rows: &[symptom_weights(
        SPARE_PRIVILEGES,
        DECISIVE_WEIGHT + STRONG_WEIGHT,
        -DECISIVE_WEIGHT,
    )],
    key: &[&[Shows(SPARE_PRIVILEGES)]],
    explains: &[SPARE_PRIVILEGES],
    remedies: &[RemediationKind::Harden],
    size: |target| {
        let planned = target.readings?.planned.clone()?.ok();
        planned.filter(|remedy| remedy.kind() == RemediationKind::Harden)
    },
    ..CauseProfile::new(MISSING_HARDENING, "missing hardening")
};
