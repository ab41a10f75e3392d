//! Writes the patch of a finding as a YAML diff, and shortens the patch of a commit.

use serde_json::Value;

/// A patch has no old values, so the diff shows what is set and what is removed.
pub fn to_diff(patch: &str) -> String {
    let mut lines = Vec::new();
    match serde_json::from_str(patch).unwrap_or_default() {
        Value::Array(operations) => {
            for operation in operations
                .iter()
                .filter(|one| one["value"] != serde_json::json!({}))
            {
                let steps = operation["path"].as_str().unwrap_or_default().rsplit('/');
                let nest =
                    |inner: Value, step: &str| serde_json::json!({step.replace("~1", "/"): inner});
                let tree = steps
                    .filter(|step| !step.is_empty())
                    .fold(operation["value"].clone(), nest);
                write(&tree, "", &mut lines);
            }
        }
        patch => write(&patch, "", &mut lines),
    }
    lines.join("\n")
}

fn write(fields: &Value, indent: &str, lines: &mut Vec<String>) {
    for (name, value) in fields.as_object().into_iter().flatten() {
        let is_named = |item: &Value| item["name"].is_string() && item["kind"].is_null();
        match value {
            Value::Null => lines.push(format!("- {indent}{name}: …")),
            Value::Object(inner) if !inner.is_empty() => {
                lines.push(format!("  {indent}{name}:"));
                write(value, &format!("{indent}  "), lines);
            }
            // The items of such a list are merged by their names.
            Value::Array(items)
                if !items.is_empty() && items.iter().all(is_named) && name != "sysctls" =>
            {
                lines.push(format!("  {indent}{name}:"));
                for mut item in items.iter().cloned() {
                    let own = item
                        .as_object_mut()
                        .and_then(|fields| fields.remove("name"));
                    lines.push(format!(
                        "  {indent}- name: {}",
                        own.as_ref().and_then(Value::as_str).unwrap_or_default()
                    ));
                    write(&item, &format!("{indent}  "), lines);
                }
            }
            _ => lines.push(format!("+ {indent}{name}: {value}")),
        }
    }
}

/// Keeps the names of the files and their changed lines, which a card has room for.
pub fn changed_lines(unified: &str) -> String {
    let (mut lines, mut kept) = (unified.lines().peekable(), Vec::new());
    while let Some(line) = lines.next() {
        if let Some(old) = line.strip_prefix("--- ")
            && let Some(new) = lines.next_if(|next| next.starts_with("+++ "))
        {
            kept.push(
                new.strip_prefix("+++ b/")
                    .or(old.strip_prefix("a/"))
                    .unwrap_or(old),
            );
        } else if !line.starts_with([' ', '@', '\\']) {
            kept.push(line);
        }
    }
    kept.join("\n")
}

#[cfg(test)]
mod tests {
    #[test]
    fn marks_what_a_patch_sets_and_removes() {
        let strategic =
            r#"{"containers": [{"name": "app", "securityContext": {"privileged": false}}]}"#;
        assert_eq!(
            super::to_diff(strategic),
            "  containers:\n  - name: app\n    securityContext:\n+     privileged: false"
        );
        assert_eq!(
            super::to_diff(r#"[{"op": "remove", "path": "/ports/hostPort"}]"#),
            "  ports:\n-   hostPort: …"
        );
    }
}
