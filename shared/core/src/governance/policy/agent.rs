//! The part of the policy that concerns one agent.

use super::{AgentPromotion, PhaseCap, PlaceLimits, Policy, SettingValues};
use crate::action::{Action, RemediationKind, Reversibility};
use crate::freeze::{Freeze, FreezeTime};
use crate::ids::AgentKind;
use crate::limits::{LimitRule, LimitRules, Violation, Wording, check_confidence, check_cooldown};
use crate::playbook::Playbook;
use crate::proposal::Proposal;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An agent's own limits. They apply in addition to the mesh's, so they can only be stricter.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentLimits {
    /// Minimum confidence for any of its proposals, 0..1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_confidence: Option<f64>,
    /// Minimum confidence for an action that cannot be undone, 0..1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_confidence_irreversible: Option<f64>,
    /// Minimum time from the resolution of its action to its next one of the same kind on that
    /// service. It does not hold back other agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cooldown_ms: Option<i64>,
    /// Maximum number of actions that it starts per cluster and hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_actions_per_hour: Option<u32>,
    /// Severities that need approval, in addition to the mesh's.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub approval_severities: BTreeSet<u8>,
    /// The remedies that it may use. `None` allows all that its manifest lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedies: Option<BTreeSet<RemediationKind>>,
}

/// What an agent did before a proposal.
#[derive(Copy, Clone, Debug, Default)]
pub struct OwnActions {
    /// When its last action of this kind on this service was resolved. `None` if there was none, or
    /// if the proposal is a further step that passes the cooldown.
    pub resolved_at: Option<Timestamp>,
    /// Number of actions that it started in this cluster within the last hour.
    pub started: usize,
}

impl AgentLimits {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the stricter of the agent's and the mesh's value for each limit.
    #[must_use]
    pub fn within(&self, mesh: &LimitRules) -> LimitRules {
        let for_all = self.min_confidence.unwrap_or(0.0);
        let irreversible = self.min_confidence_irreversible.unwrap_or(0.0).max(for_all);
        LimitRules {
            min_confidence: mesh.min_confidence.max(for_all),
            min_confidence_irreversible: mesh.min_confidence_irreversible.max(irreversible),
            cooldown_ms: mesh.cooldown_ms.max(self.cooldown_ms.unwrap_or(0)),
            max_actions_per_hour: mesh
                .max_actions_per_hour
                .min(self.max_actions_per_hour.unwrap_or(u32::MAX)),
            ..mesh.clone()
        }
    }

    #[must_use]
    pub fn allows(&self, kind: RemediationKind) -> bool {
        let listed = self.remedies.as_ref();
        listed.is_none_or(|all| all.contains(&kind) || all.contains(&kind.ruled_as()))
    }

    /// Unlike [`Self::allows`], this also asks for each kind whose fields a change touches.
    #[must_use]
    pub fn allows_action(&self, action: &Action) -> bool {
        action.is_permitted_by(|kind| self.allows(kind))
    }

    /// Returns the limits that the proposal violates, each with its key under `path`.
    pub(super) fn check(
        &self,
        path: &str,
        proposal: &Proposal,
        own: OwnActions,
        now: Timestamp,
    ) -> Vec<Violation> {
        let (agent, service) = (proposal.agent, &proposal.action.service);
        let (kind, wording) = (proposal.action.kind(), Wording::Current);
        let remedy = (!self.allows_action(&proposal.action)).then(|| {
            let mut touched = proposal.action.ruled_as().into_iter();
            let missing = touched.find(|other| self.allows(kind) && !self.allows(*other));
            let why = wording.remedy_not_in_policy(agent, missing.unwrap_or(kind));
            Violation::new(LimitRule::NotAllowed, None, why)
        });
        let (confidence_key, needed) = if kind.reversibility() == Reversibility::None
            && self.min_confidence_irreversible > self.min_confidence
        {
            (
                "min_confidence_irreversible",
                self.min_confidence_irreversible,
            )
        } else {
            ("min_confidence", self.min_confidence)
        };
        let confidence = needed.and_then(|needed| {
            let rules = LimitRules {
                min_confidence: needed,
                min_confidence_irreversible: needed,
                ..LimitRules::default()
            };
            check_confidence(&rules, kind, proposal.confidence, wording)
        });
        let until = own.resolved_at.zip(self.cooldown_ms);
        let until = until.map(|(at, cooldown_ms)| at.plus_ms(cooldown_ms));
        let rate = self.max_actions_per_hour;
        let rate = rate.filter(|max| own.started >= *max as usize).map(|max| {
            let why = wording.agent_rate_limit(agent, own.started, &service.cluster, max);
            Violation::new(LimitRule::RateLimit, None, why)
        });
        [
            ("remedies", remedy),
            (confidence_key, confidence),
            (
                "cooldown_ms",
                check_cooldown(kind, service, until, now, wording),
            ),
            ("max_actions_per_hour", rate),
        ]
        .into_iter()
        .filter_map(|(key, found)| {
            let found = found?;
            let why = wording.with_setting(found.message(), format!("agents.{agent}.{path}.{key}"));
            Some(Violation::new(found.rule, found.invariant, why))
        })
        .collect()
    }
}

/// An agent's entry under `agents` in the policy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentSection {
    #[serde(default, skip_serializing_if = "AgentLimits::is_empty")]
    pub limits: AgentLimits,
    /// Tighter limits for some clusters, namespaces or workloads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<PlaceLimits>,
    /// Values for the settings that its manifest declares.
    #[serde(default, skip_serializing_if = "SettingValues::is_empty")]
    pub settings: SettingValues,
    #[serde(default, skip_serializing_if = "AgentPromotion::is_empty")]
    pub promotion: AgentPromotion,
    /// The teams' own repairs. Only the SRE agent can have any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub playbooks: Vec<Playbook>,
}

/// Everything in the policy that concerns only one agent, for editing it in one place.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentPolicy {
    pub limits: AgentLimits,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<PlaceLimits>,
    pub settings: SettingValues,
    pub promotion: AgentPromotion,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub playbooks: Vec<Playbook>,
    pub caps: Vec<PhaseCap>,
    pub freezes: Vec<Freeze>,
    /// Its Cedar rules. Without rules, only the limits apply; an empty text forbids everything.
    pub rules: Option<String>,
}

impl Policy {
    #[must_use]
    pub fn playbooks(&self) -> &[Playbook] {
        let section = self.agents.get(&AgentKind::Sre);
        section
            .map(|own| own.playbooks.as_slice())
            .unwrap_or_default()
    }

    /// Returns the agent's own limits, which are empty if the policy sets none.
    #[must_use]
    pub fn limits_of(&self, agent: AgentKind) -> AgentLimits {
        let section = self.agents.get(&agent);
        section.map(|own| own.limits.clone()).unwrap_or_default()
    }

    /// Returns the values that the policy sets for the agent's settings.
    #[must_use]
    pub fn settings_of(&self, agent: AgentKind) -> &SettingValues {
        let section = self.agents.get(&agent);
        section.map_or(SettingValues::none(), |own| &own.settings)
    }

    /// Returns what concerns only this agent. Caps and freezes for all agents are no part of it.
    #[must_use]
    pub fn of_agent(&self, agent: AgentKind) -> AgentPolicy {
        let AgentSection {
            limits,
            places,
            settings,
            promotion,
            playbooks,
        } = self.agents.get(&agent).cloned().unwrap_or_default();
        let caps = self.caps.iter().filter(|cap| cap.agent == Some(agent));
        let freezes = self.freezes.iter().filter(|one| one.agent == Some(agent));
        AgentPolicy {
            limits,
            places,
            settings,
            promotion,
            playbooks,
            caps: caps.cloned().collect(),
            freezes: freezes.cloned().collect(),
            rules: self.rules.get(&agent).cloned(),
        }
    }

    /// Replaces what concerns only this agent. The caps and freezes of `own` are bound to the agent,
    /// whichever they name. Its freezes in a time zone need their intervals computed again.
    #[must_use]
    pub fn with_agent(mut self, agent: AgentKind, own: AgentPolicy) -> Self {
        self.caps.retain(|cap| cap.agent != Some(agent));
        self.caps.extend(own.caps.into_iter().map(|cap| PhaseCap {
            agent: Some(agent),
            ..cap
        }));
        self.freezes.retain(|freeze| freeze.agent != Some(agent));
        for mut freeze in own.freezes {
            freeze.agent = Some(agent);
            if let FreezeTime::WeeklyInZone { intervals, .. } = &mut freeze.when {
                intervals.clear();
            }
            self.freezes.push(freeze);
        }
        self.rules.remove(&agent);
        self.rules.extend(own.rules.map(|rules| (agent, rules)));
        let section = AgentSection {
            limits: own.limits,
            places: own.places,
            settings: own.settings,
            promotion: own.promotion,
            playbooks: own.playbooks,
        };
        if section == AgentSection::default() {
            self.agents.remove(&agent);
        } else {
            self.agents.insert(agent, section);
        }
        self
    }
}
