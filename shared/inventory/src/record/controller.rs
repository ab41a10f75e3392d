//! The controllers that keep pods running (Deployments, StatefulSets, DaemonSets and Argo
//! Rollouts), and the ReplicaSets that belong to them.

use super::{ConfigSources, FieldWrite, Owner, Record, creation_time, template_images};
use crate::fields::{Condition, bool_at, status_condition, str_at, string_map_at, u32_at};
use crate::wiring::TemplateWiring;
use picket_core::time::Timestamp;
use serde_json::Value;
use std::collections::BTreeMap;

/// A controller of long-running pods: a Deployment, StatefulSet, DaemonSet or Argo Rollout.
#[derive(Clone, Debug, PartialEq)]
pub struct Controller {
    /// Desired number of pods.
    pub desired: u32,
    /// Number of pods with the newest template.
    pub updated: u32,
    pub paused: bool,
    /// The write that scaled it to zero or paused it.
    pub switched_off_by: Option<FieldWrite>,
    /// The target revision of a StatefulSet whose unpartitioned rolling update is ordered or has a
    /// `maxUnavailable`. Such a rollout stalls at pods that are not ready.
    pub ordered_revision: Option<String>,
    pub progressing: Condition,
    /// Whether the minimum number of pods is available, by the controller's own update strategy.
    pub available: Condition,
    /// The `ReplicaFailure` condition, which is true if pods could not be created.
    pub replica_failure: Condition,
    pub images: Vec<String>,
    pub template_labels: BTreeMap<String, String>,
    pub config: ConfigSources,
    pub(crate) wiring: TemplateWiring,
}

impl Record for Controller {
    fn read(object: &Value) -> Self {
        // A DaemonSet has one pod for each suitable node.
        let desired = u32_at(object, "/status/desiredNumberScheduled")
            .or_else(|| u32_at(object, "/spec/replicas"));
        // Kubernetes 1.35.0 to 1.35.3 set this field by default, and count broken pods against it.
        let has_budget = object
            .pointer("/spec/updateStrategy/rollingUpdate/maxUnavailable")
            .is_some();
        let is_ordered = (has_budget
            || str_at(object, "/spec/podManagementPolicy") != Some("Parallel"))
            && !matches!(
                str_at(object, "/spec/updateStrategy/type"),
                Some("OnDelete" | "Recreate")
            )
            && u32_at(object, "/spec/updateStrategy/rollingUpdate/partition").unwrap_or(0) == 0;
        let paused = bool_at(object, "/spec/paused");
        let switch = (desired == Some(0))
            .then_some("replicas")
            .or(paused.then_some("paused"));
        Self {
            switched_off_by: switch.and_then(|field| FieldWrite::read(object, field)),
            ordered_revision: str_at(object, "/status/updateRevision")
                .filter(|_| is_ordered)
                .map(ToOwned::to_owned),
            desired: desired.unwrap_or(1),
            updated: u32_at(object, "/status/updatedReplicas")
                .or_else(|| u32_at(object, "/status/updatedNumberScheduled"))
                .unwrap_or(0),
            paused,
            progressing: status_condition(object, "Progressing"),
            available: status_condition(object, "Available"),
            replica_failure: status_condition(object, "ReplicaFailure"),
            images: template_images(object, "/spec/template/spec"),
            template_labels: string_map_at(object, "/spec/template/metadata/labels"),
            wiring: TemplateWiring::read(object),
            config: ConfigSources::read(&object["spec"]["template"]["spec"]),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct ReplicaSet {
    pub owner: Option<Owner>,
    pub created: Timestamp,
    pub revision: u64,
    pub desired: u32,
    pub images: Vec<String>,
    pub config: ConfigSources,
}

impl Record for ReplicaSet {
    fn read(object: &Value) -> Self {
        let revision = object["metadata"]["annotations"]
            .get("deployment.kubernetes.io/revision")
            .and_then(|value| str_at(value, ""));
        Self {
            owner: Owner::read(object),
            created: creation_time(object),
            revision: revision
                .and_then(|revision| revision.parse().ok())
                .unwrap_or(0),
            desired: u32_at(object, "/spec/replicas").unwrap_or(0),
            images: template_images(object, "/spec/template/spec"),
            config: ConfigSources::read(&object["spec"]["template"]["spec"]),
        }
    }
}
