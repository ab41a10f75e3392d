//! The actions that Picket can take, and their targets.

use crate::hardening::HardeningChange;
use crate::ids::ServiceId;
use crate::kinds::Style;
use crate::requests::RequestChange;
use crate::revert::Revert;
use crate::steps::ObjectStep;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::fmt;

/// The kind of an action. Cooldowns, limits on autonomy and user rules are defined per kind.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum RemediationKind {
    /// Replaces every pod, a few at a time.
    RolloutRestart,
    /// Returns to the previous revision.
    Rollback,
    /// Changes the number of replicas.
    Scale,
    /// Raises the memory limit.
    SetMemoryLimit,
    /// Changes requests and limits (rightsizing).
    SetResources,
    /// Enlarges a volume claim.
    ExpandVolume,
    /// Requests a new certificate.
    RenewCertificate,
    /// Isolates a workload with a NetworkPolicy.
    Quarantine,
    /// Changes the replica range of an autoscaler.
    SetReplicaBounds,
    /// Changes the requests of containers, and no limit.
    SetRequests,
    /// Denies all traffic of a workload's quarantined pods.
    DenyTraffic,
    /// Takes one pod out of its workload and labels it as quarantined.
    QuarantinePod,
    /// Takes privileges away from a workload's pods.
    Harden,
    /// Restores the earlier values of the fields that a change wrote.
    RevertChange,
    /// Puts objects back to the state in which their workload last served well.
    Change,
}

/// Whether an action can be undone.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reversibility {
    /// An undo restores the previous values of the fields.
    Exact,
    /// The change cannot be reverted exactly, but another action can compensate for it.
    Compensating,
    /// The action cannot be undone. It needs higher confidence and stronger evidence, and there is
    /// no automatic undo.
    None,
}

impl RemediationKind {
    pub const ALL: [Self; 15] = [
        Self::RolloutRestart,
        Self::Rollback,
        Self::Scale,
        Self::SetMemoryLimit,
        Self::SetResources,
        Self::ExpandVolume,
        Self::RenewCertificate,
        Self::Quarantine,
        Self::SetReplicaBounds,
        Self::SetRequests,
        Self::DenyTraffic,
        Self::QuarantinePod,
        Self::Harden,
        Self::RevertChange,
        Self::Change,
    ];

    /// Returns the name used in JSON and in the front matter of runbooks.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::RolloutRestart => "rollout_restart",
            Self::Rollback => "rollback",
            Self::Scale => "scale",
            Self::SetMemoryLimit => "set_memory_limit",
            Self::SetResources => "set_resources",
            Self::ExpandVolume => "expand_volume",
            Self::RenewCertificate => "renew_certificate",
            Self::Quarantine => "quarantine",
            Self::SetReplicaBounds => "set_replica_bounds",
            Self::SetRequests => "set_requests",
            Self::DenyTraffic => "deny_traffic",
            Self::QuarantinePod => "quarantine_pod",
            Self::Harden => "harden",
            Self::RevertChange => "revert_change",
            Self::Change => "change",
        }
    }

    /// Returns the kind whose rules apply. Whoever has forbidden or allowed `set_resources` meant
    /// every change of requests, and `quarantine` covers both steps of a containment.
    #[must_use]
    pub const fn ruled_as(self) -> Self {
        match self {
            Self::SetRequests => Self::SetResources,
            Self::DenyTraffic | Self::QuarantinePod => Self::Quarantine,
            other => other,
        }
    }

    /// Returns true for a quarantine, and for each of its steps.
    #[must_use]
    pub const fn is_containment(self) -> bool {
        matches!(self.ruled_as(), Self::Quarantine)
    }

    /// Returns true if every action of this kind starts a rollout. See [`Action::replaces_pods`].
    #[must_use]
    pub const fn replaces_pods(self) -> bool {
        self.properties().replaces_pods
    }

    /// Returns whether the action can be undone (docs/internals/protocol.md, "Undo").
    #[must_use]
    pub const fn reversibility(self) -> Reversibility {
        self.properties().undo
    }
}

impl fmt::Display for RemediationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A remediation with its parameters. Values are absolute (`replicas: 5`, never `+2`), so it is
/// idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Remediation {
    /// Replaces every pod, a few at a time.
    RolloutRestart,
    /// Restores the pod template of an earlier revision.
    Rollback {
        /// The revision to go back to, as `kubectl rollout history` shows it.
        to_revision: i64,
    },
    /// Sets the number of replicas.
    Scale {
        replicas: u32,
        /// Number of replicas at the time of the proposal.
        from: u32,
    },
    /// Sets a container's memory limit.
    SetMemoryLimit { container: String, limit_bytes: u64 },
    /// Sets a container's requests (and memory limit).
    SetResources {
        container: String,
        /// CPU request, in thousandths of a core.
        cpu_request_millicores: u64,
        /// Memory request and limit.
        memory_bytes: u64,
    },
    /// Sets a volume claim's size.
    ExpandVolume {
        /// The PersistentVolumeClaim.
        claim: String,
        size_bytes: u64,
    },
    /// Asks cert-manager for a new certificate.
    RenewCertificate {
        /// The Secret that contains the certificate.
        secret: String,
    },
    /// Adds a NetworkPolicy without allow rules for all pods of the workload. What other policies
    /// allow stays allowed, so the built-in agents use `deny_traffic` and `quarantine_pod`.
    Quarantine,
    /// Sets the minimum and maximum replicas of the workload's autoscaler.
    SetReplicaBounds {
        /// The HorizontalPodAutoscaler.
        autoscaler: String,
        /// The new minimum number of replicas; at least 1.
        min: u32,
        max: u32,
        /// The autoscaler's maximum number of replicas when the action was proposed.
        from_max: u32,
    },
    /// Sets requests of several containers in one rollout. Limits stay as they are.
    SetRequests { changes: Vec<RequestChange> },
    /// Denies all traffic of the pods that have the workload's quarantine label. It has no effect
    /// until a pod has the label.
    DenyTraffic {
        /// True for a ClusterNetworkPolicy, false for a NetworkPolicy.
        cluster_wide: bool,
    },
    /// Gives a Deployment's pod the quarantine label, and removes and records the labels by which
    /// its ReplicaSet, Services and allow rules select it.
    QuarantinePod { pod: String },
    /// Sets fields of security contexts, or turns off the token's mount, in one rollout.
    Harden { changes: Vec<HardeningChange> },
    /// Takes back a change of a Service, an Ingress, an autoscaler or a ConfigMap in the workload's
    /// namespace.
    RevertChange { revert: Revert },
    /// Writes up to 16 objects of the workload's namespace, in this order.
    Change { steps: Vec<ObjectStep> },
}

impl Remediation {
    #[must_use]
    pub const fn kind(&self) -> RemediationKind {
        match self {
            Self::RolloutRestart => RemediationKind::RolloutRestart,
            Self::Rollback { .. } => RemediationKind::Rollback,
            Self::Scale { .. } => RemediationKind::Scale,
            Self::SetMemoryLimit { .. } => RemediationKind::SetMemoryLimit,
            Self::SetResources { .. } => RemediationKind::SetResources,
            Self::ExpandVolume { .. } => RemediationKind::ExpandVolume,
            Self::RenewCertificate { .. } => RemediationKind::RenewCertificate,
            Self::Quarantine => RemediationKind::Quarantine,
            Self::SetReplicaBounds { .. } => RemediationKind::SetReplicaBounds,
            Self::SetRequests { .. } => RemediationKind::SetRequests,
            Self::DenyTraffic { .. } => RemediationKind::DenyTraffic,
            Self::QuarantinePod { .. } => RemediationKind::QuarantinePod,
            Self::Harden { .. } => RemediationKind::Harden,
            Self::RevertChange { .. } => RemediationKind::RevertChange,
            Self::Change { .. } => RemediationKind::Change,
        }
    }

    /// Returns the revert of [`Self::RevertChange`].
    #[must_use]
    pub const fn revert(&self) -> Option<&Revert> {
        match self {
            Self::RevertChange { revert } => Some(revert),
            _ => None,
        }
    }

    /// Returns the changes of [`Self::SetRequests`], and none for other remedies.
    #[must_use]
    pub fn request_changes(&self) -> &[RequestChange] {
        match self {
            Self::SetRequests { changes } => changes,
            _ => &[],
        }
    }

    /// Returns the containers whose resources change. A name can appear twice.
    #[must_use]
    pub fn resized_containers(&self) -> Vec<&str> {
        match self {
            Self::SetMemoryLimit { container, .. } | Self::SetResources { container, .. } => {
                vec![container.as_str()]
            }
            _ => {
                let changes = self.request_changes().iter();
                changes.map(|change| change.container.as_str()).collect()
            }
        }
    }
}

/// SHA-256 as 64 hex digits.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct Digest(pub String);

impl Digest {
    /// Returns the digest of the bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(hex::encode(Sha256::digest(bytes)))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// One remediation on one service. Its digest identifies it from proposal to execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Action {
    /// The workload that it changes.
    pub service: ServiceId,
    pub remediation: Remediation,
}

impl Action {
    /// Returns true if the action changes requests, and lowers none.
    #[must_use]
    pub fn only_raises_requests(&self) -> bool {
        let changes = self.remediation.request_changes();
        !changes.is_empty() && !changes.iter().any(|change| change.lowers())
    }

    #[must_use]
    pub const fn kind(&self) -> RemediationKind {
        self.remediation.kind()
    }

    /// Returns true if the action starts a rollout of [`Self::service`].
    #[must_use]
    pub fn replaces_pods(&self) -> bool {
        self.effects().replaces_pods
    }

    /// Returns every kind whose rules apply. A change also obeys the rules of each kind whose
    /// fields it touches, or it would get around a ban on that kind.
    #[must_use]
    pub fn ruled_as(&self) -> BTreeSet<RemediationKind> {
        let steps = self.remediation.steps().iter();
        let touched = steps.flat_map(ObjectStep::touched_kinds);
        touched.chain([self.kind().ruled_as()]).collect()
    }

    /// Returns true if a list of permitted kinds covers all that the action does.
    #[must_use]
    pub fn is_permitted_by(&self, is_listed: impl Fn(RemediationKind) -> bool) -> bool {
        let kind = self.kind();
        self.ruled_as()
            .into_iter()
            .all(|ruled| is_listed(ruled) || (ruled == kind.ruled_as() && is_listed(kind)))
    }

    /// Returns the digest of the canonical JSON. Equal digests mean the same action.
    ///
    /// # Panics
    /// Never: the type has no map with keys that JSON refuses.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(&serde_json::to_vec(self).expect("serialization cannot fail"))
    }

    /// Describes the action in plain text: `scale east/shop/cart to 5 replicas`.
    #[must_use]
    pub fn sentence(&self) -> String {
        self.remediation.describe(Style::Sentence(&self.service))
    }
}
