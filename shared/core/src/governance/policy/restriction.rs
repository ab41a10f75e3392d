//! Freezes and caps that teams add for themselves. The coordinator keeps them beside the policy, so
//! a new policy leaves them alone. The state machine calls these functions, so changing their
//! answers needs a new rule level.

use super::{PhaseCap, Policy};
use crate::access::{Access, AccessScope, Grant, Permission, Role, Target};
use crate::action::{Action, Digest};
use crate::freeze::Freeze;
use crate::ids::{AgentKind, ServiceId};
use crate::limits::{LimitRule, Message, Violation, Wording};
use crate::phase::Phase;
use crate::selector::{Matched, Selector};
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Maximum size of a rule as JSON. The intervals of a freeze in a time zone take the most.
const RULE_BYTES_MAX: usize = 16 << 10;
const ID_CHARS: usize = 12;

/// What a restriction forbids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestrictionRule {
    Freeze(Freeze),
    Cap(PhaseCap),
}

impl RestrictionRule {
    /// `None` matches all agents.
    #[must_use]
    pub const fn agent(&self) -> Option<AgentKind> {
        match self {
            Self::Freeze(freeze) => freeze.agent,
            Self::Cap(cap) => cap.agent,
        }
    }

    #[must_use]
    pub fn place(&self) -> Selector {
        match self {
            Self::Freeze(freeze) => freeze.place(),
            Self::Cap(cap) => cap.place(),
        }
    }

    /// Returns true for a freeze that will never be active again.
    #[must_use]
    pub fn has_ended(&self, now: Timestamp) -> bool {
        matches!(self, Self::Freeze(freeze) if freeze.has_ended(now))
    }

    pub(super) fn reaches(&self, scope: &AccessScope) -> bool {
        self.agent().is_none_or(|agent| scope.has_agent(agent)) && self.place().reaches_scope(scope)
    }

    fn problem(&self, now: Timestamp) -> Option<Message> {
        let wording = Wording::Current;
        let bytes = serde_json::to_vec(self).map_or(usize::MAX, |json| json.len());
        if bytes > RULE_BYTES_MAX {
            return Some(wording.too_long("the freeze or cap", bytes, RULE_BYTES_MAX));
        }
        if let Some((_, value, _)) = self.place().mistakes().first() {
            return Some(wording.value_matches_no_name(*value));
        }
        match self {
            Self::Cap(cap) => {
                (cap.at_most == Phase::Autonomous).then(|| wording.cap_lowers_nothing())
            }
            Self::Freeze(freeze) => {
                if freeze.has_ended(now)
                    || super::problems::why_never_active(&freeze.when).is_some()
                {
                    return Some(wording.freeze_never_active());
                }
                let alone = Policy {
                    freezes: vec![freeze.clone()],
                    ..Policy::default()
                };
                let (_, why) = alone.refused_keys().pop()?;
                Some(wording.at_policy_key("when", why))
            }
        }
    }
}

/// The record of users' commands stores this text, so rewording it needs a new rule level.
impl fmt::Display for RestrictionRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Freeze(freeze) => write!(f, "no changes {freeze}"),
            Self::Cap(cap) => write!(f, "{cap}"),
        }
    }
}

/// A freeze or a cap, with its owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Restriction {
    /// Follows from `owners` and `rule`, so a client knows it before the coordinator answers.
    pub id: String,
    /// Who added it, such as `user:kim`. `None` if it is part of the policy.
    pub by: Option<String>,
    /// The roles with which it was added. It applies only in their scopes, whatever its patterns
    /// match. Empty if it is part of the policy.
    pub owners: Vec<Grant>,
    pub rule: RestrictionRule,
}

impl Restriction {
    /// Returns what the coordinator stores if this user adds the rule.
    ///
    /// # Errors
    /// Returns the refusal if the rule can have no effect, or names something that the user does
    /// not operate.
    pub fn new(access: &Access, rule: RestrictionRule, now: Timestamp) -> Result<Self, Violation> {
        if let Some(why) = rule.problem(now) {
            return Err(Violation::new(LimitRule::Malformed, None, why));
        }
        let mut owners: Vec<Grant> = Vec::new();
        for grant in operating(access).filter(|grant| rule.reaches(&grant.scope)) {
            if !owners.iter().any(|owner| includes(owner, grant)) {
                owners.retain(|owner| !includes(grant, owner));
                owners.push(grant.clone());
            }
        }
        let scopes: Vec<&AccessScope> = owners.iter().map(|owner| &owner.scope).collect();
        let mut inside = rule.place();
        if !inside.show_to(&scopes) || inside != rule.place() {
            let why = Wording::Current.restriction_outside_role(&access.who);
            return Err(Violation::new(LimitRule::Role, None, why));
        }
        Ok(Self::with_id(Some(access.who.clone()), owners, rule))
    }

    pub(super) fn with_id(by: Option<String>, owners: Vec<Grant>, rule: RestrictionRule) -> Self {
        let digest = Digest::of(&serde_json::to_vec(&(&owners, &rule)).unwrap_or_default());
        let id = digest.0.chars().take(ID_CHARS).collect();
        Self {
            id,
            by,
            owners,
            rule,
        }
    }

    /// Returns true if the workload and the agent lie in the scope of its owners.
    pub(super) fn is_in_scope(&self, agent: Option<AgentKind>, service: &ServiceId) -> bool {
        let target = Target {
            agent,
            ..Target::service(service)
        };
        self.by.is_none() || self.owners.iter().any(|owner| owner.scope.shows(&target))
    }

    /// Returns the freeze, if it is one that forbids the action now.
    #[must_use]
    pub fn freeze_on(&self, agent: AgentKind, action: &Action, now: Timestamp) -> Option<&Freeze> {
        let RestrictionRule::Freeze(freeze) = &self.rule else {
            return None;
        };
        (freeze.covers(agent, action, now) && self.reaches(agent, action)).then_some(freeze)
    }

    /// Returns the highest phase for the action, if it is a cap on it.
    #[must_use]
    pub fn cap_on(&self, agent: AgentKind, action: &Action) -> Option<Phase> {
        let RestrictionRule::Cap(cap) = &self.rule else {
            return None;
        };
        (cap.covers(agent, action) && self.reaches(agent, action)).then_some(cap.at_most)
    }

    fn reaches(&self, agent: AgentKind, action: &Action) -> bool {
        let workloads = action.workloads();
        workloads
            .iter()
            .any(|service| self.is_in_scope(Some(agent), service))
    }

    /// Returns the known workloads to which it applies.
    #[must_use]
    pub fn matched(&self, known: &[ServiceId]) -> Matched {
        let inside = known.iter().filter(|one| self.is_in_scope(None, one));
        self.rule.place().matched(inside)
    }

    /// Returns the permission with which the user ends it, or `None` if the user may not. A team is
    /// the operators with the same scope. An admin for the whole scope may loosen it.
    #[must_use]
    pub fn permission_to_end(&self, access: &Access) -> Option<Permission> {
        let Some(by) = &self.by else {
            let target = Target {
                agent: self.rule.agent(),
                ..Target::mesh()
            };
            return access
                .may(Permission::LoosenPolicy, &target)
                .then_some(Permission::LoosenPolicy);
        };
        // Its author keeps the right when the team's scope grows.
        let is_own = |owner: &Grant| {
            owner.role == Role::Operator
                && operating(access)
                    .any(|grant| grant == owner || (*by == access.who && includes(grant, owner)))
        };
        let is_admin = |owner: &Grant| {
            operating(access).any(|grant| grant.role == Role::Admin && includes(grant, owner))
        };
        if self.owners.iter().all(is_own) {
            return Some(Permission::TightenPolicy);
        }
        let may = self
            .owners
            .iter()
            .all(|owner| is_own(owner) || is_admin(owner));
        may.then_some(Permission::LoosenPolicy)
    }

    /// Returns the narrowest target that contains it, which decides who sees records about it.
    #[must_use]
    pub fn target(&self) -> Target {
        match self.owners.as_slice() {
            [only] => only.scope.narrowest_target(),
            _ => Target::mesh(),
        }
    }
}

/// Writes the rule, and the scopes that confine it.
impl fmt::Display for Restriction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scopes = self.owners.iter().map(|owner| &owner.scope);
        if self.owners.is_empty() || scopes.clone().any(|scope| scope.covers(&Target::mesh())) {
            return write!(f, "{}", self.rule);
        }
        let scopes: Vec<String> = scopes.map(ToString::to_string).collect();
        write!(f, "{} (within {})", self.rule, scopes.join("; "))
    }
}

/// Returns the roles with which the user may tighten the policy.
fn operating(access: &Access) -> impl Iterator<Item = &Grant> {
    let needed = Permission::TightenPolicy;
    let grants = access.grants.iter();
    grants.filter(move |grant| access.kind.can_have(needed) && grant.role >= needed.role())
}

fn includes(grant: &Grant, other: &Grant) -> bool {
    grant.role >= other.role && grant.scope.overlap(&other.scope).as_ref() == Some(&other.scope)
}
