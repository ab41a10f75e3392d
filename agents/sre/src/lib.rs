//! The SRE agent, which repairs broken services. It uses the findings of the common
//! detection and adds none.

mod causes;
mod checks;
mod problem;
mod releases;

use picket_agent_runtime::AgentProfile;
use picket_core::ids::AgentKind;
use picket_core::manifest::{MITIGATION_KINDS, PriorityClass};

#[must_use]
pub fn profile() -> AgentProfile {
    AgentProfile {
        checks: checks::ALL,
        problems: &[problem::find_all_problems],
        causes: causes::ALL,
        mitigations: MITIGATION_KINDS,
        runbooks: RUNBOOKS,
        rules: include_str!("../rules.cedar"),
        ..AgentProfile::new(AgentKind::Sre, PriorityClass::Repair)
    }
}

const RUNBOOKS: &[picket_agent_runtime::Runbook] = picket_agent_runtime::runbooks![
    "bad-change",
    "bad-deployment",
    "connection-pool-exhausted",
    "crash-loop",
    "crash-loop-without-rollout",
    "deployment-settling",
    "disk-filling",
    "dns-failure",
    "feature-flag-or-clock",
    "load-ebb",
    "load-surge",
    "memory-leak",
    "memory-limit-sizing",
    "memory-limit-too-low",
    "network-packet-loss",
    "node-pressure",
    "rollback-safely",
    "scaled-to-zero",
    "slow-dependency",
    "stuck-process",
    "third-party-outage",
];
