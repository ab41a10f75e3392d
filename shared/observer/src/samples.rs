//! Values that the tests of several modules need.

use crate::ObserverSettings;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::change::{ChangeType, ChangedObject, ObjectChange};
use picket_core::cluster_problem::{ClusterProblem, Impact};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;

pub fn id(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

pub fn at(second: i64) -> Timestamp {
    Timestamp(1_800_000_000_000 + second * 1000)
}

pub fn settings() -> ObserverSettings {
    ObserverSettings {
        cluster: "east".into(),
        name: "observer".into(),
        facts_period_ms: 1000,
        graph_refresh_ms: 60_000,
        tick_ms: 5000,
        monitor_window_ms: 600_000,
        detection: Default::default(),
    }
}

pub fn anomaly(service: ServiceId, symptom: Symptom, onset: Timestamp) -> Anomaly {
    Anomaly {
        service,
        pod: None,
        symptom,
        detector: DetectorKind::Baseline,
        series: String::new(),
        score: 9.0,
        direction: Direction::Up,
        value: 1.0,
        expected: 0.0,
        onset,
        last_seen: onset,
        peer: None,
        object: None,
        alert: None,
        fault: None,
        harm: None,
    }
}

/// A new problem that takes a workload down.
pub fn problem(workload: ServiceId, reason: &str, since: Timestamp) -> ClusterProblem {
    ClusterProblem {
        affected: Vec::new(),
        workload,
        reason: reason.into(),
        symptom: None,
        impact: Impact::Down,
        summary: String::new(),
        evidence: Vec::new(),
        next_step: String::new(),
        since,
        was_there_before: false,
        has_ended: false,
        facts: None,
    }
}

/// An edit of an object in the namespace `shop`.
pub fn edit(kind: &str, name: &str, manager: Option<&str>, at: Timestamp) -> ObjectChange {
    ObjectChange {
        object: ChangedObject {
            kind: kind.into(),
            namespace: "shop".into(),
            name: name.into(),
            uid: name.into(),
        },
        change_type: ChangeType::Edited,
        at,
        manager: manager.map(Into::into),
        tool: None,
        fields: Vec::new(),
    }
}
