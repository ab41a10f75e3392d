//! How most victims of a shared cause suffer. A busy node, or a cause without a name, explains only
//! harm of that kind, so that it does not hide a real fault.

use super::failure::{Failure, OwnFault};
use picket_core::anomaly::{NOTICEABLE_DELAY_MS, STARVED_DELAY_MS};
use picket_core::clues::WAITING_MS;

/// A workload that slows this many times as much as the others has a reason of its own.
const OUTLIER_FACTOR: f64 = 5.0;
/// On a starved node, delays add up along calls to this many times that of most victims.
const STARVED_OUTLIER_FACTOR: f64 = 15.0;

#[derive(Copy, Clone, Debug)]
pub(super) enum Crowd {
    Any,
    Fails,
    /// Requests take `by_ms` longer, which is `times` as long as usual.
    Slows {
        by_ms: f64,
        times: f64,
    },
}

pub(super) fn median<T: PartialOrd>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut values: Vec<_> = values.collect();
    values.sort_by(|a, b| a.partial_cmp(b).unwrap_or(std::cmp::Ordering::Equal));
    let middle = values.len().saturating_sub(1) / 2;
    values.into_iter().nth(middle)
}

fn median_delay_ms(failures: &[&Failure<'_>]) -> Option<f64> {
    median(failures.iter().filter_map(|one| one.added_delay_ms()))
}

impl Crowd {
    pub fn of(victims: &[&Failure<'_>]) -> Self {
        let mut slow = victims.to_vec();
        slow.retain(|one| one.is_only_slow() || one.is_starved);
        if 2 * slow.len() >= victims.len() && median_delay_ms(&slow).is_some() {
            Self::slowed(&slow)
        } else {
            Self::Fails
        }
    }

    /// Takes the delays of the victims, whatever else they show.
    pub fn slowed(victims: &[&Failure<'_>]) -> Self {
        Self::Slows {
            by_ms: median_delay_ms(victims).unwrap_or(0.0),
            times: median(victims.iter().filter_map(|one| one.slowdown())).unwrap_or(1.0),
        }
    }

    /// For victims whose requests fail because they time out.
    pub fn starved(victims: &[&Failure<'_>]) -> Self {
        let by_ms = median_delay_ms(victims).unwrap_or(0.0);
        Self::Slows {
            by_ms: by_ms.max(STARVED_DELAY_MS),
            times: 1.0,
        }
    }

    pub fn is_mild(self) -> bool {
        matches!(self, Self::Slows { by_ms, .. } if by_ms < STARVED_DELAY_MS)
    }

    /// Returns true for a workload that is slow, and not clearly more than the others. A lack of
    /// CPU multiplies the time of a request, so a heavy program loses more milliseconds than most.
    pub fn is_alike(self, one: &Failure<'_>) -> bool {
        let Self::Slows { by_ms, times } = self else {
            return false;
        };
        let is_in_proportion = one.slowdown().is_some_and(|own| own <= 2.0 * times);
        one.is_only_slow()
            && (one.added_delay_ms() <= Some((OUTLIER_FACTOR * by_ms).max(WAITING_MS))
                || one.is_a_little_slow_on_average()
                || is_in_proportion)
    }

    /// Returns true for a release that is no slower than its noticeably slow neighbours explain.
    pub fn clears_release(self, one: &Failure<'_>) -> bool {
        matches!(self, Self::Slows { by_ms, .. } if by_ms >= NOTICEABLE_DELAY_MS)
            && one.own == OwnFault::Release
            && self.is_alike(one)
    }

    pub fn admits(self, one: &Failure<'_>) -> bool {
        let delay = one.added_delay_ms();
        match self {
            Self::Any => true,
            Self::Fails => !one.is_only_slow() || delay >= Some(NOTICEABLE_DELAY_MS),
            Self::Slows { .. } if one.is_starved => true,
            Self::Slows { .. } if one.stands_out() => false,
            Self::Slows { .. } if self.is_alike(one) => true,
            Self::Slows { by_ms, .. } if self.is_mild() => {
                let timeouts = by_ms..=OUTLIER_FACTOR * by_ms;
                by_ms >= NOTICEABLE_DELAY_MS && delay.is_some_and(|ms| timeouts.contains(&ms))
            }
            Self::Slows { by_ms, .. } => delay <= Some(STARVED_OUTLIER_FACTOR * by_ms),
        }
    }
}
