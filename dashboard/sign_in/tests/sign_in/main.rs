//! Tests the sign-in process over mutual TLS, with a real coordinator node and a real provider.

mod browser;
#[path = "../../../../tests/cache/packages.rs"]
mod cached_packages;
mod confirmation;
mod local_users;
mod mesh;
mod oidc;
#[path = "../../../../tests/oidc/provider.rs"]
mod provider;
mod service_tokens;
