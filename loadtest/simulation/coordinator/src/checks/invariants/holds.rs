//! Checks that no other agent acts on a held workload without approval (I7).

use super::{InvariantChecker, is_undo};
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::hold::QUARANTINE_HOLD_MS;
use picket_core::ids::AgentKind;
use picket_core::ledger::EntryState;
use picket_core::time::Timestamp;
use picket_state_machine::{Reply, Response, RuleLevel, State};

/// A hold that the log shows to be in force.
pub(super) struct KnownHold {
    /// The agent whose quarantine started it.
    exempt: Option<AgentKind>,
    until: Timestamp,
}

impl InvariantChecker<'_> {
    /// Records the holds that a command starts and ends. Must run before its permits are recorded.
    pub(super) fn follow_holds(&mut self, state: &State, command: &Command, response: &Response) {
        let now = state.now();
        self.holds.retain(|_, hold| hold.until > now);
        for entry in response.changed.iter().filter_map(|id| state.entry(id)) {
            let action = entry.work.action();
            if entry.state == EntryState::Permitted
                && !self.permitted.contains_key(&entry.id)
                && action.kind().is_containment()
                && !is_undo(entry)
                && state.rule_level() >= RuleLevel::CONTAINMENT
            {
                let (exempt, until) = (Some(entry.proposal.agent), now.plus_ms(QUARANTINE_HOLD_MS));
                let known = self.holds.entry(action.service.clone());
                let hold = known.or_insert(KnownHold { exempt, until });
                hold.until = hold.until.max(until);
            }
        }
        match (command, &response.answer) {
            (
                Command::Hold {
                    service,
                    duration_ms,
                    ..
                },
                Reply::Done,
            ) => {
                let (exempt, until) = (None, now.plus_ms(*duration_ms));
                self.holds
                    .insert(service.clone(), KnownHold { exempt, until });
            }
            (Command::LiftHold { service }, Reply::Done) => drop(self.holds.remove(service)),
            _ => {}
        }
    }

    pub(super) fn is_held(&self, state: &State, entry: &LedgerEntry) -> bool {
        let hold = self.holds.get(&entry.work.action().service);
        hold.is_some_and(|it| it.until > state.now() && it.exempt != Some(entry.proposal.agent))
    }
}
