//! Checks the answers that executors give.

use picket_core::outcome::Receipt;
use picket_core::ports::{ActionEffectStatus, PortError, PortResult};
use std::fmt::Debug;

/// Asserts that the answer is a refusal whose reason contains these words.
#[track_caller]
pub fn assert_refused<T: Debug>(answer: &PortResult<T>, words: &str) {
    assert!(
        matches!(answer, Err(PortError::Refused { why, .. }) if why.contains(words)),
        "expected a refusal with `{words}`: {answer:?}"
    );
}

/// Asserts that `prove` could not tell whether a write landed, for a reason with these words.
#[track_caller]
pub fn assert_unknown(proof: &ActionEffectStatus, words: &str) {
    assert!(
        matches!(proof, ActionEffectStatus::Neither(why) if why.contains(words)),
        "expected an unknown outcome with `{words}`: {proof:?}"
    );
}

/// Asserts that `prove` has found the write of this receipt, with the same values.
#[track_caller]
pub fn assert_landed(proof: &PortResult<ActionEffectStatus>, receipt: &Receipt) {
    let Ok(ActionEffectStatus::Effect(proven)) = proof else {
        panic!("`prove` must report that the write landed: {proof:?}");
    };
    assert_eq!(proven.before, receipt.before);
    assert_eq!(proven.after, receipt.after);
}
