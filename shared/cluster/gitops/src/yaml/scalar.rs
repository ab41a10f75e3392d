//! Writes values as scalars.

use super::{EditResult, resolve};
use granit_parser::ScalarStyle;
use serde_json::Value;

/// Words that YAML 1.1 parsers, including Go's, do not read as strings.
const RESERVED_WORDS: [&str; 8] = ["y", "n", "yes", "no", "on", "off", "true", "false"];

/// Writes a value in the style of the previous one if possible.
///
/// # Errors
/// Returns an error for lists, maps and `null`.
pub(super) fn format_scalar(
    value: &Value,
    previous_style: Option<ScalarStyle>,
) -> EditResult<String> {
    match (value, previous_style) {
        (Value::Number(number), _) => Ok(number.to_string()),
        (Value::Bool(flag), _) => Ok(flag.to_string()),
        (Value::String(text), Some(ScalarStyle::DoubleQuoted { .. })) => Ok(double_quote(text)),
        (Value::String(text), Some(ScalarStyle::SingleQuoted { .. }))
            if text.chars().all(|c| !c.is_control()) =>
        {
            Ok(format!("'{}'", text.replace('\'', "''")))
        }
        (Value::String(text), _) if can_be_unquoted(text) => Ok(text.clone()),
        (Value::String(text), _) => Ok(double_quote(text)),
        _ => Err("the value is not a scalar".to_owned()),
    }
}

/// Every JSON string is a valid double-quoted YAML string.
fn double_quote(text: &str) -> String {
    Value::String(text.to_owned()).to_string()
}

/// Returns true if every parser reads the unquoted text as this string. Text that starts with a
/// digit is accepted only as a quantity, such as `512Mi`, because other forms may be read as a
/// number, a date or a time.
pub(super) fn can_be_unquoted(text: &str) -> bool {
    let safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/');
    let begins = text.starts_with(|c: char| c.is_ascii_alphabetic());
    let word = begins
        && text.chars().all(safe)
        && !RESERVED_WORDS.contains(&text.to_ascii_lowercase().as_str());
    (word || is_quantity(text))
        && resolve::plain_scalar_to_json(text) == Value::String(text.to_owned())
}

fn is_quantity(text: &str) -> bool {
    let end = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    end > 0
        && matches!(
            &text[end..],
            "m" | "k" | "M" | "G" | "T" | "P" | "Ki" | "Mi" | "Gi" | "Ti" | "Pi"
        )
}

/// Writes a key of a map.
pub(super) fn format_key(text: &str) -> String {
    if can_be_unquoted(text) {
        text.to_owned()
    } else {
        double_quote(text)
    }
}
