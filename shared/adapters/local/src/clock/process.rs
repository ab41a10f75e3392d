//! The wall clock of this process. Every role reads the time here, so none sees a jump of the
//! machine's clock that does not last or that the other components contradict.

use super::SteadyClock;
use nix::time::ClockId;
use picket_core::time::Timestamp;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// It cannot be set, and it also runs while the machine sleeps.
#[cfg(target_os = "linux")]
const UPTIME: ClockId = ClockId::CLOCK_BOOTTIME;
#[cfg(not(target_os = "linux"))]
const UPTIME: ClockId = ClockId::CLOCK_MONOTONIC;
/// Real time between two checks in [`ClockJumps::wait`].
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

static CLOCK: LazyLock<Mutex<SteadyClock>> =
    LazyLock::new(|| Mutex::new(SteadyClock::new(machine_time(), uptime_ms())));

fn machine_time() -> Timestamp {
    // A clock set before 1970 is treated as 0.
    let since_epoch = UNIX_EPOCH.elapsed().unwrap_or_default();
    Timestamp(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
}

fn uptime_ms() -> i64 {
    let uptime = Duration::from(UPTIME.now().expect("every kernel has this clock"));
    uptime.as_millis() as i64
}

/// Passes the clock to `use_clock`, which must not read the time in another way.
pub fn with_clock<T>(use_clock: impl FnOnce(&mut SteadyClock) -> T) -> T {
    let mut clock = CLOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let (was_in_doubt, jumped_before_ms) = (clock.doubted_ms().is_some(), clock.jumped_ms());
    clock.advance(machine_time(), uptime_ms());
    let (doubted_ms, jumped_ms) = (clock.doubted_ms(), clock.jumped_ms() - jumped_before_ms);
    let result = use_clock(&mut clock);
    // A subscriber of the log may read the time.
    drop(clock);
    if jumped_ms != 0 {
        tracing::warn!(
            by_ms = jumped_ms,
            "the jump of the machine's clock lasts; following it"
        );
    } else if let Some(by_ms) = doubted_ms.filter(|_| !was_in_doubt) {
        tracing::warn!(
            by_ms,
            "the machine's clock has jumped; keeping the earlier time for now"
        );
    }
    result
}

/// Returns the current time.
#[must_use]
pub fn wall_clock() -> Timestamp {
    with_clock(|clock| clock.now())
}

/// Returns [`wall_clock`] as a `SystemTime`.
#[must_use]
pub fn system_time() -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(wall_clock().0.unsigned_abs())
}

/// Tells code that remembers times when [`wall_clock`] has followed a jump.
#[derive(Debug)]
pub struct ClockJumps {
    seen_ms: i64,
}

impl ClockJumps {
    /// Returns the sum of the jumps since the process started.
    #[must_use]
    pub fn total_ms() -> i64 {
        with_clock(|clock| clock.jumped_ms())
    }

    #[must_use]
    pub fn from_now() -> Self {
        Self {
            seen_ms: Self::total_ms(),
        }
    }

    /// Returns how far the clock has jumped since the last call. Call it after reading the time, so
    /// that no time from after a jump is used before the jump is known.
    pub fn take(&mut self) -> Option<i64> {
        let before_ms = std::mem::replace(&mut self.seen_ms, Self::total_ms());
        (self.seen_ms != before_ms).then_some(self.seen_ms - before_ms)
    }

    /// Waits until the clock has jumped.
    pub async fn wait(&mut self) {
        while self.take().is_none() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
