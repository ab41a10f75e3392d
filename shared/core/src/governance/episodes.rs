//! Bounds for an agent's accuracy, computed from judged episodes. They hold however often they are
//! computed, and even if episodes with the same cause on the same day depend on each other.
//!
//! Such episodes form a group, and each group counts as one bet on the share of its episodes that
//! were right. However the episodes depend on each other, the expected share is at most the mean
//! accuracy. If the accuracy is at most `p`, the product of `1 + λ (share - p)` over all groups is
//! therefore a supermartingale, and the probability that it ever exceeds `1/α` is at most `α`
//! (Ville 1939; Waudby-Smith & Ramdas 2023, "Estimating means of bounded random variables by
//! betting"). `λ` is mixed over the possible other accuracies with equal weights.
//!
//! Not covered: episodes with different causes that fail together on one day, for example because
//! of a broken sensor. They count as independent.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum number of causes whose reviewed diagnoses are counted separately on one day. Further
/// causes are counted with the last one.
const CAUSES_PER_DAY_MAX: usize = 64;
/// Maximum number of reviewed diagnoses that count for one cause on one day. Larger counts are
/// scaled down to this, and the number of correct ones is rounded down.
const DIAGNOSES_PER_CAUSE_AND_DAY_MAX: u32 = 20;
/// Number of alternative hypotheses about the accuracy over which the sequential test averages its
/// statistic.
const ALTERNATIVE_ACCURACY_COUNT: u32 = 16;

/// Accuracies closer than this to 0 or 1 are not tested.
const UNTESTED_ACCURACY_MARGIN: f64 = 1e-4;

/// Counts of reviewed diagnoses (episodes), grouped by day and cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EpisodeGroups {
    /// The current day, as a day number on the coordinator's clock.
    day: i64,
    /// Today's reviewed diagnoses, by cause. They count towards the accuracy bounds once the day
    /// has ended.
    open: Vec<Group>,
    /// The per-cause groups of past days, counted by their size and number of correct diagnoses.
    over: Vec<Alike>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
struct Group {
    cause: String,
    right: u32,
    of: u32,
}

/// The number of groups in which `right` out of `of` diagnoses were correct.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
struct Alike {
    right: u32,
    of: u32,
    groups: u32,
}

impl EpisodeGroups {
    /// Creates a track record in which every diagnosis is independent and counts immediately.
    #[must_use]
    pub fn from_independent_episodes(right: u32, wrong: u32) -> Self {
        let over = [(1, right), (0, wrong)]
            .into_iter()
            .filter(|(_, groups)| *groups > 0);
        Self {
            over: over
                .map(|(right, groups)| Alike {
                    right,
                    of: 1,
                    groups,
                })
                .collect(),
            ..Self::default()
        }
    }

    /// Records whether a diagnosis was correct. One from an earlier day is added to the current
    /// day.
    pub fn record_episode(&mut self, day: i64, cause: &str, right: bool) {
        self.end_days_before(day);
        let at = self.open.iter().position(|group| group.cause == cause);
        let at = at.unwrap_or_else(|| {
            if self.open.len() < CAUSES_PER_DAY_MAX {
                self.open.push(Group {
                    cause: cause.to_owned(),
                    right: 0,
                    of: 0,
                });
            }
            self.open.len() - 1
        });
        let group = &mut self.open[at];
        group.of += 1;
        group.right += u32::from(right);
    }

    /// Makes the diagnoses of all days before `day` count towards the accuracy bounds.
    pub fn end_days_before(&mut self, day: i64) {
        if day <= self.day {
            return;
        }
        self.day = day;
        for group in std::mem::take(&mut self.open) {
            let of = group.of.min(DIAGNOSES_PER_CAUSE_AND_DAY_MAX);
            let right = (u64::from(group.right) * u64::from(of) / u64::from(group.of)) as u32;
            self.add_groups(right, of, 1);
        }
    }

    fn add_groups(&mut self, right: u32, of: u32, groups: u32) {
        let mut all = self.over.iter_mut();
        match all.find(|known| (known.right, known.of) == (right, of)) {
            Some(known) => known.groups = known.groups.saturating_add(groups),
            None => self.over.push(Alike { right, of, groups }),
        }
    }

    /// Returns the record once today has ended and `count` independent, correct diagnoses have
    /// followed.
    #[must_use]
    pub fn followed_by_correct(&self, count: u32) -> Self {
        let mut later = self.clone();
        later.end_days_before(i64::MAX);
        later.add_groups(1, 1, count);
        later
    }

    /// Returns a lower bound of the accuracy, 0..1, from past days. The probability that it is ever
    /// wrong is at most `alpha`, however often it is computed.
    #[must_use]
    pub fn accuracy_lower_bound(&self, alpha: f64) -> f64 {
        self.search_bound(UNTESTED_ACCURACY_MARGIN, 1.0, alpha)
            .unwrap_or(0.0)
    }

    /// Returns an upper bound of the accuracy, 0..1, from past days. The probability that it is
    /// ever wrong is at most `alpha`.
    #[must_use]
    pub fn accuracy_upper_bound(&self, alpha: f64) -> f64 {
        self.search_bound(1.0 - UNTESTED_ACCURACY_MARGIN, 0.0, alpha)
            .unwrap_or(1.0)
    }

    /// Finds a confidence bound by bisection between `rejected` and the mean: the accuracy closest
    /// to the mean that the test rejects in favour of accuracies towards `to`. Returns `None` if
    /// there are no groups.
    fn search_bound(&self, mut rejected: f64, to: f64, alpha: f64) -> Option<f64> {
        let groups: f64 = self.over.iter().map(|alike| f64::from(alike.groups)).sum();
        let shares: f64 = self
            .over
            .iter()
            .map(|alike| alike.correct_share() * f64::from(alike.groups))
            .sum();
        let mut accepted = (groups > 0.0).then(|| {
            (shares / groups).clamp(UNTESTED_ACCURACY_MARGIN, 1.0 - UNTESTED_ACCURACY_MARGIN)
        })?;
        if self.ln_test_statistic(rejected, to) < -alpha.ln() {
            return Some(rejected);
        }
        // The test statistic decreases as `p` approaches the mean, so bisection finds the bound.
        for _ in 0..20 {
            let middle = f64::midpoint(rejected, accepted);
            if self.ln_test_statistic(middle, to) < -alpha.ln() {
                accepted = middle
            } else {
                rejected = middle
            }
        }
        Some(rejected)
    }

    /// Returns true if an accuracy of `p` or less is refuted at level `alpha`.
    #[must_use]
    pub fn proves_accuracy_above(&self, p: f64, alpha: f64) -> bool {
        self.ln_test_statistic(p, 1.0) >= -alpha.ln()
    }

    /// Returns the logarithm of the likelihood ratio against the accuracy `p`, averaged over
    /// alternative accuracies between `p` and `to`.
    fn ln_test_statistic(&self, p: f64, to: f64) -> f64 {
        let bet = |n: u32| {
            let instead =
                p + (to - p) * (f64::from(n) + 0.5) / f64::from(ALTERNATIVE_ACCURACY_COUNT);
            let stake = (instead - p) / (p * (1.0 - p));
            self.over
                .iter()
                .map(|alike| {
                    f64::from(alike.groups) * (stake * (alike.correct_share() - p)).ln_1p()
                })
                .sum::<f64>()
        };
        let won: [f64; ALTERNATIVE_ACCURACY_COUNT as usize] =
            std::array::from_fn(|n| bet(n as u32));
        let most = won.into_iter().fold(f64::NEG_INFINITY, f64::max);
        most + (won.iter().map(|ln| (ln - most).exp()).sum::<f64>()
            / f64::from(ALTERNATIVE_ACCURACY_COUNT))
        .ln()
    }
}

impl Alike {
    fn correct_share(self) -> f64 {
        f64::from(self.right) / f64::from(self.of)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_contain_mean_and_narrow_with_data() {
        let bounds = |groups: EpisodeGroups| {
            (
                groups.accuracy_lower_bound(0.05),
                groups.accuracy_upper_bound(0.05),
            )
        };
        let (low, high) = bounds(EpisodeGroups::from_independent_episodes(95, 5));
        assert!(
            0.8 < low && low < 0.95 && 0.95 < high && high < 1.0,
            "{low} {high}"
        );
        let (lower, higher) = bounds(EpisodeGroups::from_independent_episodes(950, 50));
        assert!(lower > low && higher < high);
        assert_eq!(bounds(EpisodeGroups::default()), (0.0, 1.0));
        let (low, high) = bounds(EpisodeGroups::from_independent_episodes(0, 100));
        assert!(low < 0.001 && high < 0.1, "{low} {high}");
    }

    #[test]
    fn groups_by_cause_and_day_and_counts_only_past_days() {
        let mut shared = EpisodeGroups::default();
        let mut apart = EpisodeGroups::default();
        for day in 0..20 {
            for n in 0..5 {
                shared.record_episode(day, "memory_limit_too_low", true);
                apart.record_episode(day, &format!("cause {n}"), true);
            }
        }
        let before = apart.accuracy_lower_bound(0.05);
        apart.end_days_before(20);
        shared.end_days_before(20);
        assert!(
            apart.accuracy_lower_bound(0.05) > before,
            "the last day's diagnoses must raise the bound once that day has ended"
        );
        assert_eq!(
            apart.accuracy_lower_bound(0.05),
            EpisodeGroups::from_independent_episodes(100, 0).accuracy_lower_bound(0.05)
        );
        assert_eq!(
            shared.accuracy_lower_bound(0.05),
            EpisodeGroups::from_independent_episodes(20, 0).accuracy_lower_bound(0.05)
        );
    }

    #[test]
    fn memory_is_bounded() {
        let mut groups = EpisodeGroups::default();
        for n in 0..100_000_u32 {
            groups.record_episode(
                i64::from(n / 1000),
                &format!("cause {}", n % 90),
                n % 7 != 0,
            );
        }
        assert!(groups.open.len() <= CAUSES_PER_DAY_MAX);
        assert!(
            groups.over.len()
                <= ((DIAGNOSES_PER_CAUSE_AND_DAY_MAX + 1) * (DIAGNOSES_PER_CAUSE_AND_DAY_MAX + 2)
                    / 2) as usize,
            "{}",
            groups.over.len()
        );
    }
}
