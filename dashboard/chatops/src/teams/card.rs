//! Builds Adaptive Cards that are small enough for a workflow (28 KB).

use crate::summary::MessageContent;
use crate::text::escape_and_truncate;
use picket_core::words::ConclusionWords;
use serde_json::{Value, json};

/// Maximum length of an element's text in UTF-16 units. All texts together stay far below 28 KB.
const TEXT_UTF16_LEN_MAX: usize = 2000;

/// What the lines of a conclusion share, so that a wordy model cannot make a card too large.
const CONCLUSION_UTF16_LEN_MAX: usize = 3500;

/// Builds the body for the webhook. Text from outside is placed in text runs, where Teams does not
/// parse Markdown. Teams does parse it in a `FactSet`, so that text is escaped.
#[must_use]
pub fn render_with_link(summary: &MessageContent, link: Option<String>) -> Value {
    let mut body = vec![rich_text_block(&summary.title, "Large", "Bolder")];
    if !summary.body.is_empty() {
        body.push(rich_text_block(
            &summary.labelled_body(),
            "Default",
            "Default",
        ));
    }
    let facts = summary.facts.iter();
    let (lists, facts): (Vec<_>, Vec<_>) = facts.partition(|(_, value)| value.contains('\n'));
    let facts: Vec<_> = facts
        .into_iter()
        .map(|(label, value)| json!({ "title": label, "value": escape_markdown(value) }))
        .collect();
    if !facts.is_empty() {
        body.push(json!({ "type": "FactSet", "facts": facts }));
    }
    // Markdown would turn the signs of a diff into bullets.
    for (label, lines) in lists {
        body.push(rich_text_block(
            &format!("{label}\n{lines}"),
            "Default",
            "Default",
        ));
    }
    body.push(rich_text_block(&summary.footer, "Small", "Lighter"));
    let mut content = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard", "version": "1.4", "fallbackText": escape_markdown(&summary.title), "body": body, "msteams": { "width": "Full" },
    });
    if let Some(url) = link {
        content["actions"] =
            json!([{ "type": "Action.OpenUrl", "title": "Open the dashboard", "url": url }]);
    }
    let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": content });
    json!({ "type": "message", "attachments": [attachment] })
}

/// Adds a model's words to the end of a card, above its button.
pub fn add_conclusion(card: &mut Value, words: &ConclusionWords) {
    let Some(Value::Array(body)) = card.pointer_mut("/attachments/0/content/body") else {
        return;
    };
    for (label, text) in &words.lines {
        let share = CONCLUSION_UTF16_LEN_MAX / words.lines.len();
        let line = escape_and_truncate(&format!("{label}: {text}"), share, |_| None);
        body.push(rich_text_block(&line, "Default", "Default"));
    }
    body.push(rich_text_block(&words.note, "Small", "Lighter"));
    if let Some(warning) = &words.warning {
        let warning = format!("⚠ Warning: {warning}");
        body.push(rich_text_block(&warning, "Default", "Bolder"));
    }
}

fn rich_text_block(text: &str, size: &str, weight: &str) -> Value {
    let text = escape_and_truncate(text, TEXT_UTF16_LEN_MAX, |_| None);
    json!({ "type": "RichTextBlock", "inlines": [{ "type": "TextRun", "text": text, "size": size, "weight": weight }] })
}

/// Escapes Markdown, and also `<`, because `<at>` mentions people.
fn escape_markdown(text: &str) -> String {
    escape_and_truncate(text, TEXT_UTF16_LEN_MAX, |c| match c {
        '\\' => Some("\\\\"),
        '*' => Some("\\*"),
        '_' => Some("\\_"),
        '[' => Some("\\["),
        ']' => Some("\\]"),
        '(' => Some("\\("),
        ')' => Some("\\)"),
        '`' => Some("\\`"),
        '~' => Some("\\~"),
        '#' => Some("\\#"),
        '!' => Some("\\!"),
        '|' => Some("\\|"),
        '&' => Some("&amp;"),
        '<' => Some("&lt;"),
        '>' => Some("&gt;"),
        _ => None,
    })
}
