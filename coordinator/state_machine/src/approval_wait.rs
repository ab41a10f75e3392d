//! Lets an approved action wait for fresh evidence and facts, from [`RuleLevel::LASTING_APPROVALS`]
//! on. It stays Approved while its agent is silent, and is Queued once the agent has answered.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::state::State;
use crate::{facts, ledger, queue};
use picket_core::action::RemediationKind;
use picket_core::ids::{ClusterName, EntryId};
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::{LimitRule, Violation};
use picket_core::time::Timestamp;

/// How long an approval waits for fresh evidence and facts. That outlasts the restart of a
/// collector, an agent or an observer, and the approver still expects the action.
pub const APPROVAL_WAIT_MS: i64 = 5 * 60_000;

/// Returns true if people have approved or requested the entry, and it has no permit yet.
pub(crate) fn applies(state: &State, entry: &Entry) -> bool {
    state.rule_level() >= RuleLevel::LASTING_APPROVALS
        && entry.approval.is_some()
        && matches!(entry.view.state, EntryState::Approved | EntryState::Queued)
}

/// Returns when the entry stops waiting for fresh evidence and facts.
pub(crate) fn ends_at(state: &State, entry: &Entry) -> Option<Timestamp> {
    let history = &entry.view.history;
    let approval = history.iter().rfind(|(_, to)| *to == EntryState::Approved);
    // A request is its own approval.
    let (approved_at, _) = approval.or(history.first())?;
    applies(state, entry).then(|| approved_at.plus_ms(APPROVAL_WAIT_MS))
}

/// Returns true if the agent has brought no new evidence since it proposed the approved entry.
pub(crate) fn has_first_evidence(state: &State, entry: &Entry) -> bool {
    applies(state, entry) && entry.evidence_echo == entry.view.proposal.evidence_echo
}

/// Announces an entry again whose agent has not answered the approval. Returns false if its wait is
/// over.
pub(crate) fn ask_agent_again(state: &mut State, id: &EntryId) -> bool {
    let now = state.now();
    let entry = state.entries.get(id);
    let unanswered = entry.filter(|entry| entry.view.state == EntryState::Approved);
    let end = unanswered.and_then(|entry| ends_at(state, entry));
    let Some(end) = end.filter(|end| *end > now) else {
        return false;
    };
    let why = state.wording().awaits_agent();
    if let Some(entry) = state.entries.get_mut(id) {
        forget_silence(entry);
        let reason = Violation::new(LimitRule::StaleEvidence, None, why);
        entry.view.violations.push(reason);
    }
    let next = now.plus_ms(state.settings.refresh_ttl_ms);
    ledger::set_deadline(state, id, Some(next.min(end)));
    ledger::append_to_change_log(state, id);
    true
}

/// Removes the reason that [`ask_agent_again`] gave.
pub(crate) fn forget_silence(entry: &mut Entry) {
    let reasons = &mut entry.view.violations;
    reasons.retain(|reason| reason.rule != LimitRule::StaleEvidence);
}

/// What the facts said about the target of a waiting entry. The limits cannot replace this: they
/// miss a rollout that has ended, and let a rollback interrupt one.
pub(crate) struct WatchedTarget {
    entry: EntryId,
    revision: Option<i64>,
    replicas: u32,
}

/// Returns the targets of the approved entries in a cluster, before new facts are stored.
pub(crate) fn watch_targets(state: &State, cluster: &ClusterName) -> Vec<WatchedTarget> {
    let open = state.open.iter().filter_map(|id| state.entries.get(id));
    open.filter(|entry| entry.cluster() == cluster && applies(state, entry))
        // The change would be that of Picket's own action, behind which the entry waits.
        .filter(|entry| !queue::target_is_busy(state, entry))
        .filter_map(|entry| {
            let known = facts::of_service(state, &entry.view.work.action().service)?;
            Some(WatchedTarget {
                entry: entry.id().clone(),
                revision: known.revision,
                replicas: known.desired,
            })
        })
        .collect()
}

/// Cancels the entries that would overwrite a change which their approver has not seen.
pub(crate) fn cancel_if_changed(state: &mut State, targets: Vec<WatchedTarget>) {
    for before in targets {
        let Some(entry) = state.entries.get(&before.entry) else {
            continue;
        };
        let action = entry.view.work.action();
        let has_changed = facts::of_service(state, &action.service).is_some_and(|now| {
            let revisions = before.revision.zip(now.revision);
            (action.replaces_pods() && revisions.is_some_and(|(old, new)| old != new))
                || (action.kind() == RemediationKind::Scale && before.replicas != now.desired)
        });
        if has_changed {
            let why = state.wording().changed_while_waiting(&action.service);
            let reason = Violation::new(LimitRule::NotNeeded, None, why);
            _ = ledger::transition_with(state, &before.entry, LedgerEvent::Cancel, |entry| {
                entry.view.violations = vec![reason]
            });
        }
    }
}
