//! What the trigger of a playbook means in terms of anomalies. The observer attests by it, and the
//! agent finds the incident of an attestation by it.

use crate::anomaly::{Anomaly, Symptom};
use crate::harm::WORK_UNDONE;
use crate::ids::ServiceId;
use crate::playbook::Trigger;
use crate::time::Timestamp;

/// What is known about a trigger on one workload.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum TriggerState {
    Holds {
        since: Timestamp,
    },
    /// `is_of_pod` is true for an alert about a pod, which also ends if that pod is merely replaced.
    Ended {
        is_of_pod: bool,
    },
    Unknown,
}

/// Returns true for measured harm, also if it has paused. The kubelet has dealt with a restart.
#[must_use]
pub fn is_harm(anomaly: &Anomaly) -> bool {
    let is_undone = WORK_UNDONE.contains(&anomaly.symptom) && !anomaly.is_harmless();
    (anomaly.is_noticeable() || is_undone)
        && anomaly.alert_level().is_none()
        && anomaly.symptom != Symptom::Restarts
}

impl Trigger {
    /// Returns the workloads for which an anomaly shows this trigger, apart from its error pattern.
    /// Failing calls count for both ends, because a database may report nothing itself.
    #[must_use]
    pub fn workloads_in<'a>(&self, anomaly: &'a Anomaly) -> Vec<&'a ServiceId> {
        match self {
            Self::Alert { .. }
                if anomaly
                    .alert_name()
                    .is_some_and(|name| self.matches_alert(name)) =>
            {
                vec![&anomaly.service]
            }
            Self::Harm { .. } if is_harm(anomaly) => std::iter::once(&anomaly.service)
                .chain(&anomaly.peer)
                .collect(),
            _ => Vec::new(),
        }
    }
}
