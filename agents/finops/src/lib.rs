//! The FinOps agent, which reduces waste. It looks at resource use over long periods, while the
//! other agents look for deviations from a baseline.

mod apply;
mod causes;
mod checks;
pub mod cost;
pub mod nodes;
mod pod_size;
pub mod price;
mod progress;
pub mod sizing;

use picket_agent_runtime::AgentProfile;
use picket_core::ids::AgentKind;
use picket_core::manifest::PriorityClass;

#[must_use]
pub fn profile() -> AgentProfile {
    AgentProfile {
        adviser: Some(sizing::ADVISER),
        checks: checks::ALL,
        usage_checks: checks::usage::ALL,
        priced_saving_usd: price::monthly_saving_usd,
        follow_savings: progress::follow,
        causes: causes::ALL,
        runbooks: RUNBOOKS,
        rules: include_str!("../rules.cedar"),
        ..AgentProfile::new(AgentKind::FinOps, PriorityClass::Savings)
    }
}

const RUNBOOKS: &[picket_agent_runtime::Runbook] =
    picket_agent_runtime::runbooks!["idle-service", "over-requested", "requests-too-low",];
