//! Reads and builds requests for the two kinds of Azure resources.

use super::stamp;
use crate::error::sanitize;
use crate::settings::CloudTarget;
use crate::snapshot::ResourceSnapshot;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The provisioning states in which no operation is in progress.
const IDLE_STATES: [&str; 3] = ["Succeeded", "Failed", "Canceled"];
/// Properties of an agent pool that Azure sets itself, or that a change of
/// the size must not affect.
const PROPERTIES_OMITTED_FROM_WRITES: [&str; 6] = [
    "provisioningState",
    "eTag",
    "currentOrchestratorVersion",
    "nodeImageVersion",
    "powerState",
    "status",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AzureResource {
    AksPool { path: String },
    Vmss { path: String },
}

/// The state of a resource before a claim, stored in
/// [`picket_core::ports::TargetSnapshot::content`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct AzureResourceState {
    pub snapshot: ResourceSnapshot,
    /// The ETag. Every write requires it.
    pub version: String,
    /// All tags, because a write replaces them as a whole.
    pub tags: Map<String, Value>,
    /// Other fields that a write must contain: the properties of an agent pool, or
    /// the SKU of a scale set.
    pub rest: Map<String, Value>,
    /// True if the last operation on the resource failed.
    pub failed: bool,
}

impl AzureResourceState {
    /// Returns true if the resource equals `before` with `size` and `tags` applied, which means
    /// that it has not changed since that write.
    pub(super) fn matches_write(
        &self,
        before: &Self,
        size: u32,
        tags: &Map<String, Value>,
    ) -> bool {
        let others = |reading: &Self| {
            let mut rest = reading.rest.clone();
            rest.retain(|name, _| name != "count" && name != "capacity");
            rest
        };
        self.snapshot.size == size && self.tags == *tags && others(self) == others(before)
    }
}

impl AzureResource {
    /// Returns `None` if the target belongs to another cloud. The settings were validated, so the
    /// names contain no special characters of URLs.
    pub(super) fn from_target(target: &CloudTarget) -> Option<Self> {
        let group = |subscription: &str, group: &str| {
            format!("/subscriptions/{subscription}/resourceGroups/{group}/providers")
        };
        match target {
            CloudTarget::AksPool {
                subscription,
                resource_group,
                cluster,
                pool,
            } => {
                let path = format!(
                    "Microsoft.ContainerService/managedClusters/{cluster}/agentPools/{pool}"
                );
                Some(Self::AksPool {
                    path: format!("{}/{path}", group(subscription, resource_group)),
                })
            }
            CloudTarget::Vmss {
                subscription,
                resource_group,
                name,
            } => {
                let path = format!("Microsoft.Compute/virtualMachineScaleSets/{name}");
                Some(Self::Vmss {
                    path: format!("{}/{path}", group(subscription, resource_group)),
                })
            }
            CloudTarget::Ecs { .. } | CloudTarget::Asg { .. } => None,
        }
    }

    /// Returns the path below the Resource Manager's address.
    pub(super) fn path(&self) -> &str {
        match self {
            Self::AksPool { path } | Self::Vmss { path } => path,
        }
    }

    /// Returns an API version whose documentation describes `If-Match` and the ETag.
    pub(super) const fn api_version(&self) -> &'static str {
        match self {
            Self::AksPool { .. } => "2025-05-01",
            Self::Vmss { .. } => "2024-07-01",
        }
    }

    /// Returns the permission needed to write the resource.
    pub(super) const fn write_permission_name(&self) -> &'static str {
        match self {
            Self::AksPool { .. } => "Microsoft.ContainerService/managedClusters/agentPools/write",
            Self::Vmss { .. } => "Microsoft.Compute/virtualMachineScaleSets/write",
        }
    }

    /// Parses the resource.
    ///
    /// # Errors
    /// Returns an error if a required field is missing.
    pub(super) fn parse_state(&self, body: &Value) -> Result<AzureResourceState, String> {
        match self {
            Self::AksPool { .. } => parse_agent_pool(body),
            Self::Vmss { .. } => parse_scale_set(body),
        }
    }

    /// Builds a write that sets the tags and optionally the size. All other fields keep
    /// the values that were read.
    pub(super) fn build_write_request(
        &self,
        reading: &AzureResourceState,
        size: Option<u32>,
        tags: &Map<String, Value>,
    ) -> (Method, Value) {
        let mut rest = reading.rest.clone();
        match self {
            Self::AksPool { .. } => {
                rest.insert("tags".to_owned(), json!(tags));
                if let Some(size) = size {
                    rest.insert("count".to_owned(), json!(size));
                }
                (Method::PUT, json!({ "properties": rest }))
            }
            // A PATCH of a scale set keeps omitted fields. A fence sets only tags.
            Self::Vmss { .. } => match size {
                Some(size) => {
                    rest.insert("capacity".to_owned(), json!(size));
                    (Method::PATCH, json!({"sku": rest, "tags": tags}))
                }
                None => (Method::PATCH, json!({ "tags": tags })),
            },
        }
    }
}

fn parse_agent_pool(body: &Value) -> Result<AzureResourceState, String> {
    let properties = body["properties"]
        .as_object()
        .ok_or("it has no properties")?;
    let text = |name: &str| {
        properties
            .get(name)
            .and_then(Value::as_str)
            .unwrap_or_default()
    };
    let tags = properties
        .get("tags")
        .and_then(Value::as_object)
        .cloned()
        .unwrap_or_default();
    let autoscaled = properties
        .get("enableAutoScaling")
        .and_then(Value::as_bool)
        .unwrap_or(false);
    let stopped = properties
        .get("powerState")
        .is_some_and(|power| power["code"] == "Stopped");
    let (size_is_held, hands_off) = if autoscaled {
        (
            Some("the cluster's autoscaler sets its size; set its bounds instead"),
            None,
        )
    } else if text("type") == "VirtualMachines" {
        (
            Some("its node count is set separately for each VM size"),
            None,
        )
    } else {
        (None, stopped.then_some("it is stopped"))
    };
    let mut rest = properties.clone();
    rest.retain(|name, _| !PROPERTIES_OMITTED_FROM_WRITES.contains(&name.as_str()));
    rest.remove("tags");
    let version = properties
        .get("eTag")
        .and_then(Value::as_str)
        .ok_or("it has no eTag")?;
    let size = properties.get("count").and_then(Value::as_u64);
    build_resource_state(
        body,
        KindSpecificFields {
            version,
            size,
            state: text("provisioningState"),
            tags,
            rest,
            size_is_held,
            hands_off,
        },
    )
}

fn parse_scale_set(body: &Value) -> Result<AzureResourceState, String> {
    let tags = body["tags"].as_object().cloned().unwrap_or_default();
    let rest = body["sku"].as_object().cloned().ok_or("it has no sku")?;
    let version = body["etag"].as_str().ok_or("it has no etag")?;
    let size = rest.get("capacity").and_then(Value::as_u64);
    let of_aks = tags
        .keys()
        .any(|name| name.to_ascii_lowercase().starts_with("aks-managed"));
    let hands_off =
        of_aks.then_some("it belongs to an AKS cluster: use its agent pool as the target");
    let state = body
        .pointer("/properties/provisioningState")
        .and_then(Value::as_str)
        .unwrap_or_default();
    build_resource_state(
        body,
        KindSpecificFields {
            version,
            size,
            state,
            tags,
            rest,
            size_is_held: None,
            hands_off,
        },
    )
}

struct KindSpecificFields<'a> {
    version: &'a str,
    size: Option<u64>,
    state: &'a str,
    tags: Map<String, Value>,
    rest: Map<String, Value>,
    size_is_held: Option<&'static str>,
    hands_off: Option<&'static str>,
}

fn build_resource_state(
    body: &Value,
    parts: KindSpecificFields<'_>,
) -> Result<AzureResourceState, String> {
    let KindSpecificFields {
        version,
        size,
        state,
        tags,
        rest,
        size_is_held,
        hands_off,
    } = parts;
    let at_rest = IDLE_STATES.contains(&state);
    let managed = stamp::tag_value(&tags, stamp::MANAGED_TAG) != Some("false");
    let snapshot = ResourceSnapshot {
        id: body["id"].as_str().unwrap_or_default().to_owned(),
        size: size
            .and_then(|size| u32::try_from(size).ok())
            .ok_or("the instance count is missing")?,
        running: None,
        size_min: None,
        size_max: None,
        rollout: None,
        template: None,
        kept: None,
        size_is_held: size_is_held.map(str::to_owned),
        restart_is_held: None,
        hands_off: if managed {
            hands_off.map(str::to_owned)
        } else {
            Some(format!("it is tagged {}=false", stamp::MANAGED_TAG))
        },
        busy: (!at_rest).then(|| format!("an operation is in progress ({})", sanitize(state))),
        action_id: stamp::tag_value(&tags, stamp::ACTION_ID_TAG).map(str::to_owned),
        token: stamp::fencing_token(&tags),
    };
    Ok(AzureResourceState {
        snapshot,
        version: version.to_owned(),
        tags,
        rest,
        failed: at_rest && state != "Succeeded",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_pool_json() -> Value {
        json!({"id": "/x", "properties": {"count": 3, "eTag": "e1", "provisioningState": "Succeeded", "vmSize": "Standard_D4s_v5", "mode": "User",
            "type": "VirtualMachineScaleSets", "powerState": {"code": "Running"}, "nodeImageVersion": "AKS-1", "tags": {"owner": "shop"}}})
    }

    #[test]
    fn pool_write_omits_read_only_properties() {
        let pool_at = AzureResource::AksPool { path: "/p".into() };
        let reading = pool_at.parse_state(&sample_pool_json()).unwrap();
        assert_eq!(
            (
                reading.snapshot.size,
                reading.version.as_str(),
                reading.failed
            ),
            (3, "e1", false)
        );
        let tags = stamp::with_action_tags(
            &reading.tags,
            &"act-1".into(),
            picket_core::scope::FencingToken(7),
        );
        let (method, body) = pool_at.build_write_request(&reading, Some(5), &tags);
        assert_eq!(method, Method::PUT);
        assert_eq!(
            body,
            json!({"properties": {"count": 5, "vmSize": "Standard_D4s_v5", "mode": "User", "type": "VirtualMachineScaleSets",
                "tags": {"owner": "shop", "picket.dev.action-id": "act-1", "picket.dev.fencing-token": "7"}}})
        );
    }

    #[test]
    fn detects_busy_and_unmanaged_pools() {
        let with = |property: &str, value: Value| {
            let mut pool = sample_pool_json();
            pool["properties"][property] = value;
            parse_agent_pool(&pool).unwrap()
        };
        let autoscaled = with("enableAutoScaling", json!(true));
        assert!(autoscaled.snapshot.size_is_held.is_some());
        let stopped = with("powerState", json!({"code": "Stopped"}));
        assert!(stopped.snapshot.hands_off.is_some());
        let opted_out = with("tags", json!({"Picket.dev.Managed": "false"}));
        assert!(opted_out.snapshot.hands_off.is_some());
        let updating = with("provisioningState", json!("Updating"));
        assert!(updating.snapshot.busy.is_some());
        assert!(with("provisioningState", json!("Failed")).failed);
        assert!(
            parse_agent_pool(&json!({"properties": {"count": 1}})).is_err(),
            "a pool without an eTag must be rejected, because writes need it for If-Match"
        );
    }

    #[test]
    fn a_scale_set_is_patched() {
        let body = json!({"id": "/v", "etag": "\"1\"", "sku": {"name": "D4", "tier": "Standard", "capacity": 2},
            "properties": {"provisioningState": "Succeeded"}});
        let set = AzureResource::Vmss { path: "/v".into() };
        let reading = set.parse_state(&body).unwrap();
        let (method, write) = set.build_write_request(&reading, Some(4), &Map::new());
        assert_eq!(
            (method, write),
            (
                Method::PATCH,
                json!({"sku": {"name": "D4", "tier": "Standard", "capacity": 4}, "tags": {}})
            )
        );
        assert_eq!(
            set.build_write_request(&reading, None, &Map::new()).1,
            json!({"tags": {}})
        );
        let mut owned = body;
        owned["tags"] = json!({"aks-managed-poolName": "apps"});
        assert!(
            set.parse_state(&owned)
                .unwrap()
                .snapshot
                .hands_off
                .is_some()
        );
    }
}
