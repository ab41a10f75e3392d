//! The facts that an observer reports about a cluster. Limits are computed from them, never from
//! what an agent claims.

use crate::action::Digest;
use crate::guard::Guard;
use crate::ids::{ClusterName, EntryId, ServiceId};
use crate::kept_data::KeptData;
use crate::playbook::Attestation;
use crate::time::Timestamp;
use crate::workload::WorkloadKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of pods of one service. The coordinator rejects a cluster snapshot with more, so
/// the observer can stop counting at this number.
pub const PODS_MAX: u32 = 1_000_000;
/// Maximum number of labels that are reported for a service. It keeps cluster snapshots small.
pub const LABELS_MAX: usize = 8;
/// A full [`ServiceFacts::shared_reverts`] stands for every revert in the namespace.
pub const SHARED_REVERTS_MAX: usize = 32;
/// The key in [`ServiceFacts::labels`] of the label that allows scaling a workload to zero without
/// approval.
pub const SCALE_TO_ZERO_LABEL: &str = "scale-to-zero";

/// A snapshot of the state of a cluster's services, taken by its observer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterFacts {
    pub cluster: ClusterName,
    /// Increases each time a new observer registers. Facts are ordered by (`observer_epoch`,
    /// `seq`).
    pub observer_epoch: u64,
    /// Increases with every snapshot that one observer takes.
    pub seq: u64,
    /// The coordinator's time just *before* the cluster was read. The age of the snapshot is
    /// counted from it [M9].
    pub echo: Timestamp,
    /// Version of the service graph that the dependants were taken from.
    pub graph_version: u64,
    pub services: BTreeMap<ServiceId, ServiceFacts>,
}

/// The totals from which the disruption budget is computed.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct FleetTotals {
    pub ready: u32,
    pub disrupted_by_others: u32,
    pub services: u32,
}

impl FleetTotals {
    #[must_use]
    pub fn from_services<'a>(services: impl Iterator<Item = &'a ServiceFacts>) -> Self {
        services.fold(Self::default(), |sum, service| Self {
            ready: sum.ready + service.ready,
            disrupted_by_others: sum.disrupted_by_others + service.disrupted_by_others,
            services: sum.services + 1,
        })
    }
}

impl ClusterFacts {
    /// Returns the totals of all workloads except DaemonSets. Their pods come and go with nodes,
    /// and more node agents are no reason to disrupt more of the applications.
    #[must_use]
    pub fn fleet_totals(&self) -> FleetTotals {
        let counted = self
            .services
            .iter()
            .filter(|(id, _)| WorkloadKind::from_service(id) != Some(WorkloadKind::DaemonSet));
        FleetTotals::from_services(counted.map(|(_, facts)| facts))
    }

    /// Returns this snapshot with only the services that are new or changed since `before`, and the
    /// set of services that are gone.
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> (Self, BTreeSet<ServiceId>) {
        let is_other = |(service, facts): &(&ServiceId, &ServiceFacts)| {
            before.services.get(*service) != Some(*facts)
        };
        let changed = self
            .services
            .iter()
            .filter(is_other)
            .map(|(service, facts)| (service.clone(), facts.clone()))
            .collect();
        let gone = before
            .services
            .keys()
            .filter(|service| !self.services.contains_key(*service))
            .cloned()
            .collect();
        (
            Self {
                services: changed,
                ..self.without_services()
            },
            gone,
        )
    }

    /// Applies a later snapshot that contains only the changed services.
    pub fn apply_changes(&mut self, changes: Self, gone: &BTreeSet<ServiceId>) {
        let mut services = std::mem::take(&mut self.services);
        services.retain(|service, _| !gone.contains(service));
        let later = changes.without_services();
        services.extend(changes.services);
        *self = Self { services, ..later };
    }

    /// Returns a copy of the snapshot without its services.
    #[must_use]
    pub fn without_services(&self) -> Self {
        let Self {
            cluster,
            observer_epoch,
            seq,
            echo,
            graph_version,
            services: _,
        } = self;
        Self {
            cluster: cluster.clone(),
            observer_epoch: *observer_epoch,
            seq: *seq,
            echo: *echo,
            graph_version: *graph_version,
            services: BTreeMap::new(),
        }
    }
}

/// The observed state of one service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceFacts {
    /// Pods that are ready.
    pub ready: u32,
    /// Pods that exist.
    pub total: u32,
    /// Desired number of pods.
    pub desired: u32,
    /// Pods that are not ready for reasons other than Picket's actions.
    pub disrupted_by_others: u32,
    /// Importance, 1 (highest) to 3; label `picket.dev/tier`.
    pub tier: u8,
    /// Services that call this one, directly or indirectly.
    pub dependants: Vec<ServiceId>,
    /// Namespaces that a failure of this service affects, including its own.
    pub namespaces_touched: Vec<String>,
    /// Burn rate of the user-facing error budget. At 1, the budget lasts exactly one SLO period; 0
    /// if unknown.
    pub error_budget_burn: f64,
    /// Number of disruptions that its PodDisruptionBudgets allow; `None` if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disruptions_allowed: Option<u32>,
    /// True during a rollout that Picket did not start.
    pub foreign_rollout: bool,
    /// Label `picket.dev/managed: "false"`: Picket must not touch it.
    pub protected: bool,
    /// Labels under `picket.dev/`, without that prefix, for the user's rules; at most
    /// [`LABELS_MAX`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Why every change to this service needs human approval, if it does (I13).
    #[serde(default, skip_serializing_if = "Guard::is_unknown")]
    pub guard: Guard,
    /// Minimum number of ready pods during a rollout, according to the update strategy; `None` if
    /// unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_ready: Option<u32>,
    /// The action whose rollout is complete: its old pods are gone and all new ones are ready. The
    /// action then returns its share of the disruption budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_out: Option<EntryId>,
    /// Number of different rules of a security tool, such as Falco, that have recently fired for the
    /// service. Containment without approval needs two.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub security_rules: u32,
    /// True if an alert or a security event about the service proves nothing, because the cluster
    /// has no webhook token apart from the ingest token, which every application holds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_webhook_token: bool,
    /// The digests of the reverts that the observer offers for this service; at most
    /// [`crate::revert::OFFERS_MAX`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub reverts: BTreeSet<Digest>,
    /// True if the cluster has no source of calls, so that `dependants` proves nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub callers_unknown: bool,
    /// True if git may deploy the service. An action then waits until the actuator has described it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_preview: bool,
    /// True if the actuator checks an action before a person is asked to approve it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub checks_offers: bool,
    /// True if the network plugin may apply one pod's rules to the other replicas on its node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shares_network_rules: bool,
    /// The playbooks whose trigger holds for this service, by their digest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub triggers: BTreeMap<Digest, Attestation>,
    /// The number of the pod template's current revision; `None` if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// True while the service or one of its callers fails. Reported only if the policy allows
    /// suggestions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_harmed: bool,
    /// While `is_harmed`: the memory limits of its containers, in bytes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub memory_limits: BTreeMap<String, u64>,
    /// The data that an action could erase or damage (I13).
    #[serde(default, skip_serializing_if = "KeptData::is_empty")]
    pub data: KeptData,
    /// The digests of the reverts and steps that are on offer for other services, and change this
    /// one too.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub shared_reverts: BTreeSet<Digest>,
    /// The digests of the steps that put the service back to its last good state; at most
    /// [`crate::steps::ATTESTED_MAX`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub restores: BTreeSet<Digest>,
}

const fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl ServiceFacts {
    /// Returns true if the label `picket.dev/scale-to-zero` is `"true"`.
    #[must_use]
    pub fn may_scale_to_zero(&self) -> bool {
        self.labels
            .get(SCALE_TO_ZERO_LABEL)
            .is_some_and(|value| value == "true")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn applying_changes_reproduces_later_snapshot() {
        let reading = |seq, services: &[(&str, u32)]| ClusterFacts {
            cluster: "east".into(),
            seq,
            services: services
                .iter()
                .map(|(name, ready)| {
                    (
                        ServiceId::new("east", "shop", name),
                        ServiceFacts {
                            ready: *ready,
                            ..Default::default()
                        },
                    )
                })
                .collect(),
            ..ClusterFacts::default()
        };
        let (before, after) = (
            reading(1, &[("cart", 3), ("pay", 2), ("old", 1)]),
            reading(2, &[("cart", 3), ("pay", 1), ("new", 1)]),
        );
        let (changes, gone) = after.changes_since(&before);
        assert_eq!((changes.services.len(), gone.len()), (2, 1));
        let mut known = before;
        known.apply_changes(changes, &gone);
        assert_eq!(known, after);
    }
}
