//! Proposals whose cause a language model named. They exist from rule level 13 on.

use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use picket_core::limits::{LimitRule, Violation};

/// No phase and no policy lets such a proposal run without approval.
pub(crate) fn approval_reason(state: &State, entry: &Entry) -> Option<Violation> {
    let model = entry.view.proposal.model.as_ref()?;
    let why = match entry.view.suggestion {
        Some(_) => state.wording().suggestion_needs_person(model),
        None => state.wording().model_needs_person(model),
    };
    (!is_planted(Fault::ModelTrusted)).then(|| Violation::new(LimitRule::NeedsPerson, None, why))
}
