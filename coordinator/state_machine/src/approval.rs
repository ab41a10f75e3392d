//! Approvals and denials by operators. After an approval the agent reads its evidence again.

use crate::entry::{Approval, Entry};
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::propose::{decision_reply, shown_to};
use crate::reply::Reply;
use crate::state::State;
use crate::{
    admission, approval_wait, authority, denials, ledger, obstacles, origin, permitted, phase,
    preview, queue, second_admin, suggested_amounts, suggesters,
};
use picket_core::access::is_same_person;
use picket_core::action::Digest;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{EntryId, Principal};
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::{LimitRule, Violation};
use picket_core::phase::Phase;
use picket_core::time::Timestamp;

/// Returns what would deny the entry right after its approval.
pub(crate) fn obstacle(state: &State, entry: &Entry) -> Option<Violation> {
    foresee_refusal(state, entry.clone()).or_else(|| {
        let observes = phase::effective_phase(state, entry) == Phase::Observe;
        observes.then(|| phase::observe_phase_violation(entry, state.wording()))
    })
}

/// Returns who has approved so far. A request is always the first approval, and if the severity has
/// risen since a single approval, that one counts as the first of two.
pub(crate) fn first_approver(entry: &Entry) -> Option<String> {
    let view = &entry.view;
    let first = view
        .requested_by
        .as_ref()
        .or(view.first_approved_by.as_ref());
    first.or(view.approved_by.as_ref()).cloned()
}

/// Checks the limits as [`decide_after_evidence_refresh`] would with fresh evidence.
fn foresee_refusal(state: &State, mut entry: Entry) -> Option<Violation> {
    entry.evidence_echo = state.now();
    entry.view.severity = admission::current_severity(state, &entry);
    entry.view.cost_pods = admission::current_pod_cost(state, &entry);
    admission::limit_violations(state, &entry)
        .into_iter()
        .find(|one| !obstacles::will_pass(state, &entry, std::slice::from_ref(one)))
}

fn require_entry_state(state: &State, id: &EntryId, wanted: EntryState) -> Result<(), Reply> {
    match state.entries.get(id) {
        None => Err(Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
        }),
        Some(e) if e.view.state == wanted => Ok(()),
        Some(e) => Err(Reply::refused(
            LimitRule::NotAllowed,
            state.wording().unexpected_state(id, e.view.state, wanted),
        )),
    }
}

/// Approves an entry. The approval is valid only for the action digest and the stop epoch that the
/// operator was shown [M7, M8].
pub(crate) fn approve(
    state: &mut State,
    who: &Principal,
    id: &EntryId,
    digest: &Digest,
    stop_epoch: u64,
) -> Reply {
    if let Err(refused) = require_entry_state(state, id, EntryState::AwaitingApproval) {
        return refused;
    }
    if let Some(request) = state.entries.get(id).and_then(|e| e.view.pull_request()) {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().merge_instead(&request.url),
        );
    }
    if let Err(violation) = authority::check_shown_stop_epoch(state, stop_epoch) {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    if state.stop.set {
        return Reply::refused(
            LimitRule::Stopped,
            state.wording().stop_is_set(&state.stop.by),
        );
    }
    let digest = match state.entries.get(id) {
        Some(e) if e.view.digest == *digest || is_planted(Fault::ApprovalOfAnotherDigest) => {
            e.view.digest.clone()
        }
        _ => {
            return Reply::refused(
                LimitRule::NotAllowed,
                state.wording().approval_digest_mismatch(id),
            );
        }
    };
    // The entry goes on waiting, and can be approved once the freeze or the cooldown has ended.
    if state.rule_level() >= RuleLevel::REFUSED_DECISIONS
        && let Some(entry) = state.entries.get(id)
        && let Some(violation) = obstacle(state, entry)
    {
        let violations = shown_to(state, who, entry, vec![violation]);
        return Reply::Refused { violations };
    }
    let is_suggested = state.entry(id).is_some_and(|e| e.suggestion.is_some());
    if is_suggested && second_admin::check_confirmed(state, who, id.as_str(), &digest).is_err() {
        let why = state.wording().suggestion_unconfirmed(id);
        return Reply::refused(LimitRule::Unconfirmed, why);
    }
    let is_repeated = state.entry(id).is_some_and(|e| e.approved_by.is_some());
    let by = who.to_string();
    let first = state.entries.get(id).and_then(first_approver);
    let needed = state
        .entries
        .get(id)
        .map_or(1, |e| admission::approvers_needed(state, e));
    // A pair that would be refused must not be recorded, because the severity may rise later.
    let first = match first {
        None if needed > 1 => return record_first_approval(state, id, by),
        None => None,
        Some(first) => match check_second_approver(state, &first, who, id, &digest) {
            Ok(()) => Some(first),
            Err(violation) if needed > 1 => {
                return Reply::Refused {
                    violations: vec![violation],
                };
            }
            Err(_) => None,
        },
    };
    let approval = Approval { digest, stop_epoch };
    let done = ledger::transition_with(state, id, LedgerEvent::Approve, |e| {
        e.approval = Some(approval);
        e.view.first_approved_by = first;
        e.view.approved_by = Some(by);
    });
    if !is_repeated {
        suggesters::count_approval(state, id);
        crate::investigator::end_other_steps(state, id);
    }
    if let Some(entry) = state.entries.get(id)
        && !origin::rules(state, entry).is_from_agent
    {
        // No agent has evidence to read again.
        let (digest, now) = (entry.view.digest.clone(), state.now());
        decide_after_evidence_refresh(state, id, &digest, now);
    }
    done.map_or_else(|why| ledger::refusal(state, why), |_| Reply::Done)
}

/// Checks that neither one person nor one process can have given both approvals.
fn check_second_approver(
    state: &State,
    first: &str,
    who: &Principal,
    id: &EntryId,
    digest: &Digest,
) -> Result<(), Violation> {
    let (by, wording) = (who.to_string(), state.wording());
    let has_roles = state.rule_level() >= RuleLevel::ROLES;
    let why = if first == by || (has_roles && is_same_person(first, &by)) {
        wording.second_approver_required(by, id)
    } else if is_from_chat(first) && is_from_chat(&by) && !is_planted(Fault::BothApproversInChat) {
        wording.second_approval_in_chat(first, id)
    } else {
        return second_admin::check_confirmed(state, who, id.as_str(), digest);
    };
    Err(Violation::new(LimitRule::NotAllowed, None, why))
}

/// Returns true if the notifier vouched for this recorded approver.
pub(crate) fn is_from_chat(approver: &str) -> bool {
    approver.starts_with("chat:")
}

/// Records the first of two required approvals, without extending the approval deadline.
fn record_first_approval(state: &mut State, id: &EntryId, by: String) -> Reply {
    if let Some(entry) = state.entries.get_mut(id) {
        entry.view.first_approved_by = Some(by);
    }
    ledger::append_to_change_log(state, id);
    decision_reply(state, id)
}

pub(crate) const fn can_deny(at: EntryState) -> bool {
    use EntryState as S;
    matches!(at, S::AwaitingApproval | S::Approved | S::Queued)
}

/// Denies an entry that is not permitted yet.
pub(crate) fn deny(state: &mut State, who: &Principal, id: &EntryId, why: &str) -> Reply {
    let known = state.entries.get(id).map(|e| e.view.state);
    match known {
        Some(at) if can_deny(at) => {}
        Some(other) => {
            return Reply::refused(
                LimitRule::NotAllowed,
                state.wording().nothing_to_deny(id, other),
            );
        }
        None => {
            return Reply::Refused {
                violations: vec![authority::unknown_entry_violation(state, id)],
            };
        }
    }
    let merged = state.entry(id).and_then(LedgerEntry::merged_request);
    if merged.is_some() && state.rule_level() >= RuleLevel::REFUSED_DECISIONS {
        return Reply::refused(LimitRule::NotAllowed, state.wording().already_merged(id));
    }
    let reason = Violation::new(
        LimitRule::DeniedByHuman,
        None,
        state.wording().denied_by(who, why),
    );
    if let Err(why) = ledger::transition_with(state, id, LedgerEvent::Deny, |e| {
        e.view.violations = vec![reason]
    }) {
        return ledger::refusal(state, why);
    }
    denials::record_denial(state, id, who);
    suggesters::count_denial(state, id);
    Reply::Done
}

/// Decides on an approved entry after the agent has read its evidence again. All limits are checked
/// once more. A queued entry only gets the new evidence, and is decided when its turn comes. New
/// evidence also ends its wait for a model.
pub(crate) fn decide_after_evidence_refresh(
    state: &mut State,
    id: &EntryId,
    digest: &Digest,
    evidence_echo: Timestamp,
) -> Reply {
    let is_queued = state.rule_level() >= RuleLevel::QUEUEING
        && state
            .entries
            .get(id)
            .is_some_and(|e| e.view.state == EntryState::Queued && !e.is_undo());
    if !is_queued && let Err(refused) = require_entry_state(state, id, EntryState::Approved) {
        return refused;
    }
    let Some(mut entry) = state.entries.get(id).cloned() else {
        return Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, id)],
        };
    };
    if entry.view.digest != *digest {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().refresh_digest_mismatch(id),
        );
    }
    if evidence_echo < entry.evidence_echo {
        let why = state
            .wording()
            .evidence_predates_proposal(evidence_echo, entry.evidence_echo);
        return Reply::refused(LimitRule::StaleEvidence, why);
    }
    entry.evidence_echo = evidence_echo;
    // The entry could otherwise wait until this time has come, and then run on old evidence.
    if (is_queued || approval_wait::applies(state, &entry)) && evidence_echo > state.now() {
        let why = state.wording().future_evidence(evidence_echo);
        return Reply::refused(LimitRule::Malformed, why);
    }
    if is_queued {
        state.entries.insert(id.clone(), entry);
        crate::investigator::end_wait(state, id);
        return decision_reply(state, id);
    }
    if approval_wait::applies(state, &entry) {
        approval_wait::forget_silence(&mut entry);
    }
    entry.view.severity = admission::current_severity(state, &entry);
    entry.view.cost_pods = admission::current_pod_cost(state, &entry);
    let mut broken = admission::limit_violations(state, &entry);
    if !admission::has_approval(state, &entry)
        || phase::effective_phase(state, &entry) == Phase::Observe
    {
        broken.push(Violation::new(
            LimitRule::NotAllowed,
            None,
            state.wording().approval_invalid(),
        ));
    }
    let will_pass = obstacles::will_pass(state, &entry, &broken);
    let done = if (will_pass || broken.is_empty()) && preview::await_pull_request(state, &mut entry)
    {
        suggested_amounts::record(state, id);
        ledger::transition_with(state, id, LedgerEvent::Queue, |e| *e = entry)
    } else if will_pass {
        obstacles::record_first_reasons(state, &mut entry, broken);
        ledger::transition_with(state, id, LedgerEvent::Queue, |e| *e = entry)
    } else if !broken.is_empty() {
        ledger::transition_with(state, id, LedgerEvent::Deny, |e| e.view.violations = broken)
    } else if queue::can_start(state, &entry) {
        permitted::issue_permit(state, &mut entry, false);
        ledger::transition_with(state, id, LedgerEvent::Permit, |e| *e = entry)
    } else {
        obstacles::record_first_reasons(state, &mut entry, Vec::new());
        let queued = ledger::transition_with(state, id, LedgerEvent::Queue, |e| *e = entry);
        queue::enqueue(state, id);
        queued
    };
    done.map_or_else(
        |why| ledger::refusal(state, why),
        |_| decision_reply(state, id),
    )
}
