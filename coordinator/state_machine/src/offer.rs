//! Proposals for which their agent asks for approval. They exist from
//! [`crate::RuleLevel::APPROVAL_REASONS`] on.

use crate::entry::Entry;
use crate::mitigation;
use crate::state::State;
use picket_core::coordination::Command;
use picket_core::limits::{LimitRule, Violation};
use picket_core::proposal::Proposal;

/// Returns true if an earlier node could not parse the command, or would ignore the reasons and
/// permit the action.
pub(crate) fn is_named_by(command: &Command) -> bool {
    let has_reasons = |proposal: &Proposal| !proposal.approval_reasons.is_empty();
    match command {
        Command::ProposeWithReasons { .. } => true,
        Command::Propose { proposal }
        | Command::ProposeForModel { proposal }
        | Command::ProposeMitigation { proposal }
        | Command::ProposeRuled { proposal, .. } => has_reasons(proposal),
        Command::UploadJournal { acts, .. } => acts.iter().any(|act| has_reasons(&act.proposal)),
        _ => false,
    }
}

/// No phase, policy or standing approval lets such a proposal run without approval. The message
/// quotes no reason, because the state must not depend on their wording.
pub(crate) fn approval_reason(state: &State, entry: &Entry) -> Option<Violation> {
    let proposal = &entry.view.proposal;
    let asks = !proposal.approval_reasons.is_empty() && !mitigation::is_mitigation(state, proposal);
    asks.then(|| {
        let why = state.wording().agent_needs_person();
        Violation::new(LimitRule::NeedsPerson, None, why)
    })
}
