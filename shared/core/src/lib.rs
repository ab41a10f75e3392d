//! The types that Picket's components exchange, and pure rules over them.
//!
//! Architecture invariant: this crate reads no clock, draws no random number and does no I/O. Time
//! is an argument.
//!
//! The folders group the modules by subject. A module's path has no folder: `actions/outcome.rs` is
//! `picket_core::outcome`.

mod actions;
mod basics;
mod bus;
mod cluster;
mod findings;
mod governance;
mod incidents;
mod protocol;
mod telemetry;

pub mod config;
pub mod ports;

pub use actions::*;
pub use basics::*;
pub use bus::*;
pub use cluster::*;
pub use findings::*;
pub use governance::*;
pub use incidents::*;
pub use protocol::*;
pub use telemetry::*;
