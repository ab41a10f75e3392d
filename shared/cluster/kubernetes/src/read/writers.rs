//! Finds out whether Picket wrote a workload last. The server does not record this, because Picket
//! gives up the ownership of its fields.

use super::reader::count_at;
use super::rollout;
use crate::client::api::FIELD_MANAGER;
use crate::write::stamp;
use picket_core::foreign::LastWrites;
use serde_json::Value;

/// Returns who last wrote the workload's replicas and template: Picket if it created the current
/// generation, and otherwise `known`. `managedFields` never names Picket, because Picket gives up
/// the ownership of its fields.
pub(crate) fn with_picket_writes_attributed(workload: &Value, known: LastWrites) -> LastWrites {
    if !rollout::is_started_by_picket(workload) {
        return known;
    }
    let picket = || Some(FIELD_MANAGER.to_owned());
    LastWrites {
        replicas_by: picket(),
        template_by: picket(),
        ..known
    }
}

/// Returns the replicas before Picket scaled the workload to zero, while it is at zero. No manager
/// owns the number of replicas then.
pub(crate) fn replicas_before_zero(workload: &Value) -> Option<u32> {
    let entries = workload
        .pointer("/metadata/managedFields")
        .and_then(Value::as_array);
    let is_owned = entries
        .into_iter()
        .flatten()
        .any(|entry| entry.pointer("/fieldsV1/f:spec/f:replicas").is_some());
    let is_scaled_to_zero = count_at(workload, "/spec/replicas") == Some(0) && !is_owned;
    stamp::annotation_value(workload, stamp::REPLICAS_BEFORE_ZERO)
        .filter(|_| is_scaled_to_zero)?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn attributes_own_writes_to_picket() {
        let known = LastWrites {
            replicas_by: None,
            template_by: Some("helm".into()),
            ..LastWrites::default()
        };
        let deployment = |generation: i64| json!({"metadata": {"generation": generation, "annotations": { stamp::STAMPED_GENERATION: "4" }}});
        assert_eq!(
            with_picket_writes_attributed(&deployment(4), known.clone())
                .template_by
                .as_deref(),
            Some("picket")
        );
        assert_eq!(
            with_picket_writes_attributed(&deployment(5), known.clone()),
            known,
            "a generation after Picket's write must not be attributed to Picket"
        );
    }

    #[test]
    fn ignores_zero_replicas_owned_by_another_manager() {
        let resting = |replicas: u32, owner: &Value| {
            replicas_before_zero(
                &json!({"metadata": {"annotations": { stamp::REPLICAS_BEFORE_ZERO: "3" },
                "managedFields": [{"manager": "kubectl", "fieldsV1": {"f:spec": owner}}]}, "spec": { "replicas": replicas }}),
            )
        };
        assert_eq!(resting(0, &json!({"f:template": {}})), Some(3));
        assert_eq!(resting(0, &json!({"f:replicas": {}})), None);
        assert_eq!(resting(2, &json!({"f:template": {}})), None);
    }
}
