//! Limits how often a password can be guessed.

use picket_core::time::Timestamp;
use std::collections::HashMap;

const ATTEMPTS_MAX: u32 = 5;
const WINDOW_MS: i64 = 5 * 60_000;
/// Names without an account are counted too, so that a refusal does not show which users exist.
/// Beyond this many names, only real users are counted.
const NAMES_MAX: usize = 10_000;

/// For each name, the attempts since its last sign-in, and when the first of them was made.
#[derive(Default)]
pub(crate) struct Throttle(HashMap<String, (u32, Timestamp)>);

impl Throttle {
    /// Counts an attempt before its password is checked, so that parallel attempts count as well.
    /// Returns the milliseconds to wait if there were too many.
    pub(crate) fn attempt(&mut self, name: &str, is_user: bool, now: Timestamp) -> Result<(), i64> {
        self.0
            .retain(|_, (_, first)| now.since_ms(*first) < WINDOW_MS);
        if !is_user && self.0.len() >= NAMES_MAX {
            return Ok(());
        }
        let (attempts, first) = self.0.entry(name.to_owned()).or_insert((0, now));
        if *attempts >= ATTEMPTS_MAX {
            return Err(WINDOW_MS - now.since_ms(*first));
        }
        *attempts += 1;
        Ok(())
    }

    pub(crate) fn forget(&mut self, name: &str) {
        self.0.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_names_neither_fill_memory_nor_unblock_a_user() {
        let (mut throttle, now) = (Throttle::default(), Timestamp(0));
        throttle.0 = (0..NAMES_MAX).map(|n| (n.to_string(), (1, now))).collect();
        for _ in 0..ATTEMPTS_MAX {
            assert_eq!(throttle.attempt("kim", true, now), Ok(()));
        }
        assert_eq!(throttle.attempt("nobody", false, now), Ok(()));
        assert_eq!(throttle.0.len(), NAMES_MAX + 1);
        assert_eq!(
            throttle.attempt("kim", true, now.plus_ms(1000)),
            Err(WINDOW_MS - 1000)
        );
    }
}
