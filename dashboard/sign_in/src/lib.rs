//! The sign-in process, and the client with which the dashboard reaches it.

pub mod api;
pub mod client;
