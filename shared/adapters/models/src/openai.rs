//! OpenAI's Chat Completions API, and the servers that are compatible with it.

use super::ModelSettings;
use super::anthropic::MISSED_SCHEMA;
use super::call::missed_schema;
use picket_core::opinion::{
    ModelReply, ModelRequest, ModelTurn, TokenUsage, ToolCall, UnusableReason,
};
use serde_json::{Value, json};

pub(super) const COMPLETIONS_PATH: &str = "/chat/completions";
/// Mistral's models refuse a user's message right after a tool's result, so this stands between.
const AFTER_RESULTS: &str = "I have read the results.";

pub(super) fn request_body(settings: &ModelSettings, request: &ModelRequest) -> Value {
    let mut body = json!({ "model": settings.model, "messages": messages(request, settings.own) });
    // OpenAI's newer models accept only the first name, and most other servers only the second.
    let limit = match settings.token_limit_parameter.as_str() {
        "" if settings.own || is_reasoning_model(&settings.model) => "max_completion_tokens",
        "" => "max_tokens",
        named => named,
    };
    body[limit] = json!(request.output_tokens_max);
    if let Some(effort) = &settings.effort {
        body["reasoning_effort"] = json!(effort);
    }
    // The tools stay listed in the last round. Bedrock refuses results without them, and Claude its
    // earlier reasoning.
    if !request.tools.is_empty() {
        let tools = request.tools.iter().map(|t| {
            json!({ "type": "function", "function": { "name": t.name, "description": t.description, "parameters": t.schema } })
        });
        body["tools"] = tools.collect();
        if request.must_answer {
            body["tool_choice"] = json!("none");
        }
        if refuses_tools_while_reasoning(&settings.model) {
            body["reasoning_effort"] = json!("none");
        }
    }
    // Local servers apply a schema to every token, which rules out tool calls.
    if settings.own || request.must_answer || request.tools.is_empty() {
        body["response_format"] = json!({
            "type": "json_schema",
            "json_schema": { "name": "diagnosis", "strict": true, "schema": request.schema },
        });
    }
    body
}

/// Recognises GPT-5 and later and the o-series, also on another host such as Azure.
fn is_reasoning_model(model: &str) -> bool {
    let digit_after = |prefix| model.strip_prefix(prefix)?.chars().next()?.to_digit(10);
    digit_after("gpt-").is_some_and(|major| major >= 5) || digit_after("o").is_some()
}

/// From GPT-5.4 on, this API accepts tools only with the effort `none`.
pub(super) fn refuses_tools_while_reasoning(model: &str) -> bool {
    if model.starts_with("gpt-6-sol") || model.starts_with("gpt-6-luna") {
        return true;
    }
    let minor = model
        .strip_prefix("gpt-5.")
        .and_then(|rest| rest.split('-').next());
    minor
        .and_then(|minor| minor.parse::<u32>().ok())
        .is_some_and(|minor| minor >= 4)
}

fn messages(request: &ModelRequest, is_own_api: bool) -> Vec<Value> {
    let mut messages = vec![
        json!({ "role": "system", "content": request.instructions }),
        json!({ "role": "user", "content": request.data }),
    ];
    for exchange in &request.exchanges {
        messages.push(exchange.turn.blocks.clone());
        messages.extend(exchange.results.iter().map(
            |result| json!({ "role": "tool", "tool_call_id": result.call, "content": result.text }),
        ));
        if !exchange.note.is_empty() {
            if !is_own_api && !exchange.results.is_empty() {
                messages.push(json!({ "role": "assistant", "content": AFTER_RESULTS }));
            }
            messages.push(json!({ "role": "user", "content": exchange.note }));
        }
    }
    messages
}

pub(super) fn parse_reply(answer: &Value) -> ModelReply {
    let count = |name: &str| answer["usage"][name].as_u64();
    let total = count("total_tokens").unwrap_or(0);
    let usage =
        count("prompt_tokens")
            .zip(count("completion_tokens"))
            .map(|(input_tokens, output)| TokenUsage {
                input_tokens,
                // Some servers count reasoning only in the total.
                output_tokens: output.max(total.saturating_sub(input_tokens)),
            });
    let choice = &answer["choices"][0];
    let message = &choice["message"];
    // Gateways translate Claude's stop reason, and keep the original beside it.
    let has_missed_schema = [choice, &choice["provider_specific_fields"]]
        .iter()
        .any(|fields| fields["native_finish_reason"] == MISSED_SCHEMA);
    let refused = UnusableReason::Refused { category: None };
    let message = match (
        choice["finish_reason"].as_str(),
        message["refusal"].as_str(),
    ) {
        _ if has_missed_schema => Err(missed_schema()),
        (_, Some(refusal)) if !refusal.is_empty() => Err(refused),
        (Some("content_filter"), _) => Err(refused),
        (Some("length"), _) => Err(UnusableReason::Truncated),
        (Some("stop" | "tool_calls"), _) => Ok(read_message(message)),
        _ => Err(UnusableReason::Malformed {
            why: "unknown finish reason".to_owned(),
        }),
    };
    super::call::reply_from(message, usage)
}

fn read_message(message: &Value) -> (String, ModelTurn) {
    let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let read_call = |call: &Value| ToolCall {
        id: string(&call["id"]),
        name: string(&call["function"]["name"]),
        arguments: read_arguments(&call["function"]["arguments"]),
    };
    let calls = message["tool_calls"]
        .as_array()
        .into_iter()
        .flatten()
        .map(read_call)
        .collect();
    let blocks = message.clone();
    (string(&message["content"]), ModelTurn { calls, blocks })
}

pub(super) fn read_arguments(arguments: &Value) -> Value {
    match arguments.as_str() {
        Some("") => json!({}),
        Some(text) => serde_json::from_str(text).unwrap_or_else(|_| json!(text)),
        None => arguments.clone(),
    }
}
