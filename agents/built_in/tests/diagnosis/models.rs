//! Tests the language models: what they are asked, how their answers are used, and that
//! they never cause an action.

mod cache;
mod failures;

use super::*;
use picket_core::action::Digest;
use picket_core::cause::Cause;
use picket_core::knowledge::Document;
use picket_core::opinion::{ModelAgreement, ModelReply, ModelRequest, TokenUsage, UnusableReason};
use picket_core::ports::ModelClient;
use picket_diagnosis::compress::{Compressor, estimate_token_count};
use picket_diagnosis::model::{ModelAssistedEngine, ModelPanel};
use serde_json::{Value, json};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

type MockModelResponder =
    Box<dyn Fn(&ModelRequest) -> Result<String, UnusableReason> + Send + Sync>;

/// A model whose answers the test controls.
pub(super) struct MockModel {
    name: &'static str,
    respond: MockModelResponder,
    answers: AtomicBool,
    pub(super) asked: Mutex<BTreeMap<Digest, ModelRequest>>,
}

impl MockModel {
    pub(super) fn new(
        name: &'static str,
        respond: impl Fn(&ModelRequest) -> Result<String, UnusableReason> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            name,
            respond: Box::new(respond),
            answers: AtomicBool::new(true),
            asked: Mutex::default(),
        })
    }
}

/// The engine owns its models, so tests share them through this type.
#[derive(Clone)]
pub(super) struct SharedModel(pub(super) Arc<MockModel>);

impl ModelClient for SharedModel {
    fn model(&self) -> &str {
        self.0.name
    }

    fn begin(&self, key: &Digest, request: ModelRequest) {
        self.0
            .asked
            .lock()
            .unwrap()
            .entry(key.clone())
            .or_insert(request);
    }

    async fn collect(&self, key: &Digest, _: u64) -> Option<ModelReply> {
        if !self.0.answers.load(Ordering::SeqCst) {
            return None;
        }
        let request = self.0.asked.lock().unwrap()[key].clone();
        let usage = TokenUsage {
            input_tokens: 1000,
            output_tokens: 100,
        };
        Some(ModelReply {
            cost_micro_usd: 4500,
            ..ModelReply::new((self.0.respond)(&request), Some(usage))
        })
    }
}

const COST_PER_CALL_USD: f64 = 0.0045;

pub(super) fn engine_with_models(
    retriever: &Arc<Retriever>,
    models: &[&Arc<MockModel>],
    settings: EngineSettings,
) -> ModelAssistedEngine<SharedModel> {
    let engine = EvidenceEngine::new(built_in_catalogue(), retriever.clone(), settings);
    with_models(engine, models)
}

pub(super) fn with_models(
    engine: EvidenceEngine,
    models: &[&Arc<MockModel>],
) -> ModelAssistedEngine<SharedModel> {
    let models = models.iter().map(|m| SharedModel((*m).clone())).collect();
    ModelAssistedEngine::new(
        engine,
        ModelPanel {
            models,
            output_tokens_max: 1000,
            wait_ms: 0,
            compressor: None,
        },
    )
}

pub(super) fn diagnose_with_models(scene: &IncidentScene, models: &[&Arc<MockModel>]) -> Diagnosis {
    poll_ready_future(
        engine_with_models(&RETRIEVER, models, EngineSettings::default())
            .diagnose(&scene.incident(), &scene.context),
    )
    .unwrap()
}

/// Returns an answer that cites everything in the request.
pub(super) fn answer_citing_everything(
    request: &ModelRequest,
    cause: &str,
    service: &str,
    action: &str,
) -> String {
    let data: Value = serde_json::from_str(&request.data).unwrap();
    let ids = |list: &str| {
        data[list]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| one["id"].clone())
            .collect::<Vec<_>>()
    };
    let name = |one: &&Value| {
        one["name"]
            .as_str()
            .is_some_and(|name| name.ends_with(&format!("/{service}")))
    };
    let place = data["services"]
        .as_array()
        .unwrap()
        .iter()
        .find(name)
        .map_or(json!("s1"), |one| one["id"].clone());
    let cited: Vec<_> = ids("evidence").into_iter().chain(ids("runbooks")).collect();
    json!({ "cause": cause, "service": place, "probability": 0.99, "citations": cited, "action": action }).to_string()
}

fn model_with_fixed_answer(
    name: &'static str,
    cause: &'static str,
    service: &'static str,
    action: &'static str,
) -> Arc<MockModel> {
    MockModel::new(name, move |request| {
        Ok(answer_citing_everything(request, cause, service, action))
    })
}

fn bad_deployment_scene() -> IncidentScene {
    super::structure::bad_deployment_scene()
}

/// Returns [`bad_deployment_scene`] with an additional OOM kill of `pricing`.
fn bad_deployment_with_oom_kill_scene() -> IncidentScene {
    bad_deployment_scene()
        .with_symptom("pricing", Symptom::OomKilled, 62)
        .edit_readings("pricing", |r| {
            r.memory_working_set_max_bytes = Some(255.0 * MIB)
        })
}

/// The new revision of pricing does not start. A bad deployment would also
/// explain this, but less well.
fn crash_looping_rollout_scene() -> IncidentScene {
    bad_deployment_scene()
        .with_symptom("pricing", Symptom::CrashLoop, 70)
        .with_symptom("pricing", Symptom::ReplicasUnavailable, 62)
}

#[test]
fn agreeing_model_is_recorded_without_changing_the_diagnosis() {
    let model = model_with_fixed_answer("sage", "bad_deployment", "pricing", "rollback");
    let (alone, advised) = (
        bad_deployment_scene().diagnose(),
        diagnose_with_models(&bad_deployment_scene(), &[&model]),
    );
    assert_eq!(
        (&advised.verdict, advised.confidence, &advised.documents),
        (&alone.verdict, alone.confidence, &alone.documents)
    );
    assert!(certain_remedy(&advised.verdict).is_some());
    assert_eq!(
        advised.opinions[0].stance,
        ModelAgreement::Agrees,
        "{}",
        advised.sentence
    );
    assert_eq!(
        (advised.opinions[0].tokens, advised.reasoner.as_str()),
        (1100, "evidence, sage")
    );
    assert!(
        (advised.cost_usd - COST_PER_CALL_USD).abs() < 1e-12
            && advised.sentence.contains("sage agrees"),
        "{}",
        advised.sentence
    );
}

#[test]
fn compressed_passages_fit_token_budget_and_support_the_answer() {
    const BUDGET: usize = 60;
    let shown = |compressor: Option<Compressor>| {
        let model = model_with_fixed_answer("sage", "bad_deployment", "pricing", "rollback");
        let panel = ModelPanel {
            models: vec![SharedModel(model.clone())],
            output_tokens_max: 1000,
            wait_ms: 0,
            compressor,
        };
        let engine = ModelAssistedEngine::new(
            EvidenceEngine::new(
                built_in_catalogue(),
                RETRIEVER.clone(),
                EngineSettings::default(),
            ),
            panel,
        );
        let diagnosis = poll_ready_future(engine.diagnose(
            &bad_deployment_scene().incident(),
            &bad_deployment_scene().context,
        ))
        .unwrap();
        assert_eq!(
            diagnosis.opinions[0].stance,
            ModelAgreement::Agrees,
            "{}",
            diagnosis.sentence
        );
        let request = model.asked.lock().unwrap().values().next().unwrap().clone();
        let data: Value = serde_json::from_str(&request.data).unwrap();
        let texts = data["runbooks"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| one["text"].as_str().unwrap().to_owned());
        texts.map(|text| estimate_token_count(&text)).sum::<usize>()
    };
    let short = Compressor {
        information: None,
        target_tokens: BUDGET,
        count: Arc::new(estimate_token_count),
    };
    let (whole, shortened) = (shown(None), shown(Some(short)));
    assert!(
        whole > BUDGET && (1..=BUDGET).contains(&shortened),
        "{whole} to {shortened}"
    );
}

#[test]
fn models_get_identical_independent_requests() {
    let (first, second) = (
        model_with_fixed_answer("first", "bad_deployment", "pricing", "rollback"),
        model_with_fixed_answer("second", "unknown", "pricing", "none"),
    );
    let advised = diagnose_with_models(&bad_deployment_scene(), &[&first, &second]);
    let shown = |p: &MockModel| {
        p.asked
            .lock()
            .unwrap()
            .values()
            .cloned()
            .collect::<Vec<_>>()
    };
    assert_eq!(shown(&first), shown(&second));
    let data = shown(&second)[0].data.clone();
    assert!(
        !data.contains("first")
            && !data.contains("% as the root cause")
            && !data.contains("would not explain"),
        "{data}"
    );
    assert_eq!(
        advised
            .opinions
            .iter()
            .map(|o| &o.stance)
            .collect::<Vec<_>>(),
        [&ModelAgreement::Agrees, &ModelAgreement::Unknown]
    );
    assert!(
        advised.confidence < bad_deployment_scene().diagnose().confidence,
        "a model that answers `unknown` must lower the confidence"
    );
}

/// The test tries every cause on every service.
#[test]
fn model_disagreement_lowers_confidence_and_agreement_never_raises_it() {
    let mut dissents = 0;
    for scene in [
        crash_looping_rollout_scene(),
        bad_deployment_with_oom_kill_scene(),
        super::causes::low_memory_limit_scene(),
    ] {
        let alone = EvidenceEngine::new(
            built_in_catalogue(),
            RETRIEVER.clone(),
            EngineSettings::default(),
        )
        .diagnose_sync(&scene.incident(), &scene.context)
        .unwrap();
        for cause in &Cause::ALL {
            for service in ["pricing", "cart", "web", "db"] {
                let one = model_with_fixed_answer("one", cause.as_str(), service, "none");
                let two = model_with_fixed_answer("two", cause.as_str(), service, "none");
                let (by_one, by_two) = (
                    diagnose_with_models(&scene, &[&one]),
                    diagnose_with_models(&scene, &[&one, &two]),
                );
                assert!(
                    by_two.confidence <= by_one.confidence && by_one.confidence <= alone.confidence
                );
                let unused = matches!(by_one.opinions[0].stance, ModelAgreement::Unusable { .. });
                assert!(
                    !unused || by_one.verdict == alone.verdict,
                    "an unusable answer must not change the verdict"
                );
                if matches!(by_one.opinions[0].stance, ModelAgreement::Disagrees { .. }) {
                    dissents += 1;
                    assert!(by_one.confidence < alone.confidence);
                    assert!(
                        matches!(by_two.verdict, Verdict::Abstained { .. }),
                        "the engine must abstain if two models disagree with it: {:?}",
                        by_two.verdict
                    );
                }
            }
        }
    }
    assert!(dissents > 0, "no model disagreed in any scene");
}

#[test]
fn model_suggestion_causes_no_action() {
    let faint = IncidentScene::new(120)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 60)
        .with_symptom("pricing", Symptom::ErrorLogsHigh, 60);
    assert!(matches!(
        faint.diagnose().verdict,
        Verdict::Abstained { .. }
    ));
    for cause in &Cause::ALL {
        for service in ["pricing", "cart"] {
            let (one, two) = (
                model_with_fixed_answer("one", cause.as_str(), service, "none"),
                model_with_fixed_answer("two", cause.as_str(), service, "none"),
            );
            let advised = diagnose_with_models(&faint, &[&one, &two]);
            assert!(
                matches!(advised.verdict, Verdict::Abstained { .. }),
                "{cause} on {service}: {:?}",
                advised.verdict
            );
        }
    }
}

#[test]
fn skips_models_for_self_healing_incident() {
    let ebbing = IncidentScene::new(120).with_symptom("cart", Symptom::TrafficHigh, 60);
    assert!(matches!(
        ebbing.expect_abstention(),
        Abstention::SelfHealing { .. }
    ));
    let model = model_with_fixed_answer("m", "load_surge", "cart", "scale");
    diagnose_with_models(&ebbing, &[&model]);
    assert!(model.asked.lock().unwrap().is_empty());
}

#[test]
fn model_request_contains_no_secrets() {
    let planted = [
        "hunter2",
        "AKIAQYLPMN5HHHFPZAM2",
        "jane.doe@example.com",
        "4111 1111 1111 1111",
        "203.0.113.7",
        "q1w2e3r4t5y6",
    ];
    let mut scene = bad_deployment_scene()
        .edit_last_anomaly(|a| {
            a.series =
                "log of login: password=hunter2 for jane.doe@example.com from 203.0.113.7".into()
        })
        .with_symptom("pricing", Symptom::SecurityFinding, 70)
        .edit_last_anomaly(|a| {
            a.object = Some(
                "curl -H 'Authorization: Bearer q1w2e3r4t5y6' with AKIAQYLPMN5HHHFPZAM2".into(),
            )
        });
    scene.context.changes[0].what = "revision 4 (pay with 4111 1111 1111 1111) rolled out".into();
    let leak = Document {
        id: "leak".into(),
        title: "Errors after a rollout (password: hunter2)".into(),
        cause: Some(Cause::BadDeployment),
        remedies: vec![picket_core::action::RemediationKind::Rollback],
        text: "## Bad deployment\nRoll back a bad deployment after errors. \
               postgres://ops:hunter2@db/orders, jane.doe@example.com"
            .into(),
    };
    let retriever = Arc::new(
        Retriever::new(
            built_in_documents().into_iter().chain([leak]).collect(),
            None,
        )
        .unwrap(),
    );
    let model = model_with_fixed_answer("m", "bad_deployment", "pricing", "rollback");
    poll_ready_future(
        engine_with_models(&retriever, &[&model], EngineSettings::default())
            .diagnose(&scene.incident(), &scene.context),
    )
    .unwrap();
    let sent = model
        .asked
        .lock()
        .unwrap()
        .values()
        .map(|r| format!("{}{}{}", r.instructions, r.data, r.schema))
        .collect::<String>();
    for secret in planted {
        assert!(!sent.contains(secret), "{secret} is in {sent}");
    }
    assert!(
        sent.contains("[redacted: ")
            && sent.contains("east/shop/pricing")
            && sent.contains("[redacted: card]"),
        "{sent}"
    );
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
            &picket_diagnosis::rank_services(&incident, &scene.context),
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

#[test]
fn models_cannot_turn_minor_finding_into_quarantine() {
    let warned = |score: f64| {
        let scene = IncidentScene::new(120)
            .with_agent(AgentKind::SecOps)
            .with_symptom("mail", Symptom::SecurityFinding, 110)
            .edit_last_anomaly(|a| a.score = score);
        let (first, second) = (
            model_with_fixed_answer("a", "suspicious_workload", "mail", "quarantine"),
            model_with_fixed_answer("b", "suspicious_workload", "mail", "quarantine"),
        );
        diagnose_with_models(&scene, &[&first, &second]).verdict
    };
    assert!(certain_remedy(&warned(10.0)).is_some());
    assert!(certain_remedy(&warned(4.0)).is_none());
}
