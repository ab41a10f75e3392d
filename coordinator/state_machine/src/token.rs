//! Fencing tokens. All scopes share one counter, so the tokens of a scope increase even if its last
//! token was forgotten.

use picket_core::scope::FencingToken;
use serde::{Deserialize, Serialize};

/// Counter value at which new requests are refused. It leaves a million fencing tokens for actions
/// in progress. A restore from a backup starts a new counter.
pub(crate) const COUNTER_MAX: u64 = (1 << FencingToken::COUNTER_BITS) - (1 << 20);
/// Highest restore epoch for which entry ids sort by age.
pub(crate) const RESTORE_EPOCH_MAX: u64 = 9_999;

/// Issues fencing tokens of the form `restore_epoch << 40 | counter`, so that they keep increasing
/// across restores (I2).
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FencingTokenCounter {
    restore_epoch: u64,
    counter: u64,
}

impl FencingTokenCounter {
    /// Returns the counter after a restore. Its tokens are higher than all earlier ones.
    pub(crate) const fn for_restore_epoch(restore_epoch: u64) -> Self {
        Self {
            restore_epoch,
            counter: 0,
        }
    }

    pub(crate) const fn restore_epoch(self) -> u64 {
        self.restore_epoch
    }

    /// Returns the next token. It also serves as the next epoch of an observer or actuator, so that
    /// every epoch contains `restore_epoch`.
    pub(crate) const fn next(&mut self) -> FencingToken {
        self.counter += 1;
        FencingToken::new(self.restore_epoch, self.counter)
    }

    pub(crate) const fn highest_issued_token(self) -> FencingToken {
        FencingToken::new(self.restore_epoch, self.counter)
    }

    /// Returns true if the counter has nearly run out, so that new requests must be refused.
    /// Actions in progress still get tokens.
    pub(crate) const fn is_exhausted(self) -> bool {
        self.counter >= COUNTER_MAX
    }

    #[cfg(test)]
    pub(crate) const fn exhaust_counter(&mut self) {
        self.counter = COUNTER_MAX;
    }
}
