//! A violated limit, as clients see it and as the coordinator stores it.

use super::{LimitRule, Message, Wording};
use crate::action::{RemediationKind, Reversibility};
use crate::invariants::Invariant;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A violated limit.
#[derive(Clone, Debug, JsonSchema)]
pub struct Violation {
    pub rule: LimitRule,
    /// The invariant that the limit protects, if any.
    pub invariant: Option<Invariant>,
    /// A readable explanation with the relevant numbers.
    pub reason: String,
    /// What `reason` was worded from. Clients do not get it.
    #[schemars(skip)]
    coded: Option<Box<Message>>,
}

impl Violation {
    #[must_use]
    pub fn new(rule: LimitRule, invariant: Option<Invariant>, reason: impl Into<Message>) -> Self {
        let (reason, coded) = match reason.into() {
            Message::Text(text) => (text, None),
            coded => (coded.text(Wording::Current), Some(Box::new(coded))),
        };
        Self {
            rule,
            invariant,
            reason,
            coded,
        }
    }

    /// Returns the reason, for use in another message.
    #[must_use]
    pub fn message(&self) -> Message {
        let coded = self.coded.as_deref().cloned();
        coded.unwrap_or_else(|| Message::Text(self.reason.clone()))
    }

    /// Returns the violation as this wording stores it. The state machine calls this on the result
    /// of a check that takes no wording.
    #[must_use]
    pub fn in_wording(self, wording: Wording) -> Self {
        Self::new(self.rule, self.invariant, wording.stored(self.message()))
    }

    /// Appends to the reason the key of the policy setting that defines the limit for this kind of
    /// action.
    #[must_use]
    pub fn with_setting_name(self, kind: RemediationKind, wording: Wording) -> Self {
        let setting = match (self.rule, kind.reversibility()) {
            (LimitRule::Confidence, Reversibility::None) if wording != Wording::Legacy => {
                Some("limits.min_confidence_irreversible")
            }
            _ => self.rule.policy_key(),
        };
        let Some(setting) = setting else {
            return self;
        };
        let reason = wording.with_setting(self.message(), setting);
        Self::new(self.rule, self.invariant, reason)
    }

    /// Returns true if both say the same. Unlike `==`, this compares a sentence from before rule
    /// level 7 with the code's frozen words, so a release that rewords the code decides the same.
    #[must_use]
    pub fn repeats(&self, other: &Self) -> bool {
        if self.coded.is_some() == other.coded.is_some() {
            return self == other;
        }
        self.clone().in_wording(Wording::Fifth) == other.clone().in_wording(Wording::Fifth)
    }

    /// Returns a copy for a snapshot, which serialises its code in place of the sentence. Reading
    /// the snapshot words it again.
    #[must_use]
    pub fn without_sentence(&self) -> Self {
        let mut stored = self.clone();
        if stored.coded.is_some() {
            stored.reason.clear();
        }
        stored
    }
}

/// Compares codes where both have one. The state machine uses [`Violation::repeats`].
impl PartialEq for Violation {
    fn eq(&self, other: &Self) -> bool {
        (self.rule, self.invariant) == (other.rule, other.invariant)
            && match (&self.coded, &other.coded) {
                (Some(one), Some(other)) => one == other,
                _ => self.reason == other.reason,
            }
    }
}

#[derive(Serialize, Deserialize)]
struct Written {
    rule: LimitRule,
    invariant: Option<Invariant>,
    reason: Message,
}

impl Serialize for Violation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Written {
            rule: self.rule,
            invariant: self.invariant,
            reason: match self.reason.as_str() {
                "" => self.message(),
                sentence => sentence.into(),
            },
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Violation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let written = Written::deserialize(deserializer)?;
        Ok(Self::new(written.rule, written.invariant, written.reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reworded_code_repeats_the_sentence_that_was_stored_for_it() {
        let refusal = |wording: Wording, cause: &str| {
            let why = wording.not_in_catalogue("scale", cause, "sre");
            Violation::new(LimitRule::NotAllowed, None, why)
        };
        let stored = refusal(Wording::Fifth, "crash_loop");
        let coded = refusal(Wording::Current, "crash_loop");
        assert_ne!(stored.reason, coded.reason);
        assert!(coded.repeats(&stored));
        assert!(!refusal(Wording::Current, "memory_leak").repeats(&stored));
    }
}
