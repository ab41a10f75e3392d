//! Decides which novelty scores raise an alert. Suppressing repeated alerts affects accuracy more
//! than the way in which novelty is scored.

use super::profile::{StreamProfile, WINDOW_MAX};
use super::sliding::SlidingMax;

/// Raises an alert if a novelty score exceeds both the threshold and the recent maximum, unless an
/// alert was just raised.
#[derive(Clone, Debug)]
pub(crate) struct AlertGate {
    bar: f64,
    fatigue: f64,
    keep: f64,
    refractory: u64,
    recent: SlidingMax,
    recent_alerts: f64,
    silent_for: Option<u64>,
}

impl AlertGate {
    pub fn new(profile: &StreamProfile) -> Self {
        Self {
            bar: profile.bar.max(f64::MIN_POSITIVE),
            fatigue: profile.fatigue.max(0.0),
            keep: (-1.0 / profile.fatigue_memory.max(1.0)).exp(),
            refractory: profile.refractory as u64,
            recent: SlidingMax::new(profile.recent.clamp(1, WINDOW_MAX)),
            recent_alerts: 0.0,
            silent_for: None,
        }
    }

    /// Returns the current threshold.
    pub fn threshold(&self) -> f64 {
        self.bar * (1.0 + self.fatigue * self.recent_alerts)
    }

    pub fn heap_bytes(&self) -> usize {
        self.recent.heap_bytes()
    }

    /// Records a novelty score. If it raises an alert, returns its ratio to the threshold.
    pub fn record_novelty(&mut self, novelty: f64) -> Option<f64> {
        self.recent_alerts *= self.keep;
        self.silent_for = self.silent_for.map(|n| n + 1);
        let record = self.recent.max().is_none_or(|max| novelty > max);
        if novelty > 0.0 {
            self.recent.push(novelty);
        } else {
            self.recent.skip();
        }
        let rested = self.silent_for.is_none_or(|n| n >= self.refractory);
        let times = novelty / self.threshold();
        let alert = record && rested && times > 1.0;
        if alert {
            self.recent_alerts += 1.0;
            self.silent_for = Some(0);
        }
        alert.then_some(times)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate() -> AlertGate {
        AlertGate::new(&StreamProfile {
            bar: 1.0,
            fatigue: 0.5,
            fatigue_memory: 50.0,
            refractory: 10,
            recent: 20,
            ..StreamProfile::default()
        })
    }

    #[test]
    fn suppresses_repeated_alerts() {
        let mut gate = gate();
        assert_eq!(gate.record_novelty(2.0), Some(2.0));
        assert!(
            (0..9).all(|i| gate.record_novelty(3.0 + f64::from(i)).is_none()),
            "no alert must be raised right after another one"
        );
        assert!(
            gate.record_novelty(10.0).is_none(),
            "a score below the recent maximum must raise no alert"
        );
        assert!(gate.record_novelty(50.0).is_some());
    }

    #[test]
    fn threshold_rises_with_alerts_and_decays() {
        let mut gate = gate();
        let rested = gate.threshold();
        gate.record_novelty(2.0);
        let tired = gate.threshold();
        assert!(tired > 1.4 * rested);
        (0..500).for_each(|_| assert!(gate.record_novelty(0.0).is_none()));
        assert!(gate.threshold() < 1.01 * rested);
        assert!(
            gate.record_novelty(1.0).is_none(),
            "a score equal to the threshold must raise no alert"
        );
        assert!(gate.record_novelty(1.1).is_some());
    }
}
