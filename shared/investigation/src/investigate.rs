//! Lets a model call tools until it answers or has used its budget. The model's client enforces the
//! spending caps.

use crate::brief::{add_namespaces, call_all};
use crate::search::ToolCall;
use crate::task::{Subject, Task, clean, truncate};
use crate::tools::services::Services;
use crate::tools::{CALL_TIMEOUT, Call, suggesting};
use crate::{Scope, Sources, Tool, ToolError, ToolOutput, answer, search};
use picket_core::action::Digest;
use picket_core::config::InvestigationSettings;
use picket_core::ids::ServiceId;
use picket_core::investigation::{
    Conclusion, Investigation, InvestigationEnd, InvestigationStep, OfferVerdict, is_same_step,
};
use picket_core::opinion::{
    Exchange, ModelRequest, TokenUsage, ToolDefinition, ToolResult, UnusableReason,
};
use picket_core::ports::ModelClient;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// With at most 60 steps, these limits keep the runs of two models small enough for the bus.
const EXCERPT_CHARS_MAX: usize = 800;
const ARGUMENTS_CHARS_MAX: usize = 300;
const TOOL_NAME_CHARS_MAX: usize = 40;
/// A question starts from a search, which also gives something to cite to a model without tools.
const SEARCH_STEPS_MAX: usize = 3;
const WIDEN: Tool = Tool {
    name: "widen",
    description: "Names the direct `dependencies` and changed objects, or the `callers`, in other namespaces, and lets all tools read them. \
                  Fewer people may then read your answer, so call it only if the cause may lie there.",
    required: &[("to", "dependencies or callers")],
    optional: &[],
};

/// A model with its limits.
#[derive(Clone, Debug)]
pub struct Investigator<M> {
    pub model: M,
    pub limits: InvestigationSettings,
    /// Maximum number of tokens in one message of the model.
    pub output_tokens_max: u32,
}

/// Gets each state of a record, with a service of each namespace that the model has read.
type OnChange<'a> = &'a (dyn Fn(&Investigation, &[ServiceId]) + Send + Sync);

/// Returns the record, whose `end` says whether the model answered. `on_change` gets each state of
/// it, the last one included, and for an incident a service of each namespace that was read.
pub async fn investigate<M: ModelClient>(
    investigator: &Investigator<M>,
    sources: &dyn Sources,
    scope: &Scope,
    task: &Task,
    on_change: impl Fn(&Investigation, &[ServiceId]) + Send + Sync,
) -> Investigation {
    let brief = task.brief();
    let mut run = Run {
        sources,
        scope: scope.clone(),
        services: brief
            .map(|brief| brief.services.clone())
            .unwrap_or_default(),
        task,
        calls_left: investigator.limits.max_tool_calls as usize,
        on_change: &on_change,
        steps: Vec::new(),
        shown: Vec::new(),
        record: Investigation {
            model: investigator.model.model().to_owned(),
            started_at: sources.now(),
            offer: brief.and_then(|brief| brief.offer.clone()),
            ..Investigation::default()
        },
    };
    let time = Duration::from_millis(investigator.limits.deadline.ms().unsigned_abs());
    // The last third of the time is for the answer.
    let conversation = run.converse(investigator, Instant::now() + time * 2 / 3);
    let end = timeout(time, Box::pin(conversation)).await;
    run.record.end = end.unwrap_or(InvestigationEnd::OutOfTime);
    run.record.ended_at = Some(sources.now());
    on_change(&run.record, &run.services);
    run.record
}

struct Run<'a> {
    sources: &'a dyn Sources,
    scope: Scope,
    services: Vec<ServiceId>,
    task: &'a Task,
    calls_left: usize,
    on_change: OnChange<'a>,
    /// The whole results, of which the record has excerpts.
    steps: Vec<ToolCall>,
    /// The steps as the model has got them.
    shown: Vec<Value>,
    record: Investigation,
}

impl Run<'_> {
    /// Each round uses a call, the one correction or the one start without tools, so the loop ends.
    async fn converse<M: ModelClient>(
        &mut self,
        investigator: &Investigator<M>,
        answer_at: Instant,
    ) -> InvestigationEnd {
        for step in self.first_steps().await {
            self.record_step(step);
        }
        let has_neighbours = self
            .task
            .brief()
            .is_some_and(|brief| !(brief.callers.is_empty() && brief.dependencies.is_empty()));
        let tools = self.scope.reach.tools();
        let tools = tools.chain(has_neighbours.then_some(&WIDEN));
        let mut request = ModelRequest {
            account: self.task.account.clone(),
            instructions: self.task.instructions(),
            severity: self.task.brief().map(|brief| brief.severity),
            data: self.data().to_string(),
            schema: self.task.schema(self.steps.len() + self.calls_left),
            output_tokens_max: investigator.output_tokens_max,
            tools: tools.map(definition).collect(),
            exchanges: Vec::new(),
            must_answer: false,
        };
        let mut correction = None::<String>;
        loop {
            let was_corrected = correction.is_some();
            (self.on_change)(&self.record, &self.services);
            let is_late = Instant::now() >= answer_at;
            request.must_answer = was_corrected || is_late || self.calls_left == 0;
            let record = &mut self.record;
            record.rounds += 1;
            let (account, model) = (&request.account, &record.model);
            let key = format!(
                "{account}\n{model}\n{}\n{}\n{has_neighbours}",
                record.started_at.0, record.rounds
            );
            let key = Digest::of(key.as_bytes());
            let reply = investigator.model.ask(&key, request.clone()).await;
            let tokens = reply.usage.map_or(0, TokenUsage::tokens);
            record.tokens = record.tokens.saturating_add(tokens);
            record.cost_usd += reply.cost_micro_usd as f64 / 1e6;
            let forbids_tools = request.must_answer && !request.tools.is_empty();
            // Servers refuse a parameter with status 400, and some with 500.
            let is_refused = matches!(
                reply.text,
                Err(UnusableReason::Rejected { .. } | UnusableReason::Unavailable { .. })
            );
            if forbids_tools && (is_refused || !reply.turn.calls.is_empty()) {
                self.start_over_without_tools(&mut request, correction.as_deref());
                continue;
            }
            let text = match reply.text {
                Ok(text) => text,
                // Nothing of such a message may go back to the provider, so the request is repeated.
                Err(why @ UnusableReason::Malformed { .. }) if !was_corrected => {
                    correction = Some(format!("That was refused: {why}."));
                    continue;
                }
                Err(why) => return InvestigationEnd::Unusable { why },
            };
            let mut exchange = Exchange {
                turn: reply.turn,
                ..Exchange::default()
            };
            if exchange.turn.calls.is_empty() {
                let flaw = match self.conclude(&text).await {
                    Ok((conclusion, flaw)) => {
                        self.record.conclusion = Some(conclusion);
                        self.record.assessment.clone_from(&flaw);
                        flaw
                    }
                    // The first answer stands if it had only named an impossible action.
                    Err(_) if self.record.conclusion.is_some() => None,
                    // A local server may enforce the schema only without tools.
                    Err(UnusableReason::Malformed { .. }) if was_corrected && forbids_tools => {
                        self.start_over_without_tools(&mut request, correction.as_deref());
                        continue;
                    }
                    Err(why) if was_corrected => return InvestigationEnd::Unusable { why },
                    Err(why) => Some(format!("That was refused: {why}.")),
                };
                let Some(flaw) = flaw.filter(|_| !was_corrected) else {
                    return InvestigationEnd::Answered;
                };
                exchange.note = format!("{flaw} {}", self.last_request());
                correction = Some(flaw);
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

    /// Returns the first message, with all steps so far.
    fn data(&self) -> Value {
        let mut data = self.task.data();
        data["now"] = self.record.started_at.to_rfc3339().into();
        data["steps"] = self.shown.clone().into();
        data
    }

    /// Some servers refuse a request that forbids its tools, and others let the model call them
    /// anyway. A new conversation has no tools, results or reasoning for a server to object to.
    fn start_over_without_tools(&self, request: &mut ModelRequest, flaw: Option<&str>) {
        let model = &self.record.model;
        tracing::debug!(%model, "the forced round brought no answer; asking without tools");
        let mut data = self.data();
        if let Some(flaw) = flaw {
            data["about_your_last_answer"] = flaw.into();
        }
        request.data = data.to_string();
        request.instructions += &format!("\n\nNo tools are left. {}", self.last_request());
        request.tools.clear();
        request.exchanges.clear();
    }

    /// Also returns why the action that the model names is not possible.
    async fn conclude(&self, text: &str) -> Result<(Conclusion, Option<String>), UnusableReason> {
        let Some(brief) = self.task.brief() else {
            return Ok((answer::of_question(text, &self.steps)?, None));
        };
        let (mut found, workload) = answer::of_incident(text, &self.steps)?;
        let (sources, scope) = (self.sources, &self.scope);
        let arguments = &json!({ "service": workload });
        let call = Call {
            sources,
            scope,
            arguments,
        };
        let named = timeout(CALL_TIMEOUT, Services::with_named(&call)).await;
        found.workload = named.ok().and_then(Result::ok).map(|(_, service)| service);
        found.offer = found.offer.filter(|_| brief.offer.is_some());
        let Some(named) = &mut found.action else {
            return Ok((found, None));
        };
        let action = match suggesting::review_of(sources, scope, named).await {
            Ok(review) => review.action,
            Err(why) => return Ok((found, Some(format!("The action is not possible: {why}.")))),
        };
        if brief.offer.iter().any(|offer| is_same_step(offer, &action)) {
            found.offer = found.offer.or(Some(OfferVerdict::Helps));
            found.action = None;
        } else {
            named.sized = Some(action);
            found.step.clear();
        }
        Ok((found, None))
    }

    fn last_request(&self) -> String {
        let steps = (1_usize..).zip(&self.steps);
        let citable = steps.filter_map(|(number, step)| step.result.is_ok().then_some(number));
        let citable: Vec<_> = citable.collect();
        format!(
            "Answer now with the JSON object. Cite only these steps, and quote exactly: {citable:?}."
        )
    }

    async fn first_steps(&mut self) -> Vec<ToolCall> {
        let question = match &self.task.subject {
            Subject::Incident(brief) => return brief.steps.clone(),
            Subject::Question(text) => text,
        };
        let mut found = search(self.sources, &self.scope, question).await;
        found.sort_by_key(|step| !step.result.as_ref().is_ok_and(|out| out.has_found));
        // At least half of the calls are left to the model.
        found.truncate(SEARCH_STEPS_MAX.min(self.calls_left / 2));
        self.calls_left -= found.len();
        found
    }

    async fn run_calls(&mut self, exchange: &mut Exchange) {
        let calls = &exchange.turn.calls;
        let allowed = &calls[..calls.len().min(self.calls_left)];
        self.calls_left -= allowed.len();
        // The other calls of the round may already name what this one opens.
        let mut widened = Vec::new();
        for call in allowed {
            widened.push((call.name == WIDEN.name).then(|| self.widen(&call.arguments)));
        }
        let named = allowed.iter();
        let named = named.map(|call| (call.name.as_str(), call.arguments.clone()));
        let steps = call_all(self.sources, &self.scope, named.collect()).await;
        let mut steps = steps.into_iter().zip(widened);
        for call in calls {
            let (text, is_error) = match steps.next() {
                Some((mut step, widened)) => {
                    step.result = widened.unwrap_or(step.result);
                    let is_error = step.result.is_err();
                    (self.record_step(step).to_string(), is_error)
                }
                None => ("No calls are left.".to_owned(), true),
            };
            exchange.results.push(ToolResult {
                call: call.id.clone(),
                text,
                is_error,
            });
        }
        if self.calls_left == 0 {
            exchange.note = self.last_request();
        }
    }

    fn widen(&mut self, arguments: &Value) -> Result<ToolOutput, ToolError> {
        let brief = self.task.brief().ok_or(ToolError::UnknownTool)?;
        let others = match arguments["to"].as_str() {
            Some("dependencies") => &brief.dependencies,
            Some("callers") => &brief.callers,
            _ => {
                let why = "`to` must be dependencies or callers".to_owned();
                return Err(ToolError::BadArguments(why));
            }
        };
        add_namespaces(&mut self.services, others);
        self.scope = brief.scope(&self.services);
        let names = others.iter().map(ToString::to_string);
        Ok(ToolOutput::new(
            "In other namespaces",
            names,
            "None is known.",
        ))
    }

    /// Returns the step as the model gets it.
    fn record_step(&mut self, step: ToolCall) -> Value {
        let mut shown = match &step.result {
            Ok(output) => serde_json::from_str(&output.fenced()).unwrap_or_default(),
            Err(error) => json!({ "error": error.to_string() }),
        };
        let recorded = excerpt_of(&step);
        shown["tool"] = recorded.tool.clone().into();
        self.record.steps.push(recorded);
        self.steps.push(step);
        shown["step"] = self.steps.len().into();
        self.shown.push(shown.clone());
        shown
    }
}

pub(crate) fn excerpt_of(step: &ToolCall) -> InvestigationStep {
    let result = step.result.as_ref();
    let text = result.map_or_else(ToString::to_string, ToolOutput::text);
    InvestigationStep {
        tool: clean(&step.tool, TOOL_NAME_CHARS_MAX),
        arguments: clean(&step.arguments.to_string(), ARGUMENTS_CHARS_MAX),
        excerpt: truncate(text, EXCERPT_CHARS_MAX),
        failed: result.is_err(),
    }
}

fn definition(tool: &Tool) -> ToolDefinition {
    ToolDefinition {
        name: tool.name.to_owned(),
        description: tool.description.to_owned(),
        schema: tool.schema(),
    }
}
