//! Worlds that many tests start from, the steps that they take, and what they assert.

use super::commands::*;
use super::world::*;
use crate::{Reply, RestoreParams, RuleLevel, Settings, State, UnsignedDecision, apply};
use picket_core::coordination::{AttributedRequest, Command};
use picket_core::facts::ServiceFacts;
use picket_core::ids::{AgentKind, EntryId, Principal, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::outcome::{Adjudication, Outcome};
use picket_core::phase::{Phase, PhaseState};
use picket_core::policy::Policy;
use picket_core::proposal::Proposal;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

impl World {
    pub fn with(edit: impl FnOnce(&mut Settings)) -> Self {
        Self::in_phase_with(Phase::Autonomous, edit)
    }

    pub fn in_phase(phase: Phase) -> Self {
        Self::with_settings_and_phase(demo_settings(), phase)
    }

    pub fn in_phase_with(phase: Phase, edit: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = demo_settings();
        edit(&mut settings);
        Self::with_settings_and_phase(settings, phase)
    }

    /// Returns a world with a permit to give the first workload of `shop` more memory.
    pub fn permitted() -> (Self, EntryId) {
        let mut w = Self::new();
        let id = w.expect_permitted(more_memory(1));
        (w, id)
    }

    /// Like [`Self::permitted`], after the claim.
    pub fn claimed() -> (Self, EntryId) {
        let (mut w, id) = Self::permitted();
        w.claim(&id);
        (w, id)
    }

    /// Like [`Self::permitted`], after the action was applied.
    pub fn applied() -> (Self, EntryId) {
        let mut w = Self::new();
        let id = w.propose_and_apply(more_memory(1));
        (w, id)
    }

    /// Like [`Self::applied`], after the grade.
    pub fn graded(outcome: Outcome) -> (Self, EntryId) {
        let (mut w, id) = Self::applied();
        assert_eq!(w.grade(&id, outcome), Reply::Done);
        (w, id)
    }

    /// Like [`Self::graded`] with a regression. The second entry is the undo.
    pub fn undoing() -> (Self, EntryId, EntryId) {
        let (w, id) = Self::graded(regressed_outcome());
        w.assert_state(&id, EntryState::Undoing);
        let undo = w.entry(&id).child.unwrap();
        (w, id, undo)
    }

    /// Like [`Self::permitted`], but in Assist, where the action waits for a person.
    pub fn awaiting_approval() -> (Self, EntryId) {
        let mut w = Self::in_phase(Phase::Assist);
        let id = w.expect_asked(more_memory(1));
        (w, id)
    }

    /// Changes both replicas without a command.
    pub fn edit_state(&mut self, edit: impl Fn(&mut State)) {
        edit(&mut self.state);
        edit(&mut self.twin);
    }

    pub fn raise_level(&mut self, RuleLevel(level): RuleLevel) {
        self.send(&Principal::Node(1), Command::RaiseRules { level });
    }

    /// Sends a command under a request id of the test's choice.
    pub fn send_as(&mut self, who: &Principal, id: &str, command: Command) -> Reply {
        self.send_request(who, with_id(id, command)).answer
    }

    /// Applies a command to the first replica only, without the checks of [`Self::send`].
    pub fn send_unchecked(&mut self, who: &Principal, command: Command) -> Reply {
        self.said += 1;
        let request = with_id(format!("r{}", self.said), command);
        let said = AttributedRequest::new(who.clone(), request);
        apply(&mut self.state, &said, self.now).answer
    }

    #[track_caller]
    pub fn expect_done(&mut self, who: &Principal, command: Command) {
        let reply = self.send(who, command.clone());
        assert_eq!(reply, Reply::Done, "{who}: {command:?}");
    }

    /// Asserts that this rule alone refuses the command.
    #[track_caller]
    pub fn expect_refused(&mut self, who: &Principal, command: Command, rule: LimitRule) {
        let reply = self.send(who, command.clone());
        assert!(
            is_refusal(&reply, rule),
            "{who}: {command:?} is not refused for {rule:?} alone: {reply:?}"
        );
    }

    /// Asserts that the proposal waits for a person's approval.
    #[track_caller]
    pub fn expect_asked(&mut self, proposal: Proposal) -> EntryId {
        let (id, ruling) = self.propose(proposal);
        assert_eq!(ruling, UnsignedDecision::AwaitingApproval);
        self.assert_state(&id, EntryState::AwaitingApproval);
        id
    }

    #[track_caller]
    pub fn expect_shadowed(&mut self, proposal: Proposal) {
        assert_eq!(self.propose(proposal).1, UnsignedDecision::Shadowed);
    }

    /// Asserts that the proposal is queued behind `position` others.
    #[track_caller]
    pub fn expect_position(&mut self, proposal: Proposal, position: u32) -> EntryId {
        let (id, ruling) = self.propose(proposal);
        assert_eq!(ruling, UnsignedDecision::Queued { position });
        id
    }

    #[track_caller]
    pub fn expect_claim_refused(&mut self, id: &EntryId, rules: &[LimitRule]) {
        assert_eq!(self.try_claim(self.claim_request(id)), Err(rules.to_vec()));
    }

    #[track_caller]
    pub fn assert_state(&self, id: &EntryId, expected: EntryState) {
        let entry = self.entry(id);
        assert_eq!(entry.state, expected, "{id}: {:?}", entry.violations);
    }

    /// Asserts that the first reason why an entry is denied or waits contains these words.
    #[track_caller]
    pub fn assert_reason(&self, id: &EntryId, words: &str) {
        let violations = self.entry(id).violations;
        assert!(violations[0].reason.contains(words), "{violations:?}");
    }

    /// Returns the approval of what the dashboard would show now.
    pub fn approval(&self, id: &EntryId) -> Command {
        Command::Approve {
            entry: id.clone(),
            digest: self.entry(id).digest,
            stop_epoch: self.stop_epoch(),
        }
    }

    pub fn approve_as(&mut self, who: &Principal, id: &EntryId) -> Reply {
        self.send(who, self.approval(id))
    }

    pub fn approve(&mut self, id: &EntryId) -> Reply {
        self.approve_as(&human(), id)
    }

    /// Approves an entry, and supplies the fresh facts and evidence that its permit needs.
    #[track_caller]
    pub fn approve_and_refresh(&mut self, id: &EntryId) {
        assert_eq!(self.approve(id), Reply::Done);
        self.advance_and_post_facts();
        self.refresh(id);
    }

    pub fn deny(&mut self, id: &EntryId) -> Reply {
        let deny = Command::Deny {
            entry: id.clone(),
            why: "not today".into(),
        };
        self.send(&human(), deny)
    }

    /// Confirms as the entry's agent that its evidence still holds.
    pub fn refresh(&mut self, id: &EntryId) -> Reply {
        self.refresh_as_of(id, self.state.now())
    }

    pub fn refresh_as_of(&mut self, id: &EntryId, evidence_echo: Timestamp) -> Reply {
        let entry = self.entry(id);
        let refresh = Command::Refresh {
            entry: entry.id,
            digest: entry.digest,
            evidence_echo,
        };
        self.send(&Principal::Agent(entry.proposal.agent), refresh)
    }

    /// Claims a permit, and reports its action as applied.
    #[track_caller]
    pub fn carry_out(&mut self, id: &EntryId) {
        self.claim(id);
        assert_eq!(self.report(id, applied_report()), Reply::Done);
    }

    pub fn raise_fence(&mut self) -> Reply {
        let raised = Command::FenceRaised {
            actuator_epoch: self.actuator,
            stop_epoch: self.stop_epoch(),
        };
        self.send(&actuator(), raised)
    }

    pub fn judge(&mut self, adjudication: Adjudication) -> Reply {
        self.send(&human(), Command::Adjudicate { adjudication })
    }

    /// Lets time pass, and then posts fresh facts.
    pub fn wait_ms(&mut self, ms: i64) {
        self.advance_ms(ms);
        self.advance_and_post_facts();
    }

    /// Returns what the observer will post next about a workload.
    pub fn facts_of(&mut self, service: &ServiceId) -> &mut ServiceFacts {
        self.facts.services.get_mut(service).unwrap()
    }

    /// Changes the facts about a workload, and posts them.
    pub fn edit_facts(&mut self, service: &ServiceId, edit: impl FnOnce(&mut ServiceFacts)) {
        edit(self.facts_of(service));
        self.advance_and_post_facts();
    }

    pub fn edit_all_facts(&mut self, edit: impl FnMut(&mut ServiceFacts)) {
        self.facts.services.values_mut().for_each(edit);
        self.advance_and_post_facts();
    }

    /// Breaks pods of an unrelated workload. The budget of the sample cluster is 16 pods.
    pub fn break_pods_elsewhere(&mut self, pods: u32) {
        self.facts_of(&service("pay", 19)).disrupted_by_others = pods;
        self.advance_and_post_facts();
    }

    /// Returns the command that saves the policy in force as the next version, with this change.
    pub fn policy_change(&self, edit: impl FnOnce(&mut Policy)) -> Command {
        let mut policy = self.state.policy();
        policy.version += 1;
        edit(&mut policy);
        policy_command(policy)
    }

    #[track_caller]
    pub fn edit_policy(&mut self, edit: impl FnOnce(&mut Policy)) {
        self.expect_done(&human(), self.policy_change(edit));
    }

    /// Saves a policy as the next version.
    pub fn save(&mut self, mut policy: Policy) -> Reply {
        let in_force = self.state.policy();
        policy.version = in_force.version + 1;
        self.send(&human(), policy.into_command(&in_force))
    }

    pub fn restore_params(&self, restore_epoch: u64) -> RestoreParams {
        RestoreParams {
            by: human(),
            restore_epoch,
            at: self.now,
        }
    }

    /// Replaces the state with one that is restored from a backup of it.
    pub fn restore(&mut self) {
        let backup = snapshot_round_trip(&self.state);
        self.replace_state(backup.restore(&self.restore_params(1)).unwrap());
    }

    /// Returns the state as a snapshot holds it.
    pub fn stored(&self) -> String {
        serde_json::to_string(&self.state).unwrap()
    }

    pub fn sre_phase_state(&self) -> PhaseState {
        self.state.status().phases[&AgentKind::Sre].state.clone()
    }

    /// Returns how many of the SRE agent's episodes were judged, and how many were right.
    pub fn sre_record(&self) -> (u32, u32) {
        let known = self.sre_phase_state();
        (known.episodes, known.correct)
    }
}

pub fn snapshot_round_trip(state: &State) -> State {
    serde_json::from_slice(&serde_json::to_vec(state).unwrap()).unwrap()
}

#[track_caller]
pub fn leased_tokens(reply: Reply) -> BTreeMap<Scope, FencingToken> {
    match reply {
        Reply::Leased { tokens, .. } => tokens,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
pub fn denial_rules(reply: Reply) -> Vec<LimitRule> {
    match reply {
        Reply::Decided {
            ruling: UnsignedDecision::Denied { violations },
            ..
        } => violations.iter().map(|violation| violation.rule).collect(),
        other => panic!("{other:?}"),
    }
}

fn is_refusal(reply: &Reply, rule: LimitRule) -> bool {
    matches!(reply, Reply::Refused { .. }) && refusal_rules(reply.clone()) == [rule]
}

/// Asserts that this rule alone has refused a command.
#[track_caller]
pub fn assert_refusal(reply: Reply, rule: LimitRule) {
    assert!(is_refusal(&reply, rule), "not {rule:?} alone: {reply:?}");
}

/// Asserts that the first reason of a refusal contains these words.
#[track_caller]
pub fn assert_refusal_says(reply: Reply, words: &str) {
    let Reply::Refused { violations } = reply else {
        panic!("{words}: {reply:?}")
    };
    assert!(violations[0].reason.contains(words), "{violations:?}");
}
