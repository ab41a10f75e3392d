//! The policy and the teams' restrictions, as far as they concern one reader.

use super::{Policy, Restriction, RestrictionRule};
use crate::access::{Access, AccessScope};
use crate::action::Action;
use crate::coordination::Command;
use crate::ids::{AgentKind, ServiceId};
use crate::phase::Phase;
use crate::selector::HIDDEN;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// All that restricts the agents in the scope of a reader.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyView {
    pub policy: Policy,
    /// True if `policy` has only what concerns the reader. It must then not be saved.
    pub is_partial: bool,
    /// The agents whose Cedar rules are left out, because rules can name any workload.
    pub hidden_rules: BTreeSet<AgentKind>,
    /// The freezes and caps that teams have added.
    pub restrictions: Vec<Restriction>,
    /// Only for the programs of 0.1.0, which cannot read a view without it.
    pub knows_selectors: bool,
}

impl PolicyView {
    /// Leaves out what does not concern the reader, and hides the names of other teams' places.
    #[must_use]
    pub fn shown_to(mut self, access: &Access) -> Self {
        if access.sees_policy() {
            return self;
        }
        let scopes = |agent: Option<AgentKind>| {
            let all = access.grants.iter().map(|grant| &grant.scope);
            all.filter(|scope| agent.is_none_or(|agent| scope.has_agent(agent)))
                .collect::<Vec<_>>()
        };
        let policy = &mut self.policy;
        policy
            .caps
            .retain_mut(|cap| cap.show_to(&scopes(cap.agent)));
        policy
            .freezes
            .retain_mut(|one| one.show_to(&scopes(one.agent)));
        policy.agents.retain(|agent, section| {
            let own = scopes(Some(*agent));
            section.settings.0.retain_mut(|set| set.show_to(&own));
            section.places.retain_mut(|one| one.selector.show_to(&own));
            section
                .playbooks
                .retain_mut(|one| one.selector.show_to(&own));
            !own.is_empty()
        });
        let ruled = std::mem::take(&mut policy.rules).into_keys();
        self.hidden_rules
            .extend(ruled.filter(|agent| access.sees_agent(*agent)));
        self.restrictions
            .retain_mut(|one| show_restriction(one, access));
        self.is_partial = true;
        self
    }

    /// Returns the caps and the freezes that have not ended, those of the policy first.
    #[must_use]
    pub fn freezes_and_caps(&self, now: Timestamp) -> Vec<Restriction> {
        let freezes = self.policy.freezes.iter().cloned();
        let caps = self.policy.caps.iter().cloned();
        freezes
            .map(RestrictionRule::Freeze)
            .chain(caps.map(RestrictionRule::Cap))
            .map(|rule| Restriction::with_id(None, Vec::new(), rule))
            .chain(self.restrictions.iter().cloned())
            .filter(|one| !one.rule.has_ended(now))
            .collect()
    }

    /// Returns those of [`Self::freezes_and_caps`] that concern this agent and workload.
    pub(super) fn restrictions_on(
        &self,
        agent: AgentKind,
        service: &ServiceId,
        now: Timestamp,
    ) -> Vec<Restriction> {
        let mut all = self.freezes_and_caps(now);
        all.retain(|one| {
            one.rule.agent().is_none_or(|named| named == agent)
                && one.is_in_scope(Some(agent), service)
                && one.rule.place().matches(service)
        });
        all
    }

    /// Returns the freeze or cap for which the action would be refused if someone approved it now.
    /// Neither applies to an undo.
    #[must_use]
    pub fn obstacle_to_approval(
        &self,
        agent: AgentKind,
        action: &Action,
        now: Timestamp,
    ) -> Option<Restriction> {
        let all = self.restrictions_on(agent, &action.service, now);
        all.into_iter().find(|one| {
            one.freeze_on(agent, action, now).is_some()
                || one.cap_on(agent, action) == Some(Phase::Observe)
        })
    }

    /// Returns the command that ends one of [`Self::freezes_and_caps`]. Returns `None` for one of
    /// the policy if the reader sees only a part of that.
    #[must_use]
    pub fn command_to_end(&self, one: &Restriction) -> Option<Command> {
        if one.by.is_some() {
            return Some(Command::EndRestriction { id: one.id.clone() });
        }
        let mut next = self.policy.clone();
        let what = match &one.rule {
            RestrictionRule::Freeze(freeze) => {
                next.freezes.retain(|other| other != freeze);
                "freeze"
            }
            RestrictionRule::Cap(cap) => {
                next.caps.retain(|other| other != cap);
                "cap"
            }
        };
        next.version += 1;
        next.comment = format!("ended the {what} {}", one.id);
        (!self.is_partial).then(|| next.into_command(&self.policy))
    }
}

/// Hides the names outside the reader's scope. Returns false if it does not concern the reader.
fn show_restriction(one: &mut Restriction, access: &Access) -> bool {
    let mut shared: Vec<AccessScope> = Vec::new();
    for owner in &mut one.owners {
        let grants = access.grants.iter();
        let seen: Vec<AccessScope> = grants
            .filter_map(|grant| grant.scope.overlap(&owner.scope))
            .collect();
        let scope = &mut owner.scope;
        hide(&mut scope.clusters, |name| {
            seen.iter().any(|part| part.clusters.contains(name))
        });
        hide(&mut scope.namespaces, |name| {
            seen.iter().any(|part| part.namespaces.contains(name))
        });
        shared.extend(seen);
    }
    let reached: Vec<&AccessScope> = shared
        .iter()
        .filter(|scope| one.rule.reaches(scope))
        .collect();
    match &mut one.rule {
        RestrictionRule::Freeze(freeze) => freeze.show_to(&reached),
        RestrictionRule::Cap(cap) => cap.show_to(&reached),
    }
}

/// A stand-in remains, because an empty set would mean all names.
fn hide<T: Ord + From<&'static str>>(names: &mut BTreeSet<T>, is_seen: impl Fn(&T) -> bool) {
    let count = names.len();
    names.retain(is_seen);
    if names.len() < count {
        names.insert(T::from(HIDDEN));
    }
}
