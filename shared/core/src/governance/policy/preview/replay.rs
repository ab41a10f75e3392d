//! Decides past proposals again under one policy, with the actions that this policy would have let
//! run before each.

use super::{PastDecision, Verdict};
use crate::facts::ServiceFacts;
use crate::freeze::check_freezes;
use crate::ids::ClusterName;
use crate::ledger::EntryState;
use crate::limits::{
    LimitRule, STEPS_PER_HOUR_MAX, Violation, Wording, check_confidence, check_cooldown,
    is_further_step, is_left_to_approver,
};
use crate::mitigation::MITIGATION;
use crate::phase::Phase;
use crate::policy::Policy;
use crate::proposal::Proposal;
use crate::rules::{RuleAnswer, RuleQuestion};
use crate::time::{HOUR_MS, Timestamp};
use crate::workload::unsupported_reason;
use std::collections::BTreeMap;

/// An action that ran, or would have run.
struct Act<'a> {
    proposal: &'a Proposal,
    /// Its states from the claim on; never empty.
    history: Vec<(Timestamp, EntryState)>,
}

const fn is_unresolved(state: EntryState) -> bool {
    state.is_unresolved_claim() || matches!(state, EntryState::Observing)
}

impl Act<'_> {
    fn started_within_hour(&self, now: Timestamp) -> bool {
        (0..HOUR_MS).contains(&now.since_ms(self.history[0].0))
    }

    fn state_at(&self, now: Timestamp) -> Option<EntryState> {
        let reached = self.history.iter().rev().find(|(at, _)| *at <= now);
        reached.map(|(_, state)| *state)
    }

    /// Returns when the action last started a cooldown.
    fn resolved_at(&self, now: Timestamp) -> Option<Timestamp> {
        self.history.windows(2).rev().find_map(|pair| {
            let ((_, from), (at, to)) = (pair[0], pair[1]);
            (at <= now && is_unresolved(from) && !is_unresolved(to)).then_some(at)
        })
    }
}

pub(super) struct Replay<'a> {
    policy: &'a Policy,
    /// An action that ended longer ago than this affects no decision.
    memory_ms: i64,
    acts: BTreeMap<&'a ClusterName, Vec<Act<'a>>>,
}

impl<'a> Replay<'a> {
    pub(super) fn new(policy: &'a Policy) -> Self {
        let cooldowns = policy
            .agents
            .values()
            .flat_map(|own| {
                own.places
                    .iter()
                    .map(|one| &one.limits)
                    .chain([&own.limits])
            })
            .filter_map(|limits| limits.cooldown_ms);
        Self {
            policy,
            memory_ms: cooldowns.fold(policy.limits.cooldown_ms.max(HOUR_MS), i64::max),
            acts: BTreeMap::new(),
        }
    }

    pub(super) fn keeps_in_observe(&self, past: &PastDecision) -> bool {
        self.caps_for(&past.proposal).contains(&Phase::Observe)
    }

    fn caps_for(&self, proposal: &Proposal) -> Vec<Phase> {
        let caps = self.policy.caps.iter();
        caps.filter(|cap| cap.covers(proposal.agent, &proposal.action))
            .map(|cap| cap.at_most)
            .collect()
    }

    /// Returns the verdict with its reasons, and remembers the action unless it is refused.
    pub(super) fn decide(
        &mut self,
        past: &'a PastDecision,
        asked: &RuleQuestion,
        ignores_observe: bool,
        evaluate: &mut impl FnMut(&str, &RuleQuestion) -> RuleAnswer,
    ) -> (Verdict, Vec<String>) {
        let own_phase = match asked.uncapped_phase.unwrap_or(asked.phase) {
            Phase::Observe => Phase::Autonomous,
            phase => phase,
        };
        let caps = self.caps_for(&past.proposal).into_iter();
        let phase = caps
            .filter(|cap| !(ignores_observe && *cap == Phase::Observe))
            .fold(own_phase, Phase::min);
        let mut broken = self.check_limits(&past.proposal, asked, past.at());
        broken.extend(other_refusals(past));
        if past.proposal.is_suggested() {
            let is_off = !self.policy.allow_suggestions;
            let why = Wording::Current.suggestions_not_allowed();
            broken.extend(is_off.then(|| Violation::new(LimitRule::UserPolicy, None, why)));
        } else if past.proposal.is_requested() && !self.policy.allow_requests {
            let why = Wording::Current.requests_not_allowed();
            broken.push(Violation::new(LimitRule::UserPolicy, None, why));
        }
        let (action, mut playbooks) = (&past.proposal.action, self.policy.playbooks().iter());
        if past.proposal.is_playbook()
            && !playbooks.any(|one| {
                one.action.kind() == action.kind() && one.selector.matches(&action.service)
            })
        {
            let why = Wording::Current.no_playbook_due(&action.service);
            broken.push(Violation::new(LimitRule::UserPolicy, None, why));
        }
        if let Some(rules) = self.policy.rules.get(&past.proposal.agent) {
            let question = RuleQuestion {
                phase,
                ..asked.clone()
            };
            broken.extend(evaluate(rules, &question).violation());
        }
        let mut why: Vec<String> = broken.into_iter().map(|one| one.reason).collect();
        if phase == Phase::Observe {
            why.push("a cap keeps it in Observe".to_owned());
        }
        if !why.is_empty() {
            return (Verdict::Refused, why);
        }
        match past.history.first() {
            // Nothing tells how long it would have taken, so it ends at once.
            Some(&(at, EntryState::Denied | EntryState::Shadowed)) => {
                self.record(
                    past,
                    vec![(at, EntryState::Claimed), (at, EntryState::Settled)],
                );
            }
            _ => self.record_as_it_happened(past),
        }
        self.approval_for(past, asked, phase)
    }

    /// Remembers the action if an actuator claimed it.
    pub(super) fn record_as_it_happened(&mut self, past: &'a PastDecision) {
        let states = past.history.iter().copied();
        let claimed: Vec<_> = states
            .skip_while(|(_, state)| *state != EntryState::Claimed)
            .collect();
        if !claimed.is_empty() {
            self.record(past, claimed);
        }
    }

    fn record(&mut self, past: &'a PastDecision, history: Vec<(Timestamp, EntryState)>) {
        let (proposal, oldest) = (&past.proposal, past.at().plus_ms(-self.memory_ms));
        let acts = self
            .acts
            .entry(&proposal.action.service.cluster)
            .or_default();
        acts.retain(|act| {
            let last = act.history.last();
            last.is_some_and(|(at, state)| *at > oldest || is_unresolved(*state))
        });
        acts.push(Act { proposal, history });
    }

    fn check_limits(
        &self,
        proposal: &Proposal,
        asked: &RuleQuestion,
        now: Timestamp,
    ) -> Vec<Violation> {
        let (agent, action, mesh) = (proposal.agent, &proposal.action, &self.policy.limits);
        let (kind, service, wording) = (action.kind(), &action.service, Wording::Current);
        let acts = self
            .acts
            .get(&service.cluster)
            .map_or(&[][..], Vec::as_slice);
        let is_alike = |act: &&Act<'_>| {
            act.proposal.action.kind() == kind && act.proposal.action.service == *service
        };
        let alike: Vec<&Act<'_>> = acts.iter().filter(is_alike).collect();
        let recent = || acts.iter().filter(|act| act.started_within_hour(now));
        let is_open = |act: &&Act<'_>| act.state_at(now).is_some_and(is_unresolved);
        let until = if alike.iter().any(is_open) {
            Some(Timestamp(i64::MAX))
        } else {
            cooling_since(&alike, proposal, false, now).map(|at| at.plus_ms(mesh.cooldown_ms))
        };
        let (started, max) = (recent().count(), mesh.max_actions_per_hour);
        let rate = (started >= max as usize).then(|| {
            let why = wording.rate_limit(started, &service.cluster, max);
            Violation::new(LimitRule::RateLimit, None, why)
        });
        let mut broken: Vec<Violation> = [
            unsupported_reason(action).map(|why| Violation::new(LimitRule::NotAllowed, None, why)),
            check_confidence(mesh, kind, proposal.confidence, wording),
            check_freezes(&self.policy.freezes, agent, action, now),
            rate,
            check_cooldown(kind, service, until, now, wording),
        ]
        .into_iter()
        .flatten()
        .map(|violation| violation.with_setting_name(kind, wording))
        .collect();
        if let Some(section) = self.policy.agents.get(&agent) {
            let own = recent().filter(|act| act.proposal.agent == agent);
            let started: Vec<_> = own.map(|act| &act.proposal.action.service).collect();
            let resolved_at = cooling_since(&alike, proposal, true, now);
            broken.extend(section.check(proposal, resolved_at, &started, now));
        }
        let known = ServiceFacts {
            desired: asked.desired,
            ..ServiceFacts::default()
        };
        let lacks_diagnosis =
            proposal.cause == MITIGATION || proposal.is_requested() || proposal.is_playbook();
        broken.retain(|violation| {
            !is_left_to_approver(violation.rule, proposal, lacks_diagnosis, Some(&known))
        });
        broken
    }

    fn approval_for(
        &self,
        past: &PastDecision,
        asked: &RuleQuestion,
        phase: Phase,
    ) -> (Verdict, Vec<String>) {
        use LimitRule as L;
        let (severity, policy) = (asked.severity.number(), self.policy);
        let own = policy.agents.get(&past.proposal.agent);
        let stored = past.violations.iter();
        let revert = past.proposal.action.remediation.revert();
        let mut why: Vec<String> = stored
            .filter(|one| match one.rule {
                L::Oscillation | L::Guarded | L::LastReadyPod | L::Held => true,
                // The policy decides about a revert, below.
                L::NeedsPerson => revert.is_none() || one.invariant.is_some(),
                _ => false,
            })
            .map(|one| one.reason.clone())
            .collect();
        let unknown_cause = String::from(Wording::Current.mitigation_needs_person());
        if past.proposal.cause == MITIGATION && !why.contains(&unknown_cause) {
            why.push(unknown_cause);
        }
        let is_requested = past.proposal.is_requested();
        if is_requested {
            let who = if past.proposal.is_suggested() {
                "a model"
            } else {
                "a person"
            };
            why.push(format!("{who} asked for it"));
        }
        if !past.proposal.approval_reasons.is_empty() && past.proposal.cause != MITIGATION {
            let left = String::from(Wording::Current.agent_needs_person());
            why.extend((!why.contains(&left)).then_some(left));
        } else if severity <= 2
            || policy.approval_severities.contains(&severity)
            || own.is_some_and(|own| own.needs_approval(&past.proposal.action.service, severity))
        {
            why.push(format!("severity {severity} needs approval"));
        }
        if !past.proposal.action.remediation.steps().is_empty() && why.is_empty() {
            why.push("a restore always needs approval".to_owned());
        }
        if let Some(revert) = revert {
            let reason = revert.approval_reason(policy.revert_without_approval);
            why.extend(reason.map(String::from));
        }
        // A playbook without a standing approval has that among its stored reasons.
        let follows_phase =
            !past.proposal.is_playbook() || self.caps_for(&past.proposal).contains(&Phase::Assist);
        if phase == Phase::Assist && follows_phase {
            why.push("its phase is Assist".to_owned());
        }
        if why.is_empty() {
            (Verdict::Allowed, why)
        } else if policy.two_person_severities.contains(&severity) {
            why.push(format!("severity {severity} needs two approvers"));
            (Verdict::NeedsTwoApprovals, why)
        } else if past.proposal.cause == MITIGATION && policy.two_person_severities.contains(&2) {
            why.push("a mitigation needs two approvers, like severity 2".to_owned());
            (Verdict::NeedsTwoApprovals, why)
        } else if is_requested && policy.two_person_severities.contains(&2) {
            why.push("a request needs a second person, like severity 2".to_owned());
            (Verdict::NeedsTwoApprovals, why)
        } else {
            (Verdict::NeedsApproval, why)
        }
    }
}

/// Returns when the last of these actions was resolved, or the last of the proposal's own agent.
/// Returns `None` if the proposal is a further step of that action.
fn cooling_since(
    alike: &[&Act<'_>],
    proposal: &Proposal,
    only_own: bool,
    now: Timestamp,
) -> Option<Timestamp> {
    let counted = alike
        .iter()
        .filter(|act| !only_own || act.proposal.agent == proposal.agent);
    let (at, last) = counted
        .filter_map(|act| Some((act.resolved_at(now)?, act)))
        .max_by_key(|(at, _)| *at)?;
    let steps = alike.iter().filter(|act| act.started_within_hour(now));
    let is_next_step = last.state_at(now) == Some(EntryState::Settled)
        && (last.proposal.agent, &last.proposal.incident) == (proposal.agent, &proposal.incident)
        && is_further_step(
            &proposal.action.remediation,
            &last.proposal.action.remediation,
        )
        && steps.count() < STEPS_PER_HOUR_MAX;
    (!is_next_step).then_some(at)
}

/// Returns the stored reasons for a denial that no replay can change.
fn other_refusals(past: &PastDecision) -> Vec<Violation> {
    use LimitRule as L;
    if !matches!(past.history.first(), Some((_, EntryState::Denied))) {
        return Vec::new();
    }
    let is_replayed = |one: &Violation| match one.rule {
        L::Confidence | L::Cooldown | L::RateLimit | L::ChangeFreeze | L::UserPolicy => true,
        // With an invariant, the manifest refused it.
        L::NotAllowed => one.invariant.is_none(),
        _ => false,
    };
    let mut others = past.violations.clone();
    others.retain(|one| !is_replayed(one));
    if others.len() < past.violations.len() {
        // A denial also lists what the action would only have waited for.
        others.retain(|one| {
            !one.rule.is_wait_reason() || matches!(one.rule, L::TargetBusy | L::StaleEvidence)
        });
    }
    others
}
