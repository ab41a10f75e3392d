//! Messages of the coordinator whose text depends on the version of the state machine's rules (the
//! rule level).
//!
//! Refusals and notes are part of the replicated state. A log must replay to the same bytes in
//! every release, so a text cannot change once its rule level is released.

/// Chooses between the legacy and the current text of the coordinator's messages, so that an old
/// Raft log replays to the same state. Each message is a method of this type.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Wording {
    /// The texts of versions 1 to 4 of the state machine's rules.
    Legacy,
    /// The texts of version 5 and later of the state machine's rules. Code outside the replicated
    /// state always uses these.
    Current,
}

macro_rules! parameter_type {
    () => { impl std::fmt::Display };
    ($explicit:ty) => { $explicit };
}

/// Defines one method per message. A parameter without a type accepts any `Display` value.
macro_rules! messages {
    ($($name:ident($($parameter:ident $(: $type:ty)?),*) {
        current: $current:literal,
        legacy: $legacy:literal,
    })*) => {
        impl super::Wording {$(
            #[must_use]
            pub fn $name(self, $($parameter: parameter_type!($($type)?)),*) -> String {
                match self {
                    Self::Current => format!($current),
                    Self::Legacy => format!($legacy),
                }
            }
        )*}
    };
}

mod actions;
mod capacity;
mod commands;
mod phases;
