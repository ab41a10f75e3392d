//! Checks that leases do not overlap and that their tokens increase.

use super::{HeldLease, InvariantChecker};
use picket_core::coordination::AttributedRequest;
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use picket_state_machine::State;
use std::collections::BTreeMap;

impl InvariantChecker<'_> {
    /// Returns all scopes of the lease that covers `scope`. They are renewed and released together.
    pub(super) fn scopes_of_lease(&self, scope: &Scope) -> Vec<Scope> {
        self.held
            .get(scope)
            .map(|held| held.together.clone())
            .unwrap_or_default()
    }

    /// Shortens each preempted lease, so that it ends at its preemption time.
    pub(super) fn apply_preemptions(&mut self, state: &State) {
        for (scope, held) in &mut self.held {
            let notice = state
                .lease(scope)
                .filter(|lease| lease.holder == held.by)
                .and_then(|lease| lease.preempt_at);
            held.until = notice.map_or(held.until, |end| held.until.min(end));
        }
    }

    /// Checks that a lease granted directly to a client overlaps no other lease (I1) and has a
    /// higher fencing token than the previous one (I2).
    pub(super) fn check_lease(
        &mut self,
        state: &State,
        attributed: &AttributedRequest,
        tokens: &BTreeMap<Scope, FencingToken>,
        until: Timestamp,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        let now = state.now();
        let entries = state.entries(0);
        for (scope, token) in tokens {
            if let Some(held) = self.held.get(scope).filter(|held| held.until > now) {
                broken.push((
                    Invariant::I1,
                    format!(
                        "{scope} was granted to {} while held by {} until {}",
                        attributed.principal, held.by, held.until
                    ),
                ));
            }
            let by_entry = entries.iter().find(|e| {
                e.tokens.contains_key(scope)
                    && (e.waits_for_fence()
                        || matches!(
                            e.state,
                            EntryState::Permitted
                                | EntryState::Indeterminate
                                | EntryState::UndoFailed
                        ))
            });
            if let Some(entry) = by_entry {
                broken.push((
                    Invariant::I1,
                    format!(
                        "{scope} was granted to {} while held by {} ({:?})",
                        attributed.principal, entry.id, entry.state
                    ),
                ));
            }
            self.check_token_increases(scope, *token, broken);
            let together = tokens.keys().cloned().collect();
            self.held.insert(
                scope.clone(),
                HeldLease {
                    by: attributed.principal.to_string(),
                    until,
                    together,
                },
            );
        }
    }

    pub(super) fn check_token_increases(
        &mut self,
        scope: &Scope,
        token: FencingToken,
        broken: &mut Vec<(Invariant, String)>,
    ) {
        if let Some(last) = self
            .tokens
            .insert(scope.clone(), token)
            .filter(|last| *last >= token)
        {
            broken.push((
                Invariant::I2,
                format!("{scope} got token {token} after {last}"),
            ));
        }
    }
}
