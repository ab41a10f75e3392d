//! What the coordinator stores for the policy besides its values: earlier versions, the starts of
//! the agents' own cooldowns, and the teams' restrictions. All are empty below rule level 8.

use picket_core::action::RemediationKind;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::policy::{PolicyVersion, Restriction, Safeguards};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// Maximum number of versions that are kept.
pub(crate) const VERSIONS_MAX: usize = 100;
/// Maximum size of the kept policies, because every snapshot has them. 32 of the largest fit.
const VERSIONS_BYTES_MAX: usize = 2 << 20;

/// When an agent's last action of each kind on each service was resolved.
pub(crate) type Resolutions = BTreeMap<ServiceId, BTreeMap<RemediationKind, Timestamp>>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PolicyRecord {
    /// Oldest first. The last one is in force.
    pub versions: VecDeque<PolicyVersion>,
    /// Only for agents with a cooldown of their own, and only while it lasts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub resolved: BTreeMap<AgentKind, Resolutions>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restrictions: Vec<Restriction>,
    /// Counts the changes of `restrictions`. `None` before the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restrictions_version: Option<u64>,
    /// The configuration that a leader has reported last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configured: Option<Safeguards>,
}

impl PolicyRecord {
    pub(crate) fn is_empty(&self) -> bool {
        self.versions.is_empty()
            && self.resolved.is_empty()
            && self.restrictions_version.is_none()
            && self.configured.is_none()
    }

    pub(crate) fn count_change(&mut self) {
        *self.restrictions_version.get_or_insert(0) += 1;
    }

    /// Adds a version, and drops the oldest ones that no longer fit.
    pub(crate) fn push(&mut self, version: PolicyVersion) {
        self.versions.push_back(version);
        let mut bytes = 0;
        let newest = self.versions.iter().rev().take(VERSIONS_MAX);
        let kept = newest.take_while(|one| {
            bytes += one.policy.size_bytes();
            bytes <= VERSIONS_BYTES_MAX
        });
        let dropped = self.versions.len() - kept.count();
        self.versions.drain(..dropped);
    }
}
