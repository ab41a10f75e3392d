//! The decisions that follow from a proposal, a ledger entry or an abstention.

use crate::restores::is_attested;
use picket_core::approval::ApprovalReason;
use picket_core::case_decision::CaseDecision;
use picket_core::coordination::LedgerEntry;
use picket_core::diagnosis::Abstention;
use picket_core::ledger::EntryState;
use picket_core::proposal::Proposal;
use picket_core::words::ObjectDiff;

/// Returns true if the agent pages for the proposal's approval at once. A restore, and by default a
/// revert, needs one in every phase. Pods that are slow to start may still get ready without a person.
pub(crate) fn is_offer(proposal: &Proposal) -> bool {
    let mut reasons = proposal.approval_reasons.iter();
    reasons.any(|reason| *reason != ApprovalReason::SlowStart)
        || !proposal.origin().names_cause()
        || is_attested(&proposal.action)
}

/// Adds each step's state to a reason, so that whoever is paged knows which half of a plan is in place.
pub(super) fn with_steps(why: Option<String>, entry: &LedgerEntry) -> Option<String> {
    match (why, ObjectDiff::progress(entry)) {
        (Some(why), Some(steps)) => Some(format!("{}. {steps}", why.trim_end_matches('.'))),
        (why, steps) => why.or(steps),
    }
}

pub(super) fn of_entry(entry: &LedgerEntry) -> CaseDecision {
    let reached = |why| CaseDecision::Reached(entry.state, with_steps(why, entry));
    match (&entry.outcome, entry.helped()) {
        (Some(outcome), _) if outcome.containment().is_some() => outcome.describe().into(),
        (Some(outcome), Some(true)) => CaseDecision::Fixed(outcome.why().to_owned()),
        (Some(outcome), Some(false)) => CaseDecision::NoEffect(outcome.why().to_owned()),
        (Some(outcome), None) => reached(Some(outcome.why().to_owned())),
        (None, _) if let Some(request) = entry.pull_request().filter(|_| !entry.is_over()) => {
            match (request.merged_by.clone(), request.url.clone()) {
                (Some(by), url) => CaseDecision::Merged { by, url },
                (None, url) => format!("merge {url}").into(),
            }
        }
        (None, _) if entry.state == EntryState::Queued => {
            reached(entry.violations.last().map(|waits| waits.reason.clone()))
        }
        (None, _) => entry
            .why_not_done()
            .map_or_else(|| reached(None), CaseDecision::NotDone),
    }
}

pub(super) fn describe_abstention(why: &Abstention) -> String {
    match why {
        Abstention::TooEarly { why }
        | Abstention::SelfHealing { why }
        | Abstention::Contradicted { why } => why.clone(),
        Abstention::UnknownCause => "the cause is unknown".to_owned(),
        Abstention::LowConfidence { percent } => format!("the confidence is only {percent} %"),
        Abstention::Ambiguous { between: [a, b] } => format!("the cause may be {a} or {b}"),
        Abstention::Stale => "the evidence is too old".to_owned(),
        Abstention::AwaitingOpinion => "a model has not answered yet".to_owned(),
        Abstention::LeftToPerson => "the catalogue has no remedy".to_owned(),
    }
}
