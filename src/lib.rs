//! The modules of the `picket` binary. They connect the other crates, with one module for each role
//! and each command.

pub mod agent_program;
pub mod commands;
pub mod process;
pub mod roles;
pub mod setup;
