//! The forced last round and the correction, over HTTP, on servers with rules of their own.

use super::*;
use picket_test_kit::http::{HttpMock, response};
use scripted::{CLAUDE_MODEL, GPT_MODEL, client_of, model_server, openai_response};
use std::collections::BTreeMap;

const SERVERS: &str = include_str!(
    "../../../../../tests/fixtures/cases/73-last-round-on-strict-servers/servers.json"
);
const ANSWER: &str = r#"{"citations": [1], "answer": "The heap is too large.", "command": ""}"#;
const IGNORES_CHOICE: &str = "lets the model call forbidden tools";
const CALLS_AS_TEXT: &str = "returns the call of a forbidden tool as text";

fn breaks(rule: &str, body: &Value, first: &Value) -> bool {
    let messages = body["messages"].as_array().unwrap();
    let has = |role: &str| messages.iter().any(|message| message["role"] == role);
    match rule {
        "results without tools" => has("tool") && body["tools"].is_null(),
        "user after tool" => messages
            .windows(2)
            .any(|pair| pair[0]["role"] == "tool" && pair[1]["role"] == "user"),
        "reasoning with other tools" => has("assistant") && body["tools"] != first["tools"],
        "tool_choice" => body["tool_choice"] == "none",
        "schema with tools" => !body["tools"].is_null() && !body["response_format"].is_null(),
        _ => false,
    }
}

/// The model calls tools for as long as it may. With `errs_once`, its first answer is no JSON.
async fn strict_server(rule: String, refusal: Value, errs_once: bool) -> HttpMock {
    let state = Mutex::new((Value::Null, errs_once));
    model_server(move |seen, _| {
        let (body, mut state) = (&seen.body, state.lock().unwrap());
        if state.0["messages"][0] != body["messages"][0] {
            state.0 = body.clone();
        }
        if breaks(&rule, body, &state.0) {
            return response(400, &refusal);
        }
        let is_forbidden = body["tool_choice"] == "none" && rule != IGNORES_CHOICE;
        if is_forbidden && rule == CALLS_AS_TEXT {
            return response(
                200,
                openai_response(r#"{"tool_call": {"name": "graph"}}"#, "stop"),
            );
        }
        if body["tools"].is_null() || is_forbidden {
            let text = if std::mem::take(&mut state.1) {
                "Well."
            } else {
                ANSWER
            };
            return response(200, openai_response(text, "stop"));
        }
        let mut calling = openai_response("", "tool_calls");
        let function = json!({ "name": "graph", "arguments": "{}" });
        calling["choices"][0]["message"]["tool_calls"] =
            json!([{ "id": "1", "function": function }]);
        response(200, calling)
    })
    .await
}

async fn ask_over_http(model: HttpModel) -> Investigation {
    let investigator = Investigator {
        model,
        limits: InvestigationSettings::default(),
        output_tokens_max: 500,
    };
    let task = Task::question("q1", "Why does cart fail?");
    let scope = Scope::of_namespaces([service_id("cart")].iter(), AgentKind::Sre);
    let sources = sources_of(&unclear_scene());
    investigate(&investigator, &sources, &scope, &task, |_, _| {}).await
}

#[tokio::test]
async fn every_server_gives_a_conclusion_after_the_last_call() {
    let servers: BTreeMap<String, Value> = serde_json::from_str(SERVERS).unwrap();
    let of_case = servers.values().map(|server| {
        let rule = server["refuses"].as_str().unwrap();
        (rule, server["refusal"].clone(), true)
    });
    let others = [
        ("reasoning with other tools", true),
        ("tool_choice", false),
        ("schema with tools", false),
        (IGNORES_CHOICE, false),
        (CALLS_AS_TEXT, false),
    ];
    let others = others.map(|(rule, keeps_tools)| (rule, json!({}), keeps_tools));
    for (rule, refusal, keeps_tools) in of_case.chain(others) {
        // A call as text uses up the correction.
        for errs_once in [false, rule != CALLS_AS_TEXT] {
            let server = strict_server(rule.to_owned(), refusal.clone(), errs_once).await;
            let record = ask_over_http(client_of(&server, GPT_MODEL)).await;
            assert_eq!(record.end, InvestigationEnd::Answered, "{rule}");
            let requests = server.requests("/").await;
            let (first, last) = (&requests[0].body, &requests.last().unwrap().body);
            assert_eq!(last["tools"] == first["tools"], keeps_tools, "{rule}");
            let last_step = r#"\"step\":12"#;
            assert!(last["messages"].to_string().contains(last_step), "{rule}");
        }
    }
}

#[tokio::test]
async fn an_answer_that_misses_the_schema_gets_one_more_try() {
    for (misses, has_conclusion) in [(1, true), (2, false)] {
        let server = model_server(move |_, before| {
            let stop = if before < misses {
                "schema_enforcement_failed"
            } else {
                "end_turn"
            };
            response(200, scripted::anthropic_response(ANSWER, stop))
        })
        .await;
        let record = ask_over_http(client_of(&server, CLAUDE_MODEL)).await;
        assert_eq!(
            (record.conclusion.is_some(), record.rounds),
            (has_conclusion, 2)
        );
        let requests = server.requests("/").await;
        assert_eq!(requests[0].body["messages"], requests[1].body["messages"]);
    }
}
