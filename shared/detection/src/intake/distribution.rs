//! Bucket counts, used to sum the histograms of several pods and windows.

/// A distribution as (upper bound, count), ascending; the last bound may be infinite.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Distribution {
    buckets: Vec<(f64, u64)>,
    count: u64,
    /// The sum and the number of the observations that came without buckets.
    unbucketed: (f64, u64),
}

impl Distribution {
    /// Maximum number of buckets. Further bounds are merged into a neighbouring bucket.
    const BUCKETS_MAX: usize = 512;
    /// A bucket may lose one in this many of all past observations. A restart that this hides has
    /// not lowered the total, so it costs at most the observations of one interval.
    const OBSERVATIONS_PER_LAGGING_MIN: u64 = 10;
    /// Each of a bucket's two bounds may lag by one observation.
    const LAGGING_ALWAYS_TOLERATED: u64 = 2;

    /// Creates a distribution from a histogram. `counts` has one more entry than `bounds`, for the
    /// overflow bucket.
    pub fn from_buckets(bounds: &[f64], counts: &[u64]) -> Self {
        let mut all = Self::default();
        for (i, count) in counts.iter().enumerate() {
            all.add(bounds.get(i).copied().unwrap_or(f64::INFINITY), *count);
        }
        all
    }

    /// Creates a distribution of which only the sum and the number of observations are known.
    pub fn from_sum(sum: f64, count: u64) -> Self {
        Self {
            unbucketed: (sum.max(0.0), count),
            ..Self::default()
        }
    }

    /// Returns the mean if no observation has a bucket.
    pub fn mean_without_buckets(&self) -> Option<f64> {
        let (sum, count) = self.unbucketed;
        (self.count == 0 && count > 0).then(|| sum / count as f64)
    }

    /// Subtracts an earlier histogram, which may have other bounds. Returns `None` if the counts
    /// have begun again.
    ///
    /// A scrape does not read all buckets at one instant, so a bucket may lag and then seem to lose
    /// a few observations. Taking that for a restart would count all past observations as new.
    ///
    /// The result has only those bounds for which the earlier cumulative count is known.
    pub fn increase_since(
        bounds: &[f64],
        counts: &[u64],
        bounds_before: &[f64],
        counts_before: &[u64],
    ) -> Option<Self> {
        let mut added = Self::default();
        let total = |counts: &[u64]| counts.iter().copied().fold(0, u64::saturating_add);
        let total_added = total(counts).saturating_sub(total(counts_before));
        let tolerated = total(counts_before) / Self::OBSERVATIONS_PER_LAGGING_MIN;
        let (mut now, mut parted) = (0_u64, 0_u64);
        let mut before = BucketCursor {
            bounds: bounds_before,
            counts: counts_before,
            next: 0,
            count: 0,
        };
        for (i, count) in counts.iter().enumerate() {
            now = now.saturating_add(*count);
            let upper = bounds.get(i).copied().unwrap_or(f64::INFINITY);
            let Some(then) = before.count_up_to(upper) else {
                continue;
            };
            let lost = then.saturating_add(parted).saturating_sub(now);
            let lost_max = if now >= then {
                tolerated.max(Self::LAGGING_ALWAYS_TOLERATED)
            } else if upper.is_finite() {
                tolerated
            } else {
                0
            };
            if lost > lost_max {
                return None;
            }
            let more = now.saturating_sub(then).min(total_added).max(parted);
            added.add(upper, more - parted);
            parted = more;
        }
        Some(added)
    }

    #[cfg(test)]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Returns the sum of the observations, with each in the middle of its bucket.
    #[must_use]
    pub fn total(&self) -> f64 {
        let lowers = [0.0].into_iter().chain(self.buckets.iter().map(|b| b.0));
        let part = |(lower, (upper, count)): (f64, &(f64, u64))| {
            let upper = if upper.is_finite() { *upper } else { lower };
            f64::midpoint(lower, upper) * *count as f64
        };
        lowers.zip(&self.buckets).map(part).sum::<f64>() + self.unbucketed.0
    }

    /// Returns a value for each bucket, with its part of `count`. If `count` and `sum` are those of
    /// these observations, the values add up to `sum`, so that wide buckets hide little.
    pub fn estimates(&self, count: f64, sum: f64) -> impl Iterator<Item = (f64, f64)> {
        let lowers = [0.0].into_iter().chain(self.buckets.iter().map(|b| b.0));
        let filled = lowers.zip(&self.buckets).filter(|(_, b)| b.1 > 0);
        let filled = filled.map(|(lower, &(upper, n))| {
            let width = if upper.is_finite() {
                upper - lower
            } else {
                lower
            };
            (lower, upper, width, n as f64)
        });
        let (least, room) = (filled.clone())
            .fold((0.0, 0.0), |(least, room), (lower, _, width, n)| {
                (least + n * lower, room + n * width)
            });
        let scale = count / self.count as f64;
        let place = ((scale - 1.0).abs() < 0.01).then_some((sum - least) / room);
        let place = place.unwrap_or(0.5).max(0.0);
        let values = filled
            .map(move |(lower, upper, width, n)| ((lower + place * width).min(upper), n * scale));
        let mean = self.mean_without_buckets().map(|mean| (mean, count));
        values.filter(move |_| room > 0.0).chain(mean)
    }

    /// Adds `count` observations of at most `upper`.
    pub fn add(&mut self, upper: f64, count: u64) {
        if upper.is_nan() {
            return;
        }
        self.count = self.count.saturating_add(count);
        match self.buckets.binary_search_by(|b| b.0.total_cmp(&upper)) {
            Ok(i) => self.buckets[i].1 = self.buckets[i].1.saturating_add(count),
            Err(i) if self.buckets.len() < Self::BUCKETS_MAX => {
                self.buckets.insert(i, (upper, count))
            }
            Err(i) => {
                let near = i.min(self.buckets.len() - 1);
                self.buckets[near].1 = self.buckets[near].1.saturating_add(count);
            }
        }
    }

    /// Adds another distribution.
    pub fn merge(&mut self, other: &Self) {
        self.merge_scaled(other, 1.0);
    }

    /// Adds another distribution whose bounds are in another unit.
    pub fn merge_scaled(&mut self, other: &Self, scale: f64) {
        self.unbucketed.0 += other.unbucketed.0 * scale;
        self.unbucketed.1 = self.unbucketed.1.saturating_add(other.unbucketed.1);
        for (upper, count) in &other.buckets {
            self.add(*upper * scale, *count);
        }
    }

    /// Returns a quantile, interpolated linearly within its bucket. For the overflow bucket,
    /// returns the lower bound. Without buckets, returns the mean.
    #[must_use]
    pub fn quantile(&self, q: f64) -> Option<f64> {
        if self.count == 0 {
            return self.mean_without_buckets();
        }
        let rank = q.clamp(0.0, 1.0) * self.count as f64;
        let (mut below, mut lower) = (0.0, 0.0_f64);
        for (upper, count) in &self.buckets {
            let here = *count as f64;
            if here > 0.0 && below + here >= rank {
                if !upper.is_finite() {
                    return Some(lower);
                }
                return Some(lower + (upper - lower) * ((rank - below) / here).clamp(0.0, 1.0));
            }
            below += here;
            if upper.is_finite() {
                lower = *upper;
            }
        }
        Some(lower)
    }
}

/// Walks through an earlier histogram from the lowest bound up.
struct BucketCursor<'a> {
    bounds: &'a [f64],
    counts: &'a [u64],
    next: usize,
    count: u64,
}

impl BucketCursor<'_> {
    /// Returns the number of observations up to `upper`. It is known only at a bucket bound or
    /// within an empty bucket.
    fn count_up_to(&mut self, upper: f64) -> Option<u64> {
        // Allow for rounding, because a rescaled histogram recomputes the same bounds.
        let reach = upper + upper.abs() * 1e-9;
        while self.next < self.counts.len()
            && self.bounds.get(self.next).copied().unwrap_or(f64::INFINITY) <= reach
        {
            self.count = self.count.saturating_add(self.counts[self.next]);
            self.next += 1;
        }
        let at_a_bound = self.next == self.counts.len()
            || self
                .next
                .checked_sub(1)
                .is_some_and(|last| upper - self.bounds[last] <= upper.abs() * 1e-9);
        (at_a_bound || self.counts[self.next] == 0).then_some(self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_of_merged_pods() {
        let (mut a, mut b) = (Distribution::default(), Distribution::default());
        a.add(0.1, 90);
        b.add(0.1, 5);
        b.add(0.5, 5);
        a.merge(&b);
        assert_eq!(a.count(), 100);
        assert!(a.quantile(0.5).unwrap() < 0.1);
        assert!((a.quantile(0.99).unwrap() - 0.42).abs() < 0.001);
    }

    #[test]
    fn handles_overflow_empty_and_nan() {
        let mut d = Distribution::default();
        assert_eq!(d.quantile(0.5), None);
        d.add(f64::NAN, 3);
        assert_eq!(d.count(), 0);
        d.add(1.0, 0);
        d.add(f64::INFINITY, 4);
        assert_eq!(d.quantile(0.95), Some(1.0));
    }
}
