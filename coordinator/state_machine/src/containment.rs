//! The rules for quarantines and hardening, and the remedies that need approval. None of them
//! applies below rule level 11.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{change, denials, facts, hold, origin, preview, second_offer, shared_revert, standing};
use picket_core::action::{Action, RemediationKind};
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::limits::{BlastRadius, LimitRule, RolloutCost, Violation, callers_would_notice};

/// A single rule of a security tool also fires for an administrator's shell.
const SECURITY_RULES_MIN: u32 = 2;

/// Returns why a person must approve the action: its preview, a model's part in it, a hold, the kind
/// of its remedy, unknown callers, an earlier STOP or denial, an unknown cause, or a playbook without
/// a standing approval. An undo is exempt.
pub(crate) fn approval_reasons(state: &State, entry: &Entry) -> Vec<Violation> {
    if state.rule_level() < RuleLevel::CONTAINMENT || entry.is_undo() {
        return Vec::new();
    }
    let held = hold::approval_reason(state, entry);
    let others = change::other_parts(entry.view.work.action());
    let actions = std::iter::once(entry.view.work.action()).chain(&others);
    preview::approval_reason(entry)
        .into_iter()
        .chain(origin::reason_of_model(state, entry))
        .chain(held)
        .chain(shared_revert::approval_reason(state, entry))
        .chain(reason_of_kind(state, entry))
        .chain(actions.filter_map(|action| reason_of_unknown_callers(state, action)))
        .chain(second_offer::approval_reason(state, entry))
        // The dashboard leads with the first reason, and these must not hide a warning.
        .chain(change::approval_reasons(state, entry))
        .chain(origin::reason_of_agent(state, entry))
        .chain(standing::approval_reason(state, entry))
        .collect()
}

/// An empty service graph does not show that a service has no callers. Below rule level 14, no
/// stored facts have `callers_unknown`.
fn reason_of_unknown_callers(state: &State, action: &Action) -> Option<Violation> {
    let known = facts::of_service(state, &action.service)?;
    let asks = known.callers_unknown
        && state.settings.limits.blast_radius != BlastRadius::Cluster
        && callers_would_notice(RolloutCost::Strategy, action, known);
    asks.then(|| {
        let why = state.wording().unknown_blast_radius(&action.service);
        Violation::new(LimitRule::NeedsPerson, None, why)
    })
}

fn reason_of_kind(state: &State, entry: &Entry) -> Option<Violation> {
    let (action, wording) = (entry.view.work.action(), state.wording());
    let why = match action.kind() {
        RemediationKind::QuarantinePod
            if facts::of_service(state, &action.service)?.shares_network_rules =>
        {
            wording.quarantine_hits_replicas(&action.service)
        }
        RemediationKind::Harden => wording.hardening_needs_person(),
        RemediationKind::RevertChange => (action.remediation.revert()?)
            .approval_reason(state.settings.revert_without_approval)?,
        // Agents that users have written quarantine on other evidence.
        RemediationKind::Quarantine if entry.agent() != AgentKind::SecOps => return None,
        kind if kind.is_containment()
            && facts::of_service(state, &action.service)?.lacks_webhook_token =>
        {
            wording.no_webhook_token(&action.service.cluster)
        }
        kind if kind.is_containment()
            && facts::of_service(state, &action.service)?.security_rules < SECURITY_RULES_MIN =>
        {
            wording.too_few_security_rules(&action.service)
        }
        _ => return None,
    };
    Some(Violation::new(LimitRule::NeedsPerson, None, why))
}

/// Counts a user's undo of a quarantine as a denial. Otherwise its agent would contain the workload
/// again after the cooldown, for the same incident.
pub(crate) fn follow_undo(state: &mut State, who: &Principal, id: &EntryId, reply: Reply) -> Reply {
    let contains = |entry: &Entry| entry.view.work.action().kind().is_containment();
    if reply == Reply::Done
        && state.rule_level() >= RuleLevel::CONTAINMENT
        && state.entries.get(id).is_some_and(contains)
    {
        denials::record_denial(state, id, who);
    }
    reply
}

/// Returns the oldest candidate for eviction that is not a quarantine in force, because a user needs
/// that entry to lift it. If more than `kept_max` of those come first, the oldest of them goes.
pub(crate) fn choose_for_eviction<'a>(
    state: &State,
    candidates: impl Iterator<Item = &'a Entry> + Clone,
    kept_max: usize,
) -> Option<EntryId> {
    let is_kept = |entry: &Entry| {
        let undo = entry.view.child.as_ref().and_then(|id| state.entry(id));
        state.rule_level() >= RuleLevel::CONTAINMENT && entry.view.is_quarantine_in_force(undo)
    };
    let mut oldest = candidates.clone().take(kept_max + 1);
    let chosen = oldest.find(|entry| !is_kept(entry));
    chosen
        .or_else(|| candidates.into_iter().next())
        .map(|entry| entry.id().clone())
}
