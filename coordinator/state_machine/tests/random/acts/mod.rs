//! The checker for random tests. It records every answer and, after each random step, checks the
//! invariants through the public API.

mod checks;
mod holds;
mod leases;
mod operator;
mod plans;
mod requested;
mod restore;
mod reverts;
mod roles;

use super::commands::*;
use super::moves::{Move, RoleMove};
use super::steps::*;
use super::world::*;
use crate::{Reply, State};
use picket_core::action::RemediationKind;
use picket_core::coordination::{
    AttributedRequest, Command, LeasePriority, LedgerEntry, Proposer, Request, Resolution,
};
use picket_core::guard::Guard;
use picket_core::ids::{AgentKind, EntryId, Principal, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, budget_pods};
use picket_core::outcome::Report;
use picket_core::phase::Phase;
use picket_core::policy::Policy;
use picket_core::restore::JournaledAct;
use picket_core::scope::{FencingToken, Scope};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// A lease that a client was granted, and the time until which the client can rely on it.
#[derive(Clone, Debug)]
struct ExpectedLease {
    principal: Principal,
    token: FencingToken,
    until: Timestamp,
}

/// A request that got its final answer.
#[derive(Clone, Debug)]
struct AnsweredRequest {
    principal: Principal,
    request: Request,
    reply: Reply,
    at: Timestamp,
}

/// How long the state machine caches answers for retries.
const ANSWER_RETENTION_MS: i64 = 5 * 60_000;

/// The test world, and the history that the invariant checks need.
pub struct CheckedWorld {
    pub w: World,
    highest: BTreeMap<Scope, FencingToken>,
    promised: BTreeMap<Scope, ExpectedLease>,
    requests: Vec<AnsweredRequest>,
    asked: u64,
    waits: BTreeMap<(u8, u8), u64>,
    claims: Vec<JournaledAct>,
    backup: Option<State>,
    /// True if a STOP that is still set forbids undos.
    undos_withheld: bool,
    /// When an action last released its share of the disruption budget.
    released_at: Option<Timestamp>,
    /// When the current change freeze ends.
    frozen_until: Option<Timestamp>,
    /// True if a circuit breaker has opened and was not reset since.
    broken: bool,
    /// When the holds that users have started end.
    held: BTreeMap<ServiceId, Timestamp>,
}

/// Returns true if the entry comes from an actuator's journal, for a claim that the ledger did not
/// know.
fn is_from_journal(entry: &LedgerEntry) -> bool {
    entry
        .history
        .first()
        .is_some_and(|(_, state)| *state == EntryState::Indeterminate)
}

fn human_principal(n: u8) -> Principal {
    Principal::Human(format!("pipeline-{n}"))
}

impl CheckedWorld {
    pub fn new(w: World) -> Self {
        Self {
            w: World { term: 1, ..w },
            highest: BTreeMap::new(),
            promised: BTreeMap::new(),
            requests: Vec::new(),
            asked: 0,
            waits: BTreeMap::new(),
            claims: Vec::new(),
            backup: None,
            undos_withheld: false,
            released_at: None,
            frozen_until: None,
            broken: false,
            held: BTreeMap::new(),
        }
    }

    /// Performs one random test step and runs all checks.
    pub fn step(&mut self, act: &Move) {
        let before = self
            .w
            .state
            .entries(0)
            .into_iter()
            .map(|e| (e.id.clone(), e))
            .collect();
        let cautious = (self.frozen_until, self.broken);
        self.play(act);
        self.check_freeze_and_breaker(&before, cautious);
        self.check_protected_workload_approvals(&before);
        if matches!(act, Move::Restore | Move::RestoreAfterLostClaims) {
            // A restore loses the holds since the backup.
            self.held.clear();
        } else {
            self.check_holds(&before);
            self.check_reverts(&before);
            self.check_changes(&before);
            self.check_budget(&before);
            self.check_undo_uses_fresh_facts(&before);
        }
        self.check_tokens_never_decrease();
        self.check_no_lease_ends_early();
        self.check_stop_blocks_undos();
        self.check_manifests_cover_unclaimed_actions();
    }

    fn send_and_record(&mut self, who: &Principal, id: String, command: Command) -> Reply {
        self.asked += 1;
        let request = with_id(id, command);
        let answer = self.w.send_request(who, request.clone()).answer;
        if !matches!(answer, Reply::Waiting { .. }) {
            self.requests.push(AnsweredRequest {
                principal: who.clone(),
                request,
                reply: answer.clone(),
                at: self.w.state.now(),
            });
        }
        if let Reply::Leased {
            tokens,
            expires_at,
            preempt_at,
        } = &answer
        {
            let until = preempt_at.map_or(*expires_at, |at| at.min(*expires_at));
            for (scope, token) in tokens {
                let promise = ExpectedLease {
                    principal: who.clone(),
                    token: *token,
                    until,
                };
                self.promised.insert(scope.clone(), promise);
            }
        }
        answer
    }

    /// Returns the stop epoch that the dashboard shows. A stale page shows the epoch before the
    /// newest STOP.
    fn shown_stop_epoch(&self, late: bool) -> u64 {
        let epoch = self.w.stop_epoch();
        epoch - u64::from(late && epoch > 0)
    }

    /// Sends an operator's authorisation, and asserts that it is refused if `shown` is not the
    /// current stop epoch.
    fn send_authorisation(&mut self, shown: u64, command: Command) {
        let current = self.w.stop_epoch();
        let reply = self.w.send(&human(), command.clone());
        assert!(
            shown == current || matches!(reply, Reply::Refused { .. }),
            "{command:?} was accepted although the current stop epoch is {current}"
        );
    }

    fn stop(&mut self, keep_undos: bool) {
        self.undos_withheld |= !keep_undos;
        self.w.stop(keep_undos);
    }

    fn pick_entry(&self, entry: u8) -> EntryId {
        let entries = self.w.state.all_entries(4);
        if entries.is_empty() {
            "act-none".into()
        } else {
            entries[entry as usize % entries.len()].id.clone()
        }
    }

    fn entries_in(&self, state: EntryState) -> Vec<LedgerEntry> {
        let mut entries = self.w.state.all_entries(0);
        entries.retain(|entry| entry.state == state);
        entries
    }

    /// Picks an entry, usually one in `state`. With a uniform choice, few entries would get through
    /// several steps.
    fn pick_entry_in_state(&self, entry: u8, state: EntryState) -> EntryId {
        let there = self.entries_in(state);
        if entry.is_multiple_of(5) || there.is_empty() {
            self.pick_entry(entry)
        } else {
            there[entry as usize % there.len()].id.clone()
        }
    }

    /// Performs one random test step. All commands go through [`World::send`], which checks the
    /// invariants afterwards.
    fn play(&mut self, act: &Move) {
        match act {
            Move::Propose { .. }
            | Move::Claim { .. }
            | Move::Report { .. }
            | Move::Grade { .. } => self.run_action_lifecycle_step(act),
            Move::Lease { .. }
            | Move::Queue { .. }
            | Move::Renew { .. }
            | Move::Release { .. }
            | Move::ForgetAnswers
            | Move::Retry { .. } => {
                self.run_lease_step(act);
            }
            Move::ChangeLeader { .. }
            | Move::TickFromDeposedLeader { .. }
            | Move::Snapshot
            | Move::Backup
            | Move::Restore
            | Move::CompleteRestore { .. }
            | Move::RestoreAfterLostClaims => {
                self.run_backup_or_restore_step(act);
            }
            Move::Secure { .. } | Move::Hold { .. } | Move::LiftHold { .. } => {
                self.run_hold_step(act)
            }
            Move::Revert { .. } => self.run_revert_step(act),
            Move::Request { .. } => self.run_request_step(act),
            Move::Change {
                workloads,
                creates,
                flaw,
            } => self.offer_change(*workloads, *creates, *flaw),
            Move::TakeStep { how, is_rolled_out } => self.take_step(*how, *is_rolled_out),
            Move::Role(act) => self.run_role_step(act),
            _ => self.run_operator_step(act),
        }
    }

    fn run_action_lifecycle_step(&mut self, act: &Move) {
        match act {
            Move::Propose {
                kind,
                namespace,
                service: n,
                severity,
            } => {
                let target = service(if *namespace { "shop" } else { "pay" }, *n as usize);
                let mut proposal = match kind {
                    0 => memory_limit_proposal(target),
                    1 => restart_proposal(target),
                    2 => quarantine_proposal(target),
                    4 if self.w.state.status().phases.contains_key(&CACHE_AGENT) => {
                        cache_proposal(target)
                    }
                    _ if n % 2 == 0 => requests_proposal(target, &[(400, 200)]),
                    _ => resize_proposal(target),
                };
                proposal.severity = Severity::try_from(*severity).unwrap();
                self.w.propose(proposal);
            }
            Move::Claim { entry, old_epoch } => {
                let id = self.pick_entry_in_state(*entry, EntryState::Permitted);
                if self.w.state.entry(&id).is_some() {
                    self.claim(&id, *old_epoch);
                }
            }
            Move::Report { entry, how } => {
                let id = self.pick_entry_in_state(*entry, EntryState::Claimed);
                self.report(&id, *how);
            }
            Move::Grade { entry, how } => {
                let id = self.pick_entry_in_state(*entry, EntryState::Observing);
                let outcome = match how {
                    0 => no_effect_outcome(),
                    1 => inconclusive_outcome(),
                    2 => recovered_outcome(),
                    _ => regressed_outcome(),
                };
                self.w.grade(&id, outcome);
            }
            _ => {}
        }
    }

    fn report(&mut self, id: &EntryId, how: u8) {
        let report = match how {
            0 => no_effect_report(""),
            1 => cannot_tell_report(false),
            2 => partial_write_report(true),
            3 => cannot_tell_report(true),
            _ => applied_report(),
        };
        let taken = self.w.report(id, report.clone()) == Reply::Done;
        if let Some(claim) = self
            .claims
            .iter_mut()
            .find(|c| c.claim.entry == *id)
            .filter(|_| taken)
        {
            claim.report = Some(report);
        }
    }

    fn claim(&mut self, id: &EntryId, old_epoch: bool) {
        let mut claim = self.w.claim_request(id);
        claim.actuator_epoch -= u64::from(old_epoch);
        let status = self.w.state.status();
        if let Ok(body) = self.w.try_claim(claim) {
            assert!(
                !old_epoch,
                "an actuator with an outdated epoch claimed {id} (I6)"
            );
            assert_eq!(
                body.token.restore_epoch(),
                status.restore_epoch,
                "a permit from before the restore was claimed (I9)"
            );
            assert_eq!(
                status.restore, None,
                "an action was claimed before an operator ended the restore"
            );
            self.claims.push(JournaledAct {
                token: body.token,
                ..self.w.journal_record(id, None)
            });
        }
    }
}
