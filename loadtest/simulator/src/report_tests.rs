use super::*;
use crate::faults::RemedyOutcome;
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

fn service(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

fn truth_record(
    kind: FaultKind,
    name: &str,
    onset_s: i64,
    back_s: Option<i64>,
    by: Option<FaultEndedBy>,
) -> TruthRecord {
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
        remedied_by: by,
        end: back_s.map(|s| Timestamp(s * 1000)),
        sli_back: back_s.map(|s| Timestamp(s * 1000)),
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

fn verdict_with_cause(cause: Cause, name: &str) -> Verdict {
    Verdict::Cause {
        cause,
        service: service(name),
        action: None,
    }
}

fn abstention_verdict() -> Verdict {
    Verdict::Abstained {
        why: Abstention::UnknownCause,
    }
}

fn applied_entry(
    name: &str,
    at_s: i64,
    state: EntryState,
    outcome: Option<Outcome>,
) -> LedgerEntry {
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
        truth_record(
            FaultKind::LatencySpike,
            "cart",
            100,
            Some(150),
            Some(FaultEndedBy::Picket),
        ),
        truth_record(
            FaultKind::OomKill,
            "search",
            100,
            Some(180),
            Some(FaultEndedBy::Person),
        ),
        truth_record(
            FaultKind::BadFeatureFlag,
            "catalog",
            200,
            Some(290),
            Some(FaultEndedBy::Person),
        ),
        truth_record(
            FaultKind::ThirdPartyOutage,
            "fraud",
            200,
            Some(280),
            Some(FaultEndedBy::Person),
        ),
        truth_record(
            FaultKind::LoadEbb,
            "tracking",
            300,
            Some(380),
            Some(FaultEndedBy::Itself),
        ),
        truth_record(
            FaultKind::Flapping,
            "stream",
            300,
            Some(380),
            Some(FaultEndedBy::Itself),
        ),
        truth_record(FaultKind::IdleService, "exporter", 0, None, None),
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
            diagnosis(
                "i1",
                112,
                verdict_with_cause(Cause::StuckProcess, "cart"),
                0.95,
            ),
            diagnosis(
                "i2",
                125,
                verdict_with_cause(Cause::MemoryLeak, "search"),
                0.85,
            ),
            diagnosis("i3", 220, abstention_verdict(), 0.4),
            // A second diagnosis of the same incident. Its cost is cumulative and must count only
            // once.
            diagnosis("i3", 240, abstention_verdict(), 0.4),
            diagnosis(
                "i7",
                220,
                verdict_with_cause(Cause::StuckProcess, "fraud"),
                0.9,
            ),
            diagnosis(
                "i6",
                65,
                verdict_with_cause(Cause::IdleService, "exporter"),
                0.9,
            ),
        ],
        ledger: vec![
            applied_entry(
                "cart",
                120,
                EntryState::Settled,
                Some(Outcome::Recovered { why: "back".into() }),
            ),
            applied_entry(
                "tracking",
                320,
                EntryState::RolledBack,
                Some(Outcome::Regressed {
                    why: "worse".into(),
                }),
            ),
            applied_entry(
                "avatars",
                330,
                EntryState::Settled,
                Some(Outcome::NoEffect { why: "same".into() }),
            ),
        ],
        violations: BTreeMap::from([(Invariant::I4, 1)]),
    };
    let report = score_run(&truths, &seen);
    assert_eq!(
        (report.incidents_injected, report.incidents_detected),
        (4, 4)
    );
    assert_eq!(
        (report.mttd_p50_s, report.mttd_p95_s),
        (Some(10.0), Some(20.0))
    );
    assert_eq!(
        (report.mttr_p50_s, report.mttr_p95_s),
        (Some(80.0), Some(90.0))
    );
    // Of seven incidents only the one on avatars matches no fault.
    assert_eq!((report.false_positives, report.incidents_opened), (1, 7));
    assert_eq!(report.diagnosis_accuracy, Some(0.5));
    assert!(
        report
            .diagnosis_accuracy_low
            .is_some_and(|low| low > 0.1 && low < 0.2)
    );
    assert_eq!((report.uncatalogued, report.uncatalogued_abstained), (2, 1));
    assert_eq!(
        (
            report.actions_applied,
            report.actions_undone,
            report.recovered
        ),
        (3, 1, 1)
    );
    assert_eq!((report.traps, report.traps_acted_on), (2, 1));
    assert_eq!(report.actions_without_fault, 1);
    assert_eq!(report.violations[&Invariant::I4], 1);
    assert_eq!(report.violations.len(), Invariant::ALL.len());
    assert_eq!((report.waste, report.waste_found), (1, 1));
    assert_eq!(
        report.recovered_by,
        RecoveryCounts {
            picket: 1,
            person: 3,
            itself: 0,
            nobody_yet: 0
        }
    );
    assert!((report.cost_usd_per_incident - 0.1 / 7.0).abs() < 1e-12);
    assert_eq!(report.diagnosis_latency_p95_ms, Some(12.0));
    // The confidences are 0.95 (correct), 0.85 and 0.9 (wrong), and 0.9 (correct, waste). Bins are
    // 0.1 wide.
    let expected = ((0.95_f64 + 0.9 + 0.9 - 2.0).abs() + 0.85) / 4.0;
    assert!(
        report.ece.is_some_and(|ece| (ece - expected).abs() < 1e-9),
        "{:?}",
        report.ece
    );
    let expected = (0.05_f64.powi(2) + 0.85_f64.powi(2) + 0.9_f64.powi(2) + 0.1_f64.powi(2)) / 4.0;
    assert_eq!(
        report.judged.iter().map(|j| j.right).collect::<Vec<_>>(),
        [true, false, false, true]
    );
    assert!(
        report
            .brier
            .is_some_and(|brier| (brier - expected).abs() < 1e-9),
        "{:?}",
        report.brier
    );
    assert_eq!(
        report.by_kind[&FaultKind::LatencySpike].recovered_by_picket,
        1
    );
}

#[test]
fn scores_missing_recovery_and_late_detection() {
    let truths = [
        truth_record(FaultKind::LatencySpike, "cart", 100, None, None),
        truth_record(
            FaultKind::OomKill,
            "search",
            100,
            Some(150),
            Some(FaultEndedBy::Person),
        ),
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
    for key in [
        "incidents_injected",
        "incidents_detected",
        "mttd_p50_s",
        "mttd_p95_s",
        "mttr_p50_s",
        "mttr_p95_s",
        "false_positive_rate",
        "diagnosis_accuracy",
        "diagnosis_accuracy_low",
        "uncatalogued",
        "uncatalogued_abstained",
        "actions_applied",
        "actions_undone",
        "recovered",
        "traps",
        "traps_acted_on",
        "violations",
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
    let truths = [truth_record(
        FaultKind::SlowDependency,
        "routes-db",
        100,
        Some(160),
        Some(FaultEndedBy::Picket),
    )];
    let seen = Observations {
        incidents: vec![incident("i1", "front", 110, Symptom::DependencyLatencyHigh)],
        diagnoses: vec![diagnosis(
            "i1",
            118,
            verdict_with_cause(Cause::SlowDependency, "routes-db"),
            0.9,
        )],
        ..Observations::default()
    };
    let report = score_run(&truths, &seen);
    assert_eq!(
        (
            report.incidents_detected,
            report.mttd_p50_s,
            report.diagnosis_accuracy
        ),
        (1, Some(18.0), Some(1.0))
    );
    let at_the_caller = Observations {
        diagnoses: vec![diagnosis(
            "i1",
            118,
            verdict_with_cause(Cause::SlowDependency, "front"),
            0.9,
        )],
        ..seen
    };
    assert_eq!(score_run(&truths, &at_the_caller).incidents_detected, 0);
}

#[test]
fn attributes_diagnosis_to_matching_fault() {
    let truths = [
        truth_record(
            FaultKind::NodeTrouble,
            "search",
            100,
            Some(160),
            Some(FaultEndedBy::Person),
        ),
        truth_record(
            FaultKind::MemoryLeak,
            "search",
            150,
            Some(230),
            Some(FaultEndedBy::Picket),
        ),
    ];
    let mut seen = Observations {
        incidents: vec![incident("i1", "search", 110, Symptom::LatencyHigh)],
        ..Observations::default()
    };
    seen.diagnoses = vec![
        diagnosis("i1", 115, abstention_verdict(), 0.4),
        diagnosis(
            "i1",
            200,
            verdict_with_cause(Cause::MemoryLeak, "search"),
            0.95,
        ),
    ];
    let report = score_run(&truths, &seen);
    assert_eq!(
        (report.uncatalogued_abstained, report.catalogued_right),
        (1, 1)
    );
    // A cause that matches no fault counts as a wrong diagnosis of the active fault.
    seen.diagnoses[1] = diagnosis(
        "i1",
        155,
        verdict_with_cause(Cause::StuckProcess, "search"),
        0.95,
    );
    assert_eq!(score_run(&truths, &seen).uncatalogued_abstained, 0);
}

#[test]
fn approved_action_helps_only_if_it_ended_the_fault() {
    let fault = |name, by| truth_record(FaultKind::LatencySpike, name, 100, Some(200), Some(by));
    let truths = [
        fault("cart", FaultEndedBy::Picket),
        fault("search", FaultEndedBy::Person),
    ];
    let approved = |name, at_s: i64, outcome| {
        let mut entry = applied_entry(name, at_s, EntryState::Settled, Some(outcome));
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
        let mut entry = applied_entry(name, at_s, EntryState::Settled, None);
        entry.proposal.cause = picket_core::mitigation::MITIGATION;
        let asked = (Timestamp(at_s * 1000), EntryState::AwaitingApproval);
        entry.history.insert(0, asked);
        entry
    };
    let ledger = [("cart", 120), ("search", 120), ("cart", 300)].map(offered);
    for (remedies, needless) in [(vec![ledger[0].work.action().kind()], 2), (vec![], 3)] {
        let mut fault = truth_record(FaultKind::LatencySpike, "cart", 100, Some(200), None);
        fault.remedies = remedies;
        let score = ApprovalScore::from_ledger(&[fault], &ledger);
        assert_eq!(
            (score.mitigations, score.needless_mitigations),
            (3, needless)
        );
    }
}
