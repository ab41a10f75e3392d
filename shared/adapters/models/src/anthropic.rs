//! Anthropic's Messages API, version 2023-06-01.

use picket_core::opinion::{ModelReply, ModelRequest, TokenUsage, UnusableReason};
use serde_json::{Value, json};

pub(super) const MESSAGES_PATH: &str = "/messages";
pub(super) const VERSION_HEADER: (&str, &str) = ("anthropic-version", "2023-06-01");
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

pub(super) fn request_body(model: &str, request: &ModelRequest) -> Value {
    let mut body = json!({
        "model": model,
        "max_tokens": request.output_tokens_max,
        "system": request.instructions,
        "messages": [{ "role": "user", "content": request.data }],
    });
    if needs_tool_call_to_answer(model) {
        body["tools"] = json!([{ "name": ANSWER_TOOL_NAME, "description": "Gives the answer.", "input_schema": request.schema }]);
        body["tool_choice"] = json!({ "type": "tool", "name": ANSWER_TOOL_NAME });
    } else {
        body["output_config"] =
            json!({ "format": { "type": "json_schema", "schema": request.schema } });
    }
    body
}

pub(super) fn parse_reply(model: &str, answer: &Value) -> ModelReply {
    let count = |name: &str| answer["usage"][name].as_u64().unwrap_or(0);
    let usage = answer["usage"].is_object().then(|| TokenUsage {
        input_tokens: count("input_tokens")
            + count("cache_creation_input_tokens")
            + count("cache_read_input_tokens"),
        output_tokens: count("output_tokens"),
    });
    let text = match answer["stop_reason"].as_str() {
        Some("end_turn" | "stop_sequence" | "tool_use") => extract_answer_text(model, answer),
        Some("refusal") => Err(UnusableReason::Refused),
        Some("max_tokens" | "model_context_window_exceeded") => Err(UnusableReason::Truncated),
        _ => Err(UnusableReason::Malformed {
            why: "unknown stop reason".to_owned(),
        }),
    };
    ModelReply { text, usage }
}

fn extract_answer_text(model: &str, answer: &Value) -> Result<String, UnusableReason> {
    let blocks = answer["content"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    let tool_input = || {
        blocks
            .iter()
            .find(|b| b["type"] == "tool_use" && b["name"] == ANSWER_TOOL_NAME)
            .map(|b| b["input"].to_string())
    };
    let text_blocks = || -> String {
        blocks
            .iter()
            .filter(|b| b["type"] == "text")
            .filter_map(|b| b["text"].as_str())
            .collect()
    };
    let text = if needs_tool_call_to_answer(model) {
        tool_input().unwrap_or_default()
    } else {
        text_blocks()
    };
    if text.is_empty() {
        Err(UnusableReason::Malformed {
            why: "it is empty".to_owned(),
        })
    } else {
        Ok(text)
    }
}
