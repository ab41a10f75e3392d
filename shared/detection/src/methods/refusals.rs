//! Notices when answers that were successes become 401, 403, 404 or 429.
//!
//! These codes usually blame the client, and a scanner adds thousands of them without harm. So they
//! count as failures only if the successes that they replace are missing.

/// The usual values follow a change within about this time.
const LEARNING_MS: f64 = 120_000.0;
const WINDOWS_TO_LEARN: u32 = 3;
/// At least this share of a window's calls must be refused in addition to the usual share.
const EXCESS_SHARE_MIN: f64 = 0.2;
/// At least this share of the additional refusals must be missing among the successes.
const REPLACED_SHARE_MIN: f64 = 0.7;
/// Once they are failures, they stay so down to this share, unless more clients have come.
const LASTING_SHARE_MIN: f64 = 0.05;
const USUAL_LOAD_FACTOR_MAX: f64 = 1.5;

#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct RefusalWatch {
    windows: u32,
    usual_share: f64,
    usual_successes_per_ms: f64,
    is_failing: bool,
}

impl RefusalWatch {
    /// Records a window that lasted `ms`, and returns how many of its refusals are failures.
    pub fn failures(&mut self, calls: f64, refused: f64, ms: f64) -> f64 {
        let (share, successes) = (self.usual_share, calls - refused);
        let (excess, expected) = (refused - share * calls, self.usual_successes_per_ms * ms);
        let noise = 3.0 * (calls * share * (1.0 - share)).sqrt();
        // After a long silence, nothing says that the earlier clients are still there.
        let is_unusual = self.is_warm() && ms <= 3.0 * LEARNING_MS && excess >= noise.max(1.5);
        let begins = excess >= EXCESS_SHARE_MIN * calls
            && expected - successes >= (REPLACED_SHARE_MIN * excess.min(expected)).max(1.5);
        // A share near the threshold must not end by chance, and then be learned as usual.
        let goes_on = self.is_failing
            && excess >= LASTING_SHARE_MIN * calls
            && successes + excess <= USUAL_LOAD_FACTOR_MAX * expected;
        self.is_failing = is_unusual && (begins || goes_on);
        if self.is_failing {
            return excess;
        }
        self.windows = self.windows.saturating_add(1);
        let weight = (ms / LEARNING_MS).clamp(1.0 / f64::from(self.windows), 1.0);
        if calls > 0.0 {
            self.usual_share += weight * (refused / calls - share);
        }
        self.usual_successes_per_ms += weight * (successes - expected) / ms.max(1.0);
        0.0
    }

    const fn is_warm(&self) -> bool {
        self.windows >= WINDOWS_TO_LEARN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_that_have_begun_last_below_the_threshold() {
        let mut watch = RefusalWatch::default();
        let mut window = |calls, refused| watch.failures(calls, refused, 30_000.0);
        let windows = [0.0, 0.0, 0.0, 15.0, 7.0, 0.0, 7.0];
        let failures = windows.map(|refused| window(60.0, refused));
        assert_eq!(failures, [0.0, 0.0, 0.0, 15.0, 7.0, 0.0, 0.0]);
    }

    #[test]
    fn refusals_fail_only_in_place_of_successes() {
        let after = |usual: (f64, f64), (calls, refused)| {
            let mut watch = RefusalWatch::default();
            for _ in 0..20 {
                assert_eq!(watch.failures(usual.0, usual.1, 5_000.0), 0.0);
            }
            [0; 2].map(|_| watch.failures(calls, refused, 5_000.0).round())
        };
        assert_eq!(after((10.0, 0.0), (10.0, 10.0)), [10.0; 2], "a lost route");
        assert_eq!(after((10.0, 0.0), (30.0, 30.0)), [30.0; 2], "with retries");
        assert_eq!(
            after((100.0, 30.0), (100.0, 80.0)),
            [50.0; 2],
            "one of several"
        );
        assert_eq!(after((10.0, 0.0), (510.0, 500.0)), [0.0; 2], "a scanner");
        assert_eq!(after((10.0, 3.0), (10.0, 6.0)), [0.0; 2], "usual misses");
    }
}
