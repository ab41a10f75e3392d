//! The possible steps in each state, and their effects.

use crate::actuator::{claiming, proving, retrying, writing};
use crate::coordinator::entries::transition;
use crate::coordinator::{
    admission, authority, claim, grade, report, restore, standing, stop, undo, withdraw,
};
use crate::ledger::{EntryState, Event};
use crate::message::{Grade, Message};
use crate::rules::Rule;
use crate::setup::{
    ACTIONS_MAX, ACTUATORS, AutonomyPhase, LEDGER_SLOTS, OBSERVERS, SCOPES, Setup, is_undo,
};
use crate::state::State;
use crate::step::{ResponseDelivery, Step};
use crate::{properties, world};
use stateright::{Model, Property};

impl Model for Setup {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::initial(self)]
    }

    fn actions(&self, s: &State, steps: &mut Vec<Step>) {
        if !s.broken.is_none() {
            // The search can end at the first violation.
            return;
        }
        for message in s.network.iter() {
            steps.push(Step::Deliver(message, ResponseDelivery::Lost));
            if matches!(message, Message::Write { .. } | Message::Fence { .. }) {
                steps.push(Step::Deliver(message, ResponseDelivery::Heard));
            }
        }
        self.add_entry_steps(s, steps);
        self.add_actuator_steps(s, steps);
        self.add_operator_steps(s, steps);
        self.add_observer_steps(steps);
        self.add_environment_steps(steps);
        if self.bounds.restores > 0 {
            self.add_restore_steps(s, steps);
        }
    }

    fn next_state(&self, before: &State, action: Step) -> Option<State> {
        let mut s = before.clone();
        if !self.apply(&mut s, action) {
            return None;
        }
        properties::check_state(self, &mut s);
        // Ignore steps that change nothing.
        (s != *before).then_some(s)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all_properties(self)
    }
}

impl Setup {
    fn add_entry_steps(&self, s: &State, steps: &mut Vec<Step>) {
        for slot in 0..LEDGER_SLOTS as u8 {
            let Some(entry) = s.coordinator.entries[slot as usize] else {
                if (slot as usize) < self.acts.len() {
                    steps.push(Step::Propose(slot));
                    if self.bounds.ticks > 0 {
                        steps.push(Step::ReadEvidence(slot));
                    }
                }
                continue;
            };
            match entry.state {
                EntryState::AwaitingApproval => steps.push(Step::SendApproval(slot)),
                EntryState::Approved | EntryState::Queued => steps.push(Step::AdvanceEntry(slot)),
                EntryState::Permitted => {
                    steps.extend((0..ACTUATORS as u8).map(|a| Step::SendClaim(a, slot)));
                    steps.push(Step::Preempt(slot));
                }
                EntryState::Claimed => {
                    steps.push(Step::Preempt(slot));
                    if self.bounds.deadlines {
                        steps.push(Step::DeadlinePasses(slot));
                    }
                }
                EntryState::Observing | EntryState::Inconclusive => {
                    self.add_grading_steps(slot, steps)
                }
                EntryState::Settled if self.bounds.late && !is_undo(slot) => {
                    self.add_finished_entry_steps(slot, steps)
                }
                _ => {}
            }
            if matches!(
                entry.state,
                EntryState::Indeterminate | EntryState::UndoFailed
            ) && s.counts.resolves < self.bounds.resolves
            {
                steps.extend([Step::Resolve(slot, true), Step::Resolve(slot, false)]);
            }
            if entry.state.is_before_claim() && self.bounds.expiry {
                steps.push(Step::Expire(slot));
            }
            if s.counts.withdrawals < self.bounds.withdrawals {
                steps.push(Step::AgentWithdraws(slot));
                steps.extend((0..ACTUATORS as u8).map(|a| Step::ActuatorWithdraws(a, slot)));
            }
        }
        if self.bounds.severity_rises {
            steps.extend((0..self.acts.len() as u8).map(Step::SeverityRises));
        }
        if self.bounds.playbook_ends {
            steps.extend([Step::StandingEnds, Step::TriggerEnds]);
        }
        if self.bounds.guards {
            steps.extend((0..self.acts.len() as u8).map(Step::BecomeGuarded));
            steps.push(Step::ObserverLosesAccess);
        }
    }

    fn add_grading_steps(&self, slot: u8, steps: &mut Vec<Step>) {
        if self.bounds.grades && self.bounds.grade_messages == 0 {
            steps.extend([Step::Grade(slot, Grade::Good), Step::WindowOver(slot)]);
            if self.bounds.regressions && !is_undo(slot) {
                steps.push(Step::Grade(slot, Grade::Regressed));
            }
        }
        if self.bounds.grade_messages > 0 {
            for observer in 0..OBSERVERS as u8 {
                steps.extend(
                    [Grade::Good, Grade::Regressed]
                        .map(|grade| Step::SendGrade(observer, slot, grade)),
                );
            }
        }
        if self.bounds.undos > 0 && !is_undo(slot) {
            steps.push(Step::RequestUndo(slot));
        }
    }

    fn add_finished_entry_steps(&self, slot: u8, steps: &mut Vec<Step>) {
        if self.bounds.regressions
            && (self.action_spec(slot).saving || !self.rules.has(Rule::LateHarmOfSavings))
        {
            steps.push(Step::Grade(slot, Grade::Regressed));
        }
        if self.bounds.undos > 0 {
            steps.push(Step::RequestUndo(slot));
        }
    }

    fn add_actuator_steps(&self, s: &State, steps: &mut Vec<Step>) {
        for actuator in 0..ACTUATORS as u8 {
            let known = s.actuators[actuator as usize];
            if known.job.is_some() {
                steps.extend(
                    [
                        Step::SendFirstWrite,
                        Step::DropClaim,
                        Step::TimeOut,
                        Step::Prove,
                        Step::Crash,
                        Step::AuditLate,
                    ]
                    .map(|step| step(actuator)),
                );
                if self.bounds.retries {
                    steps.push(Step::Retry(actuator));
                }
            } else if known.epoch != 0 {
                steps.extend((0..LEDGER_SLOTS as u8).map(|slot| Step::TakeOver(actuator, slot)));
            }
            if self.bounds.registrations > 0 {
                steps.push(Step::Register(actuator));
            }
        }
    }

    fn add_operator_steps(&self, s: &State, steps: &mut Vec<Step>) {
        if s.counts.stops < self.bounds.stops {
            steps.push(Step::Stop(false));
            if self.bounds.keeping_stops {
                steps.push(Step::Stop(true));
            }
        }
        if s.counts.releases < self.bounds.releases && s.coordinator.stopped {
            steps.push(Step::SendRelease);
        }
        if s.counts.promotions < self.bounds.promotions {
            steps.extend([Step::SendPromotion(0), Step::SendPromotion(1)]);
        }
    }

    fn add_observer_steps(&self, steps: &mut Vec<Step>) {
        for observer in 0..OBSERVERS as u8 {
            if self.bounds.observer_registrations > 0 {
                steps.push(Step::RegisterObserver(observer));
            }
            if self.bounds.readings > 0 {
                steps.extend([Step::BeginReading(observer), Step::Read(observer)]);
            }
        }
    }

    fn add_environment_steps(&self, steps: &mut Vec<Step>) {
        if self.bounds.ticks > 0 {
            steps.push(Step::Tick);
        }
        if self.bounds.foreign_disruptions > 0 {
            steps.push(Step::Disrupt);
        }
        for slot in 0..self.acts.len() as u8 {
            if self.bounds.heals {
                steps.push(Step::PodsRecover(slot));
            }
            if self.bounds.cooldowns {
                steps.push(Step::CooldownOver(self.action_spec(slot).group));
            }
        }
        for scope in 0..SCOPES as u8 {
            if self.bounds.lease_expiry {
                steps.push(Step::LeaseExpires(scope));
            }
            if self.bounds.other_leases > 0 {
                steps.push(Step::AutomationTakesLease(scope));
            }
        }
        for sink in self.targets() {
            if self.bounds.foreign_writes > 0 {
                steps.extend([
                    Step::ForeignWrite(sink, false),
                    Step::ForeignWrite(sink, true),
                ]);
            }
            if self.bounds.fence_removals > 0 {
                steps.push(Step::RemoveFence(sink));
            }
            if self.bounds.status_writes > 0 {
                steps.push(Step::StatusWrite(sink));
            }
        }
    }

    /// Returns the targets that some action writes.
    fn targets(&self) -> impl Iterator<Item = u8> + '_ {
        (0..crate::setup::TARGET_COUNT as u8)
            .filter(|t| self.acts.iter().any(|a| a.writes.contains(t)))
    }

    fn add_restore_steps(&self, s: &State, steps: &mut Vec<Step>) {
        if s.counts.restores < self.bounds.restores {
            steps.push(if s.backup.is_none() {
                Step::Backup
            } else {
                Step::Restore
            });
        }
        if s.coordinator.gates.is_some() {
            steps.extend([
                Step::RestoreFence(0),
                Step::RestoreFence(1),
                Step::Upload(0),
                Step::Upload(1),
                Step::RestoreDelayPasses,
            ]);
            if self.bounds.waivers {
                steps.extend([Step::Waive(0), Step::Waive(1)]);
            }
        }
    }

    /// Executes a step. Returns `false` if it is not possible in this state.
    fn apply(&self, s: &mut State, action: Step) -> bool {
        match action {
            Step::Deliver(message, answer) => {
                self.deliver(s, message, answer == ResponseDelivery::Heard)
            }
            Step::ReadEvidence(slot) => world::read_evidence(self, s, slot),
            Step::Propose(slot) => admission::propose(self, s, slot),
            Step::SendApproval(slot) => self.send_approval(s, slot),
            Step::AdvanceEntry(slot) => admission::advance_waiting_entry(self, s, slot),
            Step::Expire(slot) => transition(self, s, slot, Event::Expire),
            Step::Preempt(slot) => admission::preempt(self, s, slot),
            Step::SeverityRises(slot) => {
                s.coordinator.severe |= 1 << slot;
                true
            }
            Step::BecomeGuarded(slot) => world::mark_workload_protected(s, slot),
            Step::ObserverLosesAccess => {
                s.coordinator.blind = true;
                true
            }
            Step::SendClaim(actuator, slot) => {
                claiming::record_and_send_claim(self, s, actuator as usize, slot)
            }
            Step::AuditLate(actuator) => {
                claiming::write_audit_record_late(self, s, actuator as usize)
            }
            Step::SendFirstWrite(actuator) => writing::send_first_write(self, s, actuator as usize),
            Step::DropClaim(actuator) => claiming::drop_stale_claim(self, s, actuator as usize),
            Step::TimeOut(actuator) => writing::time_out(s, actuator as usize),
            Step::Retry(actuator) => retrying::retry_refused_write(self, s, actuator as usize),
            Step::Prove(actuator) => proving::determine_write_outcome(self, s, actuator as usize),
            Step::Crash(actuator) => claiming::crash(self, s, actuator as usize),
            Step::Register(actuator) => claiming::register(self, s, actuator as usize),
            Step::TakeOver(actuator, slot) => claiming::take_over(self, s, actuator as usize, slot),
            Step::DeadlinePasses(slot) => report::expire_claim(self, s, slot),
            Step::Grade(slot, grade) => self.grade_without_message(s, slot, grade),
            Step::SendGrade(observer, slot, grade) => {
                self.send_grade(s, observer as usize, slot, grade)
            }
            Step::WindowOver(slot) => grade::end_monitoring_window(self, s, slot),
            Step::Resolve(slot, settled) => {
                s.counts.resolves += 1;
                report::resolve_unknown_outcome(self, s, slot, settled)
            }
            Step::RequestUndo(slot) => self.request_undo(s, slot),
            Step::AgentWithdraws(slot) => self.send_withdrawal(s, slot, None),
            Step::ActuatorWithdraws(actuator, slot) => {
                let known = s.actuators[actuator as usize];
                known.epoch != 0
                    && known.job.is_none()
                    && self.send_withdrawal(s, slot, Some(known.epoch))
            }
            Step::Stop(keep_undos) => {
                s.counts.stops += 1;
                stop::stop(self, s, keep_undos);
                true
            }
            Step::SendRelease => {
                s.counts.releases += 1;
                s.network.send(Message::Release {
                    stop_epoch: s.coordinator.stop_epoch,
                });
                true
            }
            Step::SendPromotion(agent) => self.send_promotion(s, agent),
            other => self.apply_environment_step(s, other),
        }
    }

    fn apply_environment_step(&self, s: &mut State, action: Step) -> bool {
        match action {
            Step::CooldownOver(group) => {
                let bit = 1 << group;
                let running = s.coordinator.cooling & bit != 0;
                s.coordinator.cooling &= !bit;
                if self.rules.has(Rule::M11) {
                    s.truth.cooling &= !bit;
                }
                running
            }
            Step::LeaseExpires(scope) => world::lease_expires(self, s, scope as usize),
            Step::AutomationTakesLease(scope) => {
                world::automation_takes_lease(self, s, scope as usize)
            }
            Step::ForeignWrite(sink, equal) => {
                world::apply_foreign_write(self, s, sink as usize, equal)
            }
            Step::StatusWrite(sink) => world::apply_status_update(self, s, sink as usize),
            Step::RemoveFence(sink) => world::remove_fencing_token(self, s, sink as usize),
            Step::StandingEnds => {
                standing::end(s, self.rules.has(Rule::StandingEnds));
                true
            }
            Step::TriggerEnds => std::mem::take(&mut s.coordinator.attested),
            Step::Tick => world::tick(self, s),
            Step::RegisterObserver(observer) => {
                world::register_observer(self, s, observer as usize)
            }
            Step::BeginReading(observer) => world::begin_cluster_read(self, s, observer as usize),
            Step::Read(observer) => world::read_cluster_and_report(self, s, observer as usize),
            Step::Disrupt => world::take_down_foreign_pod(self, s),
            Step::PodsRecover(slot) => world::recover_pods(self, s, slot),
            Step::Backup => {
                s.backup = Some(Box::new(s.coordinator));
                true
            }
            Step::Restore => {
                s.counts.restores += 1;
                restore::restore(self, s)
            }
            Step::RestoreFence(sink) => restore::raise_fencing_token(self, s, sink as usize),
            Step::Upload(actuator) => restore::upload_journal(self, s, actuator as usize),
            Step::Waive(actuator) => restore::waive_journal(self, s, actuator as usize),
            Step::RestoreDelayPasses => restore::pass_restore_delay(s),
            _ => false,
        }
    }

    fn deliver(&self, s: &mut State, message: Message, answered: bool) -> bool {
        match message {
            Message::Claim {
                id,
                epoch,
                token,
                before,
            } => claim::handle_claim(self, s, id, epoch, token, before),
            Message::Write {
                id,
                write,
                sink,
                token,
                precondition,
                content,
            } => {
                let in_flight = writing::InFlightWrite {
                    id,
                    write,
                    sink,
                    token,
                    precondition,
                    content,
                };
                writing::deliver_write(self, s, in_flight, answered)
            }
            Message::Fence {
                id,
                sink,
                token,
                precondition,
            } => proving::deliver_fencing_request(self, s, id, sink, token, precondition, answered),
            Message::Report { id, epoch, verdict } => {
                report::handle_report(self, s, id, epoch, verdict)
            }
            Message::Approve { id, stop_epoch } => admission::approve(self, s, id, stop_epoch),
            Message::Promote {
                agent,
                to,
                stop_epoch,
            } => authority::promote(self, s, agent, to, stop_epoch),
            Message::Undo { id, stop_epoch } => undo::handle_undo_request(self, s, id, stop_epoch),
            Message::Withdraw { id, epoch } => withdraw::withdraw(self, s, id, epoch),
            Message::Release { stop_epoch } => stop::release_stop(self, s, stop_epoch),
            Message::Facts(facts) => authority::store_observer_report(self, s, facts),
            Message::Grade { id, epoch, grade } => grade::handle_grade(self, s, id, epoch, grade),
            Message::OtherWrite { sink, token } => {
                world::deliver_automation_write(self, s, sink, token)
            }
        }
    }

    fn send_approval(&self, s: &mut State, slot: u8) -> bool {
        let Some(entry) = s.coordinator.entries[slot as usize] else {
            return false;
        };
        s.network.send(Message::Approve {
            id: entry.id,
            stop_epoch: s.coordinator.stop_epoch,
        });
        true
    }

    fn request_undo(&self, s: &mut State, slot: u8) -> bool {
        let Some(entry) =
            s.coordinator.entries[slot as usize].filter(|_| s.counts.undos < self.bounds.undos)
        else {
            return false;
        };
        s.counts.undos += 1;
        s.network.send(Message::Undo {
            id: entry.id,
            stop_epoch: s.coordinator.stop_epoch,
        });
        true
    }

    fn send_withdrawal(&self, s: &mut State, slot: u8, epoch: Option<u8>) -> bool {
        let Some(entry) =
            s.coordinator.entries[slot as usize].filter(|e| e.state.is_before_claim())
        else {
            return false;
        };
        s.counts.withdrawals += 1;
        s.network.send(Message::Withdraw {
            id: entry.id,
            epoch,
        });
        true
    }

    fn grade_without_message(&self, s: &mut State, slot: u8, found: Grade) -> bool {
        let epoch = s.coordinator.observer_epoch;
        s.coordinator.entries[slot as usize]
            .is_some_and(|e| grade::handle_grade(self, s, e.id, epoch, found))
    }

    fn send_grade(&self, s: &mut State, observer: usize, slot: u8, found: Grade) -> bool {
        let epoch = s.observers[observer].epoch;
        if epoch == 0 || s.counts.grade_messages == self.bounds.grade_messages {
            return false;
        }
        s.counts.grade_messages += 1;
        let Some(entry) = s.coordinator.entries[slot as usize] else {
            return false;
        };
        s.network.send(Message::Grade {
            id: entry.id,
            epoch,
            grade: found,
        });
        true
    }

    fn send_promotion(&self, s: &mut State, agent: u8) -> bool {
        let to = match s.coordinator.phases[agent as usize] {
            AutonomyPhase::Observe => AutonomyPhase::Assist,
            AutonomyPhase::Assist => AutonomyPhase::Autonomous,
            AutonomyPhase::Autonomous => return false,
        };
        if !self.acts.iter().take(ACTIONS_MAX).any(|a| a.agent == agent) {
            return false;
        }
        s.counts.promotions += 1;
        s.network.send(Message::Promote {
            agent,
            to,
            stop_epoch: s.coordinator.stop_epoch,
        });
        true
    }
}
