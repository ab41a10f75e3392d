//! Page's CUSUM test, which detects a change in a sequence of samples as early as the allowed error
//! rate permits.
//!
//! The sum of log likelihood ratios is reset to zero whenever it becomes negative, so samples
//! before a change do not delay its detection (Page, "Continuous Inspection Schemes", Biometrika
//! 41, 1954). Under the null hypothesis, the likelihood ratio is a martingale. By Ville's
//! inequality, a sum that starts at a given sample reaches `h` with probability at most e^-h. The
//! probability of a false alarm within `n` samples is therefore at most n·e^-h.

/// A sequential test on boolean samples.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) struct CusumTest {
    /// Probability of a positive sample under the null hypothesis, 0..1.
    pub p_null: f64,
    /// Probability of a positive sample under the alternative, 0..1. Must exceed `p_null`.
    pub p_alternative: f64,
    /// The threshold at which the cumulative sum of log likelihood ratios signals a change.
    pub bound: f64,
}

impl CusumTest {
    /// Creates a test whose false alarm probability over `samples` samples is at most `alpha`.
    pub fn with_false_alarm_rate(
        samples: f64,
        alpha: f64,
        p_null: f64,
        p_alternative: f64,
    ) -> Self {
        Self {
            p_null,
            p_alternative,
            bound: (samples.max(1.0) / alpha).ln(),
        }
    }

    /// Returns whether the sum has reached the bound at the last sample. `None` leaves the sum
    /// unchanged.
    pub fn reaches_bound(&self, samples: impl IntoIterator<Item = Option<bool>>) -> bool {
        let (yes, no) = (
            (self.p_alternative / self.p_null).ln(),
            ((1.0 - self.p_alternative) / (1.0 - self.p_null)).ln(),
        );
        let step = |sum: f64, sample: Option<bool>| match sample {
            Some(true) => sum + yes,
            Some(false) => (sum + no).max(0.0),
            None => sum,
        };
        samples.into_iter().fold(0.0, step) >= self.bound
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    const HARM_TEST: fn(f64) -> CusumTest =
        |samples| CusumTest::with_false_alarm_rate(samples, 0.05, 0.02, 0.6);

    fn first_alarm(test: &CusumTest, samples: &[bool]) -> Option<usize> {
        (1..=samples.len()).find(|n| test.reaches_bound(samples[..*n].iter().map(|yes| Some(*yes))))
    }

    #[test]
    fn detects_change_despite_one_contrary_sample() {
        let test = HARM_TEST(120.0);
        assert_eq!(first_alarm(&test, &[true; 5]), Some(3));
        assert_eq!(
            first_alarm(&test, &[true, true, false, true, false, true]),
            Some(4)
        );
        assert_eq!(
            first_alarm(
                &test,
                &[
                    true, false, false, false, false, true, false, false, false, false, true
                ]
            ),
            None
        );
        let mut after_long_quiet = vec![false; 100];
        after_long_quiet.extend([true; 3]);
        assert_eq!(
            first_alarm(&test, &after_long_quiet),
            Some(103),
            "earlier samples do not delay detection"
        );
        assert!(test.reaches_bound([Some(true), None, Some(true), None, None, Some(true)]));
        assert!(!test.reaches_bound([]));
    }

    #[test]
    fn false_alarm_rate_is_bounded() {
        let (samples, runs) = (120, 20_000);
        let test = HARM_TEST(f64::from(samples));
        let mut random = ChaCha8Rng::seed_from_u64(7);
        let mut alarms_at = |yes: f64| {
            let mut run = |_| {
                first_alarm(
                    &test,
                    &(0..samples)
                        .map(|_| random.random_bool(yes))
                        .collect::<Vec<_>>(),
                )
                .is_some()
            };
            (0..runs).filter(|n| run(*n)).count() as f64 / f64::from(runs)
        };
        assert!(
            alarms_at(0.02) <= 0.05,
            "without a change, the false alarm rate must be at most 5 %"
        );
        assert!(alarms_at(0.6) > 0.99, "a real change is detected");
    }
}
