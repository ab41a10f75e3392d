//! Summarises the past points of a series as a bounded set of balls.
//!
//! A point outside every ball becomes the centre of a new one. If there are too many, the radius
//! grows and nearby centres are merged. Every past point stays within a small multiple of the
//! radius of some centre (Charikar, Chekuri, Feder and Motwani 1997). Up to that multiple, the
//! distance to the nearest centre minus the radius is a lower bound on the distance to all past
//! points. Points never expire.

use super::scale::RobustMeanDeviation;

/// Factor by which the radius grows when there are too many centres.
const RADIUS_GROWTH_FACTOR: f64 = 1.25;
/// Upper limit of the novelty score, in mean absolute deviations. Any change of a constant series
/// gets this score.
const NOVELTY_MAX: f64 = 1e6;
/// Relative difference below which values are equal, to ignore rounding errors.
const RELATIVE_EQUALITY_TOLERANCE: f64 = 1e-12;

/// Approximates all past points of a `D`-dimensional series by a bounded set of balls with the same
/// radius. Distances along each axis are in that axis' mean absolute deviations.
#[derive(Clone, Debug)]
pub(crate) struct PastPointsSummary<const D: usize> {
    axes: [RobustMeanDeviation; D],
    centres: Vec<[f64; D]>,
    centres_max: usize,
    radius: f64,
}

impl<const D: usize> PastPointsSummary<D> {
    pub fn new(axis: &RobustMeanDeviation, centres_max: usize, radius: f64) -> Self {
        let radius = if radius > 0.0 {
            radius
        } else {
            f64::MIN_POSITIVE
        };
        Self {
            axes: std::array::from_fn(|_| axis.clone()),
            centres: Vec::new(),
            centres_max: centres_max.max(2),
            radius,
        }
    }

    /// Adds a point and returns its distance from the nearest ball, in mean absolute deviations.
    /// Returns 0 for the first point and for points inside a ball.
    pub fn add_and_score_point(&mut self, place: [f64; D]) -> f64 {
        for (axis, value) in self.axes.iter_mut().zip(place) {
            axis.add_value(value);
        }
        let unit = self.axis_scales(&place);
        let Some(nearest) = self
            .centres
            .iter()
            .map(|centre| squared_distance(centre, &place, &unit))
            .min_by(f64::total_cmp)
        else {
            self.centres.push(place);
            return 0.0;
        };
        let distance = nearest.sqrt().min(NOVELTY_MAX);
        let novelty = (distance - self.radius).max(0.0);
        if novelty > 0.0 {
            self.centres.push(place);
            if self.centres.len() >= self.centres_max {
                self.merge_centres(&unit);
            }
        }
        novelty
    }

    /// Returns the reciprocal of each axis' deviation, or of the resolution if that is larger.
    fn axis_scales(&self, place: &[f64; D]) -> [f64; D] {
        std::array::from_fn(|d| {
            let resolution = RELATIVE_EQUALITY_TOLERANCE
                * place[d].abs().max(self.axes[d].mean().abs())
                + f64::MIN_POSITIVE;
            1.0 / self.axes[d].deviation().max(resolution)
        })
    }

    fn merge_centres(&mut self, unit: &[f64; D]) {
        while self.centres.len() >= self.centres_max && self.radius < NOVELTY_MAX {
            self.radius *= RADIUS_GROWTH_FACTOR;
            let apart = self.radius * self.radius;
            let mut kept: Vec<[f64; D]> = Vec::with_capacity(self.centres.len());
            for centre in &self.centres {
                if kept
                    .iter()
                    .all(|other| squared_distance(other, centre, unit) > apart)
                {
                    kept.push(*centre);
                }
            }
            self.centres = kept;
        }
        self.centres.truncate(self.centres_max);
    }

    pub const fn heap_bytes(&self) -> usize {
        self.centres.capacity() * size_of::<[f64; D]>()
    }

    #[cfg(test)]
    pub const fn radius(&self) -> f64 {
        self.radius
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.centres.len()
    }
}

fn squared_distance<const D: usize>(a: &[f64; D], b: &[f64; D], unit: &[f64; D]) -> f64 {
    (0..D).map(|d| ((a[d] - b[d]) * unit[d]).powi(2)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_dimensional_summary(centres: usize) -> PastPointsSummary<1> {
        PastPointsSummary::new(&RobustMeanDeviation::new(8.0, 20_000.0), centres, 0.1)
    }

    #[test]
    fn point_is_novel_only_once() {
        let mut cover = one_dimensional_summary(64);
        for i in 0..300 {
            cover.add_and_score_point([f64::from(i % 7)]);
        }
        assert!(cover.add_and_score_point([3.0]) == 0.0);
        assert!(cover.add_and_score_point([40.0]) > 10.0);
        assert!(cover.add_and_score_point([40.0]) == 0.0);
        assert!(
            cover.add_and_score_point([20.0]) > 5.0,
            "a value far from the earlier ones must be novel even if it lies between them"
        );
    }

    #[test]
    fn radius_grows_when_summary_is_full() {
        let mut cover = one_dimensional_summary(16);
        for i in 0..5_000_u32 {
            cover.add_and_score_point([f64::from(i.wrapping_mul(2_654_435_761) >> 8)]);
            assert!(cover.len() <= 16);
        }
        assert!(cover.radius() > 0.1);
        for i in 0..5_000_u32 {
            let again = cover.add_and_score_point([f64::from(i.wrapping_mul(2_654_435_761) >> 8)]);
            assert!(
                again < 5.0 * cover.radius(),
                "a repeated value has a novelty of {again}, too high for a radius of {}",
                cover.radius()
            );
        }
    }

    #[test]
    fn detects_change_of_constant_but_not_rounding() {
        let mut cover = one_dimensional_summary(64);
        for _ in 0..500 {
            assert!(cover.add_and_score_point([1e9]) == 0.0);
        }
        assert!(cover.add_and_score_point([1e9 + 1e-7]) == 0.0);
        assert!(cover.add_and_score_point([1e9 + 1.0]) > 1.0);
    }
}
