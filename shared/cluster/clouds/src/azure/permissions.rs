//! Evaluates the permissions on a resource (public document: Azure RBAC REST API,
//! "Permissions - List For Resource").

use picket_core::pattern::matches;
use serde_json::Value;

pub(super) const API_VERSION: &str = "2022-04-01";

/// Returns whether the permissions allow an action, or `None` if the list is invalid.
pub(super) fn allows_action(list: &Value, action: &str) -> Option<bool> {
    let roles = list.get("value")?.as_array()?;
    let any = |role: &Value, field: &str| {
        role[field].as_array().is_some_and(|patterns| {
            patterns
                .iter()
                .filter_map(Value::as_str)
                .any(|pattern| matches(pattern, action))
        })
    };
    Some(
        roles
            .iter()
            .any(|role| any(role, "actions") && !any(role, "notActions")),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const WRITE_ACTION: &str = "Microsoft.Compute/virtualMachineScaleSets/write";

    #[test]
    fn applies_patterns_and_exclusions() {
        for (actions, not_actions, allowed) in [
            (json!(["*"]), json!([]), true),
            (json!(["Microsoft.Compute/*"]), json!([]), true),
            (
                json!(["microsoft.compute/virtualmachinescalesets/WRITE"]),
                json!([]),
                true,
            ),
            (json!(["*/read"]), json!([]), false),
            (json!(["*"]), json!(["Microsoft.Compute/*/write"]), false),
            (
                json!(["Microsoft.Compute/virtualMachineScaleSets"]),
                json!([]),
                false,
            ),
            (json!([]), json!([]), false),
        ] {
            let list = json!({"value": [{"actions": actions, "notActions": not_actions}]});
            assert_eq!(allows_action(&list, WRITE_ACTION), Some(allowed), "{list}");
        }
        assert_eq!(allows_action(&json!({}), WRITE_ACTION), None);
    }
}
