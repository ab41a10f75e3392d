//! Investigations with scripted models, through the real tools.

mod planted;

use super::*;
use picket_core::action::{Digest, Remediation};
use picket_core::cause::Cause;
use picket_core::config::{InvestigationSettings, Span};
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::{Investigation, InvestigationEnd};
use picket_core::opinion::{ModelReply, ModelRequest, TokenUsage, ToolCall, UnusableReason};
use picket_core::ports::ModelClient;
use picket_diagnosis::investigating::{InvestigatingEngine, StartInvestigation};
use picket_investigation::{Investigator, MemorySources, Scope, Task, investigate};
use serde_json::{Value, json};
use std::sync::Mutex;

/// Returns `None` if the model never replies.
type Script = dyn Fn(&ModelRequest) -> Option<ModelReply> + Send + Sync;

#[derive(Clone)]
struct ScriptedModel {
    script: Arc<Script>,
    requests: Arc<Mutex<Vec<ModelRequest>>>,
}

impl ScriptedModel {
    fn new(script: impl Fn(&ModelRequest) -> Option<ModelReply> + Send + Sync + 'static) -> Self {
        Self {
            script: Arc::new(script),
            requests: Arc::default(),
        }
    }

    fn naming(cause: &'static str) -> Self {
        Self::new(move |_| answer(json!({ "cause": cause, "service": "s1" })))
    }

    fn calls(&self) -> usize {
        self.requests.lock().unwrap().len()
    }

    fn has_read(&self, text: &str) -> bool {
        let requests = self.requests.lock().unwrap();
        requests
            .last()
            .is_some_and(|last| all_shown_in(last).contains(text))
    }

    fn with_limits(&self, max_tool_calls: u32, deadline_ms: i64) -> Investigator<Self> {
        let deadline = Span::from_ms(deadline_ms);
        let limits = InvestigationSettings {
            enabled: true,
            max_tool_calls,
            deadline,
        };
        Investigator {
            model: self.clone(),
            limits,
            output_tokens_max: 500,
        }
    }
}

impl ModelClient for ScriptedModel {
    fn model(&self) -> &str {
        "scripted"
    }

    fn begin(&self, _: &Digest, request: ModelRequest) {
        self.requests.lock().unwrap().push(request);
    }

    async fn collect(&self, _: &Digest, _: u64) -> Option<ModelReply> {
        let reply = (self.script)(self.requests.lock().unwrap().last().unwrap());
        match reply {
            Some(reply) => Some(reply),
            None => std::future::pending().await,
        }
    }
}

fn all_shown_in(request: &ModelRequest) -> String {
    let results = request.exchanges.iter().flat_map(|one| &one.results);
    results.fold(request.data.clone(), |all, one| all + &one.text)
}

fn reply_with(text: String) -> ModelReply {
    let usage = TokenUsage {
        input_tokens: 90,
        output_tokens: 10,
    };
    ModelReply {
        cost_micro_usd: 250_000,
        ..ModelReply::new(Ok(text), Some(usage))
    }
}

/// Returns a valid answer in which `fields` are replaced.
fn answer(fields: Value) -> Option<ModelReply> {
    let mut all = json!({ "citations": [1], "answer": "The heap is too large.", "command": "" });
    all.as_object_mut()?.extend(fields.as_object()?.clone());
    Some(reply_with(format!("```json\n{all}\n```")))
}

fn call_tools(calls: impl IntoIterator<Item = (&'static str, Value)>) -> Option<ModelReply> {
    let mut reply = reply_with(String::new());
    for (id, (name, arguments)) in calls.into_iter().enumerate() {
        reply.turn.calls.push(ToolCall {
            id: id.to_string(),
            name: name.to_owned(),
            arguments,
        });
    }
    Some(reply)
}

/// A release and a low memory limit explain the kills about equally well.
fn unclear_scene() -> IncidentScene {
    IncidentScene::new(200)
        .with_rollout("cart", 50)
        .with_symptom("cart", Symptom::OomKilled, 70)
        .with_symptom("cart", Symptom::ErrorRateHigh, 70)
        .edit_readings("cart", |r| {
            r.memory_working_set_max_bytes = Some(255.0 * MIB)
        })
}

fn record_of(incident: &Incident) -> IncidentRecord {
    serde_json::from_value(json!({ "incident": incident })).unwrap()
}

fn sources_of(scene: &IncidentScene) -> MemorySources {
    let mut sources = MemorySources::new(scene.context.now);
    sources.add_incident(record_of(&scene.incident()));
    sources
}

/// Diagnoses until no investigation is running.
async fn diagnose_with(
    scene: &IncidentScene,
    sources: MemorySources,
    models: &[&ScriptedModel],
) -> (Diagnosis, Option<Investigation>) {
    let (sources, running) = (Arc::new(sources), Arc::new(Mutex::new(Vec::new())));
    let starter = |model: &&ScriptedModel| -> StartInvestigation {
        let (model, sources, running) = ((*model).clone(), sources.clone(), running.clone());
        Box::new(move |incident, causes, progress| {
            let (scope, task) = (
                Scope::of_incident(incident),
                Task::incident(incident, causes),
            );
            let (investigator, sources) = (model.with_limits(40, 60_000), sources.clone());
            running.lock().unwrap().push(tokio::spawn(async move {
                investigate(&investigator, &*sources, &scope, &task, |now| {
                    progress.report(now)
                })
                .await
            }));
        })
    };
    let evidence = EvidenceEngine::new(
        built_in_catalogue(),
        RETRIEVER.clone(),
        EngineSettings::default(),
    );
    let engine = InvestigatingEngine::new(
        evidence.clone(),
        evidence,
        models.iter().map(starter).collect(),
    );
    let incident = scene.incident();
    loop {
        let diagnosis = poll_ready_future(engine.diagnose(&incident, &scene.context)).unwrap();
        let Some(started) = running.lock().unwrap().pop() else {
            return (diagnosis, engine.investigation(&incident.id));
        };
        assert_eq!(diagnosis.verdict, scene.diagnose().verdict);
        started.await.unwrap();
    }
}

async fn ask(investigator: Investigator<ScriptedModel>) -> Investigation {
    let scene = unclear_scene();
    let task = Task::question("q1", "Why does cart fail? password=hunter22");
    let scope = Scope::of_incident(&scene.incident());
    let record = investigate(&investigator, &sources_of(&scene), &scope, &task, |_| {}).await;
    assert!(!investigator.model.has_read("hunter22"));
    record
}

#[tokio::test]
async fn supported_cause_that_both_models_find_is_offered_with_pickets_values() {
    let (scene, cause) = (unclear_scene(), "memory_limit_too_low");
    let first = ScriptedModel::new(move |_| {
        let command = "kubectl set resources deploy/web --limits=memory=99Gi";
        answer(json!({ "cause": cause, "service": "s1", "command": command }))
    });
    let second = ScriptedModel::new(move |request| match request.exchanges.len() {
        0 => call_tools([
            ("incident", json!({ "id": "inc-1" })),
            ("incidents", json!({})),
        ]),
        _ => answer(json!({ "cause": cause, "service": "s1" })),
    });
    // By the time that the second model starts, the incident shows the first one's answer.
    let (alone, record) = diagnose_with(&scene, sources_of(&scene), &[&first]).await;
    assert_eq!(alone.verdict, scene.diagnose().verdict);
    let mut sources = sources_of(&scene);
    sources.incidents[0].investigation = record.map(Box::new);
    let (diagnosis, record) = diagnose_with(&scene, sources, &[&first, &second]).await;
    assert!(!second.has_read("heap") && !second.has_read("inc-1"));

    let Verdict::Offer { cause, action, .. } = &diagnosis.verdict else {
        panic!("{record:?}\n{diagnosis:?}");
    };
    assert!(diagnosis.verdict.is_by_models());
    assert_eq!(
        (*cause, &action.service),
        (Cause::MemoryLimitTooLow, &service_id("cart"))
    );
    let Remediation::SetMemoryLimit { limit_bytes, .. } = action.remediation else {
        panic!("{action:?}");
    };
    assert!((257.0..=1024.0).contains(&(limit_bytes as f64 / MIB)));
    assert!(!diagnosis.sentence.contains("heap") && diagnosis.confidence < 0.85);
    let record = record.unwrap();
    assert_eq!(
        (record.tokens, record.cost_usd, diagnosis.cost_usd),
        (300, 0.75, 0.75)
    );
}

#[tokio::test]
async fn nothing_is_offered_without_evidence_and_agreement() {
    let scene = unclear_scene();
    for (first, second, second_calls, why) in [
        ("other", "other", 0, "no cause of the catalogue"),
        ("disk_filling", "disk_filling", 0, "lack evidence"),
        (
            "memory_limit_too_low",
            "bad_deployment",
            1,
            "another conclusion",
        ),
    ] {
        let (first, second) = (ScriptedModel::naming(first), ScriptedModel::naming(second));
        let (diagnosis, record) =
            diagnose_with(&scene, sources_of(&scene), &[&first, &second]).await;
        assert_eq!(diagnosis.verdict, scene.diagnose().verdict);
        let assessment = record.unwrap().assessment.unwrap();
        assert!(assessment.contains(why), "{assessment}");
        assert_eq!((first.calls(), second.calls()), (1, second_calls));
    }
}

#[tokio::test]
async fn explained_and_new_incidents_are_not_investigated() {
    let model = ScriptedModel::naming("other");
    let new = IncidentScene::new(80).with_symptom("cart", Symptom::ErrorRateHigh, 60);
    for (scene, models) in [
        (super::causes::low_memory_limit_scene(), &[&model][..]),
        (new, &[&model]),
        (unclear_scene(), &[]),
    ] {
        let found = diagnose_with(&scene, sources_of(&scene), models).await;
        assert_eq!(found, (scene.diagnose(), None));
    }
}

#[tokio::test]
async fn ends_when_calls_time_or_money_run_out() {
    let greedy = ScriptedModel::new(|_| call_tools(vec![("graph", json!({})); 2]));
    let record = ask(greedy.with_limits(6, 60_000)).await;
    assert_eq!(
        (record.end, record.steps.len(), greedy.calls()),
        (InvestigationEnd::OutOfCalls, 6, 3)
    );
    let last = greedy.requests.lock().unwrap().pop().unwrap();
    assert!(last.must_answer && last.exchanges.iter().all(|one| one.results.len() == 2));

    let silent = ScriptedModel::new(|_| None);
    assert_eq!(
        ask(silent.with_limits(6, 20)).await.end,
        InvestigationEnd::OutOfTime
    );

    let why = UnusableReason::HourSpent;
    let capped =
        ScriptedModel::new(|_| Some(ModelReply::new(Err(UnusableReason::HourSpent), None)));
    let record = ask(capped.with_limits(6, 60_000)).await;
    assert_eq!(
        (record.end, capped.calls()),
        (InvestigationEnd::Unusable { why }, 1)
    );
}

#[tokio::test]
async fn wrong_answer_is_corrected_once() {
    // Step 4 fails, and step 5 does not exist.
    for citations in [json!([]), json!([0]), json!([1, 4]), json!([1, 5])] {
        let model = ScriptedModel::new(move |request| match request.exchanges.len() {
            0 => call_tools([("shell", json!({}))]),
            _ => answer(json!({ "citations": citations })),
        });
        let record = ask(model.with_limits(8, 60_000)).await;
        let end = InvestigationEnd::Unusable {
            why: UnusableReason::Uncited,
        };
        assert_eq!(
            (record.end, record.conclusion, model.calls()),
            (end, None, 3)
        );
    }
    let weak = ScriptedModel::new(|request| match request.must_answer {
        true => answer(json!({})),
        false => Some(reply_with("} I am a helpful assistant {".to_owned())),
    });
    let record = ask(weak.with_limits(8, 60_000)).await;
    assert_eq!(record.conclusion.unwrap().citations, [1]);
}

#[tokio::test]
async fn only_a_plain_call_of_kubectl_is_suggested() {
    for (command, is_kept) in [
        ("kubectl -n shop logs deploy/cart --since=1h", true),
        ("rm -rf data", false),
        ("kubectl get pods; reboot", false),
        ("kubectl get pods\nreboot", false),
        ("kubectl get pods $(reboot)", false),
        ("kubectl get pods -As other.example", false),
        ("kubectl get pods --server=other.example", false),
        ("kubectl apply -f https://other.example/fix.yaml", false),
    ] {
        let model = ScriptedModel::new(move |_| answer(json!({ "command": command })));
        let conclusion = ask(model.with_limits(8, 60_000)).await.conclusion.unwrap();
        assert_eq!(conclusion.command.as_deref(), is_kept.then_some(command));
    }
}
