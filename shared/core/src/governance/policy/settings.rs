//! Numbers that tune an agent. Its manifest declares them, the policy sets them, and the agent
//! applies them. They lift no limit of the coordinator.

use crate::ids::{ClusterName, ServiceId};
use crate::selector::Selector;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Maximum number of settings in a manifest, and of values for one agent in a policy.
pub const SETTINGS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 64;
const DESCRIPTION_BYTES_MAX: usize = 512;

/// A setting of the SRE agent.
pub const DETECTION_SENSITIVITY: SettingSpec = SettingSpec::new(
    "detection_sensitivity",
    "Divides the distance from the baseline at which a measurement is anomalous: 2 halves it, and \
     0.5 doubles it. It does not affect crashes, OOM kills and alerts.",
    1.0,
    0.1,
    3.0,
);

/// A setting of the FinOps agent.
pub const HEADROOM_FACTOR: SettingSpec = SettingSpec::new(
    "headroom_factor",
    "A CPU request of up to this many times the 95th percentile of use is not reported as waste.",
    2.5,
    2.5,
    100.0,
);

/// A setting of the FinOps agent.
pub const CPU_PERCENTILE: SettingSpec = SettingSpec::new(
    "cpu_percentile",
    "The advised CPU request is this percentile of the use of the busiest pod.",
    95.0,
    50.0,
    100.0,
);

/// A setting of the FinOps agent.
pub const MEMORY_MARGIN_PERCENT: SettingSpec = SettingSpec::new(
    "memory_margin_percent",
    "The advised memory request is this many percent above the peak.",
    15.0,
    0.0,
    400.0,
);

/// A setting of the FinOps agent, for a provider that raises smaller requests.
pub const CPU_REQUEST_MIN_MILLICORES: SettingSpec = SettingSpec::new(
    "cpu_request_min_millicores",
    "No container is advised to request less CPU.",
    10.0,
    1.0,
    4_000.0,
);

/// A setting of the FinOps agent, for a provider that raises smaller requests.
pub const MEMORY_REQUEST_MIN_MIB: SettingSpec = SettingSpec::new(
    "memory_request_min_mib",
    "No container is advised to request less memory.",
    16.0,
    16.0,
    16_384.0,
);

/// A setting of the FinOps agent. The default includes a weekly peak.
pub const HISTORY_DAYS_MIN: SettingSpec = SettingSpec::new(
    "history_days_min",
    "A container with fewer days of usage history gets no advice.",
    7.0,
    0.0,
    14.0,
);

/// A setting of the SecOps agent.
pub const HARDENING_LEVEL: SettingSpec = SettingSpec::new(
    "hardening_level",
    "Which hardening the agent proposes. 0: none. 1: no privilege escalation, and the default \
     seccomp profile. 2: also no capabilities, no root, a read-only file system and no token.",
    0.0,
    0.0,
    2.0,
);

/// A setting as a manifest declares it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SettingSpec {
    /// Lower-case letters, digits and `_`.
    pub name: Cow<'static, str>,
    /// What the setting does, for the user who edits it.
    pub description: Cow<'static, str>,
    /// The value wherever the policy sets none.
    pub default: f64,
    pub min: f64,
    pub max: f64,
}

impl SettingSpec {
    #[must_use]
    pub const fn new(
        name: &'static str,
        description: &'static str,
        default: f64,
        min: f64,
        max: f64,
    ) -> Self {
        Self {
            name: Cow::Borrowed(name),
            description: Cow::Borrowed(description),
            default,
            min,
            max,
        }
    }

    pub(crate) fn is_valid(&self) -> bool {
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
        (1..=NAME_BYTES_MAX).contains(&self.name.len())
            && self.name.bytes().all(is_allowed)
            && (1..=DESCRIPTION_BYTES_MAX).contains(&self.description.len())
            && self.min.is_finite()
            && self.max.is_finite()
            && self.allows(self.default)
    }

    pub(super) fn allows(&self, value: f64) -> bool {
        (self.min..=self.max).contains(&value)
    }
}

/// The value of a setting, everywhere or in some places.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SettingValue {
    pub name: String,
    /// `None` matches all clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterName>,
    /// `None` matches all namespaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Lists of places. `cluster` and `namespace` each count as one more value.
    #[serde(flatten)]
    pub selector: Selector,
    pub value: f64,
}

/// The values that the policy sets for one agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct SettingValues(pub Vec<SettingValue>);

impl SettingValues {
    /// Returns values that leave every setting at its default.
    #[must_use]
    pub fn none() -> &'static Self {
        static NONE: SettingValues = SettingValues(Vec::new());
        &NONE
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the value for a namespace as a whole, without the entries for single workloads.
    #[must_use]
    pub fn get(&self, spec: &SettingSpec, cluster: &ClusterName, namespace: &str) -> f64 {
        // Only `*` matches a workload without a kind and a name.
        self.get_for(
            spec,
            &ServiceId::of_workload(cluster.clone(), namespace, "", ""),
        )
    }

    /// Returns the value for a workload. A value outside the range of `spec` counts as the nearest
    /// one inside.
    #[must_use]
    pub fn get_for(&self, spec: &SettingSpec, service: &ServiceId) -> f64 {
        self.entry_for(spec, service)
            .map_or(spec.default, |set| set.value.max(spec.min).min(spec.max))
    }

    /// Returns the entry that names the workload most closely. Among equals the lowest value
    /// applies, because the order of a list does not count as a change of the policy.
    pub(super) fn entry_for(
        &self,
        spec: &SettingSpec,
        service: &ServiceId,
    ) -> Option<&SettingValue> {
        let closeness = |set: &SettingValue| set.place().closeness(service);
        let all = self.0.iter();
        all.filter(|set| set.name == spec.name && set.selects(service))
            .max_by(|a, b| {
                closeness(a)
                    .cmp(&closeness(b))
                    .then(b.value.total_cmp(&a.value))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_specific_value_applies_within_the_range() {
        let set = |cluster: Option<&str>, namespace: Option<&str>, value| SettingValue {
            name: "detection_sensitivity".into(),
            cluster: cluster.map(Into::into),
            namespace: namespace.map(Into::into),
            selector: Default::default(),
            value,
        };
        let values = SettingValues(vec![
            set(Some("east"), Some("pay"), 99.0),
            set(None, Some("pay"), 2.0),
            set(Some("east"), None, 0.5),
        ]);
        for (cluster, namespace, expected) in [
            ("east", "pay", 3.0),
            ("west", "pay", 2.0),
            ("east", "shop", 0.5),
            ("west", "shop", 1.0),
        ] {
            let found = values.get(&DETECTION_SENSITIVITY, &cluster.into(), namespace);
            assert_eq!(found, expected, "{cluster}/{namespace}");
        }
        assert_eq!(values.get(&HEADROOM_FACTOR, &"east".into(), "pay"), 2.5);
        assert!(DETECTION_SENSITIVITY.is_valid() && HEADROOM_FACTOR.is_valid());
    }
}
