//! The wall clock that dates request signatures and decides when credentials expire.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::time::Duration;

/// A wall clock for signatures and credentials. Tests use their own.
pub trait Clock: Send + Sync {
    /// Returns the seconds since the Unix epoch.
    fn now_s(&self) -> i64;
    /// Waits for this many seconds on this clock.
    fn wait_s(&self, seconds: u64) -> BoxFuture<'static, ()>;
}

/// The clock of the operating system.
#[derive(Copy, Clone, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now_s(&self) -> i64 {
        picket_adapters::clock::wall_clock().0 / 1000
    }

    fn wait_s(&self, seconds: u64) -> BoxFuture<'static, ()> {
        tokio::time::sleep(Duration::from_secs(seconds)).boxed()
    }
}
