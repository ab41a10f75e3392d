//! Values for the tests of this crate. Unless they name another workload, they are about
//! `east/shop/cart`.

use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::{Action, Digest, Remediation};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::cause::Cause;
use picket_core::diagnosis::{Diagnosis, Verdict};
use picket_core::facts::ClusterFacts;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::ports::Bus;
use picket_core::proposal::Proposal;
use picket_core::severity::Severity;
use picket_core::signal::{Resource, Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;
use picket_core::topics::PublishedFacts;

pub fn shop(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

pub fn resource(name: &str) -> Resource {
    Resource {
        service: shop(name),
        ..Resource::default()
    }
}

pub fn incident(id: &str) -> Incident {
    Incident {
        id: id.into(),
        agent: AgentKind::Sre,
        fingerprint: "f".into(),
        service: shop("cart"),
        services: Vec::new(),
        severity: Severity::Three,
        opened_at: Timestamp(0),
        onset: Timestamp(0),
        updated_at: Timestamp(0),
        status: IncidentStatus::Open,
        anomalies: Vec::new(),
        merged_into: None,
        has_given_way: false,
        decided: Vec::new(),
        subgraph: Vec::new(),
    }
}

/// Returns an anomaly that began at 0.
pub fn anomaly(symptom: Symptom, last_seen_s: i64) -> Anomaly {
    Anomaly {
        service: shop("cart"),
        pod: None,
        symptom,
        detector: DetectorKind::Forecast,
        series: String::new(),
        score: 5.0,
        direction: Direction::Up,
        value: 0.9,
        expected: 0.7,
        onset: Timestamp(0),
        last_seen: Timestamp(last_seen_s * 1000),
        peer: None,
        object: None,
        alert: None,
        fault: None,
        harm: None,
    }
}

pub fn high_latency(value_ms: f64, expected_ms: f64, last_seen_s: i64) -> Anomaly {
    Anomaly {
        detector: DetectorKind::Baseline,
        value: value_ms,
        expected: expected_ms,
        ..anomaly(Symptom::LatencyHigh, last_seen_s)
    }
}

pub fn action(remediation: Remediation) -> Action {
    Action {
        service: shop("cart"),
        remediation,
    }
}

/// Proposes to scale from 3 to 6 replicas.
pub fn proposal(incident: &str) -> Proposal {
    Proposal {
        id: "p".into(),
        agent: AgentKind::Sre,
        incident: incident.into(),
        cause: Cause::LoadSurge,
        severity: Severity::Three,
        confidence: 0.95,
        services_degraded: 1,
        evidence_echo: Timestamp(0),
        symptoms: vec![Symptom::LatencyHigh],
        action: action(Remediation::Scale {
            replicas: 6,
            from: 3,
        }),
        replay: false,
        monthly_saving_usd: None,
        sentence: String::new(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    }
}

pub fn diagnosis(verdict: Verdict) -> Diagnosis {
    Diagnosis {
        incident: "i".into(),
        at: Timestamp(0),
        verdict,
        confidence: 0.0,
        sentence: String::new(),
        evidence: Vec::new(),
        ranking: Vec::new(),
        documents: Vec::new(),
        reasoner: String::new(),
        latency_ms: 0.0,
        cost_usd: 0.0,
        opinions: Vec::new(),
        details: Default::default(),
    }
}

pub fn published_facts(seq: u64, echo: Timestamp) -> PublishedFacts {
    PublishedFacts {
        facts: ClusterFacts {
            seq,
            echo,
            ..ClusterFacts::default()
        },
        readings: Default::default(),
        services_apart: true,
        deleted_namespaces: Default::default(),
    }
}

pub async fn publish(bus: &InMemoryBus, kind: SignalKind, signals: Vec<Signal>) {
    let digest = Digest::of(format!("{signals:?}").as_bytes());
    let batch = SignalBatch {
        cluster: "east".into(),
        namespace: "shop".into(),
        kind,
        replay: false,
        signals,
    };
    bus.publish(&batch, &digest).await.unwrap();
}
