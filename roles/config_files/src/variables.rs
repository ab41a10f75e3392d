//! Replaces `${NAME}` in a YAML file by environment variables, and finds those without a value.

use serde::Serialize;
use serde_json::Value;
use std::fmt;

/// A key whose variable is unset or empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UnsetVariable {
    /// Path of the key, such as `receivers.0.slack.webhook`.
    pub key: String,
    pub name: String,
    /// True if the key belongs to a channel, which is therefore off.
    pub is_channel: bool,
}

impl fmt::Display for UnsetVariable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, name, .. } = self;
        write!(f, "{key}: the variable {name} is not set here")?;
        if self.is_channel {
            f.write_str(", and without it this channel is off")?;
        }
        Ok(())
    }
}

/// Returns the text with the values of the variables, and the keys that lack one.
///
/// An unset variable becomes empty text. If `is_channel` accepts the key, its whole value does,
/// because the rest of an address would be a mistake that stops the other channels too.
pub fn expand(
    text: &str,
    variable: impl Fn(&str) -> Option<String>,
    is_channel: fn(&str) -> bool,
) -> (String, Vec<UnsetVariable>) {
    let mut out = String::with_capacity(text.len());
    // A mark stands in for each missing value, so that the parser finds its key.
    let mut marks = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${")
        && let Some((name, tail)) = after.split_once('}')
    {
        out.push_str(before);
        if let Some(value) = variable(name).filter(|value| !value.is_empty()) {
            // A quote or line break in the value could change the structure of the document.
            // Therefore it is escaped as inside double quotes.
            let escaped = value.replace('\\', "\\\\").replace('"', "\\\"");
            out.push_str(&escaped.replace('\n', "\\n"));
        } else {
            let mark = format!("picket_unset_{}_", marks.len());
            out.push_str(&mark);
            marks.push((mark, name));
        }
        rest = tail;
    }
    out.push_str(rest);
    if marks.is_empty() {
        return (out, Vec::new());
    }
    // The caller reports a file that is no YAML.
    let document = serde_saphyr::from_str(&out).unwrap_or(Value::Null);
    let mut texts = Vec::new();
    collect_texts(&document, "", &mut texts);
    let mut unset = Vec::new();
    for (mark, name) in &marks {
        for (key, value) in texts.iter().filter(|(_, value)| value.contains(mark)) {
            let is_channel = is_channel(key);
            if is_channel {
                for quote in ["\"", "'", ""] {
                    out = out.replace(&format!("{quote}{value}{quote}"), "\"\"");
                }
            }
            unset.push(UnsetVariable {
                key: key.clone(),
                name: (*name).to_owned(),
                is_channel,
            });
        }
        out = out.replace(mark, "");
    }
    (out, unset)
}

fn collect_texts<'a>(value: &'a Value, path: &str, texts: &mut Vec<(String, &'a str)>) {
    match value {
        Value::String(text) => texts.push((path.trim_start_matches('.').to_owned(), text)),
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect_texts(item, &format!("{path}.{index}"), texts);
            }
        }
        Value::Object(section) => {
            for (key, inner) in section {
                collect_texts(inner, &format!("{path}.{key}"), texts);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn substitutes_and_escapes_variables() {
        let (text, unset) = expand(
            "a: \"${X}\"\nb: \"/${Y}\"\nhook: ${Y}/${Z}/path",
            |name| (name == "X").then(|| "1\"\nc: 2".to_owned()),
            |key| key == "hook",
        );
        assert_eq!(text, "a: \"1\\\"\\nc: 2\"\nb: \"/\"\nhook: \"\"");
        let found = Vec::from_iter(unset.iter().map(|unset| (&*unset.key, &*unset.name)));
        assert_eq!(found, [("b", "Y"), ("hook", "Y"), ("hook", "Z")]);
    }
}
