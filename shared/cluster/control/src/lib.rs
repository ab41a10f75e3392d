//! The observer, which reads a cluster and grades actions, and the actuator, which executes
//! permits.
//!
//! Architecture invariant: this crate reads no clock and never waits. The caller passes the time to
//! `step`.

pub mod actuator;
pub mod monitor;
pub mod observer;
