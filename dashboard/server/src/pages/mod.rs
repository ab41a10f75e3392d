//! One module for the routes of each page.

pub mod access;
pub mod agents;
pub mod ask;
pub mod audit;
pub mod checklist;
pub mod clusters;
pub mod entries;
pub mod findings;
pub mod incidents;
mod lists;
mod measured;
pub mod mutes;
pub mod overview;
mod places;
pub mod playbook_form;
pub mod playbooks;
pub mod policy;
mod policy_effects;
mod policy_form;
pub mod post_mortem;
pub mod request_options;
pub mod requests;
pub mod restrictions;
pub mod savings;
pub mod security;
pub mod service_policy;
pub mod steering;
