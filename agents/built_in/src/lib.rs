//! The agents that ship with Picket, and their joint knowledge. Each one's engine weighs the causes
//! of all, so that it does not mistake another agent's fault for one of its own.

use picket_agent_runtime::{AgentProfile, catalogue_of, documents_of};
use picket_core::ids::AgentKind;
use picket_core::knowledge::Document;
use picket_diagnosis::Catalogue;
use picket_inventory::FindProblems;

#[must_use]
pub fn built_in_profiles() -> [AgentProfile; 3] {
    [
        picket_agent_sre::profile(),
        picket_agent_finops::profile(),
        picket_agent_secops::profile(),
    ]
}

/// Returns the profile of a built-in agent.
///
/// # Panics
/// Panics for an agent that is a program of its own.
#[must_use]
pub fn agent_profile(kind: AgentKind) -> AgentProfile {
    let profile = built_in_profiles().into_iter().find(|p| p.kind == kind);
    profile.expect("the agent is built in")
}

/// Returns the functions with which the observer and `picket up` find problems.
#[must_use]
pub fn problem_finders() -> Vec<FindProblems> {
    built_in_profiles().map(|agent| agent.problems).concat()
}

/// Returns the causes of all built-in agents.
///
/// # Panics
/// Panics if two causes have the same name, which cannot happen in a tested build.
#[must_use]
pub fn built_in_catalogue() -> Catalogue {
    catalogue_of(&built_in_profiles()).expect("built-in causes must have different names")
}

/// Returns every document, parsed.
///
/// # Panics
/// Panics if a document is invalid. A test parses all of them, so this cannot
/// happen in a tested build.
#[must_use]
pub fn built_in_documents() -> Vec<Document> {
    documents_of(&built_in_profiles())
        .expect("built-in documents must be valid; a test parses all of them")
}

/// Returns the default rules of a built-in agent, and an empty text for another agent.
#[must_use]
pub fn default_rules(agent: AgentKind) -> &'static str {
    let profile = built_in_profiles().into_iter().find(|p| p.kind == agent);
    profile.map_or("", |profile| profile.rules)
}
