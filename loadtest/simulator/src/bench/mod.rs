//! A load generator that works with any lease service.

mod cycles;
mod failover;
mod fill;
mod latencies;

pub use cycles::{CycleReport, CycleSettings, run_cycles};
pub use failover::{FailoverReport, measure_failover};
pub use fill::{FillReport, fill_with_leases};

use std::future::Future;

/// A client of the service under test. Clients may share connections.
pub trait LeaseService: Send + Sync + 'static {
    /// The value that `acquire` returns and `release` needs.
    type Handle: Send;

    /// Acquires a free lease. After an error, the lease may or may not be held.
    fn acquire(&self, name: &str) -> impl Future<Output = Result<Self::Handle, String>> + Send;

    fn release(
        &self,
        name: &str,
        held: Self::Handle,
    ) -> impl Future<Output = Result<(), String>> + Send;
}
