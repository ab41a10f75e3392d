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

use rand::{RngExt as _, SeedableRng as _};
use std::hash::{BuildHasher as _, RandomState};

/// Seeds that are used in every run.
pub const SEEDS: [u64; 3] = [1, 2, 3];

/// Returns the fixed seeds and a random one.
#[must_use]
pub fn seeds() -> Vec<u64> {
    let fresh = rand::rngs::SmallRng::seed_from_u64(RandomState::new().hash_one(0))
        .random_range(0..1 << 40);
    SEEDS.into_iter().chain([fresh]).collect()
}
