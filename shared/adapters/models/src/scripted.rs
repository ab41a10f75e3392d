//! A scripted model server and its clients. The tests of the built-in agents include this file too.

use super::{ApiKey, Budget, HttpModel, ModelSettings};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::config::{ModelPrice, Models, provider_of};
use picket_test_kit::http::{HttpMock, Received, ResponseTemplate, response};
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const CLAUDE_MODEL: &str = "claude-sonnet-5-6";
pub(super) const GPT_MODEL: &str = "gpt-4o";

pub(super) fn model_settings(address: &str, model: &str) -> ModelSettings {
    ModelSettings {
        provider: provider_of(model),
        address: address.to_owned(),
        model: model.to_owned(),
        key: ApiKey::from_text("sk-planted-key"),
        ca_pem: None,
        own: false,
        token_limit_parameter: String::new(),
        workspace_id: String::new(),
        effort: None,
        price: ModelPrice {
            input_usd_per_million: 3.0,
            output_usd_per_million: 15.0,
        },
        budget: Budget::new(InMemoryBus::default(), &Models::default(), || 0.0),
        redact: |text| text.replace("hunter2", "[redacted]"),
        // Only a stalled server reaches it.
        deadline: Duration::from_secs(30),
        draw: || 0.0,
    }
}

pub(super) fn settings_for(server: &HttpMock, model: &str) -> ModelSettings {
    model_settings(&server.url("/v1"), model)
}

pub(super) fn client_of(server: &HttpMock, model: &str) -> HttpModel {
    HttpModel::new(settings_for(server, model)).unwrap()
}

/// Starts a server that has only the providers' paths.
pub(super) async fn model_server(
    script: impl Fn(&Received, usize) -> ResponseTemplate + Send + Sync + 'static,
) -> HttpMock {
    HttpMock::start(move |request, before| match request.path.as_str() {
        "/v1/messages" | "/v1/chat/completions" | "/v1/responses" => script(request, before),
        _ => response(404, ""),
    })
    .await
}

/// Returns a response in Anthropic's format.
pub(super) fn anthropic_response(text: &str, stop_reason: &str) -> Value {
    json!({
        "type": "message",
        "content": [{ "type": "text", "text": text }],
        "stop_reason": stop_reason,
        "usage": { "input_tokens": 900, "cache_read_input_tokens": 100, "output_tokens": 50 },
    })
}

/// Returns a response in OpenAI's format.
pub(super) fn openai_response(text: &str, finish_reason: &str) -> Value {
    json!({
        "choices": [{ "message": { "role": "assistant", "content": text, "refusal": null }, "finish_reason": finish_reason }],
        "usage": { "prompt_tokens": 1000, "completion_tokens": 50, "total_tokens": 1050 },
    })
}
