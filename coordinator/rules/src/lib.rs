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

/// The schema that rules are validated against.
pub const SCHEMA: &str = include_str!("../policies/picket.cedarschema");
