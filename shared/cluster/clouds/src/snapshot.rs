//! The state of a resource, in the same form for every cloud.

use picket_core::scope::FencingToken;
use serde::{Deserialize, Serialize};

/// The state of a resource. Receipts refer to its fields: `/size`, `/rollout`, `/action_id`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ResourceSnapshot {
    /// The cloud's identifier: an ARN, a group name or a resource id.
    pub id: String,
    /// The desired number of instances.
    pub size: u32,
    /// The number of running instances; `None` if the cloud does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<u32>,
    /// The minimum size that is configured on the cloud resource.
    pub size_min: Option<u32>,
    /// The maximum size that is configured on the cloud resource.
    pub size_max: Option<u32>,
    /// The id of the newest deployment or refresh. It changes with each restart.
    pub rollout: Option<String>,
    /// The task definition or launch template of its instances.
    pub template: Option<String>,
    /// Minimum number of instances that keep running during a restart; `None` if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<u32>,
    /// Why Picket cannot change `size`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_is_held: Option<String>,
    /// Why a restart is not allowed, for example because it would take down too many instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_is_held: Option<String>,
    /// Why Picket must not change the resource at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hands_off: Option<String>,
    /// The operation in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub busy: Option<String>,
    /// The ledger entry of the last action on the resource.
    pub action_id: Option<String>,
    /// The fencing token of the last action on the resource.
    pub token: Option<FencingToken>,
}

#[cfg(feature = "aws")]
impl ResourceSnapshot {
    /// Returns a digest of all fields that an action depends on, without status fields. The digest
    /// serves as the version on clouds that have no resource versions.
    pub(crate) fn fingerprint(&self, fence: Option<FencingToken>) -> String {
        let bounds = (
            self.size,
            self.size_min,
            self.size_max,
            &self.restart_is_held,
        );
        let plain = (
            bounds,
            &self.rollout,
            &self.template,
            &self.action_id,
            self.token,
            fence,
        );
        // Serialising these types cannot fail. If it did, the error message would match no digest.
        serde_json::to_vec(&plain).map_or_else(
            |e| e.to_string(),
            |bytes| picket_core::action::Digest::of(&bytes).0,
        )
    }
}
