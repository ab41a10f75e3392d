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
        let allows = |actions: &[&str], not_actions: &[&str]| {
            let list = json!({"value": [{"actions": actions, "notActions": not_actions}]});
            allows_action(&list, WRITE_ACTION)
        };
        for (action, allowed) in [
            ("*", true),
            ("Microsoft.Compute/*", true),
            ("microsoft.compute/virtualmachinescalesets/WRITE", true),
            ("*/read", false),
            ("Microsoft.Compute/virtualMachineScaleSets", false),
        ] {
            assert_eq!(allows(&[action], &[]), Some(allowed), "{action}");
        }
        assert_eq!(allows(&["*"], &["Microsoft.Compute/*/write"]), Some(false));
        assert_eq!(allows(&[], &[]), Some(false));
        assert_eq!(allows_action(&json!({}), WRITE_ACTION), None);
    }
}
