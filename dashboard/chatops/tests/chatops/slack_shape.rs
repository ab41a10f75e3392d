//! Checks posted messages against Slack's documented formats and limits. Written from the
//! documentation, not from the code.

use picket_test_kit::assert_has;
use serde_json::Value;
use std::collections::BTreeSet;

fn utf16_len(text: &str) -> usize {
    text.encode_utf16().count()
}

fn check_allowed_keys<'a>(
    value: &'a Value,
    allowed: &[&str],
    at: &str,
) -> &'a serde_json::Map<String, Value> {
    let map = value
        .as_object()
        .unwrap_or_else(|| panic!("{at} is no object: {value}"));
    for key in map.keys() {
        assert!(
            allowed.contains(&key.as_str()),
            "{at} has an unknown key {key}"
        );
    }
    map
}

/// Returns true if the text contains no control sequence and no address. Control sequences start
/// with `<`, and every `&` must start an entity.
fn has_no_markup_or_links(text: &str) -> bool {
    let rest = text
        .replace("&amp;", "")
        .replace("&lt;", "")
        .replace("&gt;", "");
    !rest.contains(['<', '>', '&']) && !text.contains("://")
}

fn check_text_object(value: &Value, max: usize, only_plain: bool, at: &str) {
    let map = check_allowed_keys(value, &["type", "text", "emoji", "verbatim"], at);
    let text = map["text"].as_str().unwrap();
    assert!(
        (1..=max).contains(&utf16_len(text)),
        "{at}: {} units: {text}",
        utf16_len(text)
    );
    match map["type"].as_str().unwrap() {
        "plain_text" => {
            assert!(
                !map.contains_key("verbatim"),
                "{at}: only mrkdwn text may have `verbatim`"
            );
            assert_eq!(map["emoji"], false, "{at}");
            assert!(has_no_markup_or_links(text), "{at}: {text}");
        }
        "mrkdwn" => {
            assert!(
                !only_plain && !map.contains_key("emoji"),
                "{at} must be plain_text"
            );
            assert_eq!(
                map["verbatim"], true,
                "{at}: automatic links must be disabled"
            );
            let date = text
                .strip_prefix("Answer until ")
                .unwrap_or_else(|| panic!("{at} is not picket's own text: {text}"));
            assert!(
                date.starts_with("<!date^")
                    && date.ends_with("UTC>")
                    && date.matches('<').count() == 1,
                "{text}"
            );
        }
        other => panic!("{at}: {other}"),
    }
}

fn check_button(value: &Value, at: &str) {
    let map = check_allowed_keys(
        value,
        &[
            "type",
            "text",
            "action_id",
            "url",
            "value",
            "style",
            "confirm",
        ],
        at,
    );
    assert_eq!(map["type"], "button");
    check_text_object(&map["text"], 75, true, at);
    assert!((1..=255).contains(&map["action_id"].as_str().unwrap().len()));
    if let Some(value) = map.get("value") {
        assert!(utf16_len(value.as_str().unwrap()) <= 2000, "{at}");
    }
    if let Some(url) = map.get("url") {
        assert!(
            url.as_str().unwrap().len() <= 3000 && url.as_str().unwrap().starts_with("http"),
            "{at}"
        );
    }
    if let Some(style) = map.get("style") {
        assert!(style == "primary" || style == "danger");
    }
    if let Some(confirm) = map.get("confirm") {
        let confirm =
            check_allowed_keys(confirm, &["title", "text", "confirm", "deny", "style"], at);
        for (key, max) in [("title", 100), ("text", 300), ("confirm", 30), ("deny", 30)] {
            check_text_object(&confirm[key], max, true, key);
        }
    }
}

/// Returns a list that must have between one and `max` items.
fn items<'a>(list: &'a Value, max: usize, at: &str) -> &'a [Value] {
    let items = list.as_array().expect(at);
    assert!((1..=max).contains(&items.len()), "{at}");
    items
}

/// Checks the blocks of a message.
pub fn check_blocks(blocks: &Value) {
    for (n, block) in items(blocks, 50, "blocks").iter().enumerate() {
        let at = &format!("block {n}");
        match block["type"].as_str().unwrap() {
            "header" => {
                check_allowed_keys(block, &["type", "text"], at);
                check_text_object(&block["text"], 150, true, at);
            }
            "section" => {
                check_allowed_keys(block, &["type", "text", "fields"], at);
                let (text, fields) = (block.get("text"), block.get("fields"));
                assert!(text.or(fields).is_some(), "{at} says nothing");
                if let Some(text) = text {
                    check_text_object(text, 3000, false, at);
                }
                for field in fields.into_iter().flat_map(|list| items(list, 10, at)) {
                    check_text_object(field, 2000, false, at);
                }
            }
            "context" => {
                check_allowed_keys(block, &["type", "elements"], at);
                for element in items(&block["elements"], 10, at) {
                    check_text_object(element, 2000, false, at);
                }
            }
            "actions" => {
                check_allowed_keys(block, &["type", "elements"], at);
                let mut ids = BTreeSet::new();
                for button in items(&block["elements"], 25, at) {
                    check_button(button, at);
                    let is_new = ids.insert(button["action_id"].as_str());
                    assert!(is_new, "{at}: duplicate action_id");
                }
            }
            other => panic!("{at}: {other}"),
        }
    }
}

/// Checks the whole body of a posted message.
pub fn check_body(body: &Value) {
    check_blocks(&body["blocks"]);
    let text = body["text"].as_str().unwrap();
    assert!(
        (1..=4000).contains(&utf16_len(text)) && has_no_markup_or_links(text),
        "{text}"
    );
    assert_eq!(body["parse"], "none");
}

/// Returns the `value` of the button with this `action_id`.
pub fn find_button_value(blocks: &Value, action_id: &str) -> Option<String> {
    let blocks = blocks.as_array()?;
    let elements = blocks
        .iter()
        .filter_map(|b| b["elements"].as_array())
        .flatten();
    elements
        .filter(|e| e["action_id"] == action_id)
        .find_map(|e| e["value"].as_str().map(str::to_owned))
}

/// Returns all texts in the value, joined.
pub fn all_text(value: &Value) -> String {
    match value {
        Value::String(text) => format!("{text}\n"),
        Value::Array(all) => all.iter().map(all_text).collect(),
        Value::Object(map) => map.values().map(all_text).collect(),
        _ => String::new(),
    }
}

#[track_caller]
pub fn assert_says(message: &Value, parts: &[&str]) {
    assert_has(&all_text(message), parts);
}
