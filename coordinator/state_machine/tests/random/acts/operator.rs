//! Random test steps for an operator.

use super::*;

const PHASES: [Phase; 3] = [Phase::Observe, Phase::Assist, Phase::Autonomous];

impl CheckedWorld {
    pub(super) fn run_operator_step(&mut self, act: &Move) {
        match act {
            Move::Approve { entry } => {
                let id = self.pick_entry_in_state(*entry, EntryState::AwaitingApproval);
                if self.w.state.entry(&id).is_some() {
                    self.w.approve(&id);
                }
            }
            Move::Refresh { entry } => {
                let id = self.pick_entry_in_state(*entry, EntryState::Approved);
                if self.w.state.entry(&id).is_some() {
                    self.w.refresh(&id);
                }
            }
            Move::Deny { entry } => drop(self.w.deny(&self.pick_entry(*entry))),
            Move::Undo { entry, late } => {
                let entry = self.pick_entry_in_state(*entry, EntryState::Inconclusive);
                let stop_epoch = self.shown_stop_epoch(*late);
                self.send_authorisation(stop_epoch, Command::Undo { entry, stop_epoch });
            }
            Move::Resolve { entry, how, late } => {
                let (entry, stop_epoch) = (self.pick_entry(*entry), self.shown_stop_epoch(*late));
                match how {
                    0 => drop(self.w.resolve(&entry, Resolution::Settled)),
                    1 => drop(self.w.resolve(&entry, Resolution::Failed)),
                    _ => self.send_authorisation(
                        stop_epoch,
                        Command::Resolve {
                            entry,
                            resolution: Resolution::Undo { stop_epoch },
                        },
                    ),
                }
            }
            Move::Stop { keep_undos } => self.stop(*keep_undos),
            // An action causes a regression, and an operator sets STOP.
            Move::RegressThenStop { entry, keep_undos } => {
                let id = self.pick_entry_in_state(*entry, EntryState::Observing);
                self.w.grade(&id, regressed_outcome());
                self.stop(*keep_undos);
            }
            // Two operators set STOP. The second does not know that the first forbade undos. Then
            // an action causes a regression.
            Move::StopTwiceThenRegress { entry } => {
                self.stop(false);
                self.stop(true);
                let id = self.pick_entry_in_state(*entry, EntryState::Observing);
                self.w.grade(&id, regressed_outcome());
            }
            // An action cannot be graded, and an operator undoes it before the observer posts new
            // facts.
            Move::UndoInconclusive { entry } => {
                let id = self.pick_entry_in_state(*entry, EntryState::Observing);
                self.w.grade(&id, inconclusive_outcome());
                self.w.undo(&id);
            }
            Move::Fence => drop(self.w.raise_fence()),
            Move::Resume { late } => {
                let stop_epoch = self.shown_stop_epoch(*late);
                self.send_authorisation(stop_epoch, Command::Resume { stop_epoch });
            }
            Move::Phase { agent, phase, late } => {
                let agent = *AgentKind::ALL.get(*agent as usize).unwrap_or(&CACHE_AGENT);
                let phase = PHASES[*phase as usize];
                let stop_epoch = self.shown_stop_epoch(*late);
                let command = phase_command(agent, phase, stop_epoch);
                let phases = self.w.state.status().phases;
                if phases
                    .get(&agent)
                    .is_some_and(|view| phase > view.state.phase)
                {
                    self.send_authorisation(stop_epoch, command);
                } else {
                    self.w.send(&human(), command);
                }
            }
            Move::RegisterAgent {
                priority,
                may_restart,
                promote,
            } => {
                use LeasePriority::{Containment, Repair, Savings};
                let priority = [Containment, Repair, Savings][*priority as usize];
                let remedies = &[RemediationKind::RolloutRestart][..usize::from(*may_restart)];
                assert_eq!(
                    self.w.register_agent(cache_manifest(priority, remedies)),
                    Reply::Done
                );
                if *promote {
                    self.w.set_phase(CACHE_AGENT, Phase::Autonomous);
                }
            }
            Move::Freeze { ms } => {
                let until = self.w.state.now().plus_ms(*ms);
                let freezes = vec![freeze_between(Timestamp(0), until)];
                let change = self.w.policy_change(|policy| policy.freezes = freezes);
                if self.w.send(&human(), change) == Reply::Done {
                    self.frozen_until = Some(until);
                }
            }
            Move::ResetBreaker => {
                let reset = Command::ResetBreaker {
                    cluster: CLUSTER.into(),
                    why: String::new(),
                };
                let said = self.w.send(&human(), reset);
                self.broken &= said != Reply::Done;
            }
            Move::Cap { phase } => {
                self.frozen_until = None;
                let cap = cap_namespace("pay", PHASES[*phase as usize]);
                let version = self.w.state.status().policy_version + 1;
                let policy = Policy {
                    version,
                    limits: self.w.state.policy().limits,
                    caps: vec![cap],
                    ..Policy::default()
                };
                self.w.send(&human(), policy_command(policy));
            }
            Move::Violation => {
                let report = violation_command(Some(AgentKind::FinOps));
                self.w.send(&Principal::Dashboard, report);
            }
            Move::Read { others, tier } => {
                self.w.facts_of(&service("pay", 19)).disrupted_by_others = u32::from(*others);
                self.w.facts_of(&service("shop", 0)).tier = *tier;
                // The cluster starts to depend on one service, and the update strategy of another
                // changes.
                let guard = if *tier == 3 {
                    Guard::Webhook
                } else {
                    Guard::Free
                };
                self.w.facts_of(&service("pay", 4)).guard = guard;
                let kept_ready = if others.is_multiple_of(4) { 0 } else { 3 };
                self.w.facts_of(&service("shop", 4)).kept_ready = Some(kept_ready);
                for known in self.w.facts.services.values_mut() {
                    known.callers_unknown = others % 4 == 3;
                }
                // Half of the readings show every rollout as complete.
                for entry in self.w.state.entries(0) {
                    let known = self.w.facts.services.get_mut(&entry.work.action().service);
                    if entry.state == EntryState::Observing && others % 2 == 1 {
                        known.unwrap().rolled_out = Some(entry.id);
                    }
                }
                self.w.post_facts();
            }
            // More actions are proposed at one moment than the budget allows.
            Move::ProposeOverBudget { others } => {
                self.w.facts_of(&service("pay", 19)).disrupted_by_others = u32::from(*others);
                self.w.post_facts();
                for proposal in [
                    more_memory(5),
                    resize_proposal(service("pay", 5)),
                    restart_proposal(service("pay", 6)),
                ] {
                    self.w.propose(proposal);
                }
            }
            Move::AdvanceTime { ms } => self.w.advance_ms(*ms),
            Move::Takeover { observer: true } => self.w.observer = self.w.register(&observer()),
            Move::Takeover { observer: false } => self.w.actuator = self.w.register(&actuator()),
            _ => {}
        }
    }
}
