//! Tests of the crate as a whole, against objects in memory and against API servers.

mod changes;
pub(crate) mod conformance;
pub(crate) mod live;
pub(crate) mod requests;
mod rollbacks;
pub(crate) mod server_tests;
