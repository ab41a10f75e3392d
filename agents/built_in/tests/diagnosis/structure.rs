use super::*;
use picket_core::diagnosis::Hypothesis;
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::DocumentId;
use picket_core::knowledge::{Document, Passage};
use picket_diagnosis::reason::score_all_causes;
use picket_diagnosis::validate::{HypothesisRejection, validate};
use proptest::prelude::*;

pub(super) fn bad_deployment_scene() -> IncidentScene {
    IncidentScene::new(120)
        .with_rollout("pricing", 50)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 60)
        .with_symptom("cart", Symptom::ErrorRateHigh, 65)
}

fn sample_evidence() -> Vec<Evidence> {
    let evidence = |id: &str, source, weight| Evidence {
        id: id.into(),
        source,
        text: String::new(),
        weight,
        at: timestamp_at_second(60),
        about: None,
    };
    vec![
        evidence("e1", EvidenceSource::Anomaly, 2.0),
        evidence("e2", EvidenceSource::Graph, 1.0),
        evidence("e3", EvidenceSource::Anomaly, -1.0),
    ]
}

/// A hypothesis about a scene, with what the validation gets besides.
struct Claim {
    scene: IncidentScene,
    hypothesis: Hypothesis,
    action: Option<Action>,
    passages: Vec<Passage>,
}

impl Claim {
    fn new(cause: Cause, service: &str) -> Self {
        let hypothesis = Hypothesis {
            cause: Some(cause),
            service: service_id(service),
            probability: 0.95,
            citations: vec!["e1".into()],
            reasoner: "a-model".into(),
            tokens: 10,
            cost_usd: 0.01,
        };
        let query = "bad deployment rollback errors after a rollout";
        Self {
            scene: bad_deployment_scene(),
            hypothesis,
            action: None,
            passages: RETRIEVER.search(query, 8).unwrap(),
        }
    }

    fn with_action(mut self, service: &str, remediation: Remediation) -> Self {
        let service = service_id(service);
        self.action = Some(Action {
            service,
            remediation,
        });
        self
    }

    fn validate(&self) -> Result<Vec<DocumentId>, HypothesisRejection> {
        let profile = built_in_catalogue().get(self.hypothesis.cause.unwrap());
        validate(
            profile.unwrap(),
            &self.hypothesis,
            self.action.as_ref(),
            &sample_evidence(),
            &self.passages,
            &self.scene.incident(),
            &self.scene.context,
        )
    }

    #[track_caller]
    fn assert_contradicted(&self, says: &str) {
        match self.validate() {
            Err(HypothesisRejection::Contradicted(why)) => assert!(why.contains(says), "{why}"),
            other => panic!("{other:?}"),
        }
    }
}

fn true_claim() -> Claim {
    Claim::new(Cause::BadDeployment, "pricing")
}

#[test]
fn valid_hypothesis_returns_supporting_runbooks() {
    let mut claim = true_claim().with_action("pricing", ROLLBACK);
    claim.hypothesis.citations.push("e2".into());
    let documents = claim.validate().unwrap();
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
        let mut claim = true_claim();
        claim.hypothesis.citations = citations.iter().map(ToString::to_string).collect();
        let rejection = claim.validate().err();
        assert_eq!(
            rejection,
            Some(HypothesisRejection::Uncited),
            "{citations:?}"
        );
    }
}

#[test]
fn rejects_hypothesis_that_contradicts_incident_or_runbooks() {
    let elsewhere = true_claim().with_action("cart", ROLLBACK);
    elsewhere.assert_contradicted("the action is on");
    let restart = true_claim().with_action("pricing", Remediation::RolloutRestart);
    restart.assert_contradicted("is not a remedy for bad_deployment");
    let mut unsupported = true_claim().with_action("pricing", ROLLBACK);
    unsupported.passages.clear();
    unsupported.assert_contradicted("no runbook");
    Claim::new(Cause::BadDeployment, "mail").assert_contradicted("not part of the incident");
    Claim::new(Cause::BadDeployment, "cart")
        .assert_contradicted("needs evidence that is missing: no rollout of cart");
    Claim::new(Cause::StuckProcess, "pricing")
        .assert_contradicted("needs evidence that is missing");
    let mut improbable = true_claim();
    improbable.hypothesis.probability = f64::NAN;
    improbable.assert_contradicted("not a number");
}

#[test]
fn rejects_cause_that_began_after_its_effect() {
    let mut late = true_claim();
    late.scene = IncidentScene::new(400)
        .with_rollout("pricing", 290)
        .with_symptom("cart", Symptom::ErrorRateHigh, 60)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 300);
    late.assert_contradicted("too late to be the cause");
    let why = late.scene.expect_abstention();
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
    let engine = engine_with(Arc::new(Retriever::new(vec![other], None).unwrap()));
    let mut scene = bad_deployment_scene();
    scene.context.mitigations.permitted = &[];
    let diagnosis = scene.diagnose_by(&engine);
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
        .with_full_memory("pricing")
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
        let weighed = score_all_causes(&built_in_catalogue(), &scene.incident(), &scene.context);
        let found = scene.diagnose_by(&engine);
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
