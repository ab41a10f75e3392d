//! Estimates the mean and spread of a series, robustly against outliers.

/// Number of initial observations that are not clipped.
const UNCLIPPED_OBSERVATIONS: u64 = 50;

/// A running mean and mean absolute deviation that clip outliers. Early observations have equal
/// weights, and later ones are weighted exponentially.
#[derive(Clone, Debug)]
pub(crate) struct RobustMeanDeviation {
    clip: f64,
    memory: f64,
    seen: u64,
    mean: f64,
    deviation: f64,
}

impl RobustMeanDeviation {
    pub fn new(clip: f64, memory: f64) -> Self {
        Self {
            clip: clip.max(1.0),
            memory: memory.max(1.0),
            seen: 0,
            mean: 0.0,
            deviation: 0.0,
        }
    }

    /// Returns the clipped residual of a value.
    pub fn clipped_residual(&self, value: f64) -> f64 {
        if self.seen == 0 {
            return 0.0;
        }
        let residual = value - self.mean;
        // A series that has been constant has no deviation to clip by.
        if self.seen > UNCLIPPED_OBSERVATIONS && self.deviation > 0.0 {
            let reach = self.clip * self.deviation;
            residual.clamp(-reach, reach)
        } else {
            residual
        }
    }

    /// The weight of the next observation.
    pub fn next_observation_weight(&self) -> f64 {
        (1.0 / (self.seen as f64 + 1.0)).max(1.0 / self.memory)
    }

    pub fn add_value(&mut self, value: f64) {
        if self.seen == 0 {
            self.mean = value;
        }
        let (residual, weight) = (self.clipped_residual(value), self.next_observation_weight());
        self.mean += weight * residual;
        self.deviation += weight * (residual.abs() - self.deviation);
        self.seen += 1;
    }

    pub const fn mean(&self) -> f64 {
        self.mean
    }

    pub const fn deviation(&self) -> f64 {
        self.deviation
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outliers_barely_change_the_estimates() {
        let mut scale = RobustMeanDeviation::new(8.0, 20_000.0);
        for i in 0..500 {
            scale.add_value(f64::from(i % 5));
        }
        let (mean, deviation) = (scale.mean(), scale.deviation());
        assert!(
            (mean - 2.0).abs() < 0.05 && (deviation - 1.2).abs() < 0.05,
            "{mean} {deviation}"
        );
        scale.add_value(1e12);
        assert!((scale.mean() - mean).abs() < 0.1 && (scale.deviation() - deviation).abs() < 0.1);
    }

    #[test]
    fn first_change_of_constant_is_not_clipped() {
        let mut scale = RobustMeanDeviation::new(8.0, 20_000.0);
        (0..200).for_each(|_| scale.add_value(3.0));
        assert!(scale.deviation() == 0.0);
        scale.add_value(4.0);
        assert!(scale.deviation() > 0.0);
    }
}
