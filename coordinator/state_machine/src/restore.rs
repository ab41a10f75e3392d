//! Starts a new coordinator group from the backup of a lost one [M13].
//!
//! The lost group may have continued after the backup was taken. It may have confirmed claims and
//! issued tokens that the backup does not contain. Therefore:
//!
//! - The new group has a higher `restore_epoch`, which puts its tokens, epochs, ids and revisions
//!   above all earlier ones.
//! - Nothing that could act without an operator is restored.
//! - The role bindings and the joined clusters are suspended until an admin confirms them.
//! - No action is claimed or undone until every target is fenced at the new epoch, every actuator's
//!   journal was read or waived, the longest cooldown and `act_deadline` have passed, and an
//!   operator has released the restore.

use crate::data::leases::LeaseHolder;
use crate::data::restore::{JournalStatus, PendingRestore};
use crate::dedupe::ReplyCache;
use crate::entry::{Entry, new_entry};
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use crate::token::{FencingTokenCounter, RESTORE_EPOCH_MAX};
use crate::{
    bounds, confinement, fences, fleet, lease, ledger, plan, report, restore_gate, standing, stop,
    taken,
};
use picket_core::ids::{AgentKind, ClusterName, EntryId, Principal};
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::LimitRule;
use picket_core::outcome::Report;
use picket_core::playbook::ApprovalEnd;
use picket_core::restore::JournaledAct;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;

/// Maximum number of ids that the restore status lists for actions found only in an actuator's
/// journal.
const UNKNOWN_ACTIONS_LISTED_MAX: usize = 64;

/// Parameters of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreParams {
    /// The operator who restores the backup. Used only for the record.
    pub by: Principal,
    /// Must be higher than all earlier restore epochs of this coordinator, including those of other
    /// restores from the same backup.
    pub restore_epoch: u64,
    /// The current time.
    pub at: Timestamp,
}

/// Why a backup cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The requested restore epoch is out of range, so fencing tokens would not increase.
    #[error(
        "restore epoch {wanted} must be above the backup's ({backup}) and at most \
         {RESTORE_EPOCH_MAX}"
    )]
    Epoch {
        /// The requested epoch.
        wanted: u64,
        /// The epoch of the backup.
        backup: u64,
    },
    #[error("{0} may not restore a backup: only a person can")]
    NotAPerson(Principal),
}

impl State {
    /// Returns the first state of a new group, made from a backup.
    ///
    /// # Errors
    /// Returns [`RestoreError`] if the restore epoch is out of range, or if the caller is not a
    /// human principal.
    pub fn restore(mut self, order: &RestoreParams) -> Result<Self, RestoreError> {
        let backup = self.tokens.restore_epoch();
        if order.restore_epoch <= backup || order.restore_epoch > RESTORE_EPOCH_MAX {
            return Err(RestoreError::Epoch {
                wanted: order.restore_epoch,
                backup,
            });
        }
        if !matches!(order.by, Principal::Human(_)) {
            return Err(RestoreError::NotAPerson(order.by.clone()));
        }
        let state = &mut self;
        state.clock = state.clock.for_restored_group(order.at);
        state.tokens = FencingTokenCounter::for_restore_epoch(order.restore_epoch);
        // Revisions from before the restore are invalid, so watchers must read the whole ledger
        // again.
        state.log.kept.clear();
        state.log.revision = FencingToken::new(order.restore_epoch, 0).0;
        // Cached answers from before the restore are invalid, and clients that were waiting must
        // ask again.
        state.dedupe = ReplyCache::default();
        state.waiting.remove_lease_requests();
        // The lost group may have rejected these requests, or carried them out.
        state.access.requests.clear();
        fleet::expire_tokens(state);
        standing::end_where(state, ApprovalEnd::Restore, |_| true);
        let now = state.now();
        let wait_ms = state
            .settings
            .limits
            .cooldown_ms
            .saturating_add(state.settings.act_deadline_ms);
        let cooled = state
            .cooldowns
            .values()
            .flat_map(|kinds| kinds.values())
            .max()
            .copied()
            .unwrap_or(now);
        let ready_at = now
            .plus_ms(wait_ms)
            .max(cooled.plus_ms(state.settings.act_deadline_ms));
        state.restore = Some(PendingRestore {
            by: order.by.to_string(),
            since: now,
            ready_at,
            unknown: Vec::new(),
            unknown_total: 0,
        });
        restore_gate::suspend_access(state);
        for book in state.clusters.values_mut() {
            book.observer_epoch = 0;
            book.actuator_epoch = 0;
            book.facts = None;
            book.released_at = Some(now);
            book.fence_stop_epoch = 0;
            if book.needs_fence {
                book.journal = JournalStatus::Missing;
            }
        }
        if !is_planted(Fault::OldPermitAfterRestore) {
            state.stop.epoch = state
                .stop
                .epoch
                .max(FencingToken::new(order.restore_epoch, 0).0);
            stop::set_stop(state, &order.by, false);
        }
        // The lost group may have demoted an agent after the backup.
        let why = state.wording().restored_from_backup();
        taken::bar(state, why);
        lease::reissue_tokens(state);
        let open: Vec<EntryId> = state.open.iter().cloned().collect();
        for id in &open {
            let Some(entry) = state.entries.get_mut(id) else {
                continue;
            };
            entry.approval = None;
            if entry.view.state == EntryState::Claimed {
                // Clear the deadline: the action stays unresolved until the actuator uploads its
                // journal or an operator waives the upload.
                ledger::set_deadline(state, id, None);
            }
        }
        plan::follow_restore(state);
        state.end_command();
        Ok(self)
    }
}

/// Processes a page of an actuator's journal. It contains reports on open entries, and actions that
/// this ledger does not know, which are shown to the operator who ends the restore.
pub(crate) fn process_journal_page(
    state: &mut State,
    who: &Principal,
    actuator_epoch: u64,
    acts: &[JournaledAct],
    last: bool,
) -> Reply {
    let Principal::Actuator(cluster) = who else {
        return Reply::refused(LimitRule::NotAllowed, state.wording().no_journal(who));
    };
    if state.restore.is_none() {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().no_restore_in_progress(),
        );
    }
    if state
        .clusters
        .get(cluster)
        .is_none_or(|b| b.actuator_epoch != actuator_epoch || actuator_epoch == 0)
    {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().stale_journal(actuator_epoch, cluster),
        );
    }
    for act in acts {
        let id = &act.claim.entry;
        let known = state.entries.get(id).filter(|e| {
            e.cluster() == cluster
                && e.view.digest == act.claim.digest
                && e.was_claimed()
                && !e.is_plan()
        });
        match (known.map(|e| e.view.state), &act.report) {
            // Process the report even if the entry is no longer Claimed: it may confirm that no
            // delayed write can reach the target.
            (Some(_), Some(journaled)) => {
                drop(report::handle_report(state, id, actuator_epoch, journaled))
            }
            // The actuator is still determining the result of the action, so give it a new
            // deadline.
            (Some(EntryState::Claimed), None) => {
                let until = state.now().plus_ms(state.settings.act_deadline_ms);
                ledger::set_deadline(state, id, Some(until));
            }
            (Some(_), None) => {}
            // The action had no effect, and it can no longer have one.
            (None, Some(Report::NoEffect { .. })) => {}
            (None, _) => {
                if let Err(refused) = import_unknown_claim(state, cluster, act) {
                    return refused;
                }
            }
        }
    }
    if last {
        finish_journal_import(state, cluster);
    }
    Reply::Done
}

/// Adds an action that was claimed after the backup was taken. Its result is unknown, so an
/// operator must resolve it.
fn import_unknown_claim(
    state: &mut State,
    cluster: &ClusterName,
    act: &JournaledAct,
) -> Result<(), Reply> {
    let id = &act.claim.entry;
    if act.work.action().service.cluster != *cluster {
        return Err(Reply::refused(
            LimitRule::Malformed,
            state.wording().action_of_other_cluster(id, cluster),
        ));
    }
    // If the ledger has a different claimed action with this id, leave that entry unchanged.
    if !state.entries.get(id).is_some_and(Entry::was_claimed)
        && !is_planted(Fault::JournalOnlyListed)
    {
        if let Some(violation) = confinement::journal_violation(state, cluster, act) {
            return Err(Reply::Refused {
                violations: vec![violation],
            });
        }
        let (open, max) = (state.open.len(), state.settings.entries_open_max);
        if open >= max {
            return Err(bounds::capacity_refusal(
                state.wording().ledger_full_during_restore(open, max),
            ));
        }
        let mut entry = new_entry(id.clone(), act.work.clone(), (*act.proposal).clone());
        entry.view.state = EntryState::Indeterminate;
        entry.view.paging = true;
        entry.view.claim = Some(act.claim.clone());
        entry.view.actuator_epoch = Some(act.claim.actuator_epoch);
        entry.view.cost_pods = act.cost_pods;
        entry.view.fenced = act.report.as_ref().is_some_and(Report::is_fenced);
        entry.view.report.clone_from(&act.report);
        let scopes = entry.scopes();
        if state.leases.are_all_scopes_free(&scopes) {
            let terms = lease::terms_for_entry(state, false);
            entry.view.tokens = lease::grant(state, LeaseHolder::Entry(id.clone()), &scopes, terms);
        }
        ledger::insert(state, entry);
    }
    record_unknown_action(state, id);
    Ok(())
}

fn record_unknown_action(state: &mut State, id: &EntryId) {
    let Some(restore) = &mut state.restore else {
        return;
    };
    if restore.unknown.contains(id) {
        return;
    }
    restore.unknown_total += 1;
    if restore.unknown.len() < UNKNOWN_ACTIONS_LISTED_MAX {
        restore.unknown.push(id.clone());
    }
}

/// Records that a cluster's journal was uploaded or that an operator waived it. Claimed entries
/// that it did not mention become Indeterminate.
fn finish_journal_import(state: &mut State, cluster: &ClusterName) {
    let wording = state.wording();
    if let Some(book) = state.clusters.get_mut(cluster) {
        book.journal = JournalStatus::Settled;
    }
    let unnamed = state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .filter(|e| {
            e.cluster() == cluster
                && e.view.state == EntryState::Claimed
                && e.view.deadline.is_none()
                && !e.is_plan()
        });
    let unnamed: Vec<EntryId> = unnamed.map(|e| e.id().clone()).collect();
    for id in unnamed {
        // The transition table allows this event in state Claimed. If that ever changes,
        // `transition_with` counts a violation.
        let _ = ledger::transition_with(state, &id, LedgerEvent::CannotTell, |e| {
            e.view.report = Some(Report::CannotTell {
                why: wording.claim_not_in_journal().into(),
                landed: None,
                fenced: false,
            });
        });
    }
}

/// Lets the restore continue without the journal of a cluster's actuator, at an operator's request.
pub(crate) fn waive_journal(state: &mut State, cluster: &ClusterName) -> Reply {
    match state.clusters.get(cluster).map(|b| b.journal.clone()) {
        Some(JournalStatus::Missing) if state.restore.is_some() => {
            finish_journal_import(state, cluster);
            Reply::Done
        }
        Some(_) => Reply::refused(
            LimitRule::NotAllowed,
            state.wording().journal_not_needed(cluster),
        ),
        None => Reply::refused(
            LimitRule::NotAllowed,
            state.wording().unknown_cluster(cluster),
        ),
    }
}

/// Records that an operator has stored a backup. Actuators need not keep journal records that it
/// covers.
pub(crate) fn record_backup(state: &mut State, revision: u64) -> Reply {
    if revision > state.log.revision {
        return Reply::refused(
            LimitRule::Malformed,
            state
                .wording()
                .future_revision(revision, state.log.revision),
        );
    }
    state.backup_revision = state.backup_revision.max(revision);
    Reply::Done
}

/// Removes a cluster that no longer exists, so that STOP and restores no longer wait for its
/// actuator.
pub(crate) fn retire_cluster(state: &mut State, cluster: &ClusterName) -> Reply {
    if !state.clusters.contains_key(cluster) {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().unknown_cluster(cluster),
        );
    }
    let mut open = state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .filter(|e| e.cluster() == cluster);
    // Two kinds of entries do not block the removal: Inconclusive ones, which may never end by
    // themselves, and ended ones whose fencing is unconfirmed, because no actuator is left to
    // confirm it.
    let ended = |e: &Entry| e.view.state == EntryState::Inconclusive || e.view.state.is_terminal();
    if let Some(entry) = open.find(|e| !ended(e)) {
        let why = state
            .wording()
            .cluster_busy(entry.id(), cluster, entry.view.state);
        return Reply::refused(LimitRule::TargetBusy, why);
    }
    fences::confirm_fences(state, cluster);
    state.clusters.remove(cluster);
    // A joined cluster can register again, and must not lose its cap that way.
    if state.fleet.keys_of(cluster).is_none() {
        state.fleet.caps.remove(cluster);
    }
    for known in state.phases.by_agent.values_mut() {
        known.assist_in.remove(cluster);
    }
    taken::bar_for_cluster(state, cluster);
    standing::follow_demotion(state, AgentKind::Sre, Some(cluster));
    Reply::Done
}
