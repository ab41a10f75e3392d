//! Client library for the coordinator, over mutual TLS. Commands are sent as JSON in frames; all
//! other calls use HTTP. The certificate identifies the caller.

mod agents;
mod backup;
mod client;
mod connection;
mod errors;
pub mod guard;
mod identity;
mod membership;
mod once;
mod route;
mod watch;

pub use client::{ClientConfig, CoordinatorClient};
pub use guard::{LeaseGuard, LeaseOptions, Loss};
pub use watch::{LedgerWatch, WatchEvent};
