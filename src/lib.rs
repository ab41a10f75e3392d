//! The modules of the `picket` binary. They connect the other crates, with one module for each role
//! and each command.

// The futures of the roles nest deeply.
#![recursion_limit = "256"]

// It comes first, because its macros for printing apply to the modules after it.
#[macro_use]
pub mod process;

pub mod agent_program;
pub mod cli;
pub mod commands;
pub mod roles;
pub mod setup;
