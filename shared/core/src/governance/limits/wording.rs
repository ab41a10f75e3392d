//! The coordinator's messages up to rule level 6, which stored them as sentences.
//!
//! A log must replay to the same bytes in every release, so these files never change. New messages,
//! and new words for these, belong in [`super::sentences`]. Only the notes on phases, breakers and
//! reports are still stored as sentences; do not reword those.

use super::message::Argument;

mod actions;
mod capacity;
mod commands;
mod limits;
mod phases;
mod requests;

/// Chooses how the coordinator's messages are worded and stored, so that an old Raft log replays to
/// the same state. Each message is a method of this type.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Wording {
    /// Rule levels 1 to 4 store the `legacy` sentence, if the message has one.
    Legacy,
    /// Rule levels 5 and 6 store the `current` sentence.
    Fifth,
    /// Later levels store a code with arguments. Code outside the replicated state uses this too.
    Current,
}

pub(super) fn text(wording: Wording, code: &str, args: &[Argument<'_>]) -> Option<String> {
    [
        actions::text,
        capacity::text,
        commands::text,
        limits::text,
        phases::text,
        requests::text,
    ]
    .iter()
    .find_map(|text| text(wording, code, args))
}
