//! Lets a model call tools until it answers or has used its budget. The model's client enforces the
//! spending caps.

use crate::task::{Subject, Task, clean, truncate};
use crate::{Reach, Scope, Sources, Tool, ToolError, ToolOutput, call_tool, search};
use picket_core::action::Digest;
use picket_core::config::InvestigationSettings;
use picket_core::investigation::{Investigation, InvestigationEnd, InvestigationStep};
use picket_core::opinion::{Exchange, ModelRequest, TokenUsage, ToolDefinition, ToolResult};
use picket_core::ports::ModelClient;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// With at most 50 steps, these limits keep a record small enough for the bus.
const EXCERPT_CHARS_MAX: usize = 800;
const ARGUMENTS_CHARS_MAX: usize = 300;
const TOOL_NAME_CHARS_MAX: usize = 40;
/// Picket takes the first steps itself. That saves calls of the model, and gives something to cite
/// to a model that cannot call tools.
const FIRST_STEPS_MAX: usize = 3;
const FIRST_TOOLS_FOR_INCIDENT: [&str; 2] = ["log_patterns", "changes"];
const FIRST_TOOLS_FOR_ACTION: [&str; 3] = ["workload", "logs", "release"];

/// A model with its limits.
#[derive(Clone, Debug)]
pub struct Investigator<M> {
    pub model: M,
    pub limits: InvestigationSettings,
    /// Maximum number of tokens in one message of the model.
    pub output_tokens_max: u32,
}

/// Returns the record, whose `end` says whether the model answered. `on_change` gets each state of
/// the record, the last one included.
pub async fn investigate<M: ModelClient>(
    investigator: &Investigator<M>,
    sources: &dyn Sources,
    scope: &Scope,
    task: &Task,
    on_change: impl Fn(&Investigation) + Send + Sync,
) -> Investigation {
    let record = Investigation {
        model: investigator.model.model().to_owned(),
        started_at: sources.now(),
        ..Investigation::default()
    };
    on_change(&record);
    // The incident's own record shows what other models have answered.
    let scope = &match task.subject {
        Subject::Incident { .. } => scope.clone().blind_to(task.account.clone().into()),
        Subject::Question(_) => scope.clone(),
    };
    let mut run = Run {
        sources,
        scope,
        task,
        steps_max: investigator.limits.max_tool_calls as usize,
        on_change: &on_change,
        record,
    };
    let time = Duration::from_millis(investigator.limits.deadline.ms().unsigned_abs());
    // The last third of the time is for the answer.
    let conversation = run.converse(investigator, Instant::now() + time * 2 / 3);
    let end = timeout(time, conversation).await;
    run.record.end = end.unwrap_or(InvestigationEnd::OutOfTime);
    on_change(&run.record);
    run.record
}

struct Run<'a> {
    sources: &'a dyn Sources,
    scope: &'a Scope,
    task: &'a Task,
    steps_max: usize,
    on_change: &'a (dyn Fn(&Investigation) + Send + Sync),
    record: Investigation,
}

impl Run<'_> {
    /// Each round either takes a step or forces the answer, so the loop ends.
    async fn converse<M: ModelClient>(
        &mut self,
        investigator: &Investigator<M>,
        answer_at: Instant,
    ) -> InvestigationEnd {
        let mut data = self.task.data();
        data["now"] = self.record.started_at.to_rfc3339().into();
        data["steps"] = self.take_first_steps().await.into();
        let mut request = ModelRequest {
            account: self.task.account.clone(),
            instructions: self.task.instructions(),
            data: data.to_string(),
            schema: self.task.schema(self.steps_max),
            output_tokens_max: investigator.output_tokens_max,
            tools: self.scope.reach.tools().map(definition).collect(),
            exchanges: Vec::new(),
            must_answer: false,
        };
        let mut was_corrected = false;
        loop {
            let is_late = Instant::now() >= answer_at;
            request.must_answer = was_corrected || is_late || !self.has_steps_left();
            let (record, round) = (&mut self.record, request.exchanges.len());
            let (account, model) = (&request.account, &record.model);
            let key = format!(
                "investigate\n{account}\n{model}\n{}\n{round}",
                record.started_at.0
            );
            let key = Digest::of(key.as_bytes());
            let reply = investigator.model.ask(&key, request.clone()).await;
            let tokens = reply.usage.map_or(0, TokenUsage::tokens);
            record.tokens = record.tokens.saturating_add(tokens);
            record.cost_usd += reply.cost_micro_usd as f64 / 1e6;
            let text = match reply.text {
                Ok(text) => text,
                Err(why) => return InvestigationEnd::Unusable { why },
            };
            let mut exchange = Exchange {
                turn: reply.turn,
                ..Exchange::default()
            };
            if exchange.turn.calls.is_empty() {
                match self.task.conclude(&text, &self.record.steps) {
                    Ok(conclusion) => {
                        self.record.conclusion = Some(conclusion);
                        return InvestigationEnd::Answered;
                    }
                    Err(why) if was_corrected => return InvestigationEnd::Unusable { why },
                    Err(why) => {
                        was_corrected = true;
                        exchange.note = format!("That was refused: {why}. {}", self.last_request());
                    }
                }
            } else if !request.must_answer {
                self.run_calls(&mut exchange).await;
            } else if is_late {
                return InvestigationEnd::OutOfTime;
            } else {
                return InvestigationEnd::OutOfCalls;
            }
            request.exchanges.push(exchange);
        }
    }

    fn has_steps_left(&self) -> bool {
        self.record.steps.len() < self.steps_max
    }

    fn last_request(&self) -> String {
        let steps = (1_usize..).zip(&self.record.steps);
        let citable = steps.filter_map(|(number, step)| (!step.failed).then_some(number));
        let citable: Vec<_> = citable.collect();
        format!("Answer now with the JSON object. You may cite these steps: {citable:?}.")
    }

    async fn take_first_steps(&mut self) -> Vec<Value> {
        let mut found = Vec::new();
        match &self.task.subject {
            Subject::Question(text) => {
                let calls = search(self.sources, self.scope, text).await;
                found.extend(calls.into_iter().map(|c| (c.tool, c.arguments, c.result)));
                found.sort_by_key(|(.., result)| !result.as_ref().is_ok_and(|out| out.has_found));
            }
            Subject::Incident { services, .. } => {
                let arguments = json!({ "service": services[0].to_string() });
                let tools: &[_] = match self.scope.reach {
                    Reach::Records => &FIRST_TOOLS_FOR_INCIDENT,
                    _ => &FIRST_TOOLS_FOR_ACTION,
                };
                for &tool in tools {
                    let result = call_tool(self.sources, self.scope, tool, &arguments).await;
                    found.push((tool, arguments.clone(), result));
                }
            }
        }
        // At least half of the calls are left to the model.
        let first = found.iter().take(FIRST_STEPS_MAX.min(self.steps_max / 2));
        first
            .map(|(tool, arguments, result)| self.record_step(tool, arguments, result))
            .collect()
    }

    async fn run_calls(&mut self, exchange: &mut Exchange) {
        for call in &exchange.turn.calls {
            let (text, is_error) = if self.has_steps_left() {
                let result = call_tool(self.sources, self.scope, &call.name, &call.arguments).await;
                let step = self.record_step(&call.name, &call.arguments, &result);
                (step.to_string(), result.is_err())
            } else {
                ("No calls are left.".to_owned(), true)
            };
            exchange.results.push(ToolResult {
                call: call.id.clone(),
                text,
                is_error,
            });
        }
        if !self.has_steps_left() {
            exchange.note = self.last_request();
        }
    }

    /// Returns the step as the model gets it.
    fn record_step(
        &mut self,
        tool: &str,
        arguments: &Value,
        result: &Result<ToolOutput, ToolError>,
    ) -> Value {
        let (text, mut shown) = match result {
            Ok(output) => (
                output.text(),
                serde_json::from_str(&output.fenced()).unwrap_or_default(),
            ),
            Err(error) => (error.to_string(), json!({ "error": error.to_string() })),
        };
        let step = InvestigationStep {
            tool: clean(tool, TOOL_NAME_CHARS_MAX),
            arguments: clean(&arguments.to_string(), ARGUMENTS_CHARS_MAX),
            excerpt: truncate(text, EXCERPT_CHARS_MAX),
            failed: result.is_err(),
        };
        shown["tool"] = step.tool.clone().into();
        self.record.steps.push(step);
        shown["step"] = self.record.steps.len().into();
        (self.on_change)(&self.record);
        shown
    }
}

fn definition(tool: &Tool) -> ToolDefinition {
    ToolDefinition {
        name: tool.name.to_owned(),
        description: tool.description.to_owned(),
        schema: tool.schema(),
    }
}
