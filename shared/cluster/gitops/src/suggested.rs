//! The diff of a dry run, and what the actuator refuses before people approve a model's suggestion.

use picket_core::bounds::check_difference;
use picket_core::kinds::Fields;
use picket_core::masking::{Mask, TEMPLATE};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the changed fields as the lines of a diff. A pod template's values are masked.
pub(crate) fn diff(before: &Fields, after: &Fields) -> String {
    let mut mask = Mask::default();
    let [old, new] = [before, after].map(|fields| {
        let mut leaves = BTreeMap::new();
        for (pointer, value) in fields {
            if pointer.starts_with(TEMPLATE) {
                flatten(pointer, &mask.apply(pointer, value), &mut leaves);
            } else {
                flatten(pointer, value, &mut leaves);
            }
        }
        leaves
    });
    let paths: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let changed = paths.into_iter().filter(|at| old.get(*at) != new.get(*at));
    let lines = changed.flat_map(|at| {
        let sides = [('-', old.get(at)), ('+', new.get(at))].into_iter();
        sides.filter_map(move |(sign, value)| Some(format!("{sign}{at}: {}\n", value?)))
    });
    lines.collect()
}

/// An item with a name goes by that name, so that a new variable does not shift the others.
fn flatten(path: &str, value: &Value, leaves: &mut BTreeMap<String, String>) {
    match value {
        Value::Null => {}
        Value::Object(fields) if !fields.is_empty() => {
            for (key, inner) in fields {
                flatten(&format!("{path}/{key}"), inner, leaves);
            }
        }
        Value::Array(items) if has_unique_names(items) => {
            for item in items {
                let name = item["name"].as_str().unwrap_or_default();
                flatten(&format!("{path}/{name}"), item, leaves);
            }
        }
        _ => drop(leaves.insert(path.replace(char::is_control, " "), value.to_string())),
    }
}

fn has_unique_names(items: &[Value]) -> bool {
    let names: BTreeSet<_> = items
        .iter()
        .filter_map(|item| item["name"].as_str())
        .collect();
    names.len() == items.len()
}

/// Returns why a model may not have the workload changed from one pod template to the other.
pub(crate) fn privilege_refusal(current: &Value, earlier: &Value) -> Option<String> {
    let [before, after] = [current, earlier].map(|pods| json!({"spec": {"template": pods}}));
    let why = String::from(check_difference("Deployment", &before, &after).err()?);
    Some(format!(
        "this rollback may give the pods more privileges ({why}); only a person can ask for it"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn template(pod: Value, container: Value) -> Value {
        let mut template = json!({"spec": pod});
        template["spec"]["containers"] = json!([container]);
        template["spec"]["containers"][0]["name"] = json!("api");
        template
    }

    #[test]
    fn a_rollback_stays_within_the_bounds_of_a_restore() {
        let current = template(json!({}), json!({"image": "api:2"}));
        let secret = json!({"envFrom": [{"secretRef": {"name": "db"}}]});
        for (pod, container, is_refused) in [
            (json!({}), json!({"image": "api:1"}), false),
            (json!({"hostPID": true}), json!({}), true),
            (json!({"serviceAccountName": "admin"}), json!({}), true),
            (json!({"tolerations": [{"key": "a"}]}), json!({}), true),
            (json!({}), secret, true),
        ] {
            let earlier = template(pod, container);
            let refusal = privilege_refusal(&current, &earlier);
            assert_eq!(refusal.is_some(), is_refused, "{earlier}");
        }
    }

    #[test]
    fn the_diff_names_each_field_and_hides_values_of_variables() {
        let fields = |image, password| {
            let container = json!({"image": image, "env": [{"name": "PW", "value": password}]});
            Fields::from([(TEMPLATE.to_owned(), template(json!({}), container))])
        };
        assert_eq!(
            diff(&fields("api:2", "swordfish"), &fields("api:1", "hunter2")),
            "-/spec/template/spec/containers/api/env/PW/value: \"(hidden 1)\"\n\
             +/spec/template/spec/containers/api/env/PW/value: \"(hidden 2)\"\n\
             -/spec/template/spec/containers/api/image: \"api:2\"\n\
             +/spec/template/spec/containers/api/image: \"api:1\"\n"
        );
    }
}
