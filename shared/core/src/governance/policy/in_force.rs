//! The policy in force for one agent and one workload, with the origin of each value.

use super::compare::fields_as_text;
use super::{PolicyView, Restriction};
use crate::action::RemediationKind;
use crate::ids::{AgentKind, ServiceId};
use crate::limits::LimitRules;
use crate::manifest::AgentManifest;
use crate::selector::Selector;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// The agent's manifest.
    Default,
    /// The policy for all agents.
    Mesh,
    /// The agent's part of the policy.
    Agent,
    /// The agent's entry for this place.
    Place(Selector),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("the agent's default"),
            Self::Mesh => f.write_str("the policy for all agents"),
            Self::Agent => f.write_str("the agent's policy"),
            Self::Place(place) => write!(f, "the agent's policy for {place}"),
        }
    }
}

/// A limit or a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueInForce {
    /// Such as `cooldown_ms` or `detection_sensitivity`.
    pub key: String,
    /// Text for people, such as `5m`.
    pub value: String,
    /// If several entries tighten a limit, the last one that changed it.
    pub origin: Origin,
}

/// What the policy and the teams say about one agent's actions on one workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePolicy {
    pub agent: AgentKind,
    pub limits: Vec<ValueInForce>,
    pub settings: Vec<ValueInForce>,
    /// Its caps, and its freezes that are active or still to come.
    pub restrictions: Vec<Restriction>,
    /// True if Cedar rules may forbid more.
    pub has_rules: bool,
}

#[derive(Serialize)]
struct Limits {
    #[serde(flatten)]
    rules: LimitRules,
    approval_severities: BTreeSet<u8>,
    two_person_severities: BTreeSet<u8>,
    revert_without_approval: bool,
    remedies: Vec<RemediationKind>,
}

impl PolicyView {
    /// Returns the policy in force for the agent of this manifest and the workload.
    #[must_use]
    pub fn for_service(
        &self,
        manifest: &AgentManifest,
        service: &ServiceId,
        now: Timestamp,
    ) -> ServicePolicy {
        let agent = manifest.name;
        let (values, mut settings) = (self.policy.settings_of(agent), Vec::new());
        for spec in manifest.all_settings() {
            settings.push(ValueInForce {
                key: spec.name.to_string(),
                value: values.get_for(&spec, service).to_string(),
                origin: match values.entry_for(&spec, service).map(|set| set.place()) {
                    None => Origin::Default,
                    Some(place) if place.is_everything() => Origin::Agent,
                    Some(place) => Origin::Place(place),
                },
            });
        }
        ServicePolicy {
            agent,
            limits: self.limits_for(manifest, service),
            settings,
            restrictions: self.restrictions_on(agent, service, now),
            has_rules: self.policy.rules.contains_key(&agent) || self.hidden_rules.contains(&agent),
        }
    }

    fn limits_for(&self, manifest: &AgentManifest, service: &ServiceId) -> Vec<ValueInForce> {
        let policy = &self.policy;
        let mut limits = Limits {
            rules: policy.limits.clone(),
            approval_severities: policy
                .approval_severities
                .iter()
                .copied()
                .chain([1, 2])
                .collect(),
            two_person_severities: policy.two_person_severities.iter().copied().collect(),
            revert_without_approval: policy.revert_without_approval,
            remedies: Vec::from_iter(manifest.remedies()),
        };
        let mut found = Vec::new();
        for (key, value) in fields_as_text(&limits) {
            let origin = if key == "remedies" {
                Origin::Default
            } else {
                Origin::Mesh
            };
            found.push(ValueInForce { key, value, origin });
        }
        let Some(section) = policy.agents.get(&manifest.name) else {
            return found;
        };
        let places = section
            .places
            .iter()
            .filter(|one| one.selector.matches(service));
        let places = places.map(|one| (Origin::Place(one.selector.clone()), &one.limits));
        for (origin, own) in std::iter::once((Origin::Agent, &section.limits)).chain(places) {
            limits.rules = own.within(&limits.rules);
            limits.approval_severities.extend(&own.approval_severities);
            limits.remedies.retain(|kind| own.allows(*kind));
            for (known, (_, value)) in found.iter_mut().zip(fields_as_text(&limits)) {
                if known.value != value {
                    (known.value, known.origin) = (value, origin.clone());
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::Policy;
    use serde_json::json;

    #[test]
    fn each_value_names_the_entry_that_decides() {
        let own = json!({
            "limits": { "cooldown_ms": 600_000, "min_confidence": 0.9 },
            "places": [{ "namespaces": "pay-*", "limits": { "cooldown_ms": 3_600_000 } }],
            "settings": [
                { "name": "detection_sensitivity", "workloads": "reports", "value": 0.5 },
                { "name": "detection_sensitivity", "namespace": "pay-eu", "value": 3 },
                { "name": "detection_sensitivity", "namespaces": ["pay-eu", "lab"], "value": 1.5 },
                { "name": "detection_sensitivity", "namespace": "pay-*", "value": 2 },
            ],
        });
        let own = serde_json::from_value(own).unwrap();
        let view = PolicyView {
            policy: Policy::default().with_agent(AgentKind::Sre, own),
            ..PolicyView::default()
        };
        let manifest = AgentManifest::built_in(AgentKind::Sre).unwrap();
        let sensitivity = "detection_sensitivity";
        for (namespace, name, key, value, origin) in [
            ("pay-eu", "api", "cooldown_ms", "1h", "namespace pay-*"),
            ("shop", "api", "cooldown_ms", "10m", "agent's policy"),
            ("pay-eu", "api", "min_confidence", "0.9", "agent's policy"),
            ("pay-eu", "api", "max_open_actions", "8", "all agents"),
            ("pay-eu", "reports", sensitivity, "0.5", "workload reports"),
            ("pay-eu", "api", sensitivity, "3", "namespace pay-eu"),
            ("pay-us", "api", sensitivity, "2", "namespace pay-*"),
            ("shop", "api", sensitivity, "1", "default"),
        ] {
            let service = ServiceId::new("east", namespace, name);
            let found = view.for_service(&manifest, &service, Timestamp(0));
            let mut all = found.limits.iter().chain(&found.settings);
            let one = all.find(|one| one.key == key).unwrap();
            assert_eq!(one.value, value, "{service} {key}");
            assert!(one.origin.to_string().ends_with(origin), "{one:?}");
        }
    }
}
