//! Formats internal names and values for display.

use picket_core::action::Reversibility;
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use serde::Serialize;

/// Returns a value's JSON name with spaces: `memory_limit_too_low` becomes `memory limit too low`.
#[must_use]
pub fn json_name_with_spaces<T: Serialize>(value: &T) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(text)) => text.replace('_', " "),
        _ => String::new(),
    }
}

/// The first words of a message title, such as `Repaired`, without punctuation.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum TitlePrefix {
    Status(&'static str),
    Question(&'static str),
}

/// Returns the first words of the title for a ledger entry: whether the action helped, if that is
/// known, and otherwise the entry's state.
#[must_use]
pub fn state_label(entry: &LedgerEntry) -> TitlePrefix {
    match entry.helped() {
        Some(true) => TitlePrefix::Status("Repaired"),
        Some(false) if entry.is_done_as_requested() => TitlePrefix::Status("Done"),
        Some(false) => TitlePrefix::Status("No effect"),
        None => title_prefix_for_state(entry.state),
    }
}

/// Describes a state for the start of a title.
#[must_use]
pub const fn title_prefix_for_state(of: EntryState) -> TitlePrefix {
    match of {
        EntryState::Denied => TitlePrefix::Status("Denied"),
        EntryState::Shadowed => TitlePrefix::Status("Recorded only"),
        EntryState::Queued => TitlePrefix::Status("Queued"),
        EntryState::AwaitingApproval => TitlePrefix::Question("Approve"),
        EntryState::Approved => TitlePrefix::Status("Approved"),
        EntryState::Permitted => TitlePrefix::Status("Starting"),
        EntryState::Claimed => TitlePrefix::Status("Applying"),
        EntryState::Observing => TitlePrefix::Status("Applied, checking"),
        EntryState::Inconclusive => TitlePrefix::Status("Inconclusive, please check"),
        EntryState::Undoing => TitlePrefix::Status("Being undone"),
        EntryState::Indeterminate => TitlePrefix::Status("Outcome unknown, please resolve"),
        EntryState::UndoFailed => TitlePrefix::Status("Undo failed, please resolve"),
        EntryState::Settled => TitlePrefix::Status("Done"),
        EntryState::Failed => TitlePrefix::Status("Not applied"),
        EntryState::RolledBack => TitlePrefix::Status("Undone"),
        EntryState::Expired => TitlePrefix::Status("Expired"),
        EntryState::Cancelled => TitlePrefix::Status("Cancelled"),
    }
}

/// Describes whether an action can be undone.
#[must_use]
pub const fn describe_reversibility(kind: Reversibility) -> &'static str {
    match kind {
        Reversibility::Exact => "yes, exactly",
        Reversibility::Compensating => "while the cluster or git keeps the current release",
        Reversibility::None => "no",
    }
}

/// Formats a duration: `45 s`, `14 min 5 s`, `2 h 3 min`.
#[must_use]
pub fn format_duration(ms: i64) -> String {
    let s = ms.max(0) / 1000;
    match s {
        0..60 => format!("{s} s"),
        60..3600 => format!("{} min {} s", s / 60, s % 60),
        _ => format!("{} h {} min", s / 3600, s % 3600 / 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::time::Timestamp;

    #[test]
    fn formats_dates() {
        for (s, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_827_696, "2000-02-29T12:34:56Z"),
            (1_704_067_199, "2023-12-31T23:59:59Z"),
            (1_709_251_200, "2024-03-01T00:00:00Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
            (-1, "1969-12-31T23:59:59Z"),
        ] {
            assert_eq!(Timestamp(s * 1000).to_rfc3339(), text);
        }
        assert_eq!(Timestamp(45_296_000).time_of_day(), "12:34:56 UTC");
        // Extreme values must not cause a panic.
        let (_, _) = (
            Timestamp(i64::MAX).to_rfc3339(),
            Timestamp(i64::MIN).to_rfc3339(),
        );
    }

    #[test]
    fn formats_durations() {
        assert_eq!(
            [
                format_duration(-5),
                format_duration(59_999),
                format_duration(845_000),
                format_duration(7_380_000)
            ],
            ["0 s", "59 s", "14 min 5 s", "2 h 3 min"]
        );
    }
}
