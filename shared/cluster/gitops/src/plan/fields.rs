//! The fields that an action sets. They are the same as those of the Kubernetes executor, except
//! for its annotations on the workload.

use crate::pointer::FieldsByPointer;
use crate::yaml::EditResult;
use picket_core::action::Remediation;
use picket_core::kinds::{Target, restart};
use picket_core::time::Timestamp;
use serde_json::Value;

/// Formats a time in whole seconds, as kubectl does. Commit dates have the same precision.
pub(crate) fn rfc3339(at: Timestamp) -> EditResult<String> {
    jiff::Timestamp::from_second(at.0.div_euclid(1000))
        .map(|time| time.to_string())
        .map_err(|e| format!("{at} is not a valid time: {e}"))
}

/// Returns the new field values for actions that change fields of an existing object. `stamp`
/// is the time of a restart.
pub(crate) fn fields_for_action(
    remediation: &Remediation,
    object: &Value,
    stamp: &str,
) -> EditResult<FieldsByPointer> {
    match remediation {
        Remediation::RolloutRestart => Ok(restart::fields(stamp)),
        Remediation::RevertChange { revert } => super::revert::fields_to_set(revert, object),
        _ => remediation.fields(Target {
            object,
            is_manifest: true,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_executor_conformance::{memory_limit, scale};
    use serde_json::json;

    fn deployment() -> Value {
        json!({"spec": {"replicas": 3, "template": {"spec": {"containers": [
            {"name": "proxy"}, {"name": "cart", "resources": {"limits": {"memory": "1024Mi"}}}]}}}})
    }

    #[test]
    fn the_fields_are_those_of_the_direct_executor() {
        let of = |remediation: &Remediation| {
            fields_for_action(remediation, &deployment(), "2023-11-14T22:13:20Z")
        };
        let limit = of(&memory_limit("cart", 2048)).unwrap();
        assert_eq!(
            limit["/spec/template/spec/containers/1/resources/limits/memory"],
            "2Gi"
        );
        assert_eq!(limit["/spec/template/spec/containers/1/name"], "cart");
        let same = of(&memory_limit("cart", 1024)).unwrap();
        assert_eq!(
            same["/spec/template/spec/containers/1/resources/limits/memory"], "1024Mi",
            "an equal quantity must keep the notation of the manifest"
        );
        assert!(of(&memory_limit("nobody", 1024)).is_err());
        assert!(of(&scale(3, 5)).is_ok());
        assert!(
            of(&scale(1, 2)).is_err(),
            "a scale-up must not become a scale-down"
        );
        let restart = of(&Remediation::RolloutRestart).unwrap();
        assert_eq!(
            restart["/spec/template/metadata/annotations/kubectl.kubernetes.io~1restartedAt"],
            "2023-11-14T22:13:20Z"
        );
        assert_eq!(
            rfc3339(Timestamp(1_700_000_000_999)).unwrap(),
            "2023-11-14T22:13:20Z"
        );
    }
}
