//! The agent's checks, one file each.

pub mod usage;
