//! The clock that Picket uses for event time. It normally equals the wall clock, but a demo can
//! speed it up. All processes share it through an environment variable.

mod process;
mod steady;

pub(crate) use process::with_clock;
pub use process::{ClockJumps, system_time, wall_clock};
pub use steady::SteadyClock;

use picket_core::time::Timestamp;
use std::fmt;
use std::str::FromStr;

/// Computes event time as `event0 + (real - real0) * speed`. A clock that starts now at speed 1
/// equals the wall clock.
///
/// It reads the wall clock instead of a monotonic clock, because all processes of a run must agree
/// on the time.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct RunClock {
    event0_ms: i64,
    real0_ms: i64,
    speed: f64,
}

/// An error from parsing a [`RunClock`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{text}` is not a valid run clock: expected EVENT0_MS,REAL0_MS,SPEED with a speed above 0 \
     (as `RunClock::to_env_string` writes it)"
)]
pub struct ParseClockError {
    pub text: String,
}

impl RunClock {
    /// Creates a clock that shows `event0` now and runs `speed` times as fast as real time.
    ///
    /// # Panics
    /// Panics if `speed` is not a positive number, because no deadline would ever expire.
    #[must_use]
    pub fn new(event0: Timestamp, speed: f64) -> Self {
        assert!(
            speed.is_finite() && speed > 0.0,
            "a run clock needs a speed above 0, not {speed}"
        );
        Self {
            event0_ms: event0.0,
            real0_ms: wall_clock().0,
            speed,
        }
    }

    /// Returns a clock that equals the wall clock.
    #[must_use]
    pub fn real() -> Self {
        let now = wall_clock().0;
        Self {
            event0_ms: now,
            real0_ms: now,
            speed: 1.0,
        }
    }

    /// Reads the clock from an environment variable. Returns the wall clock if the variable is not
    /// set.
    ///
    /// # Errors
    /// Returns [`ParseClockError`] if the value is invalid.
    pub fn from_env(variable: &str) -> Result<Self, ParseClockError> {
        match std::env::var(variable) {
            Ok(text) => text.parse(),
            Err(std::env::VarError::NotPresent) => Ok(Self::real()),
            Err(std::env::VarError::NotUnicode(raw)) => Err(ParseClockError {
                text: raw.to_string_lossy().into_owned(),
            }),
        }
    }

    /// Formats the clock for a child process, which reads it with [`RunClock::from_env`].
    #[must_use]
    pub fn to_env_string(&self) -> String {
        self.to_string()
    }

    /// Returns the current event time.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.event_time_at(wall_clock())
    }

    /// Converts a wall-clock time to event time.
    #[must_use]
    pub fn event_time_at(&self, wall: Timestamp) -> Timestamp {
        let real_ms = wall.0.saturating_sub(self.real0_ms) as f64;
        Timestamp(self.event0_ms.saturating_add((real_ms * self.speed) as i64))
    }

    /// Returns the wall-clock time (ms since the Unix epoch) at which this clock shows `event_ms`.
    #[must_use]
    pub fn real_ms_for(&self, event_ms: i64) -> i64 {
        let event = event_ms.saturating_sub(self.event0_ms) as f64;
        self.real0_ms
            .saturating_add((event / self.speed).ceil() as i64)
    }

    /// Returns the real time to wait until `event`, or zero if it has passed.
    #[must_use]
    pub fn real_time_until(&self, event: Timestamp) -> std::time::Duration {
        let wait_ms = self.real_ms_for(event.0).saturating_sub(wall_clock().0);
        std::time::Duration::from_millis(u64::try_from(wait_ms).unwrap_or(0))
    }

    /// Returns how many times faster than real time this clock runs.
    #[must_use]
    pub const fn speed(&self) -> f64 {
        self.speed
    }
}

impl fmt::Display for RunClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{}", self.event0_ms, self.real0_ms, self.speed)
    }
}

impl FromStr for RunClock {
    type Err = ParseClockError;

    fn from_str(text: &str) -> Result<Self, ParseClockError> {
        let bad = || ParseClockError {
            text: text.to_owned(),
        };
        let mut parts = text.split(',').map(str::trim);
        let event0_ms = parts.next().and_then(|p| p.parse().ok()).ok_or_else(bad)?;
        let real0_ms = parts.next().and_then(|p| p.parse().ok()).ok_or_else(bad)?;
        let speed: f64 = parts.next().and_then(|p| p.parse().ok()).ok_or_else(bad)?;
        if parts.next().is_some() || !speed.is_finite() || speed <= 0.0 {
            return Err(bad());
        }
        Ok(Self {
            event0_ms,
            real0_ms,
            speed,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_process_reads_the_same_clock() {
        let clock = RunClock::new(Timestamp(1_000_000), 20.0);
        let child: RunClock = clock.to_env_string().parse().unwrap();
        assert_eq!(child, clock);
        assert!(child.now() >= Timestamp(1_000_000));
    }

    #[test]
    fn real_time_of_an_event_is_the_inverse_of_event_time() {
        let clock = RunClock {
            event0_ms: 5_000,
            real0_ms: 100_000,
            speed: 10.0,
        };
        assert_eq!(clock.real_ms_for(5_000), 100_000);
        assert_eq!(clock.real_ms_for(15_000), 101_000);
        assert_eq!(clock.event_time_at(Timestamp(101_000)), Timestamp(15_000));
        assert_eq!(
            clock.real_time_until(Timestamp(15_000)),
            std::time::Duration::ZERO
        );
    }

    #[test]
    fn rejects_invalid_clock() {
        for text in ["", "1,2", "1,2,0", "1,2,-1", "1,2,NaN", "1,2,3,4", "a,b,c"] {
            assert_eq!(
                text.parse::<RunClock>(),
                Err(ParseClockError {
                    text: text.to_owned()
                }),
                "{text}"
            );
        }
    }
}
