//! The agents that ship with Picket, for commands and roles that use their knowledge without
//! running them.

use picket_agent_runtime::AgentProfile;
use picket_inventory::FindProblems;

#[must_use]
pub fn built_in_profiles() -> [AgentProfile; 3] {
    [
        picket_agent_sre::profile(),
        picket_agent_finops::profile(),
        picket_agent_secops::profile(),
    ]
}

/// Returns the functions with which the observer and `picket up` find problems.
#[must_use]
pub fn problem_finders() -> Vec<FindProblems> {
    built_in_profiles().map(|agent| agent.problems).concat()
}
