//! Conditions that a workload must meet for each kind of action. The actuator checks them before it
//! claims the action, on the same object version that its write requires.

use crate::action::{Action, RemediationKind};
use crate::effects::Replicas;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum factor by which one action may increase a memory limit, a request or a volume.
pub const GROWTH_FACTOR_MAX: f64 = 4.0;

/// Returns the largest value to which one action may raise `current`.
#[must_use]
pub fn largest_step(current: f64) -> f64 {
    current * GROWTH_FACTOR_MAX
}

/// Minimum memory in which a container can start. A smaller value indicates a wrong unit: `500m` is
/// half a byte.
pub const MEMORY_MIN_BYTES: u64 = 4 << 20;

/// A condition without which the action would have no effect, or an unintended one.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Precondition {
    /// No other rollout is in progress. Otherwise pods would be replaced twice, and the outcome
    /// could not be attributed.
    NoForeignRollout,
    /// No autoscaler controls the replicas. It would revert the change.
    NotAutoscaled,
    /// The autoscaler targets this workload.
    ScalesTheService,
    /// No value grows by more than a factor of [`GROWTH_FACTOR_MAX`]. A larger step is unnecessary
    /// and may indicate a wrong unit.
    NoGreatLeap,
    /// The change fits the namespace's quotas and LimitRanges. Otherwise the API would accept it
    /// but reject the new pods.
    WithinQuota,
    /// cert-manager is not issuing the certificate, and the cause of its last failure is gone. A
    /// renewal skips the back-off and counts against the rate limit of the certificate authority.
    CanBeIssued,
    /// No pause, `OnDelete` strategy or partition keeps the change from the pods.
    NotPaused,
    /// No unready pod blocks a StatefulSet or an Argo Rollout. Rollbacks and memory limits are exempt,
    /// because deleting the pod helps only after the template is corrected.
    NoBlockingPod,
    /// No VerticalPodAutoscaler controls the container's requests and limits. It would revert the
    /// change.
    ResourcesNotAutoscaled,
    /// No webhook overrides the template's values. Otherwise the action would only restart the
    /// pods.
    ReachesPods,
    /// No other controller manages the autoscaler's bounds. It would revert the change.
    BoundsNotManaged,
    /// The PersistentVolumeClaim is bound. An unbound claim cannot be expanded.
    Bound,
}

impl RemediationKind {
    /// Returns the conditions for the target of an action. An undo has none of them. It only
    /// requires that the fields still have the values that the action wrote.
    #[must_use]
    pub const fn preconditions(self) -> &'static [Precondition] {
        self.properties().preconditions
    }
}

impl Action {
    /// Returns the conditions of its kind, or those that follow from the effects of a change.
    #[must_use]
    pub fn preconditions(&self) -> Vec<Precondition> {
        if self.kind() != RemediationKind::Change {
            return self.kind().preconditions().to_vec();
        }
        let effects = self.effects();
        let scales = effects.replicas != Replicas::Same;
        [
            (effects.replaces_pods, Precondition::NotPaused),
            (scales, Precondition::NotAutoscaled),
            (effects.replaces_pods || scales, Precondition::WithinQuota),
        ]
        .into_iter()
        .filter_map(|(applies, condition)| applies.then_some(condition))
        .collect()
    }
}
