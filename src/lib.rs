//! The command line of `picket`, with one module for each command.

// The futures of the commands nest deeply.
#![recursion_limit = "256"]

// Its macros for printing replace those of the standard library.
#[macro_use]
extern crate picket_roles;

pub mod agent_program;
pub mod cli;
pub mod commands;

pub use picket_roles::{self as roles, process, setup};
