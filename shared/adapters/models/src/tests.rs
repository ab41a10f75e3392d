//! Tests the client against an in-process server.

mod conversations;
mod spending;

use super::scripted::{
    CLAUDE_MODEL, LONG_TIMEOUT, RecordedRequest, ScriptedResponse, ScriptedServer,
    anthropic_response, claude_client, gpt_client, model_settings, ok_response, openai_response,
};
use super::{ApiKey, HttpModel, ModelSettings, anthropic, openai};
use picket_core::action::Digest;
use picket_core::config::{ModelServer, ReasonerProvider};
use picket_core::opinion::{ModelReply, ModelRequest, TokenUsage, UnusableReason};
use picket_core::ports::ModelClient as _;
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

fn header_value(seen: &RecordedRequest, name: &str) -> String {
    seen.headers
        .get(name)
        .map(|v| v.to_str().unwrap().to_owned())
        .unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_anthropic_request_format() {
    let server =
        ScriptedServer::start(|_, _| ok_response(&anthropic_response("{\"a\":1}", "end_turn")))
            .await;
    let settings = ModelSettings {
        workspace_id: "wrkspc_1".into(),
        ..model_settings(
            ReasonerProvider::Anthropic,
            &server.address,
            CLAUDE_MODEL,
            LONG_TIMEOUT,
        )
    };
    let reply = call_model(&HttpModel::new(settings).unwrap()).await;
    assert_eq!(
        (reply.text, reply.usage),
        (
            Ok("{\"a\":1}".into()),
            Some(TokenUsage {
                input_tokens: 1000,
                output_tokens: 50
            })
        )
    );
    let seen = server.recorded_requests().remove(0);
    assert_eq!(
        (
            seen.path.as_str(),
            header_value(&seen, "x-api-key").as_str()
        ),
        ("/v1/messages", "sk-planted-key")
    );
    assert_eq!(header_value(&seen, "anthropic-version"), "2023-06-01");
    assert_eq!(header_value(&seen, "anthropic-workspace-id"), "wrkspc_1");
    let body = json!({
        "model": CLAUDE_MODEL, "max_tokens": 500, "system": "Say.",
        "messages": [{ "role": "user", "content": "{\"evidence\":[]}" }],
        "output_config": { "format": { "type": "json_schema", "schema": { "type": "object" } } },
    });
    assert_eq!(seen.body, body);
}

#[test]
fn older_models_use_tool_call() {
    let settings = model_settings(
        ReasonerProvider::Anthropic,
        "",
        "claude-3-5-sonnet",
        LONG_TIMEOUT,
    );
    let body = anthropic::request_body(&settings, &sample_request());
    assert_eq!(
        body["tool_choice"],
        json!({ "type": "tool", "name": "answer" })
    );
    assert_eq!(
        (&body["tools"][0]["input_schema"], &body["output_config"]),
        (&json!({ "type": "object" }), &Value::Null)
    );
    let said = json!({ "content": [{ "type": "text", "text": "Well:" }, { "type": "tool_use", "name": "answer", "input": { "a": 1 } }], "stop_reason": "tool_use" });
    let reply = anthropic::parse_reply("claude-3-5-sonnet", &said);
    assert_eq!((reply.text, reply.usage), (Ok("{\"a\":1}".into()), None));
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_openai_request_format() {
    let server =
        ScriptedServer::start(|_, _| ok_response(&openai_response("{\"a\":1}", "stop"))).await;
    let reply = call_model(&gpt_client(&server, LONG_TIMEOUT)).await;
    assert_eq!(
        (reply.text, reply.usage),
        (
            Ok("{\"a\":1}".into()),
            Some(TokenUsage {
                input_tokens: 1000,
                output_tokens: 50
            })
        )
    );
    let seen = server.recorded_requests().remove(0);
    assert_eq!(
        (
            seen.path.as_str(),
            header_value(&seen, "authorization").as_str()
        ),
        ("/v1/chat/completions", "Bearer sk-planted-key")
    );
    let format = json!({ "type": "json_schema", "json_schema": { "name": "diagnosis", "strict": true, "schema": { "type": "object" } } });
    assert_eq!(
        (&seen.body["response_format"], &seen.body["max_tokens"]),
        (&format, &json!(500))
    );
    for (own, named, model) in [
        (true, "", "gpt-4o"),
        (false, "max_completion_tokens", "gpt-4o"),
        (false, "", "gpt-5.5"),
        (false, "", "o4-mini"),
    ] {
        let settings = ModelSettings {
            own,
            token_limit_parameter: named.into(),
            ..model_settings(ReasonerProvider::Openai, "", model, LONG_TIMEOUT)
        };
        let body = openai::request_body(&settings, &sample_request());
        assert_eq!(
            (&body["max_completion_tokens"], &body["max_tokens"]),
            (&json!(500), &Value::Null)
        );
    }
}

#[test]
fn maps_stop_reasons() {
    let claude = |stop: &str| {
        anthropic::parse_reply(CLAUDE_MODEL, &anthropic_response("{}", stop))
            .text
            .map_err(|why| why.as_str())
    };
    assert_eq!(claude("end_turn"), Ok("{}".to_owned()));
    for (stop, why) in [
        ("refusal", "refused"),
        ("max_tokens", "truncated"),
        ("model_context_window_exceeded", "truncated"),
        ("pause_turn", "malformed"),
        ("novelty", "malformed"),
    ] {
        assert_eq!(claude(stop), Err(why), "{stop}");
    }
    let gpt = |answer: &Value| openai::parse_reply(answer).text.map_err(|why| why.as_str());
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
        assert_eq!(
            anthropic::parse_reply(CLAUDE_MODEL, &nothing)
                .text
                .map_err(|why| why.as_str()),
            Err("malformed"),
            "{nothing}"
        );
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

#[tokio::test(flavor = "multi_thread")]
async fn retry_after_holds_back_other_calls() {
    for (seconds, expected, requests) in [
        ("120", Err(UnusableReason::RateLimited), 1),
        ("1", Ok("{}".to_owned()), 2),
    ] {
        let server = ScriptedServer::start(move |_, before| match before {
            // The first call does not try again, because the account has no credit.
            0 if seconds == "1" => {
                let body = json!({ "error": { "code": "insufficient_quota" } });
                ScriptedResponse::Answer(429, vec![("retry-after", seconds)], body.to_string())
            }
            0 => ScriptedResponse::Answer(429, vec![("retry-after", seconds)], "{}".into()),
            _ => ok_response(&openai_response("{}", "stop")),
        })
        .await;
        let (model, started) = (gpt_client(&server, LONG_TIMEOUT), std::time::Instant::now());
        assert!(call_model(&model).await.text.is_err());
        assert_eq!(call_model(&model.clone()).await.text, expected);
        assert_eq!(server.recorded_requests().len(), requests);
        assert!(expected.is_err() || started.elapsed() >= Duration::from_secs(1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_transient_errors() {
    for status in [429, 500, 503, 529] {
        let server = ScriptedServer::start(move |_, before| match before {
            0 => ScriptedResponse::Answer(status, vec![("retry-after-ms", "1")], "{}".into()),
            _ => ok_response(&anthropic_response("{}", "end_turn")),
        })
        .await;
        assert_eq!(
            call_model(&claude_client(&server, LONG_TIMEOUT)).await.text,
            Ok("{}".into()),
            "{status}"
        );
        assert_eq!(server.recorded_requests().len(), 2, "{status}");
    }
    let busy = ScriptedServer::start(|_, _| {
        ScriptedResponse::Answer(429, vec![("retry-after", "3600")], "{}".into())
    })
    .await;
    assert_eq!(
        call_model(&gpt_client(&busy, LONG_TIMEOUT)).await.text,
        Err(UnusableReason::RateLimited)
    );
    assert_eq!(
        busy.recorded_requests().len(),
        1,
        "no retry after the deadline"
    );
    let down = ScriptedServer::start(|_, _| {
        ScriptedResponse::Answer(503, vec![("retry-after-ms", "0")], String::new())
    })
    .await;
    assert_eq!(
        call_model(&gpt_client(&down, LONG_TIMEOUT)).await.text,
        Err(UnusableReason::Unavailable {
            why: "status 503".into()
        })
    );
    assert_eq!(
        down.recorded_requests().len(),
        4,
        "should stop after 4 attempts"
    );
}

#[tokio::test(flavor = "multi_thread")]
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
        let text = body.to_string();
        let server = ScriptedServer::start(move |_, _| {
            ScriptedResponse::Answer(
                status,
                vec![("location", "http://127.0.0.1:1/")],
                text.clone(),
            )
        })
        .await;
        let reply = call_model(&gpt_client(&server, LONG_TIMEOUT)).await;
        assert_eq!(
            reply.text,
            Err(UnusableReason::Rejected {
                why: expected.into()
            })
        );
        assert_eq!(server.recorded_requests().len(), 1, "{status}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_with_renewed_key() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("key");
    std::fs::write(&path, "sk-old").unwrap();
    let named = ModelServer {
        api_key_file: path.display().to_string(),
        ..ModelServer::default()
    };
    let key = ApiKey::read(&named, ReasonerProvider::Openai, |_| None).unwrap();
    let server = ScriptedServer::start(move |seen, _| {
        if header_value(seen, "authorization") == "Bearer sk-new" {
            return ok_response(&openai_response("{}", "stop"));
        }
        // The key is renewed while the request with the old one is in flight.
        std::fs::write(&path, "sk-new").unwrap();
        std::fs::File::options()
            .write(true)
            .open(&path)
            .unwrap()
            .set_modified(SystemTime::now() - Duration::from_secs(60))
            .unwrap();
        ScriptedResponse::Answer(401, Vec::new(), "{}".into())
    })
    .await;
    let settings = ModelSettings {
        key,
        ..model_settings(
            ReasonerProvider::Openai,
            &server.address,
            "gpt-4o",
            LONG_TIMEOUT,
        )
    };
    assert_eq!(
        call_model(&HttpModel::new(settings).unwrap()).await.text,
        Ok("{}".into())
    );
    assert_eq!(server.recorded_requests().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_unusable_responses() {
    let long = ScriptedServer::start(|_, _| {
        ScriptedResponse::Answer(200, Vec::new(), "x".repeat(1 << 20))
    })
    .await;
    assert_eq!(
        call_model(&claude_client(&long, LONG_TIMEOUT)).await.text,
        Err(UnusableReason::TooLong)
    );
    let page = ScriptedServer::start(|_, _| {
        ScriptedResponse::Answer(200, Vec::new(), "<html>Sign in</html>".into())
    })
    .await;
    assert!(matches!(
        call_model(&claude_client(&page, LONG_TIMEOUT)).await.text,
        Err(UnusableReason::Unavailable { .. })
    ));
    let nobody = std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let settings = model_settings(
        ReasonerProvider::Openai,
        &format!("http://{nobody}/v1"),
        "local",
        Duration::from_millis(200),
    );
    assert!(matches!(
        call_model(&HttpModel::new(settings).unwrap()).await.text,
        Err(UnusableReason::Unavailable { .. })
    ));
}

#[tokio::test]
async fn never_prints_key_or_sends_it_unencrypted() {
    picket_tls::install();
    let with = |address: &str| {
        HttpModel::new(model_settings(
            ReasonerProvider::Openai,
            address,
            "m",
            LONG_TIMEOUT,
        ))
    };
    let said = with("http://models.example/v1").unwrap_err().to_string();
    assert!(
        said.contains("refusing to send the key unencrypted") && !said.contains("planted"),
        "{said}"
    );
    assert!(with("not a url").is_err());
    let model = with("https://models.example/v1").unwrap();
    assert!(!format!("{model:?}").contains("planted"));
    let settings = model_settings(
        ReasonerProvider::Openai,
        "https://models.example/v1",
        "m",
        LONG_TIMEOUT,
    );
    assert!(!format!("{settings:?}").contains("planted"));
    assert!(
        HttpModel::new(ModelSettings {
            ca_pem: Some(b"nothing".to_vec()),
            ..settings
        })
        .unwrap_err()
        .to_string()
        .contains("CA")
    );
}

#[test]
fn recent_openai_models_call_tools_through_the_responses_api() {
    use super::responses::{is_used_by, parse_reply, request_body};
    let settings = |model, own| ModelSettings {
        own,
        ..model_settings(ReasonerProvider::Openai, "", model, LONG_TIMEOUT)
    };
    let models = [
        ("gpt-6-sol", true),
        ("gpt-6.1-sol", false),
        ("gpt-6-sol", false),
        ("gpt-5.5", true),
        ("gpt-oss", false),
    ];
    assert_eq!(
        models.map(|(model, own)| is_used_by(&settings(model, own))),
        [true, true, false, false, false]
    );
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
