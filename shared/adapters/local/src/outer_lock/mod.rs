//! Shared code for outer locks, the locks on etcd or Redis that Picket takes in addition to its own
//! leases: key names, local expiry tracking and server credentials.

mod access;
#[cfg(any(test, feature = "test-support"))]
pub mod conformance;
mod expiry;
mod key;
#[cfg(any(test, feature = "test-support"))]
pub mod server_child;
#[cfg(any(test, feature = "test-support"))]
pub mod test_pki;

pub use access::{AccessError, LockServerAccess};
pub use expiry::{ExpiryTracker, Stopwatch, monotonic_stopwatch};
pub use key::scope_key;

use std::time::Duration;

#[derive(Clone, Debug, PartialEq)]
pub struct LockSettings {
    /// The prefix of all keys, without a trailing slash.
    pub key_prefix: String,
    /// The total timeout of one lock operation, across all servers that it tries.
    pub call_timeout: Duration,
    /// The safety margin for clock drift between the lock server and this machine: the fraction
    /// (0..1) of each TTL by which the client treats the lock as expired early.
    pub drift: f64,
}

impl Default for LockSettings {
    fn default() -> Self {
        Self {
            key_prefix: "picket/locks".to_owned(),
            call_timeout: Duration::from_secs(2),
            drift: 0.01,
        }
    }
}
