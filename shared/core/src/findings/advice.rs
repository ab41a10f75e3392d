//! The requests that a workload's containers should have, and why.

use crate::owner_reference::Owner;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Stands for the name of a container in the advice for a pod's own `spec.resources`.
pub const WHOLE_POD: &str = "(pod)";

/// The advice for one workload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WorkloadAdvice {
    /// `NAMESPACE/KIND/NAME`.
    pub workload: String,
    /// The number of pods that hold the requests. For a CronJob, and under an autoscaler, it is
    /// the average over time.
    pub pods: f64,
    /// The containers that run for as long as the pod does.
    pub containers: Vec<ContainerAdvice>,
    /// The targets that must change together with the requests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<TargetAdvice>,
    /// Why only a person may apply the advice. It completes "Picket does not apply it, because …".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// True if a VerticalPodAutoscaler sets the requests, so that there is no advice.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_left_to_vpa: bool,
}

/// The advice for one container.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ContainerAdvice {
    pub container: String,
    /// True for a native sidecar, which the pod lists under `initContainers`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_init: bool,
    /// True if no container of the template has these requests: a webhook injects the container,
    /// they are those of the [`WHOLE_POD`], or another object sets them. A change of the template must leave it out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_external: bool,
    /// In cores, rounded up to a thousandth.
    pub cpu: RequestAdvice,
    /// In bytes, rounded up to a MiB.
    pub memory: RequestAdvice,
    /// The days of usage that the advice rests on.
    pub days: f64,
}

/// The advice for one request of one container.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RequestAdvice {
    /// `None` if the container has no request.
    pub now: Option<f64>,
    /// `None` if there is no advice.
    pub advised: Option<f64>,
    /// The limit that the advised request needs, if today's is lower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raised_limit: Option<f64>,
    /// The percentile of CPU use, or the peak of memory use.
    pub used: Option<f64>,
    /// What the advice rests on, or why there is none.
    pub why: String,
}

/// A utilisation target of a HorizontalPodAutoscaler, in percent of the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetAdvice {
    pub autoscaler: String,
    /// The position in the autoscaler's `spec.metrics`.
    pub metric: usize,
    /// `cpu` or `memory`.
    pub resource: String,
    /// Set for a metric of the type `ContainerResource`.
    pub container: Option<String>,
    pub now: u32,
    pub advised: u32,
    /// The object in which the target must be changed, if that is not the autoscaler.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// The position in `spec.triggers` of KEDA's ScaledObject, if the autoscaler shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<usize>,
}

impl fmt::Display for TargetAdvice {
    /// Writes what follows a verb such as "Set".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, name) = (&self.resource, &self.autoscaler);
        match &self.owner {
            Some(owner) if owner.is_keda() => {
                write!(f, "metadata.value of the {resource} trigger of {owner}")
            }
            Some(owner) => write!(f, "the autoscaler's {resource} target in {owner}"),
            None => write!(f, "the {resource} target of the autoscaler {name}"),
        }?;
        write!(f, " from {} % to {} %", self.now, self.advised)
    }
}

impl RequestAdvice {
    /// Returns the request once the advice is applied.
    #[must_use]
    pub fn after(&self) -> Option<f64> {
        self.advised.or(self.now)
    }

    /// Returns what the advice frees in one pod. It is negative if the request grows.
    #[must_use]
    pub fn freed(&self) -> f64 {
        self.now.unwrap_or(0.0) - self.after().unwrap_or(0.0)
    }

    /// Raises the advice, if there is one, to `floor`.
    pub fn raise_to(&mut self, floor: f64, why: impl Into<String>) {
        if self.advised.is_some_and(|advised| advised < floor) {
            (self.advised, self.why) = (Some(floor), why.into());
        }
    }
}

impl WorkloadAdvice {
    /// Returns the cores and the bytes that the advice frees in all pods.
    #[must_use]
    pub fn freed(&self) -> (f64, f64) {
        let cores: f64 = self.containers.iter().map(|one| one.cpu.freed()).sum();
        let bytes: f64 = self.containers.iter().map(|one| one.memory.freed()).sum();
        (cores * self.pods, bytes * self.pods)
    }
}
