//! Changes the policy at an operator's request. Every change goes through the log and gets a
//! version.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::phase;
use crate::plan::{self, Halt};
use crate::playbook;
use crate::reply::Reply;
use crate::second_offer;
use crate::settings::Settings;
use crate::state::State;
use crate::suggested;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::limits::{LimitRule, Message};
use picket_core::phase::Phase;
use picket_core::policy::{COMMENT_BYTES_MAX, Policy, PolicyVersion};

impl State {
    /// Returns the version of the current policy, and its Cedar rules for the agent.
    #[must_use]
    pub fn policy_version_and_rules(&self, agent: AgentKind) -> (u64, Option<&str>) {
        (
            self.policy_version,
            self.settings.rules.get(&agent).map(String::as_str),
        )
    }

    /// Returns the policy in force.
    #[must_use]
    pub fn policy(&self) -> Policy {
        let Settings {
            limits,
            approval_severities,
            two_person_severities,
            revert_without_approval,
            allow_requests,
            allow_suggestions,
            caps,
            freezes,
            rules,
            agents,
            ..
        } = self.settings.clone();
        let saved = self.policy_record.versions.back();
        Policy {
            version: self.policy_version,
            limits,
            approval_severities,
            two_person_severities,
            revert_without_approval,
            allow_requests,
            allow_suggestions,
            caps,
            freezes,
            rules,
            agents,
            file: saved.and_then(|saved| saved.policy.file.clone()),
            comment: String::new(),
        }
    }

    /// Returns the versions of the policy that are kept, oldest first. The last one is in force.
    #[must_use]
    pub fn policy_versions(&self) -> Vec<PolicyVersion> {
        if self.policy_record.versions.is_empty() {
            return vec![first_version(self)];
        }
        self.policy_record.versions.iter().cloned().collect()
    }
}

/// Returns the policy in force as the start of the history. Nobody knows who set it, or when.
fn first_version(state: &State) -> PolicyVersion {
    PolicyVersion {
        policy: state.policy(),
        by: None,
        at: None,
    }
}

/// Returns what is wrong with the parts of the policy that rule level 8 introduced.
fn check_newer_parts(state: &State, policy: &Policy) -> Option<Message> {
    let wording = state.wording();
    if state.rule_level() < RuleLevel::AGENT_POLICIES {
        return policy
            .needs_eighth_level()
            .then(|| wording.agent_policy_not_in_force());
    }
    let file = policy.file.as_deref().unwrap_or_default();
    for (what, text) in [("`comment`", policy.comment.as_str()), ("`file`", file)] {
        if text.len() > COMMENT_BYTES_MAX {
            return Some(wording.too_long(what, text.len(), COMMENT_BYTES_MAX));
        }
    }
    let (key, why) = policy.refused_keys().into_iter().next()?;
    Some(wording.at_policy_key(key, why))
}

/// Replaces the policy. Existing permits are checked against it when they are claimed. Unclaimed
/// entries are cancelled if their autonomy phase is now Observe, or if the Cedar rules for their
/// agent have changed. The agent can then propose again.
pub(crate) fn set_policy(state: &mut State, who: &Principal, policy: &Policy) -> Reply {
    if policy.version != state.policy_version + 1 {
        let why = state
            .wording()
            .policy_version_conflict(policy.version, state.policy_version);
        return Reply::refused(LimitRule::NotAllowed, why);
    }
    let settings = Settings {
        limits: policy.limits.clone(),
        approval_severities: policy.approval_severities.clone(),
        two_person_severities: policy.two_person_severities.clone(),
        revert_without_approval: policy.revert_without_approval,
        allow_requests: policy.allow_requests,
        allow_suggestions: policy.allow_suggestions,
        caps: policy.caps.clone(),
        freezes: policy.freezes.clone(),
        rules: policy.rules.clone(),
        agents: policy.agents.clone(),
        ..state.settings.clone()
    };
    if let Err(why) = settings.validate() {
        return Reply::refused(LimitRule::Malformed, state.wording().invalid_policy(why));
    }
    if let Some(why) = check_newer_parts(state, policy) {
        return Reply::refused(LimitRule::Malformed, why);
    }
    if state.rule_level() >= RuleLevel::AGENT_POLICIES {
        if state.policy_record.versions.is_empty() {
            let first = first_version(state);
            state.policy_record.push(first);
        }
        let saved = PolicyVersion {
            policy: policy.clone(),
            by: Some(who.to_string()),
            at: Some(state.now()),
        };
        state.policy_record.push(saved);
    }
    let before = std::mem::replace(&mut state.settings, settings);
    state.policy_version = policy.version;
    playbook::follow_policy(state);
    let other_rules = |agent| before.rules.get(&agent) != policy.rules.get(&agent);
    cancel_unclaimed(state, |state, e| {
        phase::effective_phase(state, e) == Phase::Observe
            || other_rules(e.agent())
            || (e.view.requested_by.is_some() && !policy.allow_requests)
    });
    suggested::cancel_outdated(state);
    Reply::Done
}

/// Cancels the barred entries that no actuator has claimed, and the remaining steps of barred
/// plans. Undos are exempt.
pub(crate) fn cancel_unclaimed(state: &mut State, is_barred: impl Fn(&State, &Entry) -> bool) {
    let open = state.open.iter().filter_map(|id| state.entries.get(id));
    let barred = open
        .filter(|e| e.is_before_claim() || e.is_running_plan())
        .filter(|e| !e.is_undo() && !e.is_step() && is_barred(state, e));
    let barred: Vec<EntryId> = barred.map(|e| e.id().clone()).collect();
    for id in barred {
        if !plan::interrupt(state, &id, Halt::Policy) {
            second_offer::cancel(state, &id);
        }
    }
}
