//! Computes a confidence bound for a ratio measured over several runs. It resamples whole runs,
//! because incidents within a run are not independent.

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

const RESAMPLES: usize = 10_000;
const SEED: u64 = 0x0051_2c0d;

/// Returns the one-sided 95 % lower bound of a ratio, given `(part, whole)` for each run. Uses the
/// percentile bootstrap (Efron 1979) with 10,000 resamples and a fixed seed. Returns `None` if
/// there are fewer than two runs or no counts.
#[must_use]
pub fn ratio_lower_bound(runs: &[(u64, u64)]) -> Option<f64> {
    if runs.len() < 2 || runs.iter().all(|(_, whole)| *whole == 0) {
        return None;
    }
    let mut rng = ChaCha8Rng::seed_from_u64(SEED);
    let mut shares: Vec<f64> = (0..RESAMPLES)
        .filter_map(|_| {
            let (mut part, mut whole) = (0, 0);
            for _ in runs {
                let (p, w) = runs[rng.random_range(0..runs.len())];
                part += p;
                whole += w;
            }
            (whole > 0).then(|| part as f64 / whole as f64)
        })
        .collect();
    shares.sort_by(f64::total_cmp);
    shares.get(shares.len() / 20).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variance_between_runs_lowers_bound() {
        assert_eq!(ratio_lower_bound(&[(9, 10); 20]), Some(0.9));
        // The overall ratio is the same, but it varies between runs.
        let mixed: Vec<_> = (0..20)
            .map(|n| if n % 10 == 0 { (0, 10) } else { (10, 10) })
            .collect();
        let low = ratio_lower_bound(&mixed).unwrap();
        // One run in ten is bad. 13 % of the resamples contain four or more bad runs, and 4 %
        // contain five or more.
        assert_eq!(low, 0.8);
        assert_eq!(
            ratio_lower_bound(&mixed),
            Some(low),
            "the result is deterministic"
        );
    }

    #[test]
    fn returns_none_for_too_little_data() {
        assert_eq!(ratio_lower_bound(&[(9, 10)]), None);
        assert_eq!(ratio_lower_bound(&[(0, 0), (0, 0)]), None);
    }
}
