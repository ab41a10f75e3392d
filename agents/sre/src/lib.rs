//! The SRE agent, which repairs broken services. It uses the findings of the common
//! detection and adds none.

mod checks;
mod problem;

use picket_agent_runtime::AgentProfile;
use picket_core::ids::AgentKind;

#[must_use]
pub fn profile() -> AgentProfile {
    AgentProfile {
        kind: AgentKind::Sre,
        checks: checks::ALL,
        problems: &[problem::find_all_problems],
        usage_checks: &[],
        monthly_saving_usd: |_, _| None,
        patient: false,
    }
}
