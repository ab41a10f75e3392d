//! Sample incidents and entries as the pipeline and the coordinator would create them.

use super::now;
use picket_core::action::{Action, Remediation};
use picket_core::action_query::{ActionQuery, ActionReview, WantedAction};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::cause::Cause;
use picket_core::coordination::LedgerEntry;
use picket_core::diagnosis::{Abstention, CandidateCause, Diagnosis, Verdict};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::{AgentKind, EntryId, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::{Conclusion, Investigation, InvestigationEnd, InvestigationStep};
use picket_core::ledger::EntryState;
use picket_core::pages::{Sign, Stake, Trouble};
use picket_core::proposal::{Proposal, Work};
use picket_core::requested::ActionRequest;
use picket_core::scope::{FencingToken, Scope};
use picket_core::severity::Severity;
use picket_core::topics::PublishedService;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub fn service_id(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

/// Returns a finding of low severity in `east`, with the fields of `more`.
pub fn finding(id: &str, agent: &str, subject: &str, more: Value) -> Value {
    let mut finding = json!({
        "id": id, "agent": agent, "check": "any", "controls": [], "subject": subject, "severity": "low",
        "summary": format!("About {subject}"), "cluster": "east", "first_seen": 0, "updated_at": 0,
    });
    for (key, value) in more.as_object().unwrap() {
        finding[key] = value.clone();
    }
    finding
}

pub fn workload(service: ServiceId) -> PublishedService {
    PublishedService {
        service,
        facts: Some(Default::default()),
        readings: Default::default(),
    }
}

fn sample_anomaly(
    name: &str,
    symptom: Symptom,
    series: &str,
    value: f64,
    expected: f64,
    score: f64,
) -> Anomaly {
    Anomaly {
        service: service_id(name),
        pod: None,
        symptom,
        detector: DetectorKind::Baseline,
        series: series.into(),
        score,
        direction: Direction::Up,
        value,
        expected,
        onset: now().plus_ms(-22_000),
        last_seen: now(),
        peer: None,
        object: None,
        alert: None,
        fault: None,
        harm: None,
    }
}

/// An incident without a diagnosis yet.
pub fn undiagnosed_incident(id: &str, name: &str) -> IncidentRecord {
    let kills = "k8s.container.restarts reason=OOMKilled";
    let memory = "container.memory.working_set of limit";
    let errors = "http.client.request.duration peer=cart status=5xx";
    let failing = Symptom::DependencyErrorsHigh;
    let incident = Incident {
        id: id.into(),
        agent: AgentKind::Sre,
        fingerprint: format!("{name}/oom"),
        service: service_id(name),
        services: vec![service_id(name), service_id("checkout")],
        severity: Severity::Three,
        opened_at: now(),
        onset: now().plus_ms(-22_000),
        updated_at: now(),
        status: IncidentStatus::Open,
        anomalies: vec![
            sample_anomaly(name, Symptom::OomKilled, kills, 3.0, 0.0, 10.0),
            sample_anomaly(name, Symptom::MemoryHigh, memory, 0.99, 0.58, 7.4),
            sample_anomaly("checkout", failing, errors, 0.0812, 0.0009, 5.2),
        ],
        merged_into: None,
        has_given_way: false,
        decided: Vec::new(),
        subgraph: vec![(service_id("checkout"), service_id(name))],
    };
    IncidentRecord {
        incident,
        diagnosis: None,
        decision: None,
        entry: None,
        needs_person_since: None,
        quiet: None,
        trouble: None,
        worsened_at: None,
        was_there_before: false,
        pods_now: Vec::new(),
        suspects: Vec::new(),
        investigation: None,
        has_recovered: false,
    }
}

fn sample_evidence() -> Vec<Evidence> {
    let kills = "three pods of cart were killed for memory within 40 s";
    let load = "the working set follows the load, at 99 % of the limit before each kill";
    let no_rollout = "no rollout of cart in the last 6 h";
    let no_leak = "memory falls back after each restart, which a leak would show more slowly";
    let runbook = "runbook oom-kill-limit names this pattern";
    let all = [
        ("e1", EvidenceSource::Anomaly, kills, 2.9),
        ("e2", EvidenceSource::Anomaly, load, 1.8),
        ("e3", EvidenceSource::Change, no_rollout, 0.7),
        ("e4", EvidenceSource::Absence, no_leak, -0.6),
        ("e5", EvidenceSource::Knowledge, runbook, 0.9),
    ];
    let all = all.map(|(id, source, text, weight)| Evidence {
        id: id.into(),
        source,
        text: text.into(),
        weight,
        at: now().plus_ms(-9_000),
        about: None,
    });
    all.into()
}

/// Returns an investigation that has this text wherever a model or a tool writes one.
pub fn investigation(text: &str) -> Investigation {
    let step = InvestigationStep {
        tool: "log_patterns".to_owned(),
        arguments: text.to_owned(),
        excerpt: text.to_owned(),
        failed: false,
    };
    Investigation {
        model: "scripted".to_owned(),
        steps: vec![step.clone(), step],
        conclusion: Some(Conclusion {
            text: text.to_owned(),
            citations: vec![2],
            command: Some(text.to_owned()),
            ..Conclusion::default()
        }),
        end: InvestigationEnd::Answered,
        ..Investigation::default()
    }
}

/// Adds a diagnosis with a cause.
pub fn with_diagnosis(mut record: IncidentRecord, sentence: &str) -> IncidentRecord {
    let at = record.incident.service.clone();
    let ranking = [
        (Cause::MemoryLimitTooLow, 0.94),
        (Cause::MemoryLeak, 0.04),
        (Cause::BadDeployment, 0.02),
    ];
    record.diagnosis = Some(Diagnosis {
        incident: record.incident.id.clone(),
        at: now(),
        verdict: Verdict::Cause {
            cause: Cause::MemoryLimitTooLow,
            service: at.clone(),
            action: Some(sample_action(&at)),
        },
        confidence: 0.94,
        evidence: sample_evidence(),
        ranking: ranking
            .into_iter()
            .map(|(cause, probability)| CandidateCause {
                cause,
                service: at.clone(),
                probability,
            })
            .collect(),
        documents: vec![
            "runbook/oom-kill-limit".into(),
            "post-mortem/cart-memory".into(),
        ],
        reasoner: "evidence".into(),
        sentence: sentence.into(),
        latency_ms: 41.0,
        cost_usd: 0.0,
        opinions: Vec::new(),
        details: Default::default(),
    });
    record
}

pub fn diagnosed_incident(id: &str, name: &str, sentence: &str) -> IncidentRecord {
    with_diagnosis(undiagnosed_incident(id, name), sentence)
}

/// An incident for which Picket makes no diagnosis.
pub fn incident_with_abstention(id: &str, name: &str) -> IncidentRecord {
    let sentence =
        "search answers slowly; nothing in the catalogue explains it, so nothing is proposed.";
    let mut record = diagnosed_incident(id, name, sentence);
    if let Some(diagnosis) = &mut record.diagnosis {
        diagnosis.verdict = Verdict::Abstained {
            why: Abstention::UnknownCause,
        };
        diagnosis.confidence = 0.31;
    }
    record.decision = Some("Abstained: nothing in the catalogue explains the evidence.".into());
    let signs = [Sign::from(Symptom::LatencyHigh)].into();
    record.trouble = Some(Trouble {
        is_due: true,
        has_paged: true,
        ..Trouble::new(Stake::Harm, signs, record.incident.opened_at)
    });
    record
}

pub fn mark_resolved(mut record: IncidentRecord) -> IncidentRecord {
    record.incident.status = IncidentStatus::Resolved;
    record.incident.updated_at = now();
    record
}

fn sample_action(service: &ServiceId) -> Action {
    Action {
        service: service.clone(),
        remediation: Remediation::SetMemoryLimit {
            container: service.name.clone(),
            limit_bytes: 768 << 20,
        },
    }
}

/// What the SRE agent answers. It wrongly takes a rollback for a restart.
pub fn review(query: &ActionQuery) -> ActionReview {
    let remediation = match query.wanted {
        WantedAction::Scale { replicas } => Remediation::Scale {
            replicas: replicas.unwrap_or(4),
            from: 3,
        },
        WantedAction::Restore => picket_test_kit::sample_restore(),
        _ => Remediation::RolloutRestart,
    };
    ActionReview {
        action: Action {
            service: query.service.clone(),
            remediation,
        },
        changes: Vec::new(),
        objections: vec![
            "its pods are idle".to_owned(),
            "vault-ledger runs the Job payroll".to_owned(),
        ],
        costs: vec!["New pods start with empty caches".to_owned()],
        incident: None,
        parties: vec![ServiceId::new("east", "treasury", "vault-ledger")],
    }
}

pub fn requested_entry(request: &ActionRequest, by: String) -> LedgerEntry {
    let record = undiagnosed_incident("", "");
    LedgerEntry {
        work: Work::Do {
            action: request.action.clone(),
        },
        proposal: request.to_proposal(now()),
        requested_by: Some(by),
        ..entry_for_incident("act-900", &record, EntryState::Observing, Severity::Three)
    }
}

pub fn approval_request(id: &str, record: &IncidentRecord) -> LedgerEntry {
    entry_for_incident(id, record, EntryState::AwaitingApproval, Severity::Two)
}

/// The ledger entry for an incident's proposal.
pub fn entry_for_incident(
    id: &str,
    record: &IncidentRecord,
    state: EntryState,
    severity: Severity,
) -> LedgerEntry {
    let work = Work::Do {
        action: sample_action(&record.incident.service),
    };
    let proposal = Proposal {
        id: format!("prop-{id}").as_str().into(),
        agent: AgentKind::Sre,
        incident: record.incident.id.clone(),
        cause: Cause::MemoryLimitTooLow,
        severity,
        confidence: 0.94,
        services_degraded: 2,
        symptoms: vec![Symptom::OomKilled],
        action: sample_action(&record.incident.service),
        evidence_echo: now(),
        replay: false,
        monthly_saving_usd: None,
        sentence: record
            .diagnosis
            .as_ref()
            .map(|d| d.sentence.clone())
            .unwrap_or_default(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    };
    let shop = Scope::Namespace("east".into(), "shop".into());
    let waits = state == EntryState::AwaitingApproval;
    LedgerEntry {
        state,
        severity,
        cost_pods: 1,
        tokens: if waits {
            BTreeMap::new()
        } else {
            BTreeMap::from([(shop, FencingToken::new(0, 57))])
        },
        paging: waits,
        history: vec![(now(), state)],
        deadline: waits.then(|| now().plus_ms(15 * 60_000)),
        ..LedgerEntry::new(EntryId::from(id), work, proposal)
    }
}
