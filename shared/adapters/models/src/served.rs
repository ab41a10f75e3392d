//! Parses the response of `GET /models`, which has the same form in Anthropic's and OpenAI's APIs.

use serde_json::Value;
use std::cmp::Reverse;
use std::time::Duration;

pub(super) const MODEL_LIST_PATH: &str = "/models";
pub(super) const MODEL_LIST_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const MODEL_LIST_BYTES_MAX: usize = 2 << 20;
const SUGGESTED_MODELS_MAX: usize = 8;

/// Returns an error message that says the server lacks `model` and lists the most similar models.
/// Returns `None` if the list is empty or contains the model.
pub(super) fn describe_missing_model(model: &str, list: &Value) -> Option<String> {
    let ids = list["data"]
        .as_array()?
        .iter()
        .filter_map(|one| one["id"].as_str());
    let mut names: Vec<_> = ids.filter(|id| is_valid_model_name(id)).collect();
    if names.is_empty() || names.contains(&model) {
        return None;
    }
    let common_start = |name: &str| {
        name.bytes()
            .zip(model.bytes())
            .take_while(|(a, b)| a == b)
            .count()
    };
    names.sort_by_key(|name| Reverse(common_start(name)));
    let has_more = names.len() > SUGGESTED_MODELS_MAX || list["has_more"] == true;
    let more = if has_more { " and others" } else { "" };
    names.truncate(SUGGESTED_MODELS_MAX);
    Some(format!(
        "the server has no model {model}; it serves {}{more}",
        names.join(", ")
    ))
}

/// Model names from the server appear in logs and chat messages, so arbitrary text is rejected.
fn is_valid_model_name(id: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._:/".contains(c);
    (1..=64).contains(&id.len()) && id.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn names_similar_models_first() {
        let ids = ["whisper-1", "<!channel>\n", "gpt-5"].map(|id| json!({ "id": id }));
        let list = json!({ "data": ids });
        assert_eq!(
            describe_missing_model("gpt-4o", &list).unwrap(),
            "the server has no model gpt-4o; it serves gpt-5, whisper-1"
        );
        assert_eq!(describe_missing_model("gpt-5", &list), None);
        assert_eq!(
            describe_missing_model("gpt-5", &json!({ "data": [] })),
            None
        );
    }
}
