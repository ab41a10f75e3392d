//! Client library for the coordinator, over mutual TLS. Commands are sent as JSON in frames; all
//! other calls use HTTP. The certificate identifies the caller, unless the client acts for a user.

mod access;
mod agents;
mod backup;
mod client;
mod connection;
mod errors;
mod identity;
mod membership;
mod news;
mod once;
mod policy;
mod relay;
mod route;
mod steering;

pub use access::OnBehalfOf;
pub use client::{ClientConfig, CoordinatorClient};
