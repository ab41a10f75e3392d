//! Tests the executors with stand-ins for the clouds' APIs, on this machine.

#[cfg(feature = "aws")]
mod aws;
#[cfg(feature = "azure")]
mod azure;
#[cfg(feature = "aws")]
#[path = "../../../../../tests/cache/packages.rs"]
mod cached_packages;
mod gate;
