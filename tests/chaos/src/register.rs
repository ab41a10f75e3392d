//! A register protected by fencing tokens: it remembers the highest token and refuses lower ones.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// An accepted write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcceptedWrite {
    /// The token of the lease used.
    pub token: u64,
    pub client: u32,
    pub value: u64,
}

/// A read or write that the register refused because its fencing token was too low.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusedAccess {
    /// The token of the lease used.
    pub token: u64,
    pub client: u32,
    /// The highest token accepted before.
    pub highest: u64,
    pub at_us: u64,
}

/// The state and the history of a register.
#[derive(Clone, Debug, Default)]
pub struct RegisterContents {
    /// The highest accepted token.
    pub highest: u64,
    /// The last written value.
    pub value: u64,
    /// All accepted writes, in order.
    pub taken: Vec<AcceptedWrite>,
    /// All refused accesses.
    pub refused: Vec<RefusedAccess>,
}

/// A register protected by fencing tokens.
#[derive(Debug, Default)]
pub struct Register(Mutex<RegisterContents>);

impl Register {
    fn contents(&self) -> MutexGuard<'_, RegisterContents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn access_unless_token_is_stale<T>(
        &self,
        client: u32,
        token: u64,
        at_us: u64,
        access: impl FnOnce(&mut RegisterContents) -> T,
    ) -> Option<T> {
        let mut contents = self.contents();
        if token < contents.highest {
            let highest = contents.highest;
            contents.refused.push(RefusedAccess {
                token,
                client,
                highest,
                at_us,
            });
            return None;
        }
        contents.highest = token;
        Some(access(&mut contents))
    }

    /// Reads the value and refuses lower tokens from now on. Returns `None`
    /// if the token is too low.
    pub fn read(&self, client: u32, token: u64, at_us: u64) -> Option<u64> {
        self.access_unless_token_is_stale(client, token, at_us, |contents| contents.value)
    }

    /// Writes a value. Returns false if the token is too low.
    pub fn write(&self, client: u32, token: u64, value: u64, at_us: u64) -> bool {
        let written = self.access_unless_token_is_stale(client, token, at_us, |contents| {
            contents.value = value;
            contents.taken.push(AcceptedWrite {
                token,
                client,
                value,
            });
        });
        written.is_some()
    }

    /// Returns a copy of the state and the history.
    #[must_use]
    pub fn snapshot(&self) -> RegisterContents {
        self.contents().clone()
    }
}
