//! The sign-in process, and the client with which the dashboard reaches it (docs/guides/sign-in.md).
//!
//! Architecture invariant: a confirmation never leaves this process except to the coordinator, and
//! no cookie or token is enough to get one.

mod account_file;
mod accounts;
mod admin_routes;
pub mod api;
pub mod client;
mod confirmation;
mod failure;
mod html;
pub mod listen;
mod page_routes;
mod provider;
mod purpose;
mod routes;
pub mod secret;
mod service;
mod throttle;
mod visit;

pub use account_file::write_private_file;
pub use failure::Failure;
pub use routes::router;
pub use service::{FIRST_ADMIN_LINK_FILE, ServiceSettings, SignInService};
