//! Saves and restores what a series has learned.

use super::{Series, SeriesKind};
use crate::detector::learned::LearnedSeries;

impl Series {
    pub fn learned_state(&self) -> LearnedSeries {
        // Do not store the memory baseline. It is relative to the limit, which may change before
        // the state is restored.
        let lasts = self.kind != SeriesKind::MemoryFraction;
        LearnedSeries {
            level: self.baseline.snapshot().filter(|_| lasts),
            seasons: self.season.clone(),
        }
    }

    pub fn restore(&mut self, stored: &LearnedSeries) {
        if let Some(level) = &stored.level {
            self.baseline.resume_from_snapshot(level);
        }
        let (Some(seasons), Some(earlier)) = (&mut self.season, &stored.seasons) else {
            return;
        };
        seasons.resume_from(earlier);
        // Clear a current anomaly if the restored seasonal profile shows that the deviation is
        // usual at this time.
        let last = self.history.back().zip(self.baseline.expected());
        if last.is_some_and(|((at, value), usual)| {
            seasons.expects_deviation(*at, self.kind.to_baseline_scale(*value) - usual)
        }) {
            self.end_anomaly();
        }
    }
}
