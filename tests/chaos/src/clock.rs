//! The clock shared by all processes of a run. It is monotonic and cannot be set.

use nix::time::{ClockId, clock_gettime};
use picket_core::time::Timestamp;

/// Returns the microseconds since the machine started.
#[must_use]
pub fn now_us() -> u64 {
    // CLOCK_MONOTONIC exists on every Linux system.
    clock_gettime(ClockId::CLOCK_MONOTONIC).map_or(0, |t| {
        t.tv_sec() as u64 * 1_000_000 + t.tv_nsec() as u64 / 1_000
    })
}

/// Returns the shared clock as a timestamp. The nodes use it in place of the wall clock.
#[must_use]
pub fn now() -> Timestamp {
    Timestamp((now_us() / 1_000) as i64)
}
