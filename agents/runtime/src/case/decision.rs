//! The decisions that follow from a proposal, a ledger entry or an abstention.

use picket_core::approval::ApprovalReason;
use picket_core::case_decision::CaseDecision;
use picket_core::coordination::LedgerEntry;
use picket_core::diagnosis::Abstention;
use picket_core::ledger::EntryState;
use picket_core::mitigation::MITIGATION;
use picket_core::proposal::Proposal;

/// Returns true if the agent pages for the proposal's approval at once. By default a revert needs
/// one in every phase. Pods that are slow to start may still get ready without a person.
pub(crate) fn is_offer(proposal: &Proposal) -> bool {
    let mut reasons = proposal.approval_reasons.iter();
    reasons.any(|reason| *reason != ApprovalReason::SlowStart)
        || proposal.cause == MITIGATION
        || proposal.is_playbook()
        || proposal.action.remediation.revert().is_some()
}

pub(super) fn of_entry(entry: &LedgerEntry) -> CaseDecision {
    let reached = |why| CaseDecision::Reached(entry.state, why);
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
