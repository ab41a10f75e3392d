//! Who may do what: roles, limits, policy and autonomy.

pub mod access;
pub mod episodes;
pub mod fleet;
pub mod freeze;
pub mod hold;
pub mod limits;
pub mod manifest;
pub mod phase;
pub mod playbook;
pub mod policy;
pub mod rules;
pub mod selector;
pub mod steering;
