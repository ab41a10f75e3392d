//! How a finding asks for a diagnosis, and with it for a proposal.

use crate::Found;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::time::Timestamp;
use picket_inventory::ProblemSubject;

/// The score of a signal that needs no statistics.
const DIRECT_SCORE: f64 = 10.0;

/// A symptom that a check sees. The agent's causes receive it as an anomaly.
#[derive(Clone, Debug, PartialEq)]
pub struct FoundSymptom {
    pub symptom: Symptom,
    pub value: f64,
    /// The value to compare `value` with.
    pub expected: f64,
    pub direction: Direction,
    /// What `value` measures. If it is empty, the finding's summary is used.
    pub series: &'static str,
    /// How long the symptom has lasted.
    pub lasted_ms: i64,
}

impl FoundSymptom {
    #[must_use]
    pub const fn new(symptom: Symptom, value: f64) -> Self {
        Self {
            symptom,
            value,
            expected: 0.0,
            direction: Direction::Up,
            series: "",
            lasted_ms: 0,
        }
    }
}

impl Found {
    /// Says that the finding is a symptom of a workload. The runtime then opens an episode, in which
    /// the check's agent diagnoses the symptom and may propose a remedy.
    #[must_use]
    pub fn with_symptom(mut self, workload: ProblemSubject, symptom: FoundSymptom) -> Self {
        self.symptom = Some((workload, symptom));
        self
    }

    /// Returns the symptom as an anomaly that is seen at `now`.
    #[must_use]
    pub fn anomaly(&self, cluster: &ClusterName, now: Timestamp) -> Option<Anomaly> {
        let (workload, found) = self.symptom.as_ref()?;
        let (namespace, kind, name) = (&workload.namespace, &workload.kind, &workload.name);
        Some(Anomaly {
            service: ServiceId::of_workload(cluster.clone(), namespace, kind, name),
            pod: None,
            symptom: found.symptom,
            detector: DetectorKind::Direct,
            series: match found.series {
                "" => self.summary.clone(),
                series => series.to_owned(),
            },
            score: DIRECT_SCORE,
            direction: found.direction,
            value: found.value,
            expected: found.expected,
            onset: now.plus_ms(-found.lasted_ms),
            last_seen: now,
            peer: None,
            object: self.container.clone(),
            alert: None,
            fault: None,
            harm: None,
        })
    }
}
