//! Remembers which questions were answered through this process, so that a second button press gets
//! an immediate explanation. The coordinator still makes every decision.

use super::button::Verb;
use super::interaction::Press;
use crate::people::PersonName;
use picket_core::ids::{EntryId, RequestId};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, VecDeque};

/// Maximum number of questions. The oldest ones are removed first.
const QUESTIONS_MAX: usize = 1024;

/// Identifies a question. If an entry needs approval twice, the two questions
/// have different deadlines.
type Key = (EntryId, Timestamp);

/// What is known about a button press before the coordinator is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PressStatus {
    /// Nothing is known; ask the coordinator.
    New,
    /// The same press was delivered before. The first delivery is answered or in progress.
    Repeat,
    /// This person has already decided.
    Decided(PersonName, Verb),
}

/// The button presses by question.
#[derive(Debug, Default)]
pub struct PressLog {
    questions: BTreeMap<Key, Question>,
    order: VecDeque<Key>,
}

#[derive(Debug, Default)]
struct Question {
    asked: Vec<RequestId>,
    decided: Option<(PersonName, Verb)>,
}

/// Maximum number of presses per question.
const PRESSES_MAX: usize = 64;

impl PressLog {
    /// Records a press.
    pub fn record(&mut self, press: &Press) -> PressStatus {
        let key = key(press);
        if !self.questions.contains_key(&key) {
            if self.order.len() >= QUESTIONS_MAX
                && let Some(oldest) = self.order.pop_front()
            {
                self.questions.remove(&oldest);
            }
            self.order.push_back(key.clone());
        }
        let question = self.questions.entry(key).or_default();
        if question.asked.contains(&press.request_id) {
            return PressStatus::Repeat;
        }
        if let Some((by, verb)) = &question.decided {
            return PressStatus::Decided(by.clone(), *verb);
        }
        if question.asked.len() < PRESSES_MAX {
            question.asked.push(press.request_id.clone());
        }
        PressStatus::New
    }

    /// Records that the coordinator accepted the decision.
    pub fn decided(&mut self, press: &Press, by: &PersonName) {
        if let Some(question) = self.questions.get_mut(&key(press)) {
            question.decided = Some((by.clone(), press.verb));
        }
    }

    /// Removes a failed press, so that the same delivery can be retried.
    pub fn forget(&mut self, press: &Press) {
        if let Some(question) = self.questions.get_mut(&key(press)) {
            question.asked.retain(|id| *id != press.request_id);
        }
    }

    /// Returns who decided.
    #[must_use]
    pub fn by(&self, press: &Press) -> Option<(PersonName, Verb)> {
        self.questions.get(&key(press))?.decided.clone()
    }
}

fn key(press: &Press) -> Key {
    (press.entry.clone(), press.expires)
}
