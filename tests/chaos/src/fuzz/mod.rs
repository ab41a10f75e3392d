//! Fuzzing input: mutated valid messages, and random bytes.

mod corpus;
mod json;
mod memory;
mod messages;
mod mutator;
mod panics;

pub use corpus::{SampleRequest, sample_requests};
pub use memory::resident_mb;
pub use messages::{Message, encode_frame, greeting_frame, sample_messages};
pub use mutator::Mutator;
pub use panics::PanicRecorder;

/// Seeds that are used in every run.
pub const SEEDS: [u64; 3] = [1, 2, 3];

/// Returns the fixed seeds, and one more that `PICKET_FUZZ_SEED` can choose.
#[must_use]
pub fn seeds() -> Vec<u64> {
    let chosen = std::env::var("PICKET_FUZZ_SEED").ok();
    let chosen = chosen.and_then(|text| text.parse().ok());
    SEEDS.into_iter().chain([chosen.unwrap_or(4)]).collect()
}

/// Returns the number of inputs in `PICKET_FUZZ_INPUTS`, or else `default`.
#[must_use]
pub fn input_count(default: u64) -> u64 {
    let chosen = std::env::var("PICKET_FUZZ_INPUTS").ok();
    chosen.and_then(|text| text.parse().ok()).unwrap_or(default)
}
