//! The user's rules, written in Cedar (<https://www.cedarpolicy.com>): parses them, validates them
//! against Picket's schema and evaluates them.
//!
//! Rules can only forbid actions. An action is denied if Cedar denies it or if evaluating a rule
//! fails; an action that Cedar allows must still pass every hard limit. Architecture invariant: an
//! answer depends on the arguments alone; no clock is read.

mod complexity;
mod early;
mod question;
mod set;
#[cfg(test)]
mod tests;

pub use early::AgentSideRuleCheck;
pub use set::{RuleError, RuleSet};

use picket_core::ids::AgentKind;

/// The schema that rules are validated against.
pub const SCHEMA: &str = include_str!("../policies/picket.cedarschema");

/// Returns the default rules for an agent, as a starting point for the user's own.
#[must_use]
pub const fn default_rules(agent: AgentKind) -> &'static str {
    match agent {
        AgentKind::Sre => include_str!("../policies/sre.cedar"),
        AgentKind::FinOps => include_str!("../policies/finops.cedar"),
        AgentKind::SecOps => include_str!("../policies/secops.cedar"),
        AgentKind::Named(_) => "",
    }
}
