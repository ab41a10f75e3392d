//! Tests each configured language model with a few calls.

use super::report::CheckResult;
use crate::setup::models::{ConfiguredModel, configured_models};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::Digest;
use picket_core::config::Config;
use picket_core::opinion::{ModelReply, ModelRequest, UnusableReason};
use picket_core::ports::ModelClient as _;
use picket_models::Budget;
use serde_json::{Value, json};
use std::time::Instant;

/// More than Ollama's default context, and less than the guide asks for. Each word is a token.
const LONG_PROMPT_TOKENS: usize = 6_000;

pub(super) async fn check_models(config: &Config) -> Vec<CheckResult> {
    let mut checks = Vec::new();
    for model in configured_models(config) {
        checks.push(check_model(&model).await);
    }
    checks
}

async fn check_model(model: &ConfiguredModel<'_>) -> CheckResult {
    let name = format!("model {}", model.name);
    // The doctor changes nothing and must work without the bus, so it has a budget of its own.
    let budget = Budget::new(InMemoryBus::default(), model.settings, || 0.0);
    let client = match model.client(budget, |name| std::env::var(name).ok()) {
        Ok(Some(client)) => client,
        Ok(None) => {
            let found = format!("not tested: {} is not set", model.key_variable());
            return CheckResult::warning(
                name,
                found,
                "set it here, and for the agents and the dashboard",
            );
        }
        Err(error) => {
            return CheckResult::failed(name, format!("{error:#}"), "correct diagnostics.models");
        }
    };
    let request = ModelRequest {
        instructions: "This is a test of the connection. Answer with {\"ok\": true}.".to_owned(),
        data: "{}".to_owned(),
        schema: json!({
            "type": "object", "additionalProperties": false, "required": ["ok"],
            "properties": { "ok": { "type": "boolean" } },
        }),
        output_tokens_max: model.settings.max_output_tokens,
        ..ModelRequest::default()
    };
    let started = Instant::now();
    let reply = client.ask(&Digest::of(b"doctor"), request.clone()).await;
    let answer = reply
        .text
        .and_then(|text| match serde_json::from_str(&text) {
            Ok(Value::Object(_)) => Ok(()),
            _ => Err(UnusableReason::Malformed {
                why: "it is not a JSON object".to_owned(),
            }),
        });
    if let Err(why) = answer {
        return CheckResult::failed(name, why.to_string(), advice(&why, model.key));
    }
    let (seconds, mut cost_micro_usd) = (started.elapsed().as_secs_f64(), reply.cost_micro_usd);
    // A provider's own API has room, and would bill the long prompt.
    if !model.is_hosted() {
        let long = ModelRequest {
            data: "word ".repeat(LONG_PROMPT_TOKENS),
            ..request.clone()
        };
        let reply = client
            .ask(&Digest::of(b"doctor with a long prompt"), long)
            .await;
        cost_micro_usd += reply.cost_micro_usd;
        if let Some(found) = context_problem(&reply) {
            let advice = "give it a context of at least 32,768 tokens, for Ollama with OLLAMA_CONTEXT_LENGTH";
            return CheckResult::warning(name, found, advice);
        }
    }
    let tool = picket_core::opinion::ToolDefinition {
        name: "nothing".to_owned(),
        description: "Does nothing.".to_owned(),
        schema: json!({"type": "object", "properties": {}}),
    };
    let request = ModelRequest {
        tools: vec![tool],
        ..request
    };
    let reply = client
        .ask(&Digest::of(b"doctor with a tool"), request)
        .await;
    cost_micro_usd += reply.cost_micro_usd;
    if let Err(why) = reply.text {
        let found = format!("answers, but not if it is offered a tool: {why}");
        return CheckResult::failed(
            name,
            found,
            "investigations and questions need a model that can call tools",
        );
    }
    let usd = cost_micro_usd as f64 / 1e6;
    let found = format!("answered in {seconds:.1} s for {usd:.4} US dollars");
    match model.spending_problem() {
        Some(problem) => CheckResult::warning(name, found, problem),
        None => CheckResult::ok(name, found),
    }
}

/// A server with a small context refuses the prompt, or drops its beginning without a word.
fn context_problem(reply: &ModelReply) -> Option<String> {
    if let Err(why) = &reply.text {
        return Some(format!(
            "answers, but not to a prompt of {LONG_PROMPT_TOKENS} tokens: {why}"
        ));
    }
    let read = reply.usage?.tokens();
    (read < LONG_PROMPT_TOKENS as u64).then(|| format!("read only about {read} of {LONG_PROMPT_TOKENS} tokens, so a long investigation loses its question"))
}

fn advice(why: &UnusableReason, key: &str) -> String {
    match why {
        UnusableReason::HourSpent | UnusableReason::IncidentSpent => {
            "in diagnostics.models, set the model's price, raise the caps or lower max_output_tokens".to_owned()
        }
        UnusableReason::Truncated | UnusableReason::TimedOut => {
            "in diagnostics.models, lower the effort, or raise max_output_tokens and deadline".to_owned()
        }
        UnusableReason::Malformed { .. } => "use a server that supports JSON schemas".to_owned(),
        _ => format!("check {key}, and the address and key in diagnostics.models"),
    }
}
