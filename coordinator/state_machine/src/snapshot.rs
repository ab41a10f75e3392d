//! The format of the state in snapshots and backups.
//!
//! It is JSON. From the second rule level on, a header line precedes the state. Versions of
//! Picket without rule levels cannot read the header and stop. Otherwise they would ignore the
//! fields that they do not know, and decide by older rules.

use crate::level::RuleLevel;
use crate::state::State;
use picket_core::coordination::LedgerEntry;
use picket_core::limits::Violation;
use serde::{Deserialize, Serialize, Serializer};
use std::borrow::Cow;
use std::collections::VecDeque;

pub use crate::level::UnknownLevelError;

/// Why a text cannot be read as a state.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("the state does not parse: {0}")]
    Text(#[from] serde_json::Error),
    #[error("{0}")]
    Newer(#[from] UnknownLevelError),
}

/// The first line of a snapshot, which names its rule level.
#[derive(Serialize, Deserialize)]
struct SnapshotFormatHeader {
    rule_level: RuleLevel,
}

/// Start of the header. The JSON of a state never starts like this.
const HEADER_PREFIX: &[u8] = br#"{"rule_level":"#;

/// Writes a state, or the result of [`State::copy_for_snapshot`].
///
/// # Errors
/// Returns an error if the state cannot be serialised.
pub fn write(state: &impl Serialize, level: RuleLevel) -> Result<Vec<u8>, serde_json::Error> {
    let mut text = Vec::new();
    if level > RuleLevel::FIRST {
        serde_json::to_writer(&mut text, &SnapshotFormatHeader { rule_level: level })?;
        text.push(b'\n');
    }
    serde_json::to_writer(&mut text, state)?;
    Ok(text)
}

/// Reads a state.
///
/// # Errors
/// Returns an error if the text is not a state, or if a newer version wrote it.
pub fn read(text: &[u8]) -> Result<State, SnapshotError> {
    let mut state = text;
    if text.starts_with(HEADER_PREFIX) {
        let end = text
            .iter()
            .position(|byte| *byte == b'\n')
            .unwrap_or(text.len());
        let (head, rest) = text.split_at(end);
        let SnapshotFormatHeader { rule_level } = serde_json::from_slice(head)?;
        rule_level.check_supported()?;
        state = rest;
    }
    let state: State = serde_json::from_slice(state)?;
    state.rule_level().check_supported()?;
    Ok(state)
}

/// Serialises refusals as codes with arguments, if they have them.
pub(crate) fn violations<S: Serializer>(all: &[Violation], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(all.iter().map(Violation::without_sentence))
}

pub(crate) fn entry<S: Serializer>(entry: &LedgerEntry, to: S) -> Result<S::Ok, S::Error> {
    without_sentences(entry).serialize(to)
}

pub(crate) fn changes<S: Serializer>(
    all: &VecDeque<(u64, LedgerEntry)>,
    to: S,
) -> Result<S::Ok, S::Error> {
    to.collect_seq(all.iter().map(|(at, entry)| (at, without_sentences(entry))))
}

fn without_sentences(entry: &LedgerEntry) -> Cow<'_, LedgerEntry> {
    let mut stored = Cow::Borrowed(entry);
    for (at, violation) in entry.violations.iter().enumerate() {
        stored.to_mut().violations[at] = violation.without_sentence();
    }
    stored
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::raise_rule_level;
    use crate::settings::Settings;

    #[test]
    fn first_level_has_no_header() {
        let state = State::new(Settings::default());
        let text = write(&state, state.rule_level()).unwrap();
        assert_eq!(text, serde_json::to_vec(&state).unwrap());
        assert_eq!(read(&text).unwrap(), state);
    }

    #[test]
    fn older_versions_cannot_read_later_levels() {
        let mut state = State::new(Settings::default());
        raise_rule_level(&mut state, RuleLevel::NEWEST.0);
        let text = write(&state, state.rule_level()).unwrap();
        // Older versions parse the whole text as JSON, which must fail.
        assert!(serde_json::from_slice::<State>(&text).is_err());
        assert_eq!(read(&text).unwrap(), state);
        assert!(read(&text[..text.len() - 1]).is_err());
    }

    #[test]
    fn rejects_unknown_level() {
        let mut state = State::new(Settings::default());
        let newer = RuleLevel(RuleLevel::NEWEST.0 + 1);
        raise_rule_level(&mut state, newer.0);
        let error = read(&write(&state, newer).unwrap()).unwrap_err();
        assert!(
            matches!(error, SnapshotError::Newer(UnknownLevelError(level)) if level == newer),
            "{error}"
        );
    }
}
