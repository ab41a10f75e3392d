use super::*;
use picket_core::action::{Action, Remediation};
use picket_core::cause::Cause;
use picket_core::diagnosis::Hypothesis;
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::DocumentId;
use picket_core::knowledge::{Document, Passage};
use picket_diagnosis::reason::score_all_causes;
use picket_diagnosis::validate::{HypothesisRejection, validate_hypothesis};
use proptest::prelude::*;

pub(super) fn bad_deployment_scene() -> IncidentScene {
    IncidentScene::new(120)
        .with_rollout("pricing", 50)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 60)
        .with_symptom("cart", Symptom::ErrorRateHigh, 65)
}

fn sample_evidence() -> Vec<Evidence> {
    vec![
        Evidence {
            id: "e1".into(),
            source: EvidenceSource::Anomaly,
            text: "errors".into(),
            weight: 2.0,
            at: timestamp_at_second(60),
        },
        Evidence {
            id: "e2".into(),
            source: EvidenceSource::Graph,
            text: "place".into(),
            weight: 1.0,
            at: timestamp_at_second(60),
        },
        Evidence {
            id: "e3".into(),
            source: EvidenceSource::Anomaly,
            text: "against".into(),
            weight: -1.0,
            at: timestamp_at_second(60),
        },
    ]
}

fn hypothesis_of(cause: Cause, service: &str, citations: &[&str]) -> Hypothesis {
    Hypothesis {
        cause: Some(cause),
        service: service_id(service),
        probability: 0.95,
        citations: citations.iter().map(ToString::to_string).collect(),
        reasoner: "a-model".into(),
        tokens: 10,
        cost_usd: 0.01,
    }
}

fn rollback_action(service: &str) -> Action {
    Action {
        service: service_id(service),
        remediation: Remediation::Rollback { to_revision: 3 },
    }
}

fn rollback_runbook_passages() -> Vec<Passage> {
    RETRIEVER
        .search("bad deployment rollback errors after a rollout", 8)
        .unwrap()
}

fn validate_in_scene(
    scene: &IncidentScene,
    hypothesis: &Hypothesis,
    action: Option<&Action>,
    passages: &[Passage],
) -> Result<Vec<DocumentId>, HypothesisRejection> {
    validate_hypothesis(
        &built_in_catalogue(),
        hypothesis,
        action,
        &sample_evidence(),
        passages,
        &scene.incident(),
        &scene.context,
    )
}

fn assert_contradicted(result: Result<Vec<DocumentId>, HypothesisRejection>, says: &str) {
    match result {
        Err(HypothesisRejection::Contradicted(why)) => {
            assert!(why.contains(says), "`{why}` does not say `{says}`")
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn valid_hypothesis_returns_supporting_runbooks() {
    let documents = validate_in_scene(
        &bad_deployment_scene(),
        &hypothesis_of(Cause::BadDeployment, "pricing", &["e1", "e2"]),
        Some(&rollback_action("pricing")),
        &rollback_runbook_passages(),
    )
    .unwrap();
    assert!(
        documents.contains(&"bad-deployment".into())
            || documents.contains(&"rollback-safely".into()),
        "{documents:?}"
    );
}

#[test]
fn an_uncited_hypothesis_is_discarded() {
    // None of these citations supports the cause: an empty list, an unknown id, a rank on the
    // graph, and evidence against the cause.
    for citations in [&[][..], &["e1", "e9"], &["e2"], &["e3"]] {
        assert_eq!(
            validate_in_scene(
                &bad_deployment_scene(),
                &hypothesis_of(Cause::BadDeployment, "pricing", citations),
                None,
                &rollback_runbook_passages()
            ),
            Err(HypothesisRejection::Uncited),
            "{citations:?}"
        );
    }
    let nothing = Hypothesis {
        cause: None,
        ..hypothesis_of(Cause::BadDeployment, "pricing", &["e1"])
    };
    assert_eq!(
        validate_in_scene(
            &bad_deployment_scene(),
            &nothing,
            None,
            &rollback_runbook_passages()
        ),
        Err(HypothesisRejection::NoCause)
    );
}

#[test]
fn rejects_hypothesis_that_contradicts_incident_or_runbooks() {
    let cite = &["e1"][..];
    let elsewhere = Action {
        service: service_id("cart"),
        ..rollback_action("pricing")
    };
    let wrong_kind = Action {
        service: service_id("pricing"),
        remediation: Remediation::RolloutRestart,
    };
    let bad = hypothesis_of(Cause::BadDeployment, "pricing", cite);
    assert_contradicted(
        validate_in_scene(
            &bad_deployment_scene(),
            &bad,
            Some(&elsewhere),
            &rollback_runbook_passages(),
        ),
        "the action is on",
    );
    assert_contradicted(
        validate_in_scene(
            &bad_deployment_scene(),
            &bad,
            Some(&wrong_kind),
            &rollback_runbook_passages(),
        ),
        "is not a remedy for bad_deployment",
    );
    assert_contradicted(
        validate_in_scene(
            &bad_deployment_scene(),
            &bad,
            Some(&rollback_action("pricing")),
            &[],
        ),
        "no runbook",
    );
    assert_contradicted(
        validate_in_scene(
            &bad_deployment_scene(),
            &hypothesis_of(Cause::BadDeployment, "mail", cite),
            None,
            &rollback_runbook_passages(),
        ),
        "not part of the incident",
    );
    assert_contradicted(
        validate_in_scene(
            &bad_deployment_scene(),
            &hypothesis_of(Cause::BadDeployment, "cart", cite),
            None,
            &rollback_runbook_passages(),
        ),
        "needs evidence that is missing: no rollout of cart",
    );
    assert_contradicted(
        validate_in_scene(
            &bad_deployment_scene(),
            &hypothesis_of(Cause::StuckProcess, "pricing", cite),
            None,
            &rollback_runbook_passages(),
        ),
        "needs evidence that is missing",
    );
    assert_contradicted(
        validate_in_scene(
            &bad_deployment_scene(),
            &Hypothesis {
                probability: f64::NAN,
                ..bad
            },
            None,
            &rollback_runbook_passages(),
        ),
        "not a number",
    );
}

#[test]
fn rejects_cause_that_began_after_its_effect() {
    let late = IncidentScene::new(400)
        .with_rollout("pricing", 290)
        .with_symptom("cart", Symptom::ErrorRateHigh, 60)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 300);
    assert_contradicted(
        validate_in_scene(
            &late,
            &hypothesis_of(Cause::BadDeployment, "pricing", &["e1"]),
            None,
            &rollback_runbook_passages(),
        ),
        "too late to be the cause",
    );
    let why = late.expect_abstention();
    assert!(
        matches!(
            why,
            Abstention::Contradicted { .. }
                | Abstention::LowConfidence { .. }
                | Abstention::UnknownCause
        ),
        "{why:?}"
    );
}

#[test]
fn without_a_runbook_for_the_remedy_the_engine_abstains() {
    let other = Document {
        id: "x".into(),
        title: "Errors after a rollout".into(),
        cause: Some(Cause::BadDeployment),
        remedies: Vec::new(),
        text: "Look.".into(),
    };
    let engine = EvidenceEngine::new(
        built_in_catalogue(),
        Arc::new(Retriever::new(vec![other], None).unwrap()),
        EngineSettings::default(),
    );
    let mut scene = bad_deployment_scene();
    scene.context.mitigations.permitted = &[];
    let diagnosis = engine
        .diagnose_sync(&scene.incident(), &scene.context)
        .unwrap();
    assert!(
        matches!(diagnosis.verdict, Verdict::Abstained { why: Abstention::Contradicted { ref why } } if why.contains("no runbook")),
        "{diagnosis:?}"
    );
}

const SYMPTOMS: [Symptom; 14] = [
    Symptom::LatencyHigh,
    Symptom::ErrorRateHigh,
    Symptom::TrafficHigh,
    Symptom::MemoryHigh,
    Symptom::OomKilled,
    Symptom::Restarts,
    Symptom::CrashLoop,
    Symptom::CpuHigh,
    Symptom::CpuLow,
    Symptom::ReplicasUnavailable,
    Symptom::DiskFilling,
    Symptom::ConnectionsSaturated,
    Symptom::SecurityFinding,
    Symptom::DependencyLatencyHigh,
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Whatever the input is, probabilities are between 0 and 1, named causes cite evidence, and
    /// actions are remedies of their cause.
    #[test]
    fn diagnosis_invariants_hold_for_any_incident(
        shown in prop::collection::vec((0usize..8, 0usize..14, 0i64..200, prop::num::f64::ANY), 1..12),
        rolled in prop::option::of((0usize..8, 0i64..200)),
    ) {
        let names = ["web", "cart", "search", "pricing", "db", "index", "mail", "billing"];
        let mut scene = IncidentScene::new(220);
        for (service, symptom, onset, score) in shown {
            scene = scene.with_symptom(names[service], SYMPTOMS[symptom], onset).edit_last_anomaly(|a| a.score = score);
        }
        if let Some((service, when)) = rolled {
            scene = scene.with_rollout(names[service], when);
        }
        let incident = scene.incident();
        for weighed in score_all_causes(&built_in_catalogue(), &incident, &scene.context) {
            prop_assert!((0.0..=0.99).contains(&weighed.probability));
        }
        let diagnosis = scene.diagnose();
        if let Some((cause, service)) = diagnosis.verdict.certain_cause() {
            prop_assert!(diagnosis.evidence.iter().any(|e| e.weight > 0.0));
            if let Some(action) = certain_remedy(&diagnosis.verdict) {
                let profile = built_in_catalogue().get(cause).unwrap();
                prop_assert!(profile.remedies.contains(&action.kind()));
                prop_assert_eq!(&action.service, service);
                prop_assert!(!diagnosis.documents.is_empty());
            }
        }
    }
}

/// Returns [`bad_deployment_scene`] with an additional OOM kill of `pricing`.
fn bad_deployment_with_oom_kill_scene() -> IncidentScene {
    bad_deployment_scene()
        .with_symptom("pricing", Symptom::OomKilled, 62)
        .edit_readings("pricing", |r| {
            r.memory_working_set_max_bytes = Some(255.0 * MIB)
        })
}

#[test]
fn strong_competing_cause_blocks_diagnosis_at_any_threshold() {
    let low = EngineSettings {
        min_confidence: 0.5,
        min_confidence_irreversible: 0.5,
        ..EngineSettings::default()
    };
    let engine = EvidenceEngine::new(built_in_catalogue(), RETRIEVER.clone(), low);
    let mut rivalled = 0;
    for scene in [
        bad_deployment_scene(),
        bad_deployment_with_oom_kill_scene(),
        bad_deployment_with_oom_kill_scene().with_rising_memory("pricing", 10),
        super::causes::low_memory_limit_scene().with_rollout("cart", 20),
    ] {
        let incident = scene.incident();
        let weighed = picket_diagnosis::reason::score_all_causes(
            &built_in_catalogue(),
            &incident,
            &scene.context,
        );
        let found = engine.diagnose_sync(&incident, &scene.context).unwrap();
        if let Some((cause, service)) = found.verdict.certain_cause() {
            let named = weighed
                .iter()
                .find(|w| w.cause == cause && &w.service == service)
                .unwrap();
            assert!(
                named.rival.is_none_or(|(_, share)| share < 0.25),
                "{named:?}"
            );
        }
        rivalled += usize::from(
            weighed
                .iter()
                .any(|w| w.probability >= 0.5 && w.rival.is_some_and(|(_, share)| share >= 0.25)),
        );
    }
    assert!(
        rivalled > 0,
        "at least one scene must have a likely cause with a competing cause"
    );
}
