//! Changes what a series regards as usual, on grounds other than its own points.

use super::Series;
use crate::methods::baseline::{Baseline, median};
use crate::methods::suppress::BreachCounter;
use crate::settings::DetectionSettings;
use picket_core::anomaly::Anomaly;
use picket_core::time::Timestamp;

/// An accepted level is the median of at most this many points.
const ACCEPTED_POINTS_MAX: usize = 12;

impl Series {
    /// Ends the anomaly and keeps the baseline.
    pub fn end_anomaly(&mut self) {
        (self.gate, self.breach) = (BreachCounter::default(), None);
    }

    /// Ends the anomaly because spans show a recovery. The next reports still include calls from
    /// before `now`, so they are not judged.
    pub fn end_anomaly_ahead_of_reports(&mut self, now: Timestamp) {
        self.end_anomaly();
        self.outdated_until = Some(now.plus_ms(self.cadence.timeout_ms(0)));
    }

    /// Makes the current level the baseline, if an anomaly began by `at`. Returns true in that
    /// case. A series that has fallen silent has no current level and keeps its baseline.
    pub fn accept(&mut self, at: Timestamp, now: Timestamp, settings: &DetectionSettings) -> bool {
        let onset = self.gate.onset();
        if !self.gate.is_active() || onset > at {
            return false;
        }
        let points = self.history.iter().rev().take(ACCEPTED_POINTS_MAX);
        let mut values: Vec<f64> = points
            .filter(|(at, _)| *at >= onset)
            .map(|(_, value)| self.kind.to_baseline_scale(*value))
            .collect();
        if let Some(level) = median(&mut values).filter(|_| self.is_recent(now, settings)) {
            self.baseline.move_to(level, now);
        }
        self.end_anomaly();
        self.confirmed_at = None;
        true
    }

    pub fn restart_warm_up(&mut self, settings: &DetectionSettings) {
        self.baseline = Baseline::new(
            settings.baseline_time_constant_ms(),
            settings.warmup_points,
            settings.warmup_ms,
        );
        self.end_anomaly();
    }

    /// Continues an anomaly that an earlier detector found. This one may have seen nothing but the
    /// fault. Returns false while the series has no point as new as the anomaly.
    pub fn continue_anomaly(&mut self, anomaly: &Anomaly, settings: &DetectionSettings) -> bool {
        let newer = |(at, _): &(Timestamp, f64)| *at >= anomaly.last_seen;
        let Some((at, _)) = self.latest_point().filter(newer) else {
            return false;
        };
        if !self.is_warm() || !self.is_back(self.baseline_value(), anomaly.expected) {
            self.restart_warm_up(settings);
            self.baseline
                .move_to(self.kind.to_baseline_scale(anomaly.expected), at);
        }
        self.gate.record_window(true, anomaly.onset, 1);
        true
    }
}
