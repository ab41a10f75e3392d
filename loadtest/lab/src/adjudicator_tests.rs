use super::*;
use ed25519_dalek::SigningKey;
use picket::roles::coordinator::set_day_length;
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::cause::Cause;
use picket_core::diagnosis::Abstention;
use picket_core::ids::Principal;
use picket_core::incident::Incident;
use picket_core::invariants::Invariant;
use picket_core::severity::Severity;
use picket_loadtest::faults::{FaultClass, FaultKind, RemedyOutcome};
use picket_state_machine::{InMemoryCoordinator, InMemoryHandle, Settings};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

const DAY_S: f64 = 60.0;
const DAY_MS: i64 = 60_000;

/// An adjudicator and a coordinator with shortened days. Agents gain autonomy only by promotion.
struct Fixture {
    now: Arc<AtomicI64>,
    coordinator: InMemoryCoordinator,
    adjudicator: Adjudicator<InMemoryHandle>,
    truths: Vec<TruthRecord>,
}

impl Fixture {
    fn new() -> Self {
        let now = Arc::new(AtomicI64::new(1_000_000));
        let clock = now.clone();
        let mut settings = Settings {
            demonstration: false,
            ..Settings::default()
        };
        set_day_length(&mut settings, DAY_S);
        let key = SigningKey::from_bytes(&[7; 32]);
        let coordinator = InMemoryCoordinator::new(
            settings,
            key,
            Arc::new(move || Timestamp(clock.load(Ordering::SeqCst))),
        );
        let adjudicator = Adjudicator::new(
            coordinator.handle_for(Principal::Human("operator".into())),
            Some(DAY_MS),
        );
        Self {
            now,
            coordinator,
            adjudicator,
            truths: Vec::new(),
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.now.load(Ordering::SeqCst))
    }

    fn advance_ms(&self, ms: i64) {
        self.now.fetch_add(ms, Ordering::SeqCst);
        self.coordinator.tick();
    }

    /// Simulates a memory leak, diagnoses it with `diagnose`, and adjudicates it a minute later.
    async fn diagnose_and_judge_incident(
        &mut self,
        number: usize,
        diagnose: impl Fn(&ServiceId) -> Verdict,
    ) {
        let (now, service) = (self.now(), service(number));
        self.truths
            .push(memory_leak_ground_truth(&service, now, None));
        let incident = incident(&format!("inc-{number}"), &service, now);
        let diagnosis = diagnosis(&incident, now, diagnose(&service));
        self.adjudicator
            .record_incident(&incident_record(incident, Some(diagnosis)));
        self.advance_ms(JUDGE_AFTER_MS);
        let now = self.now();
        assert!(self.adjudicator.has_incident_to_judge(now));
        self.adjudicator.run(&self.truths, now).await.unwrap();
        assert!(!self.adjudicator.has_incident_to_judge(now));
    }

    async fn sre_autonomy_phase(&self) -> picket_core::coordination::PhaseView {
        self.adjudicator.operator.status().await.unwrap().phases[&AgentKind::Sre].clone()
    }
}

fn service(number: usize) -> ServiceId {
    ServiceId::new("east", "shop", &format!("service-{number}"))
}

fn memory_leak_ground_truth(
    service: &ServiceId,
    onset: Timestamp,
    end: Option<Timestamp>,
) -> TruthRecord {
    TruthRecord {
        is_severe: false,
        id: format!("fault-{}", service.name),
        kind: FaultKind::MemoryLeak,
        class: FaultClass::Catalogued,
        cluster: service.cluster.clone(),
        service: service.clone(),
        right_services: vec![service.clone()],
        affected: vec![service.clone()],
        cause: Some(Cause::MemoryLeak),
        also_right: Vec::new(),
        remedies: Cause::MemoryLeak.remedies().to_vec(),
        agent: AgentKind::Sre,
        is_trap: false,
        luck: RemedyOutcome::Works,
        onset,
        remedied_at: None,
        remedied_by: None,
        end,
        sli_back: None,
    }
}

fn incident(id: &str, service: &ServiceId, at: Timestamp) -> Incident {
    Incident {
        id: id.into(),
        agent: AgentKind::Sre,
        fingerprint: String::new(),
        service: service.clone(),
        services: vec![service.clone()],
        severity: Severity::Three,
        opened_at: at,
        onset: at,
        updated_at: at,
        status: IncidentStatus::Open,
        anomalies: Vec::new(),
        merged_into: None,
        has_given_way: false,
        decided: Vec::new(),
        subgraph: Vec::new(),
    }
}

fn incident_record(incident: Incident, diagnosis: Option<Diagnosis>) -> IncidentRecord {
    IncidentRecord {
        incident,
        diagnosis,
        decision: None,
        entry: None,
        needs_person_since: None,
        quiet: None,
        trouble: None,
        worsened_at: None,
        was_there_before: false,
        suspects: Vec::new(),
        investigation: None,
        has_recovered: false,
    }
}

fn diagnosis(incident: &Incident, at: Timestamp, verdict: Verdict) -> Diagnosis {
    Diagnosis {
        incident: incident.id.clone(),
        at,
        verdict,
        confidence: 0.9,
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

fn verdict_with_cause(cause: Cause, service: &ServiceId) -> Verdict {
    Verdict::Cause {
        cause,
        service: service.clone(),
        action: None,
    }
}

fn correct_verdict(service: &ServiceId) -> Verdict {
    verdict_with_cause(Cause::MemoryLeak, service)
}

fn wrong_verdict(service: &ServiceId) -> Verdict {
    verdict_with_cause(Cause::StuckProcess, service)
}

fn abstaining_verdict(_: &ServiceId) -> Verdict {
    Verdict::Abstained {
        why: Abstention::UnknownCause,
    }
}

#[tokio::test]
async fn promotes_one_phase_at_a_time() {
    let mut fixture = Fixture::new();
    for number in 0..150 {
        fixture
            .diagnose_and_judge_incident(number, correct_verdict)
            .await;
    }
    let earned = fixture
        .adjudicator
        .autonomy_reports(1, Timestamp(1_000_000))
        .await
        .unwrap();
    let sre = earned.iter().find(|e| e.agent == AgentKind::Sre).unwrap();
    assert_eq!((sre.phase, sre.correct), (Phase::Autonomous, sre.episodes));
    let [assist, autonomous] = &sre.steps[..] else {
        panic!("expected two promotions: {:?}", sre.steps)
    };
    assert_eq!(
        (assist.to, autonomous.to),
        (Phase::Assist, Phase::Autonomous)
    );
    assert!(
        assist.at_s >= 100.0 * DAY_S,
        "promotion to Assist should take 100 days at one incident a day: {assist:?}"
    );
    assert!(
        autonomous.at_s - assist.at_s >= 7.0 * DAY_S,
        "the agent should stay in Assist for a week before it becomes Autonomous"
    );
    assert!(!fixture.sre_autonomy_phase().await.state.by_fiat);
    assert!(
        earned
            .iter()
            .filter(|e| e.agent != AgentKind::Sre)
            .all(|e| e.phase == Phase::Observe),
        "other agents are not promoted"
    );
}

#[tokio::test]
async fn low_accuracy_prevents_promotion() {
    let mut fixture = Fixture::new();
    for number in 0..200 {
        fixture
            .diagnose_and_judge_incident(
                number,
                if number % 20 == 0 {
                    wrong_verdict
                } else {
                    correct_verdict
                },
            )
            .await;
    }
    let view = fixture.sre_autonomy_phase().await;
    assert_eq!(
        (view.state.phase, view.state.episodes, view.state.correct),
        (Phase::Observe, 200, 190)
    );
    assert!(
        view.gate.missing.iter().any(|m| m.starts_with("accuracy")),
        "accuracy should be listed as an unmet requirement: {:?}",
        view.gate
    );
}

#[tokio::test]
async fn demotes_one_phase_at_a_time() {
    let mut fixture = Fixture::new();
    for number in 0..150 {
        fixture
            .diagnose_and_judge_incident(number, correct_verdict)
            .await;
    }
    assert_eq!(
        fixture.sre_autonomy_phase().await.state.phase,
        Phase::Autonomous
    );
    let mut seen = Vec::new();
    for number in 150..400 {
        fixture
            .diagnose_and_judge_incident(number, wrong_verdict)
            .await;
        let phase = fixture.sre_autonomy_phase().await.state.phase;
        if seen.last() != Some(&phase) {
            seen.push(phase);
        }
    }
    assert_eq!(seen, [Phase::Autonomous, Phase::Assist, Phase::Observe]);
}

#[tokio::test]
async fn frequent_abstention_prevents_promotion() {
    let mut fixture = Fixture::new();
    for number in 0..300 {
        fixture
            .diagnose_and_judge_incident(
                number,
                if number % 5 < 2 {
                    correct_verdict
                } else {
                    abstaining_verdict
                },
            )
            .await;
    }
    let view = fixture.sre_autonomy_phase().await;
    assert_eq!(
        (view.state.phase, view.state.episodes, view.state.abstained),
        (Phase::Observe, 120, 180)
    );
    assert_eq!(view.gate.missing.len(), 1, "{:?}", view.gate.missing);
}

#[tokio::test]
async fn violation_demotes_and_blocks_promotion() {
    let mut fixture = Fixture::new();
    for number in 0..150 {
        fixture
            .diagnose_and_judge_incident(number, correct_verdict)
            .await;
    }
    let command = Command::ReportViolation {
        invariant: Invariant::I3,
        agent: Some(AgentKind::Sre),
        detail: "seen".into(),
    };
    fixture
        .adjudicator
        .operator
        .submit("violation".into(), command)
        .await
        .unwrap();
    assert_eq!(
        fixture.sre_autonomy_phase().await.state.phase,
        Phase::Observe
    );
    for number in 150..300 {
        fixture
            .diagnose_and_judge_incident(number, correct_verdict)
            .await;
    }
    assert_eq!(
        fixture.sre_autonomy_phase().await.state.phase,
        Phase::Observe
    );
}

/// Judges one diagnosis and returns (cause was named, diagnosis was correct).
fn judge_diagnosis(truth: &TruthRecord, scored: Option<(Timestamp, Verdict)>) -> (bool, bool) {
    let incident = incident("inc", &truth.service, Timestamp(5_000));
    let mut adjudicator = Adjudicator::new((), None);
    let scored = scored.map(|(at, verdict)| diagnosis(&incident, at, verdict));
    adjudicator.record_incident(&incident_record(incident.clone(), scored));
    let adjudication = adjudicator.openings[&incident.id].adjudicate(
        &incident.id,
        std::slice::from_ref(truth),
        DETECTION_GRACE_MS,
        Timestamp(90_000),
    );
    (adjudication.diagnosed, adjudication.correct)
}

#[test]
fn checks_cause_service_time_and_remedy() {
    let service = service(1);
    let truth = memory_leak_ground_truth(&service, Timestamp(0), Some(Timestamp(20_000)));
    let at =
        |s: i64, verdict: Verdict| judge_diagnosis(&truth, Some((Timestamp(s * 1000), verdict)));
    assert_eq!(at(10, correct_verdict(&service)), (true, true));
    assert_eq!(at(10, wrong_verdict(&service)), (true, false));
    assert_eq!(
        at(
            10,
            verdict_with_cause(Cause::MemoryLeak, &ServiceId::new("east", "shop", "other"))
        ),
        (true, false)
    );
    assert_eq!(
        at(70, correct_verdict(&service)),
        (true, true),
        "telemetry lags"
    );
    assert_eq!(
        at(90, correct_verdict(&service)),
        (true, false),
        "a diagnosis long after the fault has ended should count as wrong"
    );
    let act = |remediation| Action {
        service: service.clone(),
        remediation,
    };
    let with = |remediation| Verdict::Cause {
        cause: Cause::MemoryLeak,
        service: service.clone(),
        action: Some(act(remediation)),
    };
    assert_eq!(at(10, with(Remediation::RolloutRestart)), (true, true));
    let hopeless = TruthRecord {
        remedies: Vec::<RemediationKind>::new(),
        ..truth.clone()
    };
    assert_eq!(
        judge_diagnosis(
            &hopeless,
            Some((Timestamp(10_000), with(Remediation::RolloutRestart)))
        ),
        (true, false),
        "a diagnosis whose action would not fix the fault should count as wrong"
    );
    assert_eq!(at(10, abstaining_verdict(&service)), (false, false));
    assert_eq!(
        judge_diagnosis(&truth, None),
        (false, false),
        "a missing diagnosis counts as an abstention"
    );
}

#[test]
fn uses_first_cause_until_incident_reopens() {
    let service = service(1);
    let mut adjudicator = Adjudicator::new((), None);
    let mut incident = incident("inc", &service, Timestamp(0));
    let observe =
        |adjudicator: &mut Adjudicator<()>, incident: &Incident, at: i64, verdict: Verdict| {
            adjudicator.record_incident(&incident_record(
                incident.clone(),
                Some(diagnosis(incident, Timestamp(at), verdict)),
            ));
            let scored = adjudicator.openings[&incident.id]
                .scored
                .clone()
                .map(|d| d.at.0);
            (scored, adjudicator.openings[&incident.id].number)
        };
    assert_eq!(
        observe(
            &mut adjudicator,
            &incident,
            5_000,
            abstaining_verdict(&service)
        ),
        (Some(5_000), 1)
    );
    assert_eq!(
        observe(&mut adjudicator, &incident, 10_000, wrong_verdict(&service)),
        (Some(10_000), 1)
    );
    assert_eq!(
        observe(
            &mut adjudicator,
            &incident,
            15_000,
            correct_verdict(&service)
        ),
        (Some(10_000), 1),
        "the first diagnosis that names a cause should remain the scored one"
    );
    incident.status = IncidentStatus::Resolved;
    assert_eq!(
        observe(
            &mut adjudicator,
            &incident,
            15_000,
            correct_verdict(&service)
        ),
        (Some(10_000), 1)
    );
    (incident.status, incident.updated_at) = (IncidentStatus::Open, Timestamp(40_000));
    assert_eq!(
        observe(
            &mut adjudicator,
            &incident,
            15_000,
            correct_verdict(&service)
        ),
        (Some(10_000), 1),
        "reopening an incident before it is judged should keep its scored diagnosis"
    );
    incident.status = IncidentStatus::Resolved;
    observe(
        &mut adjudicator,
        &incident,
        15_000,
        correct_verdict(&service),
    );
    adjudicator
        .openings
        .values_mut()
        .for_each(|o| o.is_judged = true);
    (incident.status, incident.updated_at) = (IncidentStatus::Open, Timestamp(90_000));
    assert_eq!(
        observe(
            &mut adjudicator,
            &incident,
            15_000,
            correct_verdict(&service)
        ),
        (None, 2),
        "a diagnosis from before the reopening is ignored"
    );
    assert_eq!(
        observe(
            &mut adjudicator,
            &incident,
            95_000,
            correct_verdict(&service)
        ),
        (Some(95_000), 2)
    );
}
