//! Serves the tools, and answers questions from them. The caller's roles are the scope.

use crate::ServerState;
use crate::caller::Caller;
use crate::failure::{Failure, Reply};
use crate::mesh::Call;
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use futures::future::BoxFuture;
use picket_core::access::Role;
use picket_core::action::Digest;
use picket_core::coordination::{self, Command, LedgerEntry};
use picket_core::investigation::{Investigation, InvestigationEnd};
use picket_core::knowledge::Document;
use picket_core::ports::TopicValue;
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::time::Timestamp;
use picket_dashboard_api::ask::{
    self as api, Answer, QUESTION_CHARS_MAX, Question, Step, Tool, ToolResult,
};
use picket_investigation::{Ledger, Reach, Scope, Sources, ToolError, ToolOutput};
use picket_store::{StoreRequest, StoreResponse};
use serde_json::{Map, Value};
use std::time::Duration;

/// Questions that a model works on at the same time. Further ones get a search.
pub const MODEL_QUESTIONS_MAX: usize = 2;
/// Searches and calls of tools that run at the same time.
pub const TOOL_READS_MAX: usize = 4;
/// How many ended entries are searched for the result of a suggestion.
const ENDED_ENTRIES_MAX: usize = 256;
const TURN_TIMEOUT: Duration = Duration::from_secs(5);

/// A language model that answers questions with the tools.
pub trait QuestionModel: Send + Sync {
    /// Must end within [`ANSWER_TIME_MAX`].
    fn answer<'a>(
        &'a self,
        sources: &'a dyn Sources,
        scope: &'a Scope,
        question: &'a str,
    ) -> BoxFuture<'a, Investigation>;
}

/// Leaves time for a search within the minute that the page and most proxies wait.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(45);

impl Sources for Caller {
    fn now(&self) -> Timestamp {
        (self.server.clock)()
    }

    fn latest<'a>(&'a self, prefix: &'a str) -> Call<'a, Vec<TopicValue>> {
        self.server.mesh.latest(prefix, 0)
    }

    fn ask_store(&self, request: StoreRequest) -> Call<'_, StoreResponse> {
        self.server.mesh.ask_store(request)
    }

    fn documents(&self) -> &[Document] {
        &self.server.runbooks
    }

    fn put<'a>(&'a self, topic: &'a str, value: Vec<u8>) -> Call<'a, ()> {
        self.server.mesh.put(topic, value)
    }

    fn may_read_logs(&self) -> Call<'_, bool> {
        Box::pin(async { Ok(self.server.mesh.status().await?.suggestions.are_allowed) })
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        self.may_suggest.then_some(self)
    }
}

impl Ledger for Caller {
    fn check(&self, request: ActionRequest) -> Call<'_, RequestCheck> {
        self.server
            .mesh
            .check_request(self.token.clone(), request, true)
    }

    fn submit(&self, command: Command) -> Call<'_, coordination::Answer> {
        // A repeated call finds the first suggestion open, and is refused.
        let digest = Digest::of(format!("{command:?}").as_bytes());
        let id = format!("suggest-{}-{:.16}", self.now().0, digest.0);
        Box::pin(async move {
            let answer = self
                .server
                .mesh
                .submit(self.token.clone(), id.into(), command)
                .await;
            self.server.refresh.notify_one();
            answer
        })
    }

    fn entries(&self) -> Call<'_, Vec<LedgerEntry>> {
        self.server.mesh.entries(ENDED_ENTRIES_MAX)
    }
}

const fn reach_of(caller: &Caller) -> Reach {
    if caller.may_suggest {
        Reach::Suggestions
    } else {
        Reach::Present
    }
}

pub async fn list_tools(caller: Caller) -> Json<Vec<Tool<Value>>> {
    let tools = reach_of(&caller).tools().map(|tool| Tool {
        name: tool.name.to_owned(),
        description: tool.description.to_owned(),
        schema: tool.schema(),
    });
    Json(tools.collect())
}

async fn in_turn<T>(server: &ServerState, read: impl Future<Output = T>) -> Result<T, Failure> {
    let Ok(_turn) = tokio::time::timeout(TURN_TIMEOUT, server.tool_reads.acquire()).await else {
        let message = "The dashboard is busy with other questions. Try again.";
        return Err(Failure::unavailable(message));
    };
    Ok(read.await)
}

fn to_result(result: Result<ToolOutput, ToolError>) -> ToolResult {
    ToolResult {
        is_error: result.is_err(),
        text: result.map_or_else(|error| error.to_string(), |output| output.text()),
    }
}

pub async fn call_tool(
    caller: Caller,
    Path(name): Path<String>,
    Json(arguments): Json<Map<String, Value>>,
) -> Reply<ToolResult> {
    let server = &*caller.server;
    let scope = Scope::of_caller(caller.access.clone()).with_sharing(server.sharing);
    let (scope, arguments) = (
        scope.with_reach(reach_of(&caller)),
        Value::Object(arguments),
    );
    let call = picket_investigation::call_tool(&caller, &scope, &name, &arguments);
    match in_turn(server, call).await? {
        Err(ToolError::UnknownTool) => {
            let message = "There is no such tool. /api/tools lists them.";
            Err(Failure::new(StatusCode::NOT_FOUND, message))
        }
        result => Ok(Json(to_result(result))),
    }
}

pub async fn ask(caller: Caller, Json(asked): Json<Question>) -> Reply<Answer> {
    let question = asked.question.trim();
    if !(1..=QUESTION_CHARS_MAX).contains(&question.chars().count()) {
        let message = format!("Ask a question of 1 to {QUESTION_CHARS_MAX} characters.");
        return Err(Failure::bad_request(message));
    }
    let server = &*caller.server;
    let scope = Scope::of_caller(caller.access.clone()).with_sharing(server.sharing);
    let mut answer = Answer::default();
    // Questions spend the budget that diagnoses need.
    let may_spend = caller.access.role() >= Some(Role::Approver);
    let take_turn = || server.model_questions.try_acquire();
    let why = match (&server.model, may_spend.then(take_turn)) {
        (None, _) => "The dashboard has no language model",
        (Some(_), None) => "Asking the model needs the role approver",
        (Some(_), Some(Err(_))) => "The model is busy with other questions",
        (Some(model), Some(Ok(_turn))) => {
            let scope = scope.clone().with_reach(Reach::Present);
            let done = model.answer(&caller, &scope, question).await;
            let by = caller.access.who.as_str();
            tracing::info!(by, cost_usd = done.cost_usd, end = %done.end, "a model was asked");
            answer.investigation = Some(describe_investigation(&done));
            if done.conclusion.is_some() {
                return Ok(Json(answer));
            }
            "The model reached no answer"
        }
    };
    let search = picket_investigation::search(&caller, &scope, question);
    let mut calls = in_turn(server, search).await?;
    calls.sort_by_key(|call| call.is_unasked());
    for call in calls {
        let found = call.result.iter().flat_map(|output| &output.incidents);
        let incidents = found.map(ToString::to_string).collect();
        let ToolResult { text, is_error } = to_result(call.result);
        answer.found.push(Step {
            tool: call.tool.to_owned(),
            arguments: call.arguments.to_string(),
            text,
            is_error,
            incidents,
        });
    }
    answer.notice = if answer.found.is_empty() {
        format!("{why}, and a search found nothing. Try the name of a service.")
    } else {
        format!("{why}, so these are the results of a search.")
    };
    Ok(Json(answer))
}

/// Returns an investigation as the page and the command line show it.
#[must_use]
pub fn describe_investigation(record: &Investigation) -> api::Investigation {
    let conclusion = record.conclusion.clone().unwrap_or_default();
    let steps = record.steps.iter().map(|step| Step {
        tool: step.tool.clone(),
        arguments: step.arguments.clone(),
        text: step.excerpt.clone(),
        is_error: step.failed,
        incidents: Vec::new(),
    });
    let ending = Some(&record.end).filter(|end| **end != InvestigationEnd::Answered);
    let ending = record
        .assessment
        .clone()
        .or(ending.map(ToString::to_string));
    let quotations = conclusion.quotations.into_iter();
    api::Investigation {
        model: record.model.clone(),
        conclusion: conclusion.text,
        citations: conclusion.citations,
        command: conclusion.command.unwrap_or_default(),
        steps: steps.collect(),
        ending: ending.as_deref().map(to_sentence).unwrap_or_default(),
        tokens: record.tokens,
        cost_usd: record.cost_usd,
        quotations: quotations
            .map(|quoted| (quoted.step, quoted.text))
            .collect(),
        started_at_ms: record.started_at.0,
        words: None,
    }
}

fn to_sentence(clause: &str) -> String {
    let mut sentence = format!("{}.", clause.trim_end_matches('.'));
    if let Some(first) = sentence.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    sentence
}
