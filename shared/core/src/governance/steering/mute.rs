//! Mutes, which hold back pages for a time. The state machine calls these functions, so changing
//! their answers needs a new rule level.

use super::IncidentRef;
use crate::access::{Access, AccessScope, Permission, Target};
use crate::action::Digest;
use crate::ids::ServiceId;
use crate::limits::{LimitRule, Violation, Wording};
use crate::selector::Selector;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

pub const MUTE_DAYS_MAX: i64 = 30;

/// Whose pages a mute holds back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MutedPages {
    Incident(IncidentRef),
    /// Every incident of these workloads, also a later one.
    Workloads(Selector),
}

impl fmt::Display for MutedPages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Incident(one) => write!(f, "incident {} of {}", one.id, one.service),
            Self::Workloads(selector) => write!(f, "{selector}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MuteRequest {
    pub pages: MutedPages,
    /// How long the mute lasts, 1 s to 30 days.
    pub duration_ms: i64,
    pub why: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Mute {
    /// Follows from `pages` and `scopes`, so a client knows it before the coordinator answers.
    pub id: String,
    pub pages: MutedPages,
    /// It applies only here, whatever its patterns match.
    pub scopes: BTreeSet<AccessScope>,
    pub by: String,
    pub why: String,
    pub since: Timestamp,
    pub until: Timestamp,
    /// True if it may reach beyond the reader's roles. That part is hidden.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
}

impl Mute {
    pub const ID_PREFIX: &'static str = "mute-";

    /// Returns what the coordinator stores if this user sends the request.
    ///
    /// # Errors
    /// Returns the refusal if the mute can have no effect, lasts too long, or names something that
    /// the user does not operate.
    pub fn new(access: &Access, request: &MuteRequest, now: Timestamp) -> Result<Self, Violation> {
        let (wording, pages) = (Wording::Current, &request.pages);
        let malformed = |why| Err(Violation::new(LimitRule::Malformed, None, why));
        if !(1000..=MUTE_DAYS_MAX * 86_400_000).contains(&request.duration_ms) {
            return malformed(wording.invalid_mute_duration(MUTE_DAYS_MAX));
        }
        if let MutedPages::Workloads(selector) = pages
            && let Some((_, value, _)) = selector.mistakes().first()
        {
            return malformed(wording.value_matches_no_name(*value));
        }
        let Some(scopes) = scopes_for(access, pages) else {
            let why = wording.mute_outside_role(&access.who);
            return Err(Violation::new(LimitRule::Role, None, why));
        };
        let digest = Digest::of(&serde_json::to_vec(&(&scopes, pages)).unwrap_or_default());
        Ok(Self {
            id: format!("{}{:.16}", Self::ID_PREFIX, digest.0),
            pages: pages.clone(),
            scopes,
            by: access.who.clone(),
            why: request.why.clone(),
            since: now,
            until: now.plus_ms(request.duration_ms),
            is_partial: false,
        })
    }

    /// Returns true if the workload lies within its scopes, for any agent.
    #[must_use]
    pub fn reaches(&self, service: &ServiceId) -> bool {
        self.scopes.iter().any(|scope| {
            scope.covers(&Target {
                agent: scope.agents.first().copied(),
                ..Target::service(service)
            })
        })
    }

    /// Returns true if it applies to this incident, whose harm began at `onset`.
    #[must_use]
    pub fn covers(&self, incident: &IncidentRef, onset: Timestamp) -> bool {
        let is_named = match &self.pages {
            MutedPages::Incident(own) => own.goes_on_as(self.since, incident, onset),
            MutedPages::Workloads(selector) => selector.matches(&incident.service),
        };
        is_named && self.scopes.iter().any(|one| one.covers(&incident.target()))
    }

    /// Returns true if the user is an operator wherever the mute can apply.
    #[must_use]
    pub fn may_end(&self, access: &Access) -> bool {
        !self.is_partial && self.is_within(access, Permission::Acknowledge)
    }

    /// Returns the narrowest target that contains it, which decides who sees records about it.
    #[must_use]
    pub fn target(&self) -> Target {
        let only = self.scopes.first().filter(|_| self.scopes.len() == 1);
        only.map_or_else(Target::mesh, AccessScope::narrowest_target)
    }

    fn is_within(&self, access: &Access, permission: Permission) -> bool {
        self.scopes.iter().all(|scope| {
            scopes_with(access, permission).any(|own| own.overlap(scope).as_ref() == Some(scope))
        })
    }

    /// Hides what lies outside the reader's roles. Returns false if nothing is left.
    pub(super) fn show_to(&mut self, access: &Access) -> bool {
        if self.is_within(access, Permission::Read) {
            return true;
        }
        let all = std::mem::take(&mut self.scopes);
        for own in scopes_with(access, Permission::Read) {
            self.scopes
                .extend(all.iter().filter_map(|one| one.overlap(own)));
        }
        self.is_partial = true;
        match &mut self.pages {
            MutedPages::Incident(_) => false,
            MutedPages::Workloads(selector) => selector.show_to(&Vec::from_iter(&self.scopes)),
        }
    }
}

fn scopes_with(access: &Access, permission: Permission) -> impl Iterator<Item = &AccessScope> {
    access
        .grants
        .iter()
        .filter(move |grant| access.kind.can_have(permission) && grant.role >= permission.role())
        .map(|grant| &grant.scope)
}

/// Returns `None` if the user does not operate all that is named.
fn scopes_for(access: &Access, pages: &MutedPages) -> Option<BTreeSet<AccessScope>> {
    match pages {
        MutedPages::Incident(one) => {
            let scope = AccessScope {
                clusters: [one.service.cluster.clone()].into(),
                namespaces: [one.service.namespace.clone()].into(),
                agents: [one.agent].into(),
            };
            access
                .may(Permission::Acknowledge, &one.target())
                .then(|| [scope].into())
        }
        MutedPages::Workloads(selector) => {
            let own = scopes_with(access, Permission::Acknowledge);
            let reached: Vec<_> = own.filter(|one| selector.reaches_scope(one)).collect();
            let mut inside = selector.clone();
            (inside.show_to(&reached) && inside == *selector)
                .then(|| reached.into_iter().cloned().collect())
        }
    }
}
