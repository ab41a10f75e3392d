//! Raises an anomaly after a threshold is breached in several consecutive windows, and clears it
//! with hysteresis.

use picket_core::time::Timestamp;

/// Number of consecutive windows with normal values after which an anomaly is cleared.
const CLEAR_AFTER_QUIET_WINDOWS: u32 = 2;

/// Counts the consecutive windows in which one series or condition breaches its threshold.
#[derive(Clone, Debug, Default)]
pub struct BreachCounter {
    breaches: u32,
    quiet: u32,
    active: bool,
    onset: Timestamp,
    last_seen: Timestamp,
}

impl BreachCounter {
    /// Records a window and returns whether the anomaly is active. `needed` consecutive breaches
    /// activate it, and two windows without a breach clear it.
    pub fn record_window(&mut self, breach: bool, at: Timestamp, needed: u32) -> bool {
        if breach {
            if self.breaches == 0 && !self.active {
                self.onset = at;
            }
            self.breaches = self.breaches.saturating_add(1);
            self.quiet = 0;
            self.last_seen = at;
            self.active |= self.breaches >= needed.max(1);
        } else {
            self.breaches = 0;
            self.quiet = self.quiet.saturating_add(1);
            if self.quiet >= CLEAR_AFTER_QUIET_WINDOWS {
                self.active = false;
            }
        }
        self.active
    }

    #[must_use]
    pub const fn is_active(&self) -> bool {
        self.active
    }

    /// Returns true if the threshold was breached recently, even if not often enough to raise an
    /// anomaly.
    #[must_use]
    pub const fn has_recent_breach(&self) -> bool {
        self.active || self.breaches > 0
    }

    /// Returns when the current sequence of threshold breaches began.
    #[must_use]
    pub const fn onset(&self) -> Timestamp {
        self.onset
    }

    /// Returns when the threshold was last breached.
    #[must_use]
    pub const fn last_breach_time(&self) -> Timestamp {
        self.last_seen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_breaches_activate() {
        let mut gate = BreachCounter::default();
        for i in 0..50 {
            assert!(!gate.record_window(i % 2 == 0, Timestamp(i), 2));
        }
        gate.record_window(true, Timestamp(60), 3);
        gate.record_window(true, Timestamp(61), 3);
        assert!(gate.record_window(true, Timestamp(62), 3));
        assert_eq!(
            (gate.onset(), gate.last_breach_time()),
            (Timestamp(60), Timestamp(62))
        );
        assert!(
            gate.record_window(false, Timestamp(63), 3),
            "one normal window must not clear the anomaly"
        );
        assert!(gate.record_window(true, Timestamp(64), 3));
        assert_eq!(gate.onset(), Timestamp(60));
        gate.record_window(false, Timestamp(65), 3);
        assert!(!gate.record_window(false, Timestamp(66), 3));
    }
}
