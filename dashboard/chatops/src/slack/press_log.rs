//! Remembers which approval requests were decided through this process, so that a second button
//! click gets an immediate explanation. The coordinator still makes every decision.

use super::button::ButtonAction;
use super::interaction::VerifiedButtonClick;
use crate::people::PersonName;
use picket_core::ids::{EntryId, RequestId};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, VecDeque};

/// Maximum number of remembered approval requests. The oldest are removed first.
const APPROVAL_REQUESTS_MAX: usize = 1024;

/// Identifies an approval request by entry and deadline. If an entry needs approval twice, the two
/// requests have different deadlines.
type ApprovalRequestKey = (EntryId, Timestamp);

/// Whether a button click is new, a duplicate, or for a request that is already decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ButtonClickStatus {
    /// The button click is new and must be submitted to the coordinator.
    New,
    /// The same button click was delivered before. The first delivery is answered or in progress.
    Repeat,
    /// The given user has already approved or denied the request.
    Decided(PersonName, ButtonAction),
}

/// Recent button clicks, grouped by approval request.
#[derive(Debug, Default)]
pub struct ButtonClickLog {
    questions: BTreeMap<ApprovalRequestKey, ApprovalRequestClicks>,
    order: VecDeque<ApprovalRequestKey>,
}

#[derive(Debug, Default)]
struct ApprovalRequestClicks {
    asked: Vec<RequestId>,
    decided: Option<(PersonName, ButtonAction)>,
}

/// Maximum number of remembered button clicks per approval request.
const CLICKS_PER_APPROVAL_REQUEST_MAX: usize = 64;

impl ButtonClickLog {
    /// Records a button click.
    pub fn record(&mut self, press: &VerifiedButtonClick) -> ButtonClickStatus {
        let key = approval_request_key(press);
        if !self.questions.contains_key(&key) {
            if self.order.len() >= APPROVAL_REQUESTS_MAX
                && let Some(oldest) = self.order.pop_front()
            {
                self.questions.remove(&oldest);
            }
            self.order.push_back(key.clone());
        }
        let question = self.questions.entry(key).or_default();
        if question.asked.contains(&press.request_id) {
            return ButtonClickStatus::Repeat;
        }
        if let Some((by, verb)) = &question.decided {
            return ButtonClickStatus::Decided(by.clone(), *verb);
        }
        if question.asked.len() < CLICKS_PER_APPROVAL_REQUEST_MAX {
            question.asked.push(press.request_id.clone());
        }
        ButtonClickStatus::New
    }

    /// Records that the coordinator accepted the decision.
    pub fn record_decision(&mut self, press: &VerifiedButtonClick, by: &PersonName) {
        if let Some(question) = self.questions.get_mut(&approval_request_key(press)) {
            question.decided = Some((by.clone(), press.verb));
        }
    }

    /// Removes a failed button click, so that the same delivery can be retried.
    pub fn remove_click(&mut self, press: &VerifiedButtonClick) {
        if let Some(question) = self.questions.get_mut(&approval_request_key(press)) {
            question.asked.retain(|id| *id != press.request_id);
        }
    }

    /// Returns the user who approved or denied the request, and which of the two they did.
    #[must_use]
    pub fn decision_for(&self, press: &VerifiedButtonClick) -> Option<(PersonName, ButtonAction)> {
        self.questions
            .get(&approval_request_key(press))?
            .decided
            .clone()
    }
}

fn approval_request_key(press: &VerifiedButtonClick) -> ApprovalRequestKey {
    (press.entry.clone(), press.expires)
}
