//! Changes the policy at an operator's request. Every change goes through the log and gets a
//! version.

use crate::ledger;
use crate::phase;
use crate::reply::Reply;
use crate::settings::Settings;
use crate::state::State;
use picket_core::ids::{AgentKind, EntryId};
use picket_core::ledger::LedgerEvent;
use picket_core::limits::LimitRule;
use picket_core::phase::Phase;
use picket_core::policy::Policy;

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
            caps,
            freezes,
            rules,
            ..
        } = self.settings.clone();
        Policy {
            version: self.policy_version,
            limits,
            approval_severities,
            two_person_severities,
            caps,
            freezes,
            rules,
        }
    }
}

/// Replaces the policy. Existing permits are checked against it when they are claimed. Unclaimed
/// entries are cancelled if their autonomy phase is now Observe, or if the Cedar rules for their
/// agent have changed. The agent can then propose again.
pub(crate) fn set_policy(state: &mut State, policy: &Policy) -> Reply {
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
        caps: policy.caps.clone(),
        freezes: policy.freezes.clone(),
        rules: policy.rules.clone(),
        ..state.settings.clone()
    };
    if let Err(why) = settings.validate() {
        return Reply::refused(LimitRule::Malformed, state.wording().invalid_policy(why));
    }
    let before = std::mem::replace(&mut state.settings, settings);
    state.policy_version = policy.version;
    let pending = state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .filter(|e| e.is_before_claim() && !e.is_undo());
    let other_rules = |agent| before.rules.get(&agent) != policy.rules.get(&agent);
    let barred = pending
        .filter(|e| phase::effective_phase(state, e) == Phase::Observe || other_rules(e.agent()));
    let barred: Vec<EntryId> = barred.map(|e| e.id().clone()).collect();
    for id in barred {
        let _ = ledger::transition(state, &id, LedgerEvent::Cancel);
    }
    Reply::Done
}
