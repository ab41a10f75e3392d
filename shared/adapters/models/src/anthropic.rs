//! Anthropic's Messages API, version 2023-06-01.

use super::ModelSettings;
use super::call::{missed_schema, refusal};
use picket_core::opinion::{
    ModelReply, ModelRequest, ModelTurn, TokenUsage, ToolCall, UnusableReason,
};
use serde_json::{Value, json};

pub(super) const MESSAGES_PATH: &str = "/messages";
pub(super) const VERSION_HEADER: (&str, &str) = ("anthropic-version", "2023-06-01");
/// The stop reason of a message that misses the schema. Its text and tool calls must not be used.
pub(super) const MISSED_SCHEMA: &str = "schema_enforcement_failed";
const ANSWER_TOOL_NAME: &str = "answer";

/// Name prefixes of models without structured outputs. The request forces them to call a tool whose
/// input is the answer.
const TOOL_CALL_MODELS: [&str; 6] = [
    "claude-2",
    "claude-3",
    "claude-instant",
    "claude-sonnet-4-0",
    "claude-sonnet-4-2025",
    "claude-opus-4-2025",
];

fn needs_tool_call_to_answer(model: &str) -> bool {
    TOOL_CALL_MODELS
        .iter()
        .any(|beginning| model.starts_with(beginning))
}

pub(super) fn request_body(settings: &ModelSettings, request: &ModelRequest) -> Value {
    let mut body = json!({
        "model": settings.model,
        "max_tokens": request.output_tokens_max,
        "system": request.instructions,
        "messages": messages(request),
    });
    let mut tools: Vec<_> = request
        .tools
        .iter()
        .map(|t| json!({ "name": t.name, "description": t.description, "input_schema": t.schema }))
        .collect();
    if needs_tool_call_to_answer(&settings.model) {
        body["tool_choice"] = if request.must_answer || tools.is_empty() {
            json!({ "type": "tool", "name": ANSWER_TOOL_NAME })
        } else {
            json!({ "type": "any" })
        };
        tools.push(json!({ "name": ANSWER_TOOL_NAME, "description": "Gives the answer.", "input_schema": request.schema }));
    } else {
        body["output_config"] =
            json!({ "format": { "type": "json_schema", "schema": request.schema } });
        // The tools stay listed, because earlier reasoning is only valid with the same tools.
        if request.must_answer && !tools.is_empty() {
            body["tool_choice"] = json!({ "type": "none" });
        }
    }
    // The API then caches up to the newest message. That pays only if a round follows, and the
    // last round's `tool_choice` voids the cache. A gateway may refuse the parameter.
    if settings.own && !request.tools.is_empty() && !request.must_answer {
        body["cache_control"] = json!({ "type": "ephemeral" });
    }
    if !tools.is_empty() {
        body["tools"] = tools.into();
    }
    if let Some(effort) = &settings.effort {
        body["output_config"]["effort"] = json!(effort);
    }
    body
}

fn messages(request: &ModelRequest) -> Vec<Value> {
    let mut messages = vec![json!({ "role": "user", "content": request.data })];
    for exchange in &request.exchanges {
        let results = exchange.results.iter().map(|result| {
            json!({ "type": "tool_result", "tool_use_id": result.call, "content": result.text, "is_error": result.is_error })
        });
        let note =
            (!exchange.note.is_empty()).then(|| json!({ "type": "text", "text": exchange.note }));
        let content: Vec<_> = results.chain(note).collect();
        messages.push(json!({ "role": "assistant", "content": exchange.turn.blocks }));
        messages.push(json!({ "role": "user", "content": content }));
    }
    messages
}

pub(super) fn parse_reply(model: &str, answer: &Value) -> ModelReply {
    let count = |name: &str| answer["usage"][name].as_u64();
    let cached = ["cache_creation_input_tokens", "cache_read_input_tokens"].map(count);
    let usage = count("input_tokens")
        .zip(count("output_tokens"))
        .map(|(input, output_tokens)| TokenUsage {
            input_tokens: cached
                .into_iter()
                .flatten()
                .fold(input, u64::saturating_add),
            output_tokens,
        });
    let message = match answer["stop_reason"].as_str() {
        Some("end_turn" | "stop_sequence" | "tool_use") => Ok(read_message(model, answer)),
        Some("refusal") => Err(refusal(&answer["stop_details"]["category"])),
        Some(MISSED_SCHEMA) => Err(missed_schema()),
        Some("max_tokens" | "model_context_window_exceeded") => Err(UnusableReason::Truncated),
        _ => Err(UnusableReason::Malformed {
            why: "unknown stop reason".to_owned(),
        }),
    };
    super::call::reply_from(message, usage)
}

fn read_message(model: &str, answer: &Value) -> (String, ModelTurn) {
    let mut blocks = answer["content"].as_array().cloned().unwrap_or_default();
    let by_tool = needs_tool_call_to_answer(model);
    let (mut text, mut calls) = (String::new(), Vec::new());
    let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    for block in &mut blocks {
        match block["type"].as_str() {
            Some("text") if !by_tool => text += &string(&block["text"]),
            Some("tool_use") if by_tool && block["name"] == ANSWER_TOOL_NAME => {
                text = block["input"].to_string();
                // As a tool call, the answer would need a result in the next message.
                *block = json!({ "type": "text", "text": text });
            }
            Some("tool_use") => calls.push(ToolCall {
                id: string(&block["id"]),
                name: string(&block["name"]),
                arguments: block["input"].clone(),
            }),
            _ => {}
        }
    }
    let blocks = blocks.into();
    (text, ModelTurn { calls, blocks })
}
