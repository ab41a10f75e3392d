use super::*;
use crate::eval::mesh::{Mesh, MeshClient};
use picket::roles::coordinator::set_day_length;
use picket_core::action::{Action, Remediation};
use picket_core::cause::Cause;
use picket_core::config::Config;
use picket_core::diagnosis::Abstention;
use picket_core::incident::Incident;
use picket_core::invariants::Invariant;
use picket_core::severity::Severity;
use picket_loadtest::faults::{FaultClass, FaultKind, RemedyOutcome};
use picket_state_machine::Settings;

const DAY_S: f64 = 60.0;
const DAY_MS: i64 = 60_000;
const START: Timestamp = Timestamp(1_000_000);

/// An adjudicator and a coordinator with shortened days. Agents gain autonomy only by promotion.
struct Fixture {
    mesh: Mesh,
    adjudicator: Adjudicator<MeshClient>,
    truths: Vec<TruthRecord>,
}

impl Fixture {
    fn new() -> Self {
        let mut settings = Settings {
            demonstration: false,
            ..Settings::default()
        };
        set_day_length(&mut settings, DAY_S);
        let mesh = Mesh::with_settings(Config::default(), settings, START);
        Self {
            adjudicator: Adjudicator::new(mesh.operator(), Some(DAY_MS)),
            mesh,
            truths: Vec::new(),
        }
    }

    /// Simulates `count` memory leaks, one after the other. Each is diagnosed with `diagnose`, and
    /// adjudicated a minute later.
    async fn judge(&mut self, count: usize, diagnose: fn(&ServiceId) -> Verdict) {
        for _ in 0..count {
            let number = self.truths.len();
            let (now, service) = (self.mesh.now(), service(number));
            self.truths
                .push(memory_leak_ground_truth(&service, now, None));
            let incident = incident(&format!("inc-{number}"), &service, now);
            let diagnosis = diagnosis(&incident, now, diagnose(&service));
            self.adjudicator
                .record_incident(&incident_record(incident, Some(diagnosis)));
            let now = now.plus_ms(JUDGE_AFTER_MS);
            self.mesh.advance_to(now).unwrap();
            assert!(self.adjudicator.has_incident_to_judge(now));
            self.adjudicator.run(&self.truths, now).await.unwrap();
            assert!(!self.adjudicator.has_incident_to_judge(now));
        }
    }

    async fn sre(&self) -> picket_core::coordination::PhaseView {
        self.mesh.operator().status().await.unwrap().phases[&AgentKind::Sre].clone()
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
        pods_now: Vec::new(),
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
    fixture.judge(150, correct_verdict).await;
    let earned = fixture
        .adjudicator
        .autonomy_reports(1, START)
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
    assert!(!fixture.sre().await.state.by_fiat);
    for other in earned.iter().filter(|e| e.agent != AgentKind::Sre) {
        assert_eq!(other.phase, Phase::Observe, "{other}");
    }
}

#[tokio::test]
async fn low_accuracy_prevents_promotion() {
    let mut fixture = Fixture::new();
    for _ in 0..10 {
        fixture.judge(1, wrong_verdict).await;
        fixture.judge(19, correct_verdict).await;
    }
    let view = fixture.sre().await;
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
    fixture.judge(150, correct_verdict).await;
    assert_eq!(fixture.sre().await.state.phase, Phase::Autonomous);
    let mut seen = Vec::new();
    for _ in 0..250 {
        fixture.judge(1, wrong_verdict).await;
        let phase = fixture.sre().await.state.phase;
        if seen.last() != Some(&phase) {
            seen.push(phase);
        }
    }
    assert_eq!(seen, [Phase::Autonomous, Phase::Assist, Phase::Observe]);
}

#[tokio::test]
async fn frequent_abstention_prevents_promotion() {
    let mut fixture = Fixture::new();
    for _ in 0..60 {
        fixture.judge(2, correct_verdict).await;
        fixture.judge(3, abstaining_verdict).await;
    }
    let view = fixture.sre().await;
    assert_eq!(
        (view.state.phase, view.state.episodes, view.state.abstained),
        (Phase::Observe, 120, 180)
    );
    assert_eq!(view.gate.missing.len(), 1, "{:?}", view.gate.missing);
}

#[tokio::test]
async fn violation_demotes_and_blocks_promotion() {
    let mut fixture = Fixture::new();
    fixture.judge(150, correct_verdict).await;
    let command = Command::ReportViolation {
        invariant: Invariant::I3,
        agent: Some(AgentKind::Sre),
        detail: "seen".into(),
    };
    let operator = fixture.mesh.operator();
    operator.submit("violation".into(), command).await.unwrap();
    assert_eq!(fixture.sre().await.state.phase, Phase::Observe);
    fixture.judge(150, correct_verdict).await;
    assert_eq!(fixture.sre().await.state.phase, Phase::Observe);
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
    let own = service(1);
    let leak = memory_leak_ground_truth(&own, Timestamp(0), Some(Timestamp(20_000)));
    let hopeless = TruthRecord {
        remedies: Vec::new(),
        ..leak.clone()
    };
    let restart = Verdict::Cause {
        cause: Cause::MemoryLeak,
        service: own.clone(),
        action: Some(Action {
            service: own.clone(),
            remediation: Remediation::RolloutRestart,
        }),
    };
    for (truth, at_s, verdict, expected) in [
        (&leak, 10, correct_verdict(&own), (true, true)),
        (&leak, 10, wrong_verdict(&own), (true, false)),
        (&leak, 10, correct_verdict(&service(2)), (true, false)),
        // Telemetry lags, but a diagnosis long after the end of its fault is wrong.
        (&leak, 70, correct_verdict(&own), (true, true)),
        (&leak, 90, correct_verdict(&own), (true, false)),
        // So is one whose action would not fix the fault.
        (&leak, 10, restart.clone(), (true, true)),
        (&hopeless, 10, restart, (true, false)),
        (&leak, 10, abstaining_verdict(&own), (false, false)),
    ] {
        let found = judge_diagnosis(truth, Some((Timestamp(at_s * 1000), verdict.clone())));
        assert_eq!(found, expected, "{verdict:?} at {at_s} s");
    }
    // A missing diagnosis counts as an abstention.
    assert_eq!(judge_diagnosis(&leak, None), (false, false));
}

#[test]
fn uses_first_cause_until_incident_reopens() {
    use IncidentStatus::{Open, Resolved};
    let service = service(1);
    let (right, wrong) = (correct_verdict(&service), wrong_verdict(&service));
    let abstains = abstaining_verdict(&service);
    let mut adjudicator = Adjudicator::new((), None);
    let mut incident = incident("inc", &service, Timestamp(0));
    // The incident's status and last update, its diagnosis, and whether it is judged afterwards.
    // Expected are the time of the scored diagnosis and the number of the opening.
    for (status, updated_s, at_s, verdict, is_judged, expected) in [
        (Open, 0, 5, &abstains, false, (Some(5), 1)),
        (Open, 0, 10, &wrong, false, (Some(10), 1)),
        // The first cause stays, even if the incident reopens before it is judged.
        (Open, 0, 15, &right, false, (Some(10), 1)),
        (Resolved, 0, 15, &right, false, (Some(10), 1)),
        (Open, 40, 15, &right, false, (Some(10), 1)),
        (Resolved, 40, 15, &right, true, (Some(10), 1)),
        // A diagnosis from before the reopening is ignored.
        (Open, 90, 15, &right, false, (None, 2)),
        (Open, 90, 95, &right, false, (Some(95), 2)),
    ] {
        incident.status = status;
        incident.updated_at = Timestamp(updated_s * 1000);
        let diagnosis = diagnosis(&incident, Timestamp(at_s * 1000), verdict.clone());
        adjudicator.record_incident(&incident_record(incident.clone(), Some(diagnosis)));
        let opening = adjudicator.openings.get_mut(&incident.id).unwrap();
        let scored_s = opening.scored.as_ref().map(|scored| scored.at.0 / 1000);
        let found = (scored_s, opening.number);
        assert_eq!(found, expected, "{status:?} since {updated_s} s, {at_s} s");
        opening.is_judged |= is_judged;
    }
}
