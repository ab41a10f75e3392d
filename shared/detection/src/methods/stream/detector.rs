//! Scores how unusual a value is by moving averages, by recent extremes and by time of day and
//! week. The highest of the three scores decides whether an alert is raised.

use super::calendar::DailyWeeklyPattern;
use super::cover::PastPointsSummary;
use super::gate::AlertGate;
use super::profile::{StreamProfile, WINDOW_MAX};
use super::scale::RobustMeanDeviation;
use super::sliding::SlidingMax;
use picket_core::time::Timestamp;

/// Values are clamped to this many mean absolute deviations, so that the moving averages can
/// recover from an outlier.
const DEVIATIONS_MAX: f64 = 1e4;
/// Values are clamped to this, to prevent overflow while the deviation of a series is still zero.
const VALUE_MAX: f64 = 1e150;

/// The score of one observation.
#[derive(Copy, Clone, Debug, Default, PartialEq)]
pub struct StreamScore {
    /// Distance from all earlier values, in mean absolute deviations, whether or not it raises an
    /// alert.
    pub novelty: f64,
    /// 0 unless this is an alert. Alerts score 1/2, 2/3, 4/5, 8/9, … for a novelty of 1, 2, 4, 8, …
    /// times the threshold. Finer steps would not predict faults better.
    pub score: f64,
}

impl StreamScore {
    #[must_use]
    pub const fn is_alert(&self) -> bool {
        self.score > 0.0
    }
}

/// An exponentially weighted mean over observations.
#[derive(Copy, Clone, Debug)]
struct MovingAverage {
    weight: f64,
    mean: f64,
}

impl MovingAverage {
    fn new(constant: f64) -> Self {
        Self {
            weight: 1.0 / constant.max(1.0),
            mean: 0.0,
        }
    }

    fn add_value(&mut self, value: f64) -> f64 {
        self.mean += self.weight * (value - self.mean);
        self.mean
    }
}

#[derive(Clone, Debug)]
struct MovingAverageNovelty {
    fast: MovingAverage,
    slow: MovingAverage,
    visited: PastPointsSummary<2>,
}

#[derive(Clone, Debug)]
struct MinMaxNovelty {
    highest: SlidingMax,
    /// Tracks the minimum as the maximum of the negated values.
    lowest: SlidingMax,
    weight: f64,
    visited: PastPointsSummary<2>,
}

#[derive(Clone, Debug)]
struct SeasonalNovelty {
    calendar: DailyWeeklyPattern,
    level: MovingAverage,
    visited: PastPointsSummary<1>,
}

#[derive(Clone, Debug)]
struct NoveltyEnsemble {
    scale: RobustMeanDeviation,
    levels: MovingAverageNovelty,
    /// Boxed, so that it takes only the space of a pointer if the profile disables it.
    envelope: Option<Box<MinMaxNovelty>>,
    seasonal: Option<Box<SeasonalNovelty>>,
}

impl NoveltyEnsemble {
    fn new(profile: &StreamProfile) -> Self {
        let scale = RobustMeanDeviation::new(profile.clip, profile.memory);
        let (fast, slow) = (
            MovingAverage::new(profile.fast),
            MovingAverage::new(profile.slow),
        );
        let envelope = (profile.envelope > 0 && profile.envelope_weight > 0.0).then(|| {
            Box::new(MinMaxNovelty {
                highest: SlidingMax::new(profile.envelope.min(WINDOW_MAX)),
                lowest: SlidingMax::new(profile.envelope.min(WINDOW_MAX)),
                weight: profile.envelope_weight,
                // A score with a lower weight can use a coarser summary of past points.
                visited: PastPointsSummary::new(
                    &scale,
                    profile.centres,
                    profile.radius / profile.envelope_weight,
                ),
            })
        });
        let seasonal = profile.calendar.then(|| {
            Box::new(SeasonalNovelty {
                calendar: DailyWeeklyPattern::new(scale.clone()),
                level: fast,
                visited: PastPointsSummary::new(&scale, profile.centres, profile.radius),
            })
        });
        let levels = MovingAverageNovelty {
            fast,
            slow,
            visited: PastPointsSummary::new(&scale, profile.centres, profile.radius),
        };
        Self {
            scale,
            levels,
            envelope,
            seasonal,
        }
    }

    fn add_and_score_value(&mut self, at: Timestamp, value: f64) -> f64 {
        self.scale.add_value(value);
        let (mean, reach) = (self.scale.mean(), DEVIATIONS_MAX * self.scale.deviation());
        let value = if reach > 0.0 {
            value.clamp(mean - reach, mean + reach)
        } else {
            value
        };
        let place = [
            self.levels.fast.add_value(value),
            self.levels.slow.add_value(value),
        ];
        let mut novelty = self.levels.visited.add_and_score_point(place);
        if let Some(envelope) = &mut self.envelope {
            let place = [envelope.highest.push(value), -envelope.lowest.push(-value)];
            novelty = novelty.max(envelope.weight * envelope.visited.add_and_score_point(place));
        }
        if let Some(seasonal) = &mut self.seasonal {
            let residual = seasonal.calendar.record_and_get_residual(at, value);
            novelty = novelty.max(
                seasonal
                    .visited
                    .add_and_score_point([seasonal.level.add_value(residual)]),
            );
        }
        novelty
    }
}

/// Returns the score of an alert whose novelty is `times` the threshold.
fn alert_score(times: f64) -> f64 {
    let step = times.max(1.0).log2().floor().exp2();
    step / (1.0 + step)
}

/// Scores the observations of one series, in the order in which they come. Bounded memory; no
/// clock, no randomness.
#[derive(Clone, Debug)]
pub struct StreamDetector {
    members: NoveltyEnsemble,
    gate: AlertGate,
    warm_up: u64,
    seen: u64,
    /// The first value. It is subtracted from all values, so that a large offset does not reduce
    /// floating-point precision.
    origin: Option<f64>,
}

impl StreamDetector {
    #[must_use]
    pub fn new(profile: &StreamProfile) -> Self {
        Self {
            members: NoveltyEnsemble::new(profile),
            gate: AlertGate::new(profile),
            warm_up: profile.warm_up,
            seen: 0,
            origin: None,
        }
    }

    /// Scores an observation. `at` is used only for the hour and the weekday. A non-finite value is
    /// ignored and scores 0.
    pub fn observe(&mut self, at: Timestamp, value: f64) -> StreamScore {
        if !value.is_finite() {
            return StreamScore::default();
        }
        let origin = *self.origin.get_or_insert(value);
        let novelty = self
            .members
            .add_and_score_value(at, (value - origin).clamp(-VALUE_MAX, VALUE_MAX));
        self.seen += 1;
        if self.seen <= self.warm_up {
            return StreamScore::default();
        }
        let score = self.gate.record_novelty(novelty).map_or(0.0, alert_score);
        StreamScore { novelty, score }
    }

    /// Returns the mean of the series with outliers clipped, or `None` before the first
    /// observation.
    #[must_use]
    pub fn mean(&self) -> Option<f64> {
        self.origin.map(|origin| origin + self.members.scale.mean())
    }

    /// Returns the detector's current memory use in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let NoveltyEnsemble {
            levels,
            envelope,
            seasonal,
            ..
        } = &self.members;
        let envelope = envelope.as_deref().map_or(0, |e| {
            size_of_val(e) + e.visited.heap_bytes() + e.highest.heap_bytes() + e.lowest.heap_bytes()
        });
        let seasonal = seasonal
            .as_deref()
            .map_or(0, |s| size_of_val(s) + s.visited.heap_bytes());
        size_of_val(self)
            + levels.visited.heap_bytes()
            + envelope
            + seasonal
            + self.gate.heap_bytes()
    }
}
