//! The coordinator's policy. Users can change it while the coordinator runs. Every change is a new
//! version, and claims are checked against the newest.

mod agent;
mod compare;
mod in_force;
mod places;
mod preview;
mod problems;
mod promotion;
mod restriction;
mod safeguards;
mod settings;
mod versions;
mod view;

pub use agent::{AgentLimits, AgentPolicy, AgentSection, OwnActions};
pub use compare::Difference;
pub use in_force::{Origin, ServicePolicy, ValueInForce};
pub use places::PlaceLimits;
pub use preview::{
    ChangedDecision, PREVIEW_DAYS_MAX, PREVIEW_DECISIONS_MAX, PastDecision, Preview, Verdict,
    preview,
};
pub use problems::{POLICY_BYTES_MAX, PolicyProblem, TextPosition};
pub use promotion::AgentPromotion;
pub use restriction::{Restriction, RestrictionRule};
pub use safeguards::Safeguards;
pub use settings::{
    CPU_PERCENTILE, CPU_REQUEST_MIN_MILLICORES, DETECTION_SENSITIVITY, HARDENING_LEVEL,
    HEADROOM_FACTOR, HISTORY_DAYS_MIN, MEMORY_MARGIN_PERCENT, MEMORY_REQUEST_MIN_MIB, SETTINGS_MAX,
    SettingSpec, SettingValue, SettingValues,
};
pub use versions::{COMMENT_BYTES_MAX, PolicyVersion, SaveError};
pub use view::PolicyView;

use crate::action::{Action, RemediationKind};
use crate::freeze::{Freeze, FreezeTime};
use crate::ids::{AgentKind, ClusterName};
use crate::limits::LimitRules;
use crate::phase::Phase;
use crate::selector::Selector;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The coordinator's policy: hard limits, approval requirements and limits on the agents' autonomy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Policy {
    /// Must be the previous version plus one, so that concurrent edits cannot overwrite each other.
    pub version: u64,
    /// Hard limits.
    pub limits: LimitRules,
    /// Severities that always need approval. 1 and 2 are always included.
    pub approval_severities: Vec<u8>,
    /// Severities for which an approval needs two different people.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub two_person_severities: Vec<u8>,
    /// True if `revert_change` needs approval only when other remedies do, or when it widens what
    /// is exposed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revert_without_approval: bool,
    /// True if operators may ask for a restart, a rollback, a number of replicas or a restore.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_requests: bool,
    /// True if language models may suggest actions, which people then approve.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_suggestions: bool,
    /// Upper limits on the autonomy phase for matching actions; at most 64.
    pub caps: Vec<PhaseCap>,
    /// Periods in which Picket makes no changes; at most 64.
    #[serde(default)]
    pub freezes: Vec<Freeze>,
    /// The user's Cedar rules by agent. Only the limits apply to an agent without rules.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rules: BTreeMap<AgentKind, String>,
    /// The limits and settings of single agents.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub agents: BTreeMap<AgentKind, AgentSection>,
    /// The name of the file that the policy comes from. The dashboard does not change such a policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Why this version is saved. The history keeps it; the policy in force has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            version: 0,
            limits: LimitRules::default(),
            approval_severities: vec![1, 2],
            two_person_severities: Vec::new(),
            revert_without_approval: false,
            allow_requests: false,
            allow_suggestions: false,
            caps: Vec::new(),
            freezes: Vec::new(),
            rules: BTreeMap::new(),
            agents: BTreeMap::new(),
            file: None,
            comment: String::new(),
        }
    }
}

impl Policy {
    /// Returns the agents that the policy names, some more than once.
    pub fn agents(&self) -> impl Iterator<Item = AgentKind> {
        let capped = self.caps.iter().filter_map(|cap| cap.agent);
        let frozen = self.freezes.iter().filter_map(|freeze| freeze.agent);
        capped
            .chain(self.rules.keys().copied())
            .chain(frozen)
            .chain(self.agents.keys().copied())
    }

    /// Returns true if a node below rule level 8 would decide differently with this policy. `file`
    /// and `comment` decide nothing, so all nodes ignore them below that level.
    #[must_use]
    pub fn needs_eighth_level(&self) -> bool {
        !self.agents.is_empty()
            || self.freezes.iter().any(|freeze| {
                freeze.agent.is_some() || matches!(freeze.when, FreezeTime::WeeklyInZone { .. })
            })
    }

    /// Gives the mesh's value to each limit of an agent that the mesh's has overtaken. That changes
    /// no decision, but the coordinator refuses a policy with such a limit.
    pub fn tighten_agents_to_mesh(&mut self) {
        let mesh = &self.limits;
        for section in self.agents.values_mut() {
            let of_places = section.places.iter_mut().map(|place| &mut place.limits);
            for own in of_places.chain([&mut section.limits]) {
                own.min_confidence = own
                    .min_confidence
                    .map(|share| share.max(mesh.min_confidence));
                own.min_confidence_irreversible = own
                    .min_confidence_irreversible
                    .map(|share| share.max(mesh.min_confidence_irreversible));
                own.cooldown_ms = own.cooldown_ms.map(|ms| ms.max(mesh.cooldown_ms));
                own.max_actions_per_hour = own
                    .max_actions_per_hour
                    .map(|count| count.min(mesh.max_actions_per_hour));
            }
        }
    }

    /// Returns true if a cap, a freeze or an agent's limits name this remedy.
    #[must_use]
    pub fn names_remedy(&self, kind: RemediationKind) -> bool {
        let sections = self.agents.values();
        let mut lists = sections.filter_map(|own| own.limits.remedies.as_ref());
        lists.any(|all| all.contains(&kind))
            || self.caps.iter().any(|cap| cap.kind == Some(kind))
            || self.freezes.iter().any(|one| one.except.contains(&kind))
    }

    /// Returns the highest autonomy phase that the policy allows the agent. Ignores limits that
    /// apply only to one kind of action, or in some places.
    #[must_use]
    pub fn highest_phase(&self, agent: AgentKind) -> Phase {
        let is_for_all = |cap: &&PhaseCap| {
            cap.agent.is_none_or(|a| a == agent)
                && cap.kind.is_none()
                && cap.place().is_everything()
        };
        self.caps
            .iter()
            .filter(is_for_all)
            .map(|cap| cap.at_most)
            .fold(Phase::Autonomous, Phase::min)
    }
}

/// An upper limit on the autonomy phase for matching actions. It never raises an agent's phase.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PhaseCap {
    /// `None` matches all agents.
    #[serde(default)]
    pub agent: Option<AgentKind>,
    /// `None` matches all kinds of actions.
    #[serde(default)]
    pub kind: Option<RemediationKind>,
    /// `None` matches all clusters.
    #[serde(default)]
    pub cluster: Option<ClusterName>,
    /// `None` matches all namespaces.
    #[serde(default)]
    pub namespace: Option<String>,
    /// Lists of places. `cluster` and `namespace` each count as one more value.
    #[serde(flatten)]
    pub selector: Selector,
    /// The highest autonomy phase in which matching actions are handled.
    pub at_most: Phase,
}

impl PhaseCap {
    /// Returns true if this limit on autonomy applies to the agent's action.
    #[must_use]
    pub fn covers(&self, agent: AgentKind, action: &Action) -> bool {
        self.agent.is_none_or(|a| a == agent)
            && self
                .kind
                .is_none_or(|k| k == action.kind() || action.ruled_as().contains(&k))
            && action
                .workloads()
                .iter()
                .any(|service| self.selects(service))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Remediation;
    use crate::ids::ServiceId;

    fn cap(agent: Option<AgentKind>, namespace: Option<&str>, at_most: Phase) -> PhaseCap {
        PhaseCap {
            agent,
            kind: None,
            cluster: None,
            namespace: namespace.map(str::to_owned),
            selector: Default::default(),
            at_most,
        }
    }

    #[test]
    fn autonomy_limit_covers_only_matching_actions() {
        let restart = Action {
            service: ServiceId::new("east", "shop", "cart"),
            remediation: Remediation::RolloutRestart,
        };
        let all = cap(None, None, Phase::Assist);
        assert!(all.covers(AgentKind::Sre, &restart));
        let narrowings: [fn(&mut PhaseCap); 4] = [
            |cap| cap.agent = Some(AgentKind::FinOps),
            |cap| cap.kind = Some(RemediationKind::Quarantine),
            |cap| cap.cluster = Some("west".into()),
            |cap| cap.namespace = Some("pay".into()),
        ];
        for narrow in narrowings {
            let mut other = all.clone();
            narrow(&mut other);
            assert!(!other.covers(AgentKind::Sre, &restart), "{other:?}");
        }
        let exact = PhaseCap {
            namespace: Some("shop".into()),
            cluster: Some("east".into()),
            ..all
        };
        assert!(exact.covers(AgentKind::Sre, &restart));
    }

    #[test]
    fn highest_autonomy_phase_ignores_limits_on_specific_actions() {
        let mut policy = Policy {
            caps: vec![
                cap(None, None, Phase::Assist),
                cap(Some(AgentKind::FinOps), None, Phase::Observe),
                cap(None, Some("pay"), Phase::Observe),
            ],
            ..Policy::default()
        };
        assert_eq!(
            [AgentKind::Sre, AgentKind::FinOps].map(|agent| policy.highest_phase(agent)),
            [Phase::Assist, Phase::Observe]
        );
        policy.caps.clear();
        assert_eq!(policy.highest_phase(AgentKind::Sre), Phase::Autonomous);
    }
}
