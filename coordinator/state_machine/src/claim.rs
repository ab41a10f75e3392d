//! Claims: an actuator announces that it will now carry out a permitted action. One command checks
//! everything again (I3-I5, I7-I9, I11).

use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use crate::{
    admission, authority, budget, containment, facts, fences, guard, history_limits, ledger,
    origin, phase, plan, second_offer, standing, suggested_amounts,
};
use picket_core::action::Digest;
use picket_core::claim::{ClaimBody, ClaimRequest};
use picket_core::invariants::Invariant;
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::{LimitRule, Message, Violation};
use picket_core::phase::Phase;
use picket_core::scope::FencingToken;
use std::collections::BTreeSet;

/// Claims a permit, or returns every reason against it. After a refusal the permit stays valid, so
/// a later attempt may succeed.
pub(crate) fn claim_permit(state: &mut State, claim: &ClaimRequest) -> Reply {
    let Some(known) = state.entries.get(&claim.entry) else {
        return Reply::Refused {
            violations: vec![authority::unknown_entry_violation(state, &claim.entry)],
        };
    };
    if let Some(claim) = duplicate_claim(known, claim) {
        return Reply::Claimed { claim };
    }
    if known.view.state != EntryState::Permitted {
        let why = state
            .wording()
            .not_permitted(&claim.entry, known.view.state);
        return Reply::Refused {
            violations: vec![Violation::new(
                LimitRule::NotAllowed,
                Some(Invariant::I9),
                why,
            )],
        };
    }
    let mut broken = Vec::new();
    check_permit(state, known, claim, &mut broken);
    // The first step of a plan starts the whole plan, and a later one starts no action.
    let action = state.entries.get(known.lease_holder());
    let starting = action.filter(|action| action.view.state == EntryState::Permitted);
    let starting = starting.map(|action| reassessed(state, action));
    if let Some(entry) = &starting {
        check_phase_and_approval(state, entry, &mut broken);
        broken.extend(admission::limit_violations(state, entry));
        check_cluster_facts_age(state, entry, &mut broken);
    }
    if broken.is_empty() {
        broken = plan::claim_violations(state, known);
    }
    broken.extend(fences::unfenced_violation(state, known.cluster()));
    if !broken.is_empty() {
        return Reply::Refused { violations: broken };
    }
    let now = state.now();
    let act_deadline = now.plus_ms(state.settings.act_deadline_ms);
    let token = known.view.tokens.values().max().copied();
    let step = known.view.step_of.clone();
    let step = step.map(|plan| (plan, known.view.work.action().clone()));
    let covered = act_deadline.plus_ms(state.settings.clock_jump_ms);
    let held: BTreeSet<_> = known
        .scopes()
        .iter()
        .filter_map(|scope| state.leases.lease_id_for_scope(scope))
        .collect();
    for id in held {
        let until = state
            .leases
            .get(id)
            .map_or(covered, |lease| lease.terms.expires_at.max(covered));
        state.leases.set_expiry(id, until);
        state.leases.set_preemption_time(id, None);
    }
    let record = |entry: &mut Entry| {
        entry.view.claim = Some(claim.clone());
        entry.view.actuator_epoch = Some(claim.actuator_epoch);
    };
    if let Some(mut entry) = starting {
        let id = entry.id().clone();
        entry.view.standing_approval_by = standing::approver(state, &entry);
        record(&mut entry);
        if let Err(why) = ledger::transition_with(state, &id, LedgerEvent::Claim, |e| *e = entry) {
            return ledger::refusal(state, why);
        }
        history_limits::record_claim(state, &id);
        guard::count_unapproved_protected_claim(state, &id);
        origin::count_unapproved_claim(state, &id);
        second_offer::follow_claim(state, &id);
        suggested_amounts::record(state, &id);
        budget::record_reservation(state, &id);
    }
    if let Some((id, part)) = step {
        _ = ledger::transition_with(state, &claim.entry, LedgerEvent::Claim, record);
        plan::follow_claim(state, &id, &part);
    }
    Reply::Claimed {
        claim: ClaimBody {
            entry: claim.entry.clone(),
            digest: claim.digest.clone(),
            actuator_epoch: claim.actuator_epoch,
            claimed_at: now,
            act_deadline,
            token: token.unwrap_or_default(),
        },
    }
}

/// Returns the entry with the highest severity and the highest cost that are known now.
fn reassessed(state: &State, known: &Entry) -> Entry {
    let mut entry = known.clone();
    entry.view.severity = admission::current_severity(state, known);
    let cost = admission::current_pod_cost(state, known);
    entry.view.cost_pods = known.view.cost_pods.max(cost);
    entry
}

pub(crate) fn is_sha256(digest: &Digest) -> bool {
    digest.0.len() == 64 && digest.0.bytes().all(|b| b.is_ascii_hexdigit())
}

/// Checks that the permit is still valid, that the entry holds its leases, and that the claim comes
/// from the current actuator and has an audit hash.
fn check_permit(state: &State, entry: &Entry, claim: &ClaimRequest, broken: &mut Vec<Violation>) {
    let mut no = |invariant, why: Message| {
        broken.push(Violation::new(LimitRule::NotAllowed, Some(invariant), why))
    };
    let now = state.now();
    match &entry.permit {
        None => no(Invariant::I9, state.wording().no_permit(entry.id())),
        Some(permit) => {
            if permit.expires_at <= now {
                no(
                    Invariant::I9,
                    state.wording().permit_expired(permit.expires_at),
                );
            }
            if permit.stop_epoch != state.stop.epoch && !is_planted(Fault::ClaimWithoutStopEpoch) {
                no(
                    Invariant::I9,
                    state
                        .wording()
                        .permit_predates_stop(permit.stop_epoch, state.stop.epoch),
                );
            }
            if permit.restore_epoch != state.tokens.restore_epoch()
                && !is_planted(Fault::OldPermitAfterRestore)
            {
                no(Invariant::I9, state.wording().permit_predates_restore());
            }
        }
    }
    if claim.digest != entry.view.digest {
        no(
            Invariant::I9,
            state.wording().claim_digest_mismatch(&claim.digest),
        );
    }
    let current = state
        .clusters
        .get(entry.cluster())
        .map_or(0, |b| b.actuator_epoch);
    if current == 0 || claim.actuator_epoch != current {
        no(
            Invariant::I6,
            state.wording().stale_claim(claim.actuator_epoch, current),
        );
    }
    for scope in entry.scopes() {
        let token: FencingToken = entry.view.tokens.get(&scope).copied().unwrap_or_default();
        if !state
            .leases
            .is_held_with_token(&scope, entry.lease_holder(), token)
        {
            no(
                Invariant::I3,
                state.wording().scope_lost(entry.id(), scope, token),
            );
        }
    }
    if !is_sha256(&claim.audit_hash) {
        no(Invariant::I8, state.wording().no_audit_record());
    }
}

/// Checks that the agent's current autonomy phase allows the action, and that it has any approval
/// that it now needs [M6, M7]. Undos are exempt.
fn check_phase_and_approval(state: &State, entry: &Entry, broken: &mut Vec<Violation>) {
    if entry.is_undo() {
        return;
    }
    let phase = phase::effective_phase(state, entry);
    if phase == Phase::Observe {
        broken.push(phase::observe_phase_violation(entry, state.wording()));
    } else if admission::lacks_approval(state, entry) {
        let why = state
            .wording()
            .approval_required(entry.view.severity, phase);
        broken.push(Violation::new(
            LimitRule::NotAllowed,
            Some(Invariant::I7),
            why,
        ));
        broken.extend(guard::approval_reasons(state, entry));
        broken.extend(containment::approval_reasons(state, entry));
    }
}

/// Checks the age of the cluster facts. For an undo they must be fresh. For other actions, whose
/// limits already check that, they must have been collected after disruption budget was last
/// released [M10].
fn check_cluster_facts_age(state: &State, entry: &Entry, broken: &mut Vec<Violation>) {
    let cluster = entry.cluster();
    if entry.is_undo() {
        if !facts::are_fresh(state, cluster) {
            broken.push(Violation::new(
                LimitRule::StaleFacts,
                Some(Invariant::I11),
                state.wording().facts_too_old(cluster),
            ));
        }
    } else if !facts::were_read_after_budget_release(state, cluster) {
        let why = state.wording().facts_predate_last_action(cluster);
        broken.push(Violation::new(
            LimitRule::StaleFacts,
            Some(Invariant::I4),
            why,
        ));
    }
}

/// Confirms a second claim of the same permit, to inject the test fault [`Fault::PermitReused`].
fn duplicate_claim(known: &Entry, claim: &ClaimRequest) -> Option<ClaimBody> {
    if !is_planted(Fault::PermitReused) {
        return None;
    }
    let permit = known
        .permit
        .as_ref()
        .filter(|_| known.view.claim.is_some())?;
    Some(ClaimBody {
        entry: claim.entry.clone(),
        digest: claim.digest.clone(),
        actuator_epoch: claim.actuator_epoch,
        claimed_at: permit.issued_at,
        act_deadline: permit.expires_at,
        token: known
            .view
            .tokens
            .values()
            .max()
            .copied()
            .unwrap_or_default(),
    })
}
