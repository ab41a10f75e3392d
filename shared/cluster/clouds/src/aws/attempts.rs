//! Remembers which writes this process has sent.
//!
//! A claim is granted to a single process and is never passed on. If that process received a clear
//! refusal or stopped before sending, the claim is certain to have no effect, without waiting for
//! signatures to expire. A crash loses this knowledge.

use picket_core::ids::EntryId;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The number of write attempts to remember. Only a few claims are in progress at once, and the
/// actuator has long since determined whether older writes landed.
const REMEMBERED_ATTEMPTS_MAX: usize = 256;

/// The claims whose write this process has attempted, and whether each is known to have failed.
#[derive(Debug, Default)]
pub(super) struct WriteAttempts {
    tried: Mutex<VecDeque<WriteAttempt>>,
}

#[derive(Debug)]
struct WriteAttempt {
    entry: EntryId,
    /// True once it is certain that the write did not land.
    without_effect: bool,
}

impl WriteAttempts {
    /// Records an attempt. Returns `false` if the claim was tried before, because it
    /// must not be tried twice.
    pub(super) fn try_record_attempt(&self, entry: &EntryId) -> bool {
        let mut tried = self.lock();
        if tried.iter().any(|attempt| attempt.entry == *entry) {
            return false;
        }
        if tried.len() == REMEMBERED_ATTEMPTS_MAX {
            tried.pop_front();
        }
        tried.push_back(WriteAttempt {
            entry: entry.clone(),
            without_effect: false,
        });
        true
    }

    /// Records that the write was not sent or was refused.
    pub(super) fn record_no_effect(&self, entry: &EntryId) {
        if let Some(attempt) = self
            .lock()
            .iter_mut()
            .find(|attempt| attempt.entry == *entry)
        {
            attempt.without_effect = true;
        }
    }

    /// Returns true if the claim is known to have had no effect.
    pub(super) fn is_known_to_have_no_effect(&self, entry: &EntryId) -> bool {
        self.lock()
            .iter()
            .any(|attempt| attempt.entry == *entry && attempt.without_effect)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<WriteAttempt>> {
        self.tried.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_one_attempt_per_claim() {
        let (attempts, entry) = (WriteAttempts::default(), EntryId::from("act-1"));
        attempts.record_no_effect(&entry);
        assert!(
            !attempts.is_known_to_have_no_effect(&entry),
            "the outcome of an untried claim is unknown"
        );
        assert!(attempts.try_record_attempt(&entry));
        assert!(
            !attempts.is_known_to_have_no_effect(&entry),
            "an attempt in progress may have an effect"
        );
        attempts.record_no_effect(&entry);
        assert!(attempts.is_known_to_have_no_effect(&entry));
        assert!(!attempts.try_record_attempt(&entry));
    }

    #[test]
    fn evicts_oldest_attempt() {
        let attempts = WriteAttempts::default();
        for i in 0..=REMEMBERED_ATTEMPTS_MAX {
            assert!(attempts.try_record_attempt(&format!("act-{i}").into()));
            attempts.record_no_effect(&format!("act-{i}").into());
        }
        assert!(!attempts.is_known_to_have_no_effect(&"act-0".into()));
        assert!(
            attempts.is_known_to_have_no_effect(&format!("act-{REMEMBERED_ATTEMPTS_MAX}").into())
        );
    }
}
