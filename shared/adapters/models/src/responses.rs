//! OpenAI's Responses API. From GPT-6 on, most models take tools only here.

use super::ModelSettings;
use picket_core::opinion::{
    ModelReply, ModelRequest, ModelTurn, TokenUsage, ToolCall, UnusableReason,
};
use serde_json::{Value, json};

pub(super) const PATH: &str = "/responses";

/// A compatible server may lack this API, so it gets it only for models that leave no choice.
pub(super) fn is_used_by(settings: &ModelSettings) -> bool {
    let version = settings
        .model
        .strip_prefix("gpt-")
        .and_then(|rest| rest.split(['.', '-']).next());
    // Azure calls GPT-3.5 `gpt-35`.
    let is_recent = version
        .and_then(|major| major.parse::<u32>().ok())
        .is_some_and(|major| (6..35).contains(&major));
    is_recent && (settings.own || !super::openai::refuses_tools_while_reasoning(&settings.model))
}

pub(super) fn request_body(settings: &ModelSettings, request: &ModelRequest) -> Value {
    let mut input = vec![json!({ "role": "user", "content": request.data })];
    for exchange in &request.exchanges {
        input.extend(
            exchange
                .turn
                .blocks
                .as_array()
                .into_iter()
                .flatten()
                .cloned(),
        );
        input.extend(exchange.results.iter().map(|result| json!({ "type": "function_call_output", "call_id": result.call, "output": result.text })));
        if !exchange.note.is_empty() {
            input.push(json!({ "role": "user", "content": exchange.note }));
        }
    }
    // The server keeps nothing, so the model's reasoning travels with each turn.
    let mut body = json!({
        "model": settings.model, "instructions": request.instructions, "input": input,
        "max_output_tokens": request.output_tokens_max,
        "store": false, "include": ["reasoning.encrypted_content"],
        "text": { "format": { "type": "json_schema", "name": "diagnosis", "strict": true, "schema": request.schema } },
    });
    if let Some(effort) = &settings.effort {
        body["reasoning"] = json!({ "effort": effort });
    }
    if !request.tools.is_empty() {
        let tools = request.tools.iter().map(|t| {
            json!({ "type": "function", "name": t.name, "description": t.description, "parameters": t.schema, "strict": false })
        });
        body["tools"] = tools.collect();
        body["tool_choice"] = json!(if request.must_answer { "none" } else { "auto" });
    }
    body
}

fn of_type<'a>(list: &'a Value, kind: &'a str) -> impl Iterator<Item = &'a Value> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter(move |item| item["type"] == kind)
}

pub(super) fn parse_reply(answer: &Value) -> ModelReply {
    let count = |name: &str| answer["usage"][name].as_u64();
    let usage = count("input_tokens").zip(count("output_tokens"));
    let usage = usage.map(|(input_tokens, output_tokens)| TokenUsage {
        input_tokens,
        output_tokens,
    });
    let output = &answer["output"];
    // Text that the model writes between its calls is no part of the answer.
    let messages = || of_type(output, "message").filter(|message| message["phase"] != "commentary");
    let parts = |kind| messages().flat_map(move |message| of_type(&message["content"], kind));
    let message = match (
        answer["status"].as_str(),
        answer["incomplete_details"]["reason"].as_str(),
    ) {
        (_, Some("max_output_tokens")) => Err(UnusableReason::Truncated),
        (_, Some("content_filter")) => Err(UnusableReason::Refused { category: None }),
        _ if parts("refusal").next().is_some() => Err(UnusableReason::Refused { category: None }),
        (Some("completed"), _) => {
            let calls = of_type(output, "function_call").map(|call| ToolCall {
                id: call["call_id"].as_str().unwrap_or_default().to_owned(),
                name: call["name"].as_str().unwrap_or_default().to_owned(),
                arguments: super::openai::read_arguments(&call["arguments"]),
            });
            let turn = ModelTurn {
                calls: calls.collect(),
                blocks: output.clone(),
            };
            Ok((
                parts("output_text")
                    .filter_map(|part| part["text"].as_str())
                    .collect(),
                turn,
            ))
        }
        _ => Err(UnusableReason::Malformed {
            why: "the response is not complete".to_owned(),
        }),
    };
    super::call::reply_from(message, usage)
}
