//! Judges the token counts that a server reports. One wrong figure must neither spend the caps nor
//! make calls free.

use super::prices::CachedTokens;
use picket_core::opinion::TokenUsage;

/// A token has at least one byte, but a provider adds its own instructions for tools and schemas.
const ADDED_TOKENS_MAX: u64 = 2_000;
/// Real text has about four bytes per token, and encrypted reasoning some times more.
const BYTES_PER_TOKEN_MAX: u64 = 100;
/// Some servers do not count reasoning toward the limit of the output.
const OUTPUT_FACTOR_MAX: u64 = 2;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Plausibility {
    Plausible,
    TooLow,
    TooHigh,
}

/// What Picket itself knows of a call.
#[derive(Copy, Clone)]
pub(super) struct CallSize {
    pub request_bytes: u64,
    pub output_tokens_max: u32,
    pub has_output: bool,
}

impl CallSize {
    pub(super) fn judge(self, usage: TokenUsage, cached: CachedTokens) -> Plausibility {
        if usage.input_tokens > self.request_bytes + ADDED_TOKENS_MAX
            || usage.output_tokens > u64::from(self.output_tokens_max) * OUTPUT_FACTOR_MAX
            || cached.tokens() > usage.input_tokens
        {
            Plausibility::TooHigh
        } else if usage.input_tokens <= self.request_bytes / BYTES_PER_TOKEN_MAX
            || (self.has_output && usage.output_tokens == 0)
        {
            Plausibility::TooLow
        } else {
            Plausibility::Plausible
        }
    }
}
