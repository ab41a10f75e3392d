//! Messages as codes with arguments. The replicated state holds no sentence for them, so a release
//! can reword one without a new rule level.

use super::{
    Wording, access_sentences, data_sentences, fleet_sentences, plan_sentences, playbook_sentences,
    sentences, steering_sentences, suggestion_sentences, wording,
};
use crate::ledger::EntryState;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The messages that store an [`EntryState`] by the name that it has in the code.
const CODES_WITH_STATES: [&str; 8] = [
    "cannot_be_graded",
    "cluster_busy",
    "duplicate_proposal",
    "late_report",
    "not_permitted",
    "undo_in_progress",
    "unexpected_state",
    "wrong_state_for_undo",
];

/// Returns what follows "is".
fn state_in_words(name: &str) -> Option<&'static str> {
    let state = EntryState::ALL
        .into_iter()
        .find(|state| format!("{state:?}") == name)?;
    Some(match state {
        EntryState::AwaitingApproval => "waiting for approval",
        EntryState::Observing => "being checked",
        EntryState::Inconclusive => "without a clear result",
        EntryState::Indeterminate => "of unknown outcome",
        EntryState::UndoFailed => "left after a failed undo",
        other => crate::words::describe_state(other),
    })
}

/// The reason for a refusal. The methods of [`Wording`] create it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Message {
    /// A value, a client's own words, or a sentence from before rule level 7.
    Text(String),
    List(Vec<Message>),
    Coded {
        code: String,
        args: Vec<Message>,
    },
}

impl Message {
    pub(super) fn text(&self, wording: Wording) -> String {
        let texts = |all: &[Self]| all.iter().map(|one| one.text(wording)).collect::<Vec<_>>();
        let (code, texts) = match self {
            Self::Text(text) => return text.clone(),
            Self::List(items) => return texts(items).join("; "),
            Self::Coded { code, args } => (code, texts(args)),
        };
        let has_states = wording == Wording::Current && CODES_WITH_STATES.contains(&code.as_str());
        let in_words = |text: &str| state_in_words(text).filter(|_| has_states);
        let args: Vec<_> = texts
            .iter()
            .map(|text| Argument(in_words(text).unwrap_or(text)))
            .collect();
        sentences::reworded(wording, code, &args)
            .or_else(|| wording::text(wording, code, &args))
            .or_else(|| sentences::text(wording, code, &args))
            .or_else(|| access_sentences::text(wording, code, &args))
            .or_else(|| fleet_sentences::text(wording, code, &args))
            .or_else(|| steering_sentences::text(wording, code, &args))
            .or_else(|| suggestion_sentences::text(wording, code, &args))
            .or_else(|| playbook_sentences::text(wording, code, &args))
            .or_else(|| data_sentences::text(wording, code, &args))
            .or_else(|| plan_sentences::text(wording, code, &args))
            // A later release wrote the snapshot.
            .unwrap_or_else(|| format!("{code} ({})", texts.join(", ")))
    }
}

impl<T: fmt::Display> From<T> for Message {
    fn from(value: T) -> Self {
        Self::Text(value.to_string())
    }
}

impl From<Message> for String {
    fn from(message: Message) -> Self {
        message.text(Wording::Current)
    }
}

impl Wording {
    /// Returns the message in the form that this wording stores.
    #[must_use]
    pub fn stored(self, message: Message) -> Message {
        match self {
            Self::Current => message,
            Self::Legacy | Self::Fifth => Message::Text(message.text(self)),
        }
    }

    /// Joins messages with semicolons.
    #[must_use]
    pub fn list(self, items: Vec<Message>) -> Message {
        self.stored(Message::List(items))
    }
}

/// An argument in a sentence. With a precision, as in `{confidence:.2}`, it is a number.
pub(super) struct Argument<'a>(&'a str);

impl fmt::Display for Argument<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match f.precision().and_then(|_| self.0.parse::<f64>().ok()) {
            Some(number) => fmt::Display::fmt(&number, f),
            None => f.write_str(self.0),
        }
    }
}

impl fmt::Debug for Argument<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

macro_rules! parameter_type {
    () => { impl Into<$crate::limits::Message> };
    ($explicit:ty) => { $explicit };
}

macro_rules! argument {
    ($value:ident) => {
        $value.into()
    };
    ($value:ident, $explicit:ty) => {
        $crate::limits::Message::Text(format!("{:?}", $value))
    };
}

/// Defines one method of [`Wording`] per message, and `text`, which words them. The method's name
/// is the code. A parameter without a type accepts a message or any `Display` value; one with a
/// type is stored in its `Debug` form.
macro_rules! messages {
    ($($name:ident($($parameter:ident $(: $type:ty)?),*) {
        current: $current:literal $(, legacy: $legacy:literal)? $(,)?
    })*) => {
        impl $crate::limits::Wording {$(
            #[must_use]
            pub fn $name(
                self,
                $($parameter: parameter_type!($($type)?)),*
            ) -> $crate::limits::Message {
                self.stored($crate::limits::Message::Coded {
                    code: stringify!($name).to_owned(),
                    args: vec![$(argument!($parameter $(, $type)?)),*],
                })
            }
        )*}

        pub(super) fn text(
            wording: $crate::limits::Wording,
            code: &str,
            args: &[$crate::limits::message::Argument<'_>],
        ) -> Option<String> {
            Some(match (code, args) {
                $((stringify!($name), [$($parameter),*]) => match wording {
                    $($crate::limits::Wording::Legacy => format!($legacy),)?
                    _ => format!($current),
                },)*
                _ => return None,
            })
        }
    };
}
