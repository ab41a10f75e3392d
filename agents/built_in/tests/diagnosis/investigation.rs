//! Investigations with scripted models, through the real tools.

mod failures;
mod incidents;
mod llama_cpp;
mod planted;
#[allow(dead_code, reason = "the client's own tests use the rest")]
#[path = "../../../../shared/adapters/models/src/scripted.rs"]
mod scripted;
mod strict_servers;

use super::*;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::Digest;
use picket_core::config::{Diagnostics, InvestigationSettings, Span};
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::{Investigation, InvestigationEnd, PublishedInvestigation};
use picket_core::opinion::{ModelReply, ModelRequest, TokenUsage, ToolCall, UnusableReason};
use picket_core::ports::ModelClient;
use picket_core::topics;
use picket_investigation::{
    Investigations, Investigator, MemorySources, Scope, Sources, Task, investigate,
};
use picket_models::{ApiKey, Budget, HttpModel, ModelSettings};
use serde_json::{Value, json};
use std::sync::Mutex;

/// Returns `None` if the model never replies.
type Script = dyn Fn(&ModelRequest) -> Option<ModelReply> + Send + Sync;

#[derive(Clone)]
struct ScriptedModel {
    name: &'static str,
    script: Arc<Script>,
    requests: Arc<Mutex<Vec<ModelRequest>>>,
    /// The least severity for which the hourly cap has room.
    least_paid: Arc<Mutex<Severity>>,
}

impl ScriptedModel {
    fn new(script: impl Fn(&ModelRequest) -> Option<ModelReply> + Send + Sync + 'static) -> Self {
        Self {
            name: "scripted",
            script: Arc::new(script),
            requests: Arc::default(),
            least_paid: Arc::new(Mutex::new(Severity::Four)),
        }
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
            covers_existing: false,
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
        self.name
    }

    async fn ask(&self, _: &Digest, request: ModelRequest) -> ModelReply {
        let reply = (self.script)(&request);
        self.requests.lock().unwrap().push(request);
        match reply {
            Some(reply) => reply,
            None => std::future::pending().await,
        }
    }

    async fn has_budget(&self, severity: Severity) -> bool {
        severity >= *self.least_paid.lock().unwrap()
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

/// Returns a conclusion that quotes the incident's own record, in which `fields` are replaced.
fn conclusion(fields: Value) -> Option<ModelReply> {
    let mut all = json!({
        "found": true, "cause": "The heap is too large.", "workload": "cart", "offer": "helps",
        "quotations": [{ "step": 1, "text": "on east/shop/cart" }],
    });
    all.as_object_mut()?.extend(fields.as_object()?.clone());
    Some(reply_with(all.to_string()))
}

/// Returns a valid answer to a question, in which `fields` are replaced.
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
pub(super) fn unclear_scene() -> IncidentScene {
    IncidentScene::new(200)
        .with_rollout("cart", 50)
        .with_symptom("cart", Symptom::OomKilled, 70)
        .with_symptom("cart", Symptom::ErrorRateHigh, 70)
        .with_full_memory("cart")
}

fn record_of(incident: &Incident) -> IncidentRecord {
    serde_json::from_value(json!({ "incident": incident })).unwrap()
}

fn sources_of(scene: &IncidentScene) -> MemorySources {
    let mut sources = MemorySources::new(scene.context.now);
    sources.add_incident(record_of(&scene.incident()));
    sources
}

/// Returns the record of an incident that pages.
fn paging(scene: &IncidentScene) -> IncidentRecord {
    IncidentRecord {
        diagnosis: Some(scene.diagnose()),
        needs_person_since: Some(scene.context.now),
        ..record_of(&scene.incident())
    }
}

/// The product's investigations, on a bus of their own.
struct Desk {
    investigations: Investigations<ScriptedModel, InMemoryBus>,
    bus: InMemoryBus,
}

impl Desk {
    fn new(sources: Arc<dyn Sources>, models: &[&ScriptedModel]) -> Self {
        let (mut settings, bus) = (Diagnostics::default(), InMemoryBus::default());
        settings.investigation.max_tool_calls = 40;
        let models = models.iter().map(|model| (*model).clone()).collect();
        let passages = Arc::new(|query: &str| RETRIEVER.search(query, 3).unwrap());
        let kinds = [AgentKind::Sre];
        let investigations =
            Investigations::new(&settings, &kinds, models, bus.clone(), sources, passages);
        Self {
            investigations,
            bus,
        }
    }

    async fn publish(&self, record: &IncidentRecord) {
        let topic = topics::INCIDENT.at(&record.incident.id);
        topic.put(&self.bus, record).await.unwrap();
    }

    async fn run_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let clusters = ["east".into()];
            self.investigations.step(&clusters, false).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
    }

    /// Publishes the record, and returns its investigation a few seconds later.
    async fn follow(&mut self, record: &IncidentRecord) -> Option<PublishedInvestigation> {
        self.publish(record).await;
        self.run_for(3).await;
        let topic = topics::INVESTIGATION.at(&record.incident.id);
        topic.get_new(&self.bus, &mut 0).await.unwrap()
    }
}

fn desk_with(models: &[&ScriptedModel]) -> Desk {
    Desk::new(Arc::new(sources_of(&unclear_scene())), models)
}

async fn ask(investigator: Investigator<ScriptedModel>) -> Investigation {
    let scene = unclear_scene();
    let task = Task::question("q1", "Why does cart fail? password=hunter22");
    let scope = Scope::of_namespaces([service_id("cart")].iter(), AgentKind::Sre);
    let record = investigate(&investigator, &sources_of(&scene), &scope, &task, |_, _| {}).await;
    assert!(!investigator.model.has_read("hunter22"));
    record
}

#[tokio::test]
async fn ends_when_calls_time_or_money_run_out() {
    let greedy = ScriptedModel::new(|_| call_tools(vec![("graph", json!({})); 2]));
    let record = ask(greedy.with_limits(6, 60_000)).await;
    assert_eq!(
        (record.end, record.steps.len(), greedy.calls()),
        (InvestigationEnd::OutOfCalls, 6, 4)
    );
    let last = greedy.requests.lock().unwrap().remove(2);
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
