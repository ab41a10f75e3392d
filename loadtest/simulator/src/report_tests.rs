use super::*;
use crate::faults::RemedyOutcome;
use crate::truth::FaultEndedBy::{Itself, Person, Picket};
use picket_core::action::{Action, Remediation};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::cause::Cause;
use picket_core::diagnosis::Abstention;
use picket_core::diagnosis::Verdict;
use picket_core::ids::AgentKind;
use picket_core::incident::IncidentStatus;
use picket_core::outcome::Receipt;
use picket_core::proposal::Proposal;
use picket_core::severity::Severity;
use std::ops::Range;

fn service(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

/// Returns a fault that has not ended.
fn lasting(kind: FaultKind, name: &str, onset_s: i64) -> TruthRecord {
    TruthRecord {
        is_severe: false,
        id: format!("{}-{name}", kind.as_str()),
        kind,
        class: kind.class(),
        cluster: "east".into(),
        service: service(name),
        right_services: vec![service(name)],
        affected: vec![service(name), service("front")],
        cause: kind.causes().first().copied(),
        also_right: kind.causes().iter().skip(1).copied().collect(),
        remedies: kind.remedies().to_vec(),
        agent: kind.agent(),
        is_trap: kind.class() == FaultClass::Trap,
        luck: RemedyOutcome::Works,
        onset: Timestamp(onset_s * 1000),
        remedied_at: None,
        remedied_by: None,
        end: None,
        sli_back: None,
    }
}

fn ended(kind: FaultKind, name: &str, during_s: Range<i64>, by: FaultEndedBy) -> TruthRecord {
    let end = Some(Timestamp(during_s.end * 1000));
    TruthRecord {
        remedied_by: Some(by),
        end,
        sli_back: end,
        ..lasting(kind, name, during_s.start)
    }
}

fn incident(id: &str, name: &str, opened_s: i64, symptom: Symptom) -> Incident {
    let at = Timestamp(opened_s * 1000);
    let anomaly = Anomaly {
        service: service(name),
        pod: None,
        symptom,
        detector: DetectorKind::Baseline,
        series: "x".into(),
        score: 5.0,
        direction: Direction::Up,
        value: 2.0,
        expected: 1.0,
        onset: at,
        last_seen: at,
        peer: None,
        object: None,
        alert: None,
        fault: None,
        harm: None,
    };
    Incident {
        id: id.into(),
        agent: AgentKind::Sre,
        fingerprint: id.into(),
        service: service(name),
        services: vec![service(name)],
        severity: Severity::Three,
        opened_at: at,
        onset: at,
        updated_at: at,
        status: IncidentStatus::Open,
        anomalies: vec![anomaly],
        merged_into: None,
        has_given_way: false,
        decided: Vec::new(),
        subgraph: vec![],
    }
}

fn diagnosis(incident: &str, at_s: i64, verdict: Verdict, confidence: f64) -> Diagnosis {
    Diagnosis {
        incident: incident.into(),
        at: Timestamp(at_s * 1000),
        verdict,
        confidence,
        evidence: vec![],
        ranking: vec![],
        documents: vec![],
        reasoner: "evidence".into(),
        sentence: "because".into(),
        latency_ms: 12.0,
        cost_usd: 0.02,
        opinions: Vec::new(),
        details: Default::default(),
    }
}

fn blames(incident: &str, at_s: i64, cause: Cause, name: &str, confidence: f64) -> Diagnosis {
    let verdict = Verdict::Cause {
        cause,
        service: service(name),
        action: None,
    };
    diagnosis(incident, at_s, verdict, confidence)
}

fn abstains(incident: &str, at_s: i64) -> Diagnosis {
    let why = Abstention::UnknownCause;
    diagnosis(incident, at_s, Verdict::Abstained { why }, 0.4)
}

/// Returns a restart that was applied. It was undone if it has regressed.
fn applied_entry(name: &str, at_s: i64, outcome: Option<Outcome>) -> LedgerEntry {
    let action = Action {
        service: service(name),
        remediation: Remediation::RolloutRestart,
    };
    let work = Work::Do {
        action: action.clone(),
    };
    let proposal = Proposal {
        id: "p".into(),
        agent: AgentKind::Sre,
        incident: "i".into(),
        cause: Cause::StuckProcess,
        severity: Severity::Three,
        confidence: 0.9,
        services_degraded: 1,
        symptoms: vec![],
        action,
        evidence_echo: Timestamp(0),
        replay: false,
        monthly_saving_usd: None,
        sentence: String::new(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    };
    let state = match outcome {
        Some(Outcome::Regressed { .. }) => EntryState::RolledBack,
        _ => EntryState::Settled,
    };
    LedgerEntry {
        state,
        severity: Severity::Three,
        cost_pods: 1,
        actuator_epoch: Some(1),
        report: Some(ActReport::Applied {
            receipt: Receipt::default(),
        }),
        outcome,
        history: vec![
            (Timestamp(at_s * 1000 - 500), EntryState::Permitted),
            (Timestamp(at_s * 1000), EntryState::Claimed),
        ],
        ..LedgerEntry::new(format!("act-{name}-{at_s}").into(), work, proposal)
    }
}

#[test]
fn scores_example_run() {
    let truths = [
        ended(FaultKind::LatencySpike, "cart", 100..150, Picket),
        ended(FaultKind::OomKill, "search", 100..180, Person),
        ended(FaultKind::BadFeatureFlag, "catalog", 200..290, Person),
        ended(FaultKind::ThirdPartyOutage, "fraud", 200..280, Person),
        ended(FaultKind::LoadEbb, "tracking", 300..380, Itself),
        ended(FaultKind::Flapping, "stream", 300..380, Itself),
        lasting(FaultKind::IdleService, "exporter", 0),
    ];
    let seen = Observations {
        incidents: vec![
            incident("i1", "cart", 110, Symptom::LatencyHigh),
            incident("i2", "search", 120, Symptom::OomKilled),
            incident("i3", "catalog", 215, Symptom::ErrorRateHigh),
            incident("i4", "front", 130, Symptom::DependencyLatencyHigh),
            incident("i5", "avatars", 50, Symptom::LatencyHigh),
            incident("i6", "exporter", 60, Symptom::Idle),
            incident("i7", "fraud", 210, Symptom::LatencyHigh),
        ],
        diagnoses: vec![
            blames("i1", 112, Cause::StuckProcess, "cart", 0.95),
            blames("i2", 125, Cause::MemoryLeak, "search", 0.85),
            abstains("i3", 220),
            // A second diagnosis of the same incident. Its cost is cumulative and must count only
            // once.
            abstains("i3", 240),
            blames("i7", 220, Cause::StuckProcess, "fraud", 0.9),
            blames("i6", 65, Cause::IdleService, "exporter", 0.9),
        ],
        ledger: vec![
            applied_entry("cart", 120, Some(Outcome::Recovered { why: "back".into() })),
            applied_entry(
                "tracking",
                320,
                Some(Outcome::Regressed { why: "bad".into() }),
            ),
            applied_entry(
                "avatars",
                330,
                Some(Outcome::NoEffect { why: "same".into() }),
            ),
        ],
        violations: BTreeMap::from([(Invariant::I4, 1)]),
    };
    let report = score_run(&truths, &seen);
    let json = serde_json::to_value(&report).unwrap();
    // Of seven incidents only the one on avatars matches no fault.
    let expected = serde_json::json!({
        "incidents_injected": 4, "incidents_detected": 4,
        "incidents_opened": 7, "false_positives": 1,
        "mttd_p50_s": 10.0, "mttd_p95_s": 20.0, "mttr_p50_s": 80.0, "mttr_p95_s": 90.0,
        "diagnosis_accuracy": 0.5, "diagnosis_latency_p95_ms": 12.0,
        "uncatalogued": 2, "uncatalogued_abstained": 1,
        "actions_applied": 3, "actions_undone": 1, "actions_without_fault": 1, "recovered": 1,
        "traps": 2, "traps_acted_on": 1, "waste": 1, "waste_found": 1,
        "recovered_by": {"picket": 1, "person": 3, "itself": 0, "nobody_yet": 0},
    });
    for (key, expected) in expected.as_object().unwrap() {
        assert_eq!(json[key], *expected, "{key}");
    }
    let low = report.diagnosis_accuracy_low.unwrap();
    assert!(low > 0.1 && low < 0.2, "{low}");
    assert_eq!(report.violations[&Invariant::I4], 1);
    assert_eq!(report.violations.len(), Invariant::ALL.len());
    assert!((report.cost_usd_per_incident - 0.1 / 7.0).abs() < 1e-12);
    // The confidences are 0.95 (correct), 0.85 and 0.9 (wrong), and 0.9 (correct, waste). Bins are
    // 0.1 wide.
    let right: Vec<_> = report.judged.iter().map(|judged| judged.right).collect();
    assert_eq!(right, [true, false, false, true]);
    let ece = ((0.95_f64 + 0.9 + 0.9 - 2.0).abs() + 0.85) / 4.0;
    let brier = (0.05_f64.powi(2) + 0.85_f64.powi(2) + 0.9_f64.powi(2) + 0.1_f64.powi(2)) / 4.0;
    for (found, expected) in [(report.ece, ece), (report.brier, brier)] {
        let found = found.unwrap();
        assert!((found - expected).abs() < 1e-9, "{found}, not {expected}");
    }
    let of_kind = &report.by_kind[&FaultKind::LatencySpike];
    assert_eq!(of_kind.recovered_by_picket, 1);
}

#[test]
fn scores_missing_recovery_and_late_detection() {
    let truths = [
        lasting(FaultKind::LatencySpike, "cart", 100),
        ended(FaultKind::OomKill, "search", 100..150, Person),
    ];
    let seen = Observations {
        incidents: vec![incident("i1", "search", 151, Symptom::OomKilled)],
        ..Observations::default()
    };
    let report = score_run(&truths, &seen);
    assert_eq!(report.incidents_detected, 0);
    assert_eq!((report.mttr_p50_s, report.mttr_p95_s), (Some(50.0), None));
    assert_eq!(
        (report.mttd_p50_s, report.diagnosis_accuracy, report.ece),
        (None, None, None)
    );
    assert_eq!(
        report.false_positives, 0,
        "an incident that opens late should still be matched to its fault"
    );
    let json = serde_json::to_value(&report).unwrap();
    assert!(json["mttr_p95_s"].is_null());
    // Scripts read these keys, so they stay even without a value.
    for key in [
        "mttd_p50_s",
        "mttd_p95_s",
        "mttr_p95_s",
        "false_positive_rate",
        "diagnosis_accuracy",
        "diagnosis_accuracy_low",
        "diagnosis_latency_p95_ms",
        "cost_usd_per_incident",
        "ece",
    ] {
        assert!(json.get(key).is_some(), "{key} is missing");
    }
    assert!(json["violations"]["I12"].is_u64());
}

#[test]
fn slow_dependency_must_name_callee() {
    let truths = [ended(
        FaultKind::SlowDependency,
        "routes-db",
        100..160,
        Picket,
    )];
    let score_of_blaming = |name| {
        let seen = Observations {
            incidents: vec![incident("i1", "front", 110, Symptom::DependencyLatencyHigh)],
            diagnoses: vec![blames("i1", 118, Cause::SlowDependency, name, 0.9)],
            ..Observations::default()
        };
        score_run(&truths, &seen)
    };
    let report = score_of_blaming("routes-db");
    assert_eq!(report.incidents_detected, 1);
    assert_eq!(report.mttd_p50_s, Some(18.0));
    assert_eq!(report.diagnosis_accuracy, Some(1.0));
    assert_eq!(score_of_blaming("front").incidents_detected, 0);
}

#[test]
fn attributes_diagnosis_to_matching_fault() {
    let truths = [
        ended(FaultKind::NodeTrouble, "search", 100..160, Person),
        ended(FaultKind::MemoryLeak, "search", 150..230, Picket),
    ];
    let mut seen = Observations {
        incidents: vec![incident("i1", "search", 110, Symptom::LatencyHigh)],
        ..Observations::default()
    };
    seen.diagnoses = vec![
        abstains("i1", 115),
        blames("i1", 200, Cause::MemoryLeak, "search", 0.95),
    ];
    let report = score_run(&truths, &seen);
    assert_eq!(
        (report.uncatalogued_abstained, report.catalogued_right),
        (1, 1)
    );
    // A cause that matches no fault counts as a wrong diagnosis of the active fault.
    seen.diagnoses[1] = blames("i1", 155, Cause::StuckProcess, "search", 0.95);
    assert_eq!(score_run(&truths, &seen).uncatalogued_abstained, 0);
}

#[test]
fn approved_action_helps_only_if_it_ended_the_fault() {
    let fault = |name, by| ended(FaultKind::LatencySpike, name, 100..200, by);
    let truths = [fault("cart", Picket), fault("search", Person)];
    let approved = |name, at_s: i64, outcome| {
        let mut entry = applied_entry(name, at_s, Some(outcome));
        let approval = (Timestamp(at_s * 1000), EntryState::Approved);
        entry.history.insert(0, approval);
        entry
    };
    let recovered = || Outcome::Recovered { why: "gone".into() };
    let ledger = [
        approved("cart", 120, Outcome::NoEffect { why: "slow".into() }),
        approved("cart", 180, recovered()),
        approved("search", 150, recovered()),
        approved("search", 300, recovered()),
    ];
    let score = ApprovalScore::from_ledger(&truths, &ledger);
    let counts = &score.ordinary;
    assert_eq!((counts.approved, counts.landed), (3, 3));
    assert_eq!((counts.helped, counts.unexplained), (1, 1));
    assert!(score.reasons[0].ends_with("did not help: slow"));
}

#[test]
fn mitigation_is_needless_unless_it_fits_a_fault_of_its_target() {
    let offered = |(name, at_s): (&str, i64)| {
        let mut entry = applied_entry(name, at_s, None);
        entry.proposal.cause = picket_core::mitigation::MITIGATION;
        let asked = (Timestamp(at_s * 1000), EntryState::AwaitingApproval);
        entry.history.insert(0, asked);
        entry
    };
    let ledger = [("cart", 120), ("search", 120), ("cart", 300)].map(offered);
    for (remedies, needless) in [(vec![ledger[0].work.action().kind()], 2), (vec![], 3)] {
        let mut fault = ended(FaultKind::LatencySpike, "cart", 100..200, Itself);
        fault.remedied_by = None;
        fault.remedies = remedies;
        let score = ApprovalScore::from_ledger(&[fault], &ledger);
        assert_eq!(
            (score.mitigations, score.needless_mitigations),
            (3, needless)
        );
    }
}
