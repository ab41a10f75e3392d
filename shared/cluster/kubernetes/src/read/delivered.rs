//! Checks whether the cluster contains the change of a manifest.

use super::reader::text_at;
use crate::client::objects::{Kind, VersionedStore};
use crate::write::rollback;
use picket_core::masking::{CHANGED_AT_S, TEMPLATE_DIGEST};
use picket_core::outcome::Receipt;
use picket_core::ports::PortResult;
use picket_core::quantity;
use serde_json::Value;
use std::collections::BTreeMap;

/// The kinds for which the observer waits until a commit is synced.
pub(crate) const AWAITED: [Kind; 7] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::Service,
    Kind::Ingress,
    Kind::HorizontalPodAutoscaler,
    Kind::ConfigMap,
];

/// Implements [`picket_core::ports::ClusterReader::shows`].
pub(crate) async fn is_in_cluster<O: VersionedStore>(
    objects: &O,
    receipt: &Receipt,
) -> PortResult<bool> {
    if receipt.steps.is_empty() {
        return has_object(objects, receipt).await;
    }
    for step in &receipt.steps {
        if !has_object(objects, step).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn has_object<O: VersionedStore>(objects: &O, receipt: &Receipt) -> PortResult<bool> {
    let at = receipt.object.to_cluster_object();
    let kind = at.as_ref().and_then(|at| Kind::from_name(&at.kind));
    let Some((at, kind)) = at.zip(kind.filter(|kind| AWAITED.contains(kind))) else {
        return Ok(true);
    };
    let all = match objects.list(kind, Some(&at.namespace)).await {
        Err(error) if error.is_missing_permission() && kind != Kind::Deployment => return Ok(true),
        answer => answer?,
    };
    let mut named = (all.iter()).filter(|one| text_at(one, "/metadata/name") == Some(&at.name));
    Ok(named.any(|object| match kind {
        // The list has no contents, so a write since the commit stands for its sync.
        Kind::ConfigMap => is_written_since(object, "", receipt.applied_at.0.div_euclid(1000)),
        _ => has_fields(object, &receipt.after) && has_masked_fields(object, receipt),
    }))
}

/// A direct write has a digest. A manifest lacks the server's defaults, so a commit has none: if it
/// shows no field, a write of the template since then stands for its sync.
fn has_masked_fields(workload: &Value, receipt: &Receipt) -> bool {
    if let Some(digest) = receipt.after.get(TEMPLATE_DIGEST) {
        return *digest == rollback::digest_of(workload, &workload["spec"]["template"]);
    }
    let shows_a_field = receipt.after.keys().any(|key| key.starts_with("/spec/"));
    let second = receipt.before.get(CHANGED_AT_S).and_then(Value::as_i64);
    shows_a_field
        || second.is_none_or(|at| is_written_since(workload, "/fieldsV1/f:spec/f:template", at))
}

/// Counts the entries of `managedFields` that have something at the pointer `owned`.
fn is_written_since(object: &Value, owned: &str, second: i64) -> bool {
    let writes = object["metadata"]["managedFields"].as_array();
    let writes = writes.into_iter().flatten();
    let time = |write| text_at(write, "/time")?.parse::<jiff::Timestamp>().ok();
    let mut times = writes
        .filter(|write| write.pointer(owned).is_some())
        .filter_map(time);
    times.any(|time| time.as_second() >= second)
}

/// Returns whether the object has these fields of its manifest. Defaults that the server adds are
/// ignored, and equal quantities match in any notation. Pointers outside `/spec/` and `/metadata/`
/// are skipped, because they describe the commit.
fn has_fields(object: &Value, fields: &BTreeMap<String, Value>) -> bool {
    let of_object =
        |pointer: &str| pointer.starts_with("/spec/") || pointer.starts_with("/metadata/");
    // A field that a rollback removes may get a default, so it counts only if nothing else changes.
    let has_values = fields.iter().any(|(pointer, wanted)| {
        of_object(pointer) && !pointer.ends_with("/name") && !wanted.is_null()
    });
    fields
        .iter()
        .filter(|(pointer, wanted)| of_object(pointer) && !(has_values && wanted.is_null()))
        .all(|(pointer, wanted)| is_superset_of(object.pointer(pointer), wanted))
}

fn is_superset_of(existing: Option<&Value>, wanted: &Value) -> bool {
    match (existing, wanted) {
        // The server leaves out empty values.
        (None | Some(Value::Null), wanted) => {
            ["null", "{}", "[]", "\"\"", "0", "false"].contains(&wanted.to_string().as_str())
        }
        (Some(Value::Object(existing)), Value::Object(wanted)) => wanted
            .iter()
            .all(|(key, value)| is_superset_of(existing.get(key), value)),
        (Some(Value::Array(existing)), Value::Array(wanted)) => {
            existing.len() == wanted.len()
                && existing
                    .iter()
                    .zip(wanted)
                    .all(|(existing, wanted)| is_superset_of(Some(existing), wanted))
        }
        (Some(existing), wanted) => {
            existing == wanted
                || quantity::parse_json_field(existing)
                    .is_some_and(|amount| Some(amount) == quantity::parse_json_field(wanted))
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use serde_json::json;

    #[tokio::test]
    async fn waits_for_the_sync_of_a_revert() {
        let objects = crate::InMemoryObjects::default();
        for kind in [Kind::Service, Kind::ConfigMap] {
            let receipt = committed_receipt(kind);
            for (time, is_synced) in [
                ("1970-01-01T00:00:59Z", false),
                ("1970-01-01T00:01:00Z", true),
            ] {
                objects.put(json!({"kind": kind.as_str(), "spec": {"synced": is_synced},
                    "metadata": {"namespace": "shop", "name": "cart", "managedFields": [{"time": time}]}}));
                assert_eq!(is_in_cluster(&objects, &receipt).await, Ok(is_synced));
            }
        }
    }

    #[tokio::test]
    async fn waits_for_the_sync_of_a_commit_that_shows_no_field() {
        let objects = crate::InMemoryObjects::default();
        let mut receipt = committed_receipt(Kind::Deployment);
        let argument = "/spec/template/spec/containers/0/args/0".to_owned();
        receipt.after = [(argument, json!("k7Qz"))].into();
        receipt.before = [(CHANGED_AT_S.to_owned(), json!(60))].into();
        let receipt = receipt.masked();
        for (time, owned, is_synced) in [
            ("1970-01-01T00:00:59Z", "f:template", false),
            ("1970-01-01T00:01:00Z", "f:replicas", false),
            ("1970-01-01T00:01:00Z", "f:template", true),
        ] {
            let write = json!({"time": time, "fieldsV1": {"f:spec": {owned: {}}}});
            objects.put(json!({"kind": "Deployment",
                "metadata": {"namespace": "shop", "name": "cart", "managedFields": [write]}}));
            assert_eq!(is_in_cluster(&objects, &receipt).await, Ok(is_synced));
        }
    }

    #[tokio::test]
    async fn waits_for_the_sync_of_every_step() {
        let objects = crate::InMemoryObjects::default();
        let mut receipt = committed_receipt(Kind::Service);
        receipt.steps = [Kind::Service, Kind::Deployment]
            .map(committed_receipt)
            .into();
        for (kind, is_synced) in [("Service", false), ("Deployment", true)] {
            objects.put(json!({"kind": kind, "spec": {"synced": true},
                "metadata": {"namespace": "shop", "name": "cart"}}));
            assert_eq!(is_in_cluster(&objects, &receipt).await, Ok(is_synced));
        }
    }

    pub(crate) fn committed_receipt(kind: Kind) -> Receipt {
        let mut object = kind.object_ref("shop", "cart");
        object
            .kind
            .insert_str(0, picket_core::outcome::GIT_KIND_PREFIX);
        Receipt {
            object,
            before: BTreeMap::new(),
            after: [("/spec/synced".to_owned(), json!(true))].into(),
            resource_version_before: String::new(),
            resource_version_after: String::new(),
            applied_at: picket_core::time::Timestamp(60_500),
            steps: Vec::new(),
        }
    }

    #[test]
    fn ignores_defaults_and_detects_changed_values() {
        let live = json!({"spec": {"replicas": 5, "template": {"spec": {"dnsPolicy": "ClusterFirst", "containers": [
            {"name": "cart", "image": "cart:1", "imagePullPolicy": "Always", "resources": {"limits": {"memory": "1Gi", "cpu": "1"}}}]}}}});
        let has_fields =
            |pointer: &str, value: Value| has_fields(&live, &[(pointer.to_owned(), value)].into());
        assert!(has_fields("/spec/replicas", json!(5)) && !has_fields("/spec/replicas", json!(4)));
        assert!(has_fields(
            "/spec/template/spec/containers/0/resources/limits/memory",
            json!("1024Mi")
        ));
        assert!(has_fields(
            "/spec/template/spec/containers/0/resources/limits/cpu",
            json!(1)
        ));
        assert!(has_fields(
            "/spec/template",
            json!({"spec": {"containers": [{"name": "cart", "image": "cart:1"}]}})
        ));
        assert!(!has_fields(
            "/spec/template",
            json!({"spec": {"containers": [{"name": "cart", "image": "cart:2"}]}})
        ));
        assert!(!has_fields(
            "/spec/template",
            json!({"spec": {"containers": []}})
        ));
        assert!(
            has_fields("/spec/paused", Value::Null) && !has_fields("/spec/paused", json!(true))
        );
        assert!(
            has_fields("/commit/Picket-Action-Id", json!("act-1")),
            "commit fields are skipped"
        );
    }
}
