//! The SecOps agent, which handles security problems. It uses the security findings and certificate
//! warnings of the common detection and adds none.

mod causes;
mod certificate;
mod checks;
mod containment;
mod edits;
mod exploits;
mod hardening;
mod images;
mod intrusion;
mod needs;
mod originals;
mod plan;
mod pod_security;
mod reported;
mod rights;
mod system;
mod traffic;

pub use exploits::Exploits;
pub use pod_security::Standard;
pub use rights::unchecked_bindings;

use picket_agent_runtime::{AgentProfile, Check};
use picket_core::ids::AgentKind;
use picket_core::manifest::PriorityClass;
use std::sync::LazyLock;

static CHECKS: LazyLock<Vec<Check>> =
    LazyLock::new(|| [pod_security::CHECKS, checks::ALL, PATHS_AND_REPORTS].concat());

const PATHS_AND_REPORTS: &[Check] = &[
    intrusion::ATTACK_PATH,
    intrusion::EXPLOITABLE_PATH,
    reported::VULNERABLE_IMAGE,
    reported::UNSCANNED_IMAGE,
    reported::SECRET_IN_IMAGE,
    reported::TRIVY,
    reported::POLICIES,
    reported::KUBESCAPE,
];

#[must_use]
pub fn profile() -> AgentProfile {
    AgentProfile {
        checks: CHECKS.as_slice(),
        weigh: intrusion::weigh,
        problems: &[|inventory, now| {
            certificate::find_certificate_problems(inventory, now).collect()
        }],
        planner: Some(plan::PLANNER),
        causes: causes::ALL,
        runbooks: RUNBOOKS,
        rules: include_str!("../rules.cedar"),
        ..AgentProfile::new(AgentKind::SecOps, PriorityClass::Containment)
    }
}

const RUNBOOKS: &[picket_agent_runtime::Runbook] = picket_agent_runtime::runbooks![
    "certificate-expiring",
    "missing-hardening",
    "shared-secret-certificate-rotation",
    "suspicious-workload",
];
