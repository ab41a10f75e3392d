//! Generates a page with all keys of the configuration from its schema.

use super::Config;
use serde_json::Value;

const PAGE_HEADER: &str = "# All keys of the configuration

`picket config reference` prints this page. [Configuration](configuration.md) explains the keys and their bounds.

| key | default | meaning |
|---|---|---|
";

/// The maximum length in bytes of a default value that is a list. For a longer list, the page shows
/// only the number of entries.
const DEFAULT_LIST_BYTES_MAX: usize = 60;

/// Returns the page `docs/reference/configuration-reference.md`.
///
/// # Panics
/// Does not panic, because serialization cannot fail.
#[must_use]
pub fn render_reference_page() -> String {
    let schema = serde_json::to_value(schemars::schema_for!(Config)).expect("a schema is JSON");
    let defaults = serde_json::to_value(Config::default()).expect("serialization cannot fail");
    let mut rows = Vec::new();
    add_key_rows(&schema, &schema, &defaults, "", &mut rows);
    PAGE_HEADER.to_owned() + &rows.concat()
}

/// Resolves references. For an optional value, returns the schema of the value.
fn resolve_schema_ref<'a>(schema: &'a Value, node: &'a Value) -> &'a Value {
    if let Some(name) = node["$ref"].as_str() {
        return schema
            .pointer(name.trim_start_matches('#'))
            .map_or(node, |found| resolve_schema_ref(schema, found));
    }
    let given = node["anyOf"]
        .as_array()
        .and_then(|any| any.iter().find(|one| one["type"] != "null"));
    given.map_or(node, |given| resolve_schema_ref(schema, given))
}

fn add_key_rows(
    schema: &Value,
    section: &Value,
    defaults: &Value,
    path: &str,
    rows: &mut Vec<String>,
) {
    for (name, node) in section["properties"].as_object().into_iter().flatten() {
        let (found, key) = (resolve_schema_ref(schema, node), format!("{path}{name}"));
        let of_items = [
            (resolve_schema_ref(schema, &found["items"]), "[]"),
            (
                resolve_schema_ref(schema, &found["additionalProperties"]),
                ".NAME",
            ),
            (found, ""),
        ];
        if let Some((inner, mark)) = of_items
            .into_iter()
            .find(|(inner, _)| inner["properties"].is_object())
        {
            let defaults = if mark.is_empty() {
                &defaults[name]
            } else {
                &Value::Null
            };
            add_key_rows(schema, inner, defaults, &format!("{key}{mark}."), rows);
            continue;
        }
        let meaning = node["description"]
            .as_str()
            .or_else(|| found["description"].as_str())
            .unwrap_or_default();
        let meaning = meaning
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
            .replace('|', "\\|");
        rows.push(format!(
            "| `{key}` | {} | {meaning} |\n",
            default_text(&defaults[name])
        ));
    }
}

fn default_text(value: &Value) -> String {
    let text = match value {
        Value::Null => return String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) if items.is_empty() => return String::new(),
        Value::Object(fields) if fields.is_empty() => return String::new(),
        other => other.to_string(),
    };
    match value.as_array() {
        _ if text.is_empty() => text,
        Some(items) if text.len() > DEFAULT_LIST_BYTES_MAX => format!("{} entries", items.len()),
        _ => format!("`{text}`"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_page_is_up_to_date() {
        let page = include_str!("../../../../docs/reference/configuration-reference.md");
        assert!(
            page == render_reference_page(),
            "run `picket config reference > docs/reference/configuration-reference.md`"
        );
        for key in [
            "store.url",
            "mesh.clusters[].name",
            "safety.policies.max_fleet_restart_ratio",
        ] {
            assert!(page.contains(&format!("| `{key}` |")), "{key} is missing");
        }
    }
}
