//! Data structures that [`crate::State`] contains. They do not depend on it, so the modules form no
//! cycle.

pub(crate) mod access;
pub(crate) mod change_log;
pub(crate) mod cluster;
pub(crate) mod denials;
pub(crate) mod leases;
pub(crate) mod members;
pub(crate) mod phases;
pub(crate) mod policy;
pub(crate) mod restore;
pub(crate) mod steering;
pub(crate) mod suggestions;
