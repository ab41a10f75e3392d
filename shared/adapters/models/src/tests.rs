//! Tests the client against an in-process server.

mod conversations;
mod spending;

use super::scripted::{
    CLAUDE_MODEL, GPT_MODEL, anthropic_response, client_of, model_server, model_settings,
    openai_response, settings_for,
};
use super::{ApiKey, HttpModel, ModelSettings, anthropic, openai};
use picket_core::action::Digest;
use picket_core::config::{ModelServer, ReasonerProvider};
use picket_core::opinion::{ModelReply, ModelRequest, TokenUsage, UnusableReason};
use picket_core::ports::ModelClient as _;
use picket_test_kit::http::{HttpMock, ResponseTemplate, response};
use serde_json::{Value, json};
use std::time::{Duration, SystemTime};

fn sample_request() -> ModelRequest {
    let schema = json!({ "type": "object" });
    ModelRequest {
        instructions: "Say.".into(),
        data: "{\"evidence\":[]}".into(),
        schema,
        output_tokens_max: 500,
        ..ModelRequest::default()
    }
}

async fn call_model(model: &HttpModel) -> ModelReply {
    model.ask(&Digest::of(b"call"), sample_request()).await
}

async fn call_with(settings: ModelSettings) -> ModelReply {
    call_model(&HttpModel::new(settings).unwrap()).await
}

async fn always(answer: ResponseTemplate) -> HttpMock {
    model_server(move |_, _| answer.clone()).await
}

fn gpt_answer() -> ResponseTemplate {
    response(200, openai_response("{}", "stop"))
}

/// The usage that the sample responses report.
const USAGE: TokenUsage = TokenUsage {
    input_tokens: 1000,
    output_tokens: 50,
};

#[tokio::test]
async fn sends_anthropic_request_format() {
    let server = always(response(200, anthropic_response("{\"a\":1}", "end_turn"))).await;
    let mut settings = settings_for(&server, CLAUDE_MODEL);
    settings.workspace_id = "wrkspc_1".into();
    let reply = call_with(settings).await;
    assert_eq!(reply.text, Ok("{\"a\":1}".into()));
    assert_eq!(reply.usage, Some(USAGE));
    let seen = server.requests("/").await.remove(0);
    assert_eq!(seen.path, "/v1/messages");
    assert_eq!(seen.headers["x-api-key"], "sk-planted-key");
    assert_eq!(seen.headers["anthropic-version"], "2023-06-01");
    assert_eq!(seen.headers["anthropic-workspace-id"], "wrkspc_1");
    let body = json!({
        "model": CLAUDE_MODEL, "max_tokens": 500, "system": "Say.",
        "messages": [{ "role": "user", "content": "{\"evidence\":[]}" }],
        "output_config": { "format": { "type": "json_schema", "schema": { "type": "object" } } },
    });
    assert_eq!(seen.body, body);
}

#[test]
fn older_models_use_tool_call() {
    let settings = model_settings("", "claude-3-5-sonnet");
    let body = anthropic::request_body(&settings, &sample_request());
    let choice = json!({ "type": "tool", "name": "answer" });
    assert_eq!(body["tool_choice"], choice);
    assert_eq!(body["tools"][0]["input_schema"], sample_request().schema);
    assert_eq!(body["output_config"], Value::Null);
    let said = json!({ "content": [{ "type": "text", "text": "Well:" }, { "type": "tool_use", "name": "answer", "input": { "a": 1 } }], "stop_reason": "tool_use" });
    let reply = anthropic::parse_reply("claude-3-5-sonnet", &said);
    assert_eq!((reply.text, reply.usage), (Ok("{\"a\":1}".into()), None));
}

#[tokio::test]
async fn sends_openai_request_format() {
    let server = always(response(200, openai_response("{\"a\":1}", "stop"))).await;
    let reply = call_with(settings_for(&server, GPT_MODEL)).await;
    assert_eq!(reply.text, Ok("{\"a\":1}".into()));
    assert_eq!(reply.usage, Some(USAGE));
    let seen = server.requests("/").await.remove(0);
    assert_eq!(seen.path, "/v1/chat/completions");
    assert_eq!(seen.headers["authorization"], "Bearer sk-planted-key");
    let format = json!({ "type": "json_schema", "json_schema": { "name": "diagnosis", "strict": true, "schema": { "type": "object" } } });
    assert_eq!(seen.body["response_format"], format);
    assert_eq!(seen.body["max_tokens"], 500);
    for (own, named, model) in [
        (true, "", "gpt-4o"),
        (false, "max_completion_tokens", "gpt-4o"),
        (false, "", "gpt-5.5"),
        (false, "", "o4-mini"),
    ] {
        let settings = ModelSettings {
            own,
            token_limit_parameter: named.into(),
            ..model_settings("", model)
        };
        let body = openai::request_body(&settings, &sample_request());
        assert_eq!(body["max_completion_tokens"], 500, "{model}");
        assert_eq!(body["max_tokens"], Value::Null, "{model}");
    }
}

#[test]
fn maps_stop_reasons() {
    let outcome = |reply: ModelReply| reply.text.map_err(|why| why.as_str());
    let claude = |answer: &Value| outcome(anthropic::parse_reply(CLAUDE_MODEL, answer));
    let answered = anthropic_response("{}", "end_turn");
    assert_eq!(claude(&answered), Ok("{}".to_owned()));
    for (stop, why) in [
        ("refusal", "refused"),
        ("max_tokens", "truncated"),
        ("model_context_window_exceeded", "truncated"),
        ("pause_turn", "malformed"),
        ("novelty", "malformed"),
    ] {
        assert_eq!(claude(&anthropic_response("{}", stop)), Err(why), "{stop}");
    }
    let gpt = |answer: &Value| outcome(openai::parse_reply(answer));
    assert_eq!(gpt(&openai_response("{}", "stop")), Ok("{}".to_owned()));
    for (stop, why) in [
        ("length", "truncated"),
        ("content_filter", "refused"),
        ("novelty", "malformed"),
    ] {
        assert_eq!(gpt(&openai_response("{}", stop)), Err(why), "{stop}");
    }
    let mut refusal = openai_response("", "stop");
    refusal["choices"][0]["message"] = json!({ "content": null, "refusal": "I will not." });
    assert_eq!(gpt(&refusal), Err("refused"));
    for nothing in [
        json!({}),
        json!([]),
        json!({ "choices": [] }),
        openai_response("", "stop"),
    ] {
        assert_eq!(gpt(&nothing), Err("malformed"), "{nothing}");
        assert_eq!(claude(&nothing), Err("malformed"), "{nothing}");
    }
}

#[test]
fn a_missed_schema_is_malformed_also_behind_a_gateway() {
    let stop = "schema_enforcement_failed";
    let mut of_litellm = openai_response("{}", "length");
    of_litellm["choices"][0]["provider_specific_fields"] = json!({ "native_finish_reason": stop });
    for reply in [
        anthropic::parse_reply(CLAUDE_MODEL, &anthropic_response("{}", stop)),
        openai::parse_reply(&of_litellm),
    ] {
        assert_eq!(reply.text, Err(super::call::missed_schema()));
    }
}

#[test]
fn a_refusal_names_its_category() {
    for (category, end) in [
        (json!("cyber"), "(the provider's category is cyber)"),
        (json!("<!channel>"), "declined to answer"),
        (Value::Null, "declined to answer"),
    ] {
        let mut answer = anthropic_response("", "refusal");
        answer["stop_details"] = json!({ "type": "refusal", "category": category });
        let why = anthropic::parse_reply(CLAUDE_MODEL, &answer)
            .text
            .unwrap_err();
        assert!(why.to_string().ends_with(end), "{why}");
    }
}

#[tokio::test]
async fn retry_after_holds_back_other_calls() {
    // With this error, the first call does not try again.
    let no_credit = json!({ "error": { "code": "insufficient_quota" } });
    for (seconds, error, expected, requests) in [
        ("120", json!({}), Err(UnusableReason::RateLimited), 1),
        ("1", no_credit, Ok("{}".to_owned()), 2),
    ] {
        let server = always(gpt_answer()).await;
        let limited = response(429, error).insert_header("retry-after", seconds);
        server.answer_once("/v1/chat/completions", limited).await;
        let (model, started) = (client_of(&server, GPT_MODEL), std::time::Instant::now());
        assert!(call_model(&model).await.text.is_err());
        assert_eq!(call_model(&model.clone()).await.text, expected);
        assert_eq!(server.count("/").await, requests);
        assert!(expected.is_err() || started.elapsed() >= Duration::from_secs(1));
    }
}

#[tokio::test]
async fn retries_transient_errors() {
    for status in [429, 500, 503, 529] {
        let server = always(response(200, anthropic_response("{}", "end_turn"))).await;
        let error = response(status, "{}").insert_header("retry-after-ms", "1");
        server.answer_once("/v1/messages", error).await;
        let reply = call_with(settings_for(&server, CLAUDE_MODEL)).await;
        assert_eq!(reply.text, Ok("{}".into()), "{status}");
        assert_eq!(server.count("/").await, 2, "{status}");
    }
}

#[tokio::test]
async fn retries_end_at_the_deadline_or_after_four_attempts() {
    let busy = response(429, "{}").insert_header("retry-after", "3600");
    let down = response(503, "").insert_header("retry-after-ms", "0");
    let why = "status 503".into();
    for (answer, expected, requests) in [
        (busy, UnusableReason::RateLimited, 1),
        (down, UnusableReason::Unavailable { why }, 4),
    ] {
        let server = always(answer).await;
        let reply = call_with(settings_for(&server, GPT_MODEL)).await;
        assert_eq!(server.count("/").await, requests, "{expected}");
        assert_eq!(reply.text, Err(expected));
    }
}

#[tokio::test]
async fn permanent_errors_are_not_retried_and_show_no_secret() {
    for (status, body, expected) in [
        (
            401,
            json!({ "error": { "type": "authentication_error", "message": "bad key sk-planted-key" } }),
            "status 401 authentication_error",
        ),
        (
            404,
            json!({ "error": { "type": "not_found_error", "message": "model" } }),
            "status 404 not_found_error: model",
        ),
        (
            429,
            json!({ "error": { "code": "insufficient_quota" } }),
            "status 429 insufficient_quota",
        ),
        (
            429,
            json!({ "error": { "type": "insufficient_quota", "code": "new_reason", "message": "Add credits" } }),
            "status 429 new_reason: Add credits",
        ),
        (
            429,
            json!({ "error": { "type": "rate_limit_error", "message": "Monthly limit", "details": { "error_code": "enforced_spend_limit_reached" } } }),
            "status 429 rate_limit_error: Monthly limit",
        ),
        (
            400,
            json!({ "error": { "type": "say sk-planted-key", "code": null } }),
            "status 400",
        ),
        (
            400,
            json!({ "error": { "type": "invalid_request_error", "message": "No credit for sk-planted-key\nhunter2 <!here>" } }),
            "status 400 invalid_request_error: No credit for [key] [redacted]  !here ",
        ),
        (
            400,
            json!({ "error": "prompt too long" }),
            "status 400: prompt too long",
        ),
        (
            400,
            json!([{ "error": { "code": 400, "message": "API key not valid" } }]),
            "status 400: API key not valid",
        ),
        (307, json!({}), "status 307"),
    ] {
        let server = always(response(status, body).insert_header("location", "/v1/chat")).await;
        let reply = call_with(settings_for(&server, GPT_MODEL)).await;
        let why = expected.into();
        assert_eq!(reply.text, Err(UnusableReason::Rejected { why }));
        assert_eq!(server.count("/v1/chat").await, 1, "{status}");
    }
}

#[tokio::test]
async fn retries_with_renewed_key() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("key");
    std::fs::write(&path, "sk-old").unwrap();
    let named = ModelServer {
        api_key_file: path.display().to_string(),
        ..ModelServer::default()
    };
    let key = ApiKey::read(&named, ReasonerProvider::Openai, |_| None).unwrap();
    let server = model_server(move |seen, _| {
        if seen.headers["authorization"] == "Bearer sk-new" {
            return gpt_answer();
        }
        // The key is renewed while the request with the old one is in flight.
        std::fs::write(&path, "sk-new").unwrap();
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        let earlier = SystemTime::now() - Duration::from_secs(60);
        file.set_modified(earlier).unwrap();
        response(401, "{}")
    })
    .await;
    let mut settings = settings_for(&server, GPT_MODEL);
    settings.key = key;
    assert_eq!(call_with(settings).await.text, Ok("{}".into()));
    assert_eq!(server.count("/").await, 2);
}

#[tokio::test]
async fn reports_unusable_responses() {
    let long = always(response(200, "x".repeat(1 << 20))).await;
    let reply = call_with(settings_for(&long, CLAUDE_MODEL)).await;
    assert_eq!(reply.text, Err(UnusableReason::TooLong));

    let page = always(response(200, "<html>Sign in</html>")).await;
    let address = format!("http://{}/v1", picket_test_kit::free_address());
    let mut of_nobody = model_settings(&address, "local");
    of_nobody.deadline = Duration::from_millis(200);
    for settings in [settings_for(&page, CLAUDE_MODEL), of_nobody] {
        let text = call_with(settings).await.text;
        let is_unavailable = matches!(text, Err(UnusableReason::Unavailable { .. }));
        assert!(is_unavailable, "{text:?}");
    }
}

#[tokio::test]
async fn never_prints_key_or_sends_it_unencrypted() {
    let with = |address: &str| HttpModel::new(model_settings(address, "m"));
    let said = with("http://models.example/v1").unwrap_err().to_string();
    assert!(
        said.contains("refusing to send the key unencrypted") && !said.contains("planted"),
        "{said}"
    );
    assert!(with("not a url").is_err());
    let mut settings = model_settings("https://models.example/v1", "m");
    let model = with(&settings.address).unwrap();
    assert!(!format!("{model:?} {settings:?}").contains("planted"));
    settings.ca_pem = Some(b"nothing".to_vec());
    let error = HttpModel::new(settings).unwrap_err();
    assert!(error.to_string().contains("CA"), "{error}");
}

#[test]
fn recent_openai_models_call_tools_through_the_responses_api() {
    use super::responses::{is_used_by, parse_reply, request_body};
    let settings = |model, own| ModelSettings {
        own,
        ..model_settings("", model)
    };
    for (model, own, expected) in [
        ("gpt-6-sol", true, true),
        ("gpt-6.1-sol", false, true),
        ("gpt-6-sol", false, false),
        ("gpt-5.5", true, false),
        ("gpt-oss", false, false),
    ] {
        assert_eq!(is_used_by(&settings(model, own)), expected, "{model} {own}");
    }
    let output = json!([
        {"type": "reasoning", "encrypted_content": "x"},
        {"type": "function_call", "call_id": "c1", "name": "logs", "arguments": "{\"lines\": 3}"},
    ]);
    let turn = parse_reply(&json!({"status": "completed", "output": output})).turn;
    assert_eq!(
        (turn.calls[0].id.as_str(), &turn.calls[0].arguments),
        ("c1", &json!({"lines": 3}))
    );
    let exchanges = vec![picket_core::opinion::Exchange {
        turn,
        ..Default::default()
    }];
    let request = ModelRequest {
        exchanges,
        ..ModelRequest::default()
    };
    let body = request_body(&settings("gpt-6-astra", true), &request);
    assert_eq!(
        body["input"].as_array().unwrap()[1..],
        output.as_array().unwrap()[..]
    );
    let answer = json!([{"type": "message", "content": [{"type": "output_text", "text": "{}"}]}]);
    assert_eq!(
        parse_reply(&json!({"status": "completed", "output": answer})).text,
        Ok("{}".to_owned())
    );
    let cut =
        json!({"status": "incomplete", "incomplete_details": {"reason": "max_output_tokens"}});
    assert_eq!(parse_reply(&cut).text, Err(UnusableReason::Truncated));
}
