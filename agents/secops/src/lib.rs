//! The SecOps agent, which handles security problems. It uses the security findings and certificate
//! warnings of the common detection and adds none.

use picket_agent_runtime::AgentProfile;
use picket_core::ids::AgentKind;

#[must_use]
pub fn profile() -> AgentProfile {
    AgentProfile {
        kind: AgentKind::SecOps,
        checks: &[],
        usage_checks: &[],
        monthly_saving_usd: |_, _| None,
        patient: false,
    }
}
