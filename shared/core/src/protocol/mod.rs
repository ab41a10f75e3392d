//! The coordinator's commands, and the records that make an action happen once.

pub mod audit;
pub mod claim;
pub mod cluster_status;
pub mod coordination;
pub mod invariants;
pub mod ledger;
pub(crate) mod ledger_entry;
pub mod membership;
pub mod permit;
pub mod restore;
pub mod scope;
