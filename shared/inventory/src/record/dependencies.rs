//! Objects that workloads depend on: nodes, Services, storage, autoscalers, quotas and
//! certificates.

use super::{Owner, Record, creation_time};
use crate::addresses;
use crate::fields::{
    Condition, array_at, bool_at, status_condition, str_at, string_at, string_map_at, timestamp_at,
    u32_at,
};
use picket_core::quantity;
use picket_core::quantity::parse_json_field;
use picket_core::redact::Redacted;
use picket_core::time::Timestamp;
use picket_core::workload_names::{NetworkNames, ServiceAddresses};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub ready: Condition,
    pub created: Timestamp,
    /// The resource pressure conditions that are currently true, with their names (such as
    /// `DiskPressure`).
    pub pressures: Vec<(&'static str, Condition)>,
    pub cordoned: bool,
    /// When the node was cordoned, or an autoscaler began to remove it.
    pub draining_since: Option<Timestamp>,
    pub addresses: NetworkNames,
    pub allocatable_millicores: u64,
}

impl Node {
    /// Time for a new node to become ready.
    const JOIN_GRACE_MS: i64 = 3 * 60_000;

    /// Returns true if the node is not ready, and is not just joining the cluster.
    pub fn has_failed(&self, now: Timestamp) -> bool {
        let is_joining = self.ready.holds == Some(false) && self.is_new(now);
        self.ready.holds != Some(true) && !is_joining
    }

    pub fn is_new(&self, now: Timestamp) -> bool {
        (0..Self::JOIN_GRACE_MS).contains(&now.since_ms(self.created))
    }
}

impl Record for Node {
    fn read(object: &Value) -> Self {
        let pressures = [
            "MemoryPressure",
            "DiskPressure",
            "PIDPressure",
            "NetworkUnavailable",
        ];
        Self {
            ready: status_condition(object, "Ready"),
            created: creation_time(object),
            pressures: pressures
                .map(|name| (name, status_condition(object, name)))
                .into_iter()
                .filter(|(_, is)| is.holds == Some(true))
                .collect(),
            allocatable_millicores: parse_json_field(&object["status"]["allocatable"]["cpu"])
                .map_or(0, |cores| (cores * 1000.0).round() as u64),
            cordoned: bool_at(object, "/spec/unschedulable"),
            draining_since: array_at(object, "/spec/taints")
                .iter()
                .filter_map(|taint| drain_start_time(object, taint))
                .max(),
            addresses: addresses::of_node(object),
        }
    }
}

fn drain_start_time(node: &Value, taint: &Value) -> Option<Timestamp> {
    match str_at(taint, "/key")? {
        "node.kubernetes.io/unschedulable" => timestamp_at(taint, "/timeAdded"),
        "ToBeDeletedByClusterAutoscaler" => {
            let seconds: u32 = str_at(taint, "/value")?.parse().ok()?;
            Some(Timestamp(i64::from(seconds) * 1000))
        }
        // Karpenter does not cordon, and its taint has no time. It deletes the node before it evicts.
        "karpenter.sh/disrupted" => {
            timestamp_at(node, "/metadata/deletionTimestamp").or_else(|| {
                let writes = array_at(node, "/metadata/managedFields").iter();
                let of_taints =
                    writes.filter(|it| it["fieldsV1"]["f:spec"]["f:taints"].is_object());
                of_taints.filter_map(|it| timestamp_at(it, "/time")).max()
            })
        }
        _ => None,
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Service {
    pub created: Timestamp,
    /// Empty if the Service's endpoints are managed manually or by another controller.
    pub selector: BTreeMap<String, String>,
    /// Without what only its slices show.
    pub addresses: ServiceAddresses,
    pub(crate) has_store_port: bool,
    pub(crate) has_database_port: bool,
}

impl Record for Service {
    fn read(object: &Value) -> Self {
        let is_name = str_at(object, "/spec/type") == Some("ExternalName");
        let selector = if is_name {
            BTreeMap::new()
        } else {
            string_map_at(object, "/spec/selector")
        };
        Self {
            created: creation_time(object),
            selector,
            addresses: addresses::of_service(object),
            has_store_port: crate::wiring::has_store_port(&object["spec"]),
            has_database_port: crate::wiring::has_database_port(&object["spec"]),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct EndpointSlice {
    pub service: String,
    pub ready: u32,
    /// Names of the pods in the slice, whether they are ready or not.
    pub pods: Vec<String>,
    /// The endpoints that are neither pods nor nodes.
    pub others: BTreeSet<SocketAddr>,
}

impl Record for EndpointSlice {
    fn read(object: &Value) -> Self {
        let endpoints = array_at(object, "/endpoints");
        // A missing condition means ready (API reference, "EndpointConditions").
        let ready = endpoints
            .iter()
            .filter(|endpoint| {
                endpoint
                    .pointer("/conditions/ready")
                    .is_none_or(|ready| ready != false)
            })
            .count();
        let pods = endpoints
            .iter()
            .filter(|endpoint| str_at(endpoint, "/targetRef/kind") == Some("Pod"));
        Self {
            service: string_at(
                &object["metadata"]["labels"]["kubernetes.io/service-name"],
                "",
            ),
            ready: u32::try_from(ready).unwrap_or(u32::MAX),
            pods: pods
                .map(|endpoint| string_at(endpoint, "/targetRef/name"))
                .collect(),
            others: addresses::of_other_endpoints(object),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct VolumeClaim {
    pub created: Timestamp,
    /// The claim's `status.phase`: `Pending`, `Bound` or `Lost`.
    pub phase: String,
    pub storage_class: String,
    /// True if it is bound to a volume that no provisioner has made, and that none will expand.
    pub is_static: bool,
    pub is_declared_by_chart: bool,
}

impl Record for VolumeClaim {
    fn read(object: &Value) -> Self {
        let annotations = object["metadata"]["annotations"].as_object();
        let has =
            |end: &str| annotations.is_some_and(|all| all.keys().any(|key| key.ends_with(end)));
        Self {
            created: creation_time(object),
            phase: string_at(object, "/status/phase"),
            storage_class: string_at(object, "/spec/storageClassName"),
            is_static: has("/bind-completed")
                && !has("/storage-provisioner")
                && !has("/storage-resizer"),
            is_declared_by_chart: crate::wiring::is_declared_by_chart(object),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Autoscaler {
    pub target_kind: String,
    pub target: String,
    pub max: u32,
    pub current: u32,
    /// The `ScalingLimited` condition, which is true if the desired number of pods is outside the
    /// autoscaler's bounds.
    pub limited: Condition,
    /// The `ScalingActive` condition, which is true if the autoscaler can read its metrics.
    pub active: Condition,
    /// The `AbleToScale` condition, which is true if it can read and write its target's scale.
    pub able: Condition,
    /// Whether the autoscaler, or KEDA above it, may take the target to zero pods.
    pub scales_to_zero: bool,
    pub owner: Option<Owner>,
}

impl Record for Autoscaler {
    fn read(object: &Value) -> Self {
        Self {
            target_kind: string_at(object, "/spec/scaleTargetRef/kind"),
            target: string_at(object, "/spec/scaleTargetRef/name"),
            max: u32_at(object, "/spec/maxReplicas").unwrap_or(u32::MAX),
            current: u32_at(object, "/status/currentReplicas").unwrap_or(0),
            limited: status_condition(object, "ScalingLimited"),
            active: status_condition(object, "ScalingActive"),
            able: status_condition(object, "AbleToScale"),
            scales_to_zero: u32_at(object, "/spec/minReplicas") == Some(0)
                || Owner::read(object).is_some_and(|owner| owner.is_keda()),
            owner: Owner::read(object),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Quota {
    /// Exhausted resources, as (name, limit).
    pub used_up: Vec<(String, String)>,
}

impl Record for Quota {
    fn read(object: &Value) -> Self {
        let (hard, used) = (
            string_map_at(object, "/status/hard"),
            string_map_at(object, "/status/used"),
        );
        let amount = |text: &String| quantity::parse(text);
        let is_used_up = |(name, limit): &(String, String)| {
            let (limit, used) = (amount(limit), used.get(name).and_then(amount));
            limit
                .zip(used)
                .is_some_and(|(limit, used)| used >= limit && limit > 0.0)
        };
        Self {
            used_up: hard.into_iter().filter(is_used_up).collect(),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Certificate {
    pub created: Timestamp,
    pub ready: Condition,
    pub secret: String,
    pub expires: Option<Timestamp>,
    /// When cert-manager plans to renew the certificate.
    pub renews: Option<Timestamp>,
}

impl Record for Certificate {
    fn read(object: &Value) -> Self {
        Self {
            created: creation_time(object),
            ready: status_condition(object, "Ready"),
            secret: string_at(object, "/spec/secretName"),
            expires: timestamp_at(object, "/status/notAfter"),
            renews: timestamp_at(object, "/status/renewalTime"),
        }
    }
}

/// A CertificateRequest, Order or Challenge of cert-manager. Each is owned by the step before it.
#[derive(Clone, Debug, PartialEq)]
pub struct IssuanceStep {
    pub owner: Option<Owner>,
    pub created: Timestamp,
    pub has_succeeded: bool,
    pub message: Redacted,
}

impl Record for IssuanceStep {
    fn read(object: &Value) -> Self {
        // Requests have conditions. Orders and Challenges have a state and a reason.
        let ready = status_condition(object, "Ready");
        let state = str_at(object, "/status/state");
        Self {
            owner: Owner::read(object),
            created: creation_time(object),
            has_succeeded: ready.holds == Some(true) || state == Some("valid"),
            message: str_at(object, "/status/reason")
                .or(state)
                .map_or(ready.message, Redacted::new),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn karpenters_taint_is_a_drain() {
        let (tainted, deleted) = (Timestamp(60_000), Timestamp(120_000));
        let write = json!({"time": tainted.to_rfc3339(), "fieldsV1": {"f:spec": {"f:taints": {}}}});
        let mut node = json!({"metadata": {"managedFields": [write]},
            "spec": {"taints": [{"key": "karpenter.sh/unregistered"}]}});
        assert_eq!(Node::read(&node).draining_since, None);
        node["spec"]["taints"][0]["key"] = "karpenter.sh/disrupted".into();
        assert_eq!(Node::read(&node).draining_since, Some(tainted));
        node["metadata"]["deletionTimestamp"] = deleted.to_rfc3339().into();
        assert_eq!(Node::read(&node).draining_since, Some(deleted));
    }
}
