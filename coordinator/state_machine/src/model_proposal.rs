//! Proposals whose cause a language model named. They exist from rule level 13 on.

use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::Adjudication;

/// No phase and no policy lets such a proposal run without approval.
pub(crate) fn approval_reason(state: &State, entry: &Entry) -> Option<Violation> {
    let model = entry.view.proposal.model.as_ref()?;
    let why = state.wording().model_needs_person(model);
    (!is_planted(Fault::ModelTrusted)).then(|| Violation::new(LimitRule::NeedsPerson, None, why))
}

/// Returns true if the verdict is about a model's proposal: the incident's newest proposal is one,
/// and the agent has not named another cause since.
pub(crate) fn is_judged_by(state: &State, verdict: &Adjudication) -> bool {
    let mut entries = state.entries.values();
    let newest = entries
        .rfind(|e| !e.is_undo() && state.is_for_incident(e, verdict.agent, &verdict.incident));
    newest.map(|e| &e.view.proposal).is_some_and(|proposal| {
        proposal.model.is_some()
            && (!verdict.diagnosed || proposal.cause.as_str() == verdict.cause())
    })
}
