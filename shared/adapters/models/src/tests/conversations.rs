//! Tests conversations with tool calls and reasoning.

use super::*;
use picket_core::opinion::{Exchange, ToolCall, ToolDefinition, ToolResult};

fn request_with_tool() -> ModelRequest {
    let tool = ToolDefinition {
        name: "logs".into(),
        description: "Reads logs.".into(),
        schema: json!({ "type": "object" }),
    };
    ModelRequest {
        tools: vec![tool],
        ..sample_request()
    }
}

/// Lets the model call tools once and then answer. Returns the calls and both request bodies.
async fn converse(model: &str, own: bool, responses: [Value; 2]) -> (Vec<ToolCall>, [Value; 2]) {
    let server = model_server(move |_, before| response(200, &responses[before])).await;
    let settings = ModelSettings {
        own,
        effort: Some("low".into()),
        ..settings_for(&server, model)
    };
    let model = HttpModel::new(settings).unwrap();
    let mut request = request_with_tool();
    let turn = model.ask(&Digest::of(b"1"), request.clone()).await.turn;
    let calls = turn.calls.clone();
    let result = |call: &ToolCall| ToolResult {
        call: call.id.clone(),
        text: "3 lines".into(),
        is_error: !call.arguments.is_object(),
    };
    let results = calls.iter().map(result).collect();
    request.exchanges.push(Exchange {
        turn,
        results,
        note: "Answer now.".into(),
    });
    request.must_answer = true;
    assert_eq!(
        model.ask(&Digest::of(b"2"), request).await.text,
        Ok("{}".into())
    );
    let seen = server.requests("/").await;
    (calls, [0, 1].map(|index| seen[index].body.clone()))
}

fn logs_call(id: &str, arguments: Value) -> ToolCall {
    ToolCall {
        id: id.into(),
        name: "logs".into(),
        arguments,
    }
}

#[tokio::test]
async fn anthropic_gets_its_reasoning_back_after_an_unchanged_beginning() {
    let mut calling = anthropic_response("", "tool_use");
    let blocks = json!([
        { "type": "thinking", "thinking": "", "signature": "c2ln" },
        { "type": "redacted_thinking", "data": "ZGF0YQ" },
        { "type": "tool_use", "id": "t1", "name": "logs", "input": { "service": "cart" } },
    ]);
    calling["content"] = blocks.clone();
    let mut answering = anthropic_response("", "end_turn");
    answering["content"] = json!([blocks[0], { "type": "text", "text": "{}" }]);
    let (calls, [mut first, mut second]) = converse(CLAUDE_MODEL, true, [calling, answering]).await;
    assert_eq!(calls, [logs_call("t1", json!({ "service": "cart" }))]);
    assert_eq!(
        first["tools"],
        json!([{ "name": "logs", "description": "Reads logs.", "input_schema": { "type": "object" } }])
    );
    assert_eq!(first["output_config"]["effort"], "low");
    let results = json!([
        { "type": "tool_result", "tool_use_id": "t1", "content": "3 lines", "is_error": false },
        { "type": "text", "text": "Answer now." },
    ]);
    let added = second["messages"].as_array_mut().unwrap().split_off(1);
    assert_eq!(
        added,
        [
            json!({ "role": "assistant", "content": blocks }),
            json!({ "role": "user", "content": results })
        ]
    );
    let caching = first.as_object_mut().unwrap().remove("cache_control");
    assert_eq!(caching, Some(json!({ "type": "ephemeral" })));
    let choice = second.as_object_mut().unwrap().remove("tool_choice");
    assert_eq!((choice, second), (Some(json!({ "type": "none" })), first));
}

#[tokio::test]
async fn tools_stay_and_a_compatible_server_gets_no_note_right_after_a_result() {
    let call = |id: &str, arguments: &str| json!({ "id": id, "type": "function", "function": { "name": "logs", "arguments": arguments } });
    let message = json!({
        "role": "assistant", "content": null, "reasoning_content": "Logs first.",
        "tool_calls": [call("t1", "{\"service\":\"cart\"}"), call("t2", "{\"serv")],
    });
    for (model, own, finish, effort, sent) in [
        (
            "gpt-5.5",
            true,
            "tool_calls",
            "none",
            ["tools response_format", "tools tool_choice response_format"],
        ),
        (
            "qwen3",
            false,
            "stop",
            "low",
            ["tools", "tools tool_choice response_format"],
        ),
    ] {
        let mut calling = openai_response("", finish);
        calling["choices"][0]["message"] = message.clone();
        let responses = [calling, openai_response("{}", "stop")];
        let (calls, bodies) = converse(model, own, responses).await;
        assert_eq!(
            calls,
            [
                logs_call("t1", json!({ "service": "cart" })),
                logs_call("t2", json!("{\"serv"))
            ]
        );
        for (body, sent) in bodies.iter().zip(sent) {
            let keys = ["tools", "tool_choice", "response_format"].into_iter();
            assert_eq!(
                keys.filter(|key| !body[key].is_null())
                    .collect::<Vec<_>>()
                    .join(" "),
                sent
            );
            assert_eq!(body["reasoning_effort"], effort);
        }
        let result = |id: &str| json!({ "role": "tool", "tool_call_id": id, "content": "3 lines" });
        let note = json!({ "role": "user", "content": "Answer now." });
        let mut expected = vec![message.clone(), result("t1"), result("t2"), note];
        if !own {
            let between = json!({ "role": "assistant", "content": "I have read the results." });
            expected.insert(3, between);
        }
        assert_eq!(bodies[1]["messages"].as_array().unwrap()[2..], expected);
        assert_eq!(bodies[0]["tools"], bodies[1]["tools"]);
    }
}

#[test]
fn tool_calls_of_a_truncated_or_refused_message_are_dropped() {
    for (stop, finish) in [
        ("max_tokens", "length"),
        ("refusal", "content_filter"),
        ("schema_enforcement_failed", "length"),
    ] {
        let mut claude = anthropic_response("", stop);
        claude["content"] =
            json!([{ "type": "tool_use", "id": "t1", "name": "logs", "input": {} }]);
        let mut gpt = openai_response("", finish);
        gpt["choices"][0]["message"]["tool_calls"] =
            json!([{ "id": "t1", "function": { "name": "logs", "arguments": "{}" } }]);
        for reply in [
            anthropic::parse_reply(CLAUDE_MODEL, &claude),
            openai::parse_reply(&gpt),
        ] {
            assert!(
                reply.text.is_err() && reply.turn.calls.is_empty(),
                "{reply:?}"
            );
        }
    }
}
