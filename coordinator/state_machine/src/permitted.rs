//! The only module that creates permits and signs them.

use crate::data::leases::LeaseHolder;
use crate::entry::Entry;
use crate::reply::{Reply, UnsignedDecision};
use crate::state::State;
use crate::{hold, lease, ledger, plan, standing};
use ed25519_dalek::SigningKey;
use picket_core::claim::ClaimConfirmation;
use picket_core::coordination::{Answer, Decision, LedgerChange, WatchPage};
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::permit::{Permit, PermitBody};

/// An action that `apply` has permitted. Inside this process it proves that a committed entry
/// permits the action.
///
/// It can only be read from the state.
///
/// ```compile_fail,E0451
/// # use picket_state_machine::PermittedAction;
/// let forged = PermittedAction { body: todo!() }; // private field
/// ```
/// ```compile_fail,E0277
/// # use picket_state_machine::PermittedAction;
/// let forged: PermittedAction = serde_json::from_str("{}").unwrap(); // no Deserialize
/// ```
#[derive(Debug, PartialEq)]
pub struct PermittedAction {
    body: PermitBody,
}

impl PermittedAction {
    #[must_use]
    pub const fn body(&self) -> &PermitBody {
        &self.body
    }

    /// Returns the signed permit.
    #[must_use]
    pub fn sign(self, key: &SigningKey) -> Permit {
        Permit::sign(self.body, key)
    }
}

impl State {
    /// Returns the entry's action in the form that can be signed as a permit; `None` unless the
    /// entry is Permitted. Of a plan, only the steps can be claimed.
    #[must_use]
    pub fn permitted_action(&self, entry: &EntryId) -> Option<PermittedAction> {
        let entry = self
            .entries
            .get(entry)
            .filter(|e| e.view.state == EntryState::Permitted && !e.is_plan())?;
        Some(PermittedAction {
            body: entry.permit.clone()?,
        })
    }
}

/// Leases the entry's scopes and creates its permit. Only `apply` calls this, when no limit is
/// violated and the scopes are free. `out_of_turn` is true if the entry skipped ahead of higher
/// priorities because it had waited too long.
pub(crate) fn issue_permit(state: &mut State, entry: &mut Entry, out_of_turn: bool) {
    let now = state.now();
    let (holder, scopes) = (entry.lease_holder().clone(), entry.scopes());
    let mut terms = lease::terms_for_entry(state, out_of_turn);
    // A plan keeps its lease, which gets a new token for each step.
    if entry.is_step() {
        for scope in &scopes {
            if let Some(held) = state.leases.release_if_held_by(scope, &holder) {
                terms = held.terms;
            }
        }
    }
    let tokens = lease::grant(state, LeaseHolder::Entry(holder.clone()), &scopes, terms);
    if entry.is_step()
        && let Some(plan) = state.entries.get_mut(&holder)
    {
        plan.view.tokens.clone_from(&tokens);
        ledger::append_to_change_log(state, &holder);
    }
    plan::begin(state, entry);
    hold::follow_permit(state, entry);
    entry.view.standing_approval_by = standing::approver(state, entry);
    entry.view.tokens.clone_from(&tokens);
    entry.permit = Some(PermitBody {
        entry: entry.id().clone(),
        cluster: entry.cluster().clone(),
        work: entry.view.work.clone(),
        digest: entry.view.digest.clone(),
        tokens,
        reserved_pods: entry.view.cost_pods,
        issued_at: now,
        expires_at: now.plus_ms(state.settings.permit_ttl_ms),
        stop_epoch: state.stop.epoch,
        restore_epoch: state.tokens.restore_epoch(),
        demonstration: state.settings.demonstration,
    });
}

/// Signs the permit of a committed entry; `None` unless the entry is Permitted.
#[must_use]
pub fn sign_permit_for(state: &State, entry: &EntryId, key: &SigningKey) -> Option<Permit> {
    state
        .permitted_action(entry)
        .map(|permitted| permitted.sign(key))
}

/// Turns a committed reply into the answer that the leader sends.
///
/// A repeated Propose gets the original permit, even if that was claimed since. This is safe,
/// because a permit allows nothing until it is claimed.
#[must_use]
pub fn sign_answer(state: &State, reply: &Reply, key: &SigningKey) -> Answer {
    match reply {
        Reply::Decided { entry, ruling } => {
            let decision = match ruling {
                UnsignedDecision::Denied { violations } => Decision::Denied {
                    violations: violations.clone(),
                },
                UnsignedDecision::Shadowed => Decision::Shadowed,
                UnsignedDecision::AwaitingApproval => Decision::AwaitingApproval,
                UnsignedDecision::Queued { position } => Decision::Queued {
                    position: *position,
                },
                UnsignedDecision::Permitted => match originally_permitted_action(state, entry) {
                    Some(permitted) => Decision::Permitted {
                        permit: Box::new(permitted.sign(key)),
                    },
                    None => {
                        let why = format!(
                            "{entry} was permitted and has left the ledger: see the audit log"
                        );
                        return Answer::Refused {
                            violations: vec![Violation::new(LimitRule::NotAllowed, None, why)],
                        };
                    }
                },
            };
            Answer::Decided {
                entry: entry.clone(),
                decision,
            }
        }
        Reply::Epoch { epoch } => Answer::Epoch { epoch: *epoch },
        Reply::Claimed { claim } => Answer::Claimed {
            confirmation: ClaimConfirmation::sign(claim.clone(), key),
        },
        Reply::Leased {
            tokens,
            expires_at,
            preempt_at,
        } => Answer::Leased {
            tokens: tokens.clone(),
            expires_at: *expires_at,
            preempt_at: *preempt_at,
        },
        Reply::Waiting {
            position,
            lapses_at,
        } => Answer::Waiting {
            position: *position,
            lapses_at: *lapses_at,
        },
        Reply::Done => Answer::Done,
        Reply::Shared { share } => Answer::Shared {
            share: share.clone(),
        },
        Reply::AwaitsModel => Answer::AwaitsModel,
        Reply::AwaitingSecondAdmin { request } => Answer::AwaitingSecondAdmin {
            request: request.clone(),
        },
        Reply::Refused { violations } => Answer::Refused {
            violations: violations.clone(),
        },
    }
}

/// Returns the permitted action even if the entry has since left state Permitted. The actuator
/// watches the ledger, and may claim the permit before the agent's reply is signed. Returning it is
/// safe, because a claimed permit cannot be used again.
fn originally_permitted_action(state: &State, entry: &EntryId) -> Option<PermittedAction> {
    Some(PermittedAction {
        body: state.entries.get(entry)?.permit.clone()?,
    })
}

/// Returns the changes after `revision`. Each has its signed permit while the entry is Permitted.
/// Does not wait.
#[must_use]
pub fn build_watch_page(state: &State, revision: u64, max: usize, key: &SigningKey) -> WatchPage {
    let (changes, compacted) = state.changes_after(revision, max);
    // If changes were compacted away, the watcher must load the whole ledger and continue from the
    // current revision.
    let reached = if compacted {
        state.revision()
    } else {
        changes.last().map_or(revision, |(r, _)| *r)
    };
    let changes = changes.into_iter().map(|(revision, entry)| {
        let permit = if entry.state == EntryState::Permitted {
            sign_permit_for(state, &entry.id, key)
        } else {
            None
        };
        LedgerChange {
            revision,
            entry,
            permit,
        }
    });
    WatchPage {
        changes: changes.collect(),
        revision: reached,
        compacted,
        now: Some(state.now()),
    }
}
