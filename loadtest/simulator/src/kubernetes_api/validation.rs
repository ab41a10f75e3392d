//! Validates the kinds of objects that Picket changes. A wrong type gives 400, and a wrong value
//! gives 422.

use super::resource::Resource;
use super::status::Status;
use crate::store::{ObjectKey, ObjectStore};
use picket_core::quantity;
use serde_json::Value;

/// Maximum total size of an object's annotation keys and values.
const ANNOTATIONS_BYTES_MAX: usize = 262_144;

/// Validates an object before it is stored. `old` is the current version.
pub(super) fn validate(
    resource: &Resource,
    name: &str,
    old: Option<&Value>,
    new: &Value,
) -> Result<(), Status> {
    for field in ["labels", "annotations"] {
        let entries = &new["metadata"][field];
        let texts = entries.is_null()
            || entries
                .as_object()
                .is_some_and(|map| map.values().all(Value::is_string));
        if !texts {
            return Err(Status::bad_request(format!(
                "metadata.{field} holds something that is not text"
            )));
        }
    }
    let annotations = new["metadata"]["annotations"]
        .as_object()
        .into_iter()
        .flatten();
    if annotations
        .map(|(key, value)| key.len() + value.as_str().map_or(0, str::len))
        .sum::<usize>()
        > ANNOTATIONS_BYTES_MAX
    {
        let why = format!("Too long: may not be more than {ANNOTATIONS_BYTES_MAX} bytes");
        return Err(Status::invalid(
            resource,
            name,
            "metadata.annotations",
            &why,
        ));
    }
    if !is_valid_name(name) {
        return Err(Status::invalid(
            resource,
            name,
            "metadata.name",
            "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, \
             '-' or '.'",
        ));
    }
    let invalid = |field: &str, why: &str| Err(Status::invalid(resource, name, field, why));
    match resource.kind {
        "Deployment" => validate_deployment(&invalid, old, new),
        "StatefulSet" => validate_stateful_set(&invalid, old, new),
        "PersistentVolumeClaim" => validate_volume_claim(&invalid, old, new),
        "Secret" if old.is_some_and(|old| old["type"] != new["type"]) => {
            invalid("type", "field is immutable")
        }
        "NetworkPolicy" => validate_network_policy(&invalid, new),
        "HorizontalPodAutoscaler" => validate_autoscaler(&invalid, new),
        _ => Ok(()),
    }
}

fn is_valid_name(name: &str) -> bool {
    let ends = |b: Option<&u8>| b.is_some_and(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    let bytes = name.as_bytes();
    bytes.len() <= 253
        && ends(bytes.first())
        && ends(bytes.last())
        && bytes
            .iter()
            .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || *b == b'-' || *b == b'.')
}

fn validate_deployment(
    invalid: &dyn Fn(&str, &str) -> Result<(), Status>,
    old: Option<&Value>,
    new: &Value,
) -> Result<(), Status> {
    let spec = &new["spec"];
    match &spec["replicas"] {
        Value::Null => {}
        Value::Number(n) if n.as_i64().is_none() => {
            return Err(Status::bad_request("spec.replicas is not a whole number"));
        }
        Value::Number(n) if n.as_i64().is_some_and(|n| n < 0) => {
            return invalid("spec.replicas", "must be greater than or equal to 0");
        }
        Value::Number(_) => {}
        _ => return Err(Status::bad_request("spec.replicas is not a number")),
    }
    let selector = spec["selector"]["matchLabels"].as_object();
    let expressions = spec["selector"]["matchExpressions"].as_array();
    if selector.is_none_or(serde_json::Map::is_empty) && expressions.is_none_or(Vec::is_empty) {
        return invalid("spec.selector", "Required value");
    }
    if old.is_some_and(|old| old["spec"]["selector"] != spec["selector"]) {
        return invalid(
            "spec.selector",
            &format!("Invalid value: {}: field is immutable", spec["selector"]),
        );
    }
    let labels = &spec["template"]["metadata"]["labels"];
    if selector.is_some_and(|selector| {
        selector
            .iter()
            .any(|(key, value)| labels.get(key) != Some(value))
    }) {
        return invalid(
            "spec.template.metadata.labels",
            "`selector` does not match template `labels`",
        );
    }
    let containers = spec["template"]["spec"]["containers"].as_array();
    if containers.is_none_or(Vec::is_empty) {
        return invalid("spec.template.spec.containers", "Required value");
    }
    for (index, container) in containers.into_iter().flatten().enumerate() {
        let at = format!("spec.template.spec.containers[{index}]");
        if container["name"].as_str().is_none_or(str::is_empty) {
            return invalid(&format!("{at}.name"), "Required value");
        }
        validate_resources(invalid, &format!("{at}.resources"), &container["resources"])?;
    }
    Ok(())
}

fn validate_stateful_set(
    invalid: &dyn Fn(&str, &str) -> Result<(), Status>,
    old: Option<&Value>,
    new: &Value,
) -> Result<(), Status> {
    const MUTABLE_FIELDS: [&str; 7] = [
        "replicas",
        "ordinals",
        "template",
        "updateStrategy",
        "revisionHistoryLimit",
        "persistentVolumeClaimRetentionPolicy",
        "minReadySeconds",
    ];
    let rest = |set: &Value| {
        let mut spec = set["spec"].clone();
        if let Value::Object(spec) = &mut spec {
            spec.retain(|field, _| !MUTABLE_FIELDS.contains(&field.as_str()));
        }
        spec
    };
    if old.is_none_or(|old| rest(old) == rest(new)) {
        return Ok(());
    }
    let (last, first) = MUTABLE_FIELDS.split_last().unwrap_or((&"", &[]));
    let first: Vec<_> = first.iter().map(|field| format!("'{field}'")).collect();
    let why = format!(
        "updates to statefulset spec for fields other than {} and '{last}' are forbidden",
        first.join(", ")
    );
    invalid("spec", &format!("Forbidden: {why}"))
}

fn validate_resources(
    invalid: &dyn Fn(&str, &str) -> Result<(), Status>,
    at: &str,
    resources: &Value,
) -> Result<(), Status> {
    let amount = |part: &str, name: &str| quantity::parse_json_field(&resources[part][name]);
    for part in ["requests", "limits"] {
        for (name, _) in resources[part].as_object().into_iter().flatten() {
            match amount(part, name) {
                None => {
                    return Err(Status::bad_request(format!(
                        "{at}.{part}.{name} is no quantity"
                    )));
                }
                Some(value) if value < 0.0 => {
                    return invalid(
                        &format!("{at}.{part}.{name}"),
                        "must be greater than or equal to 0",
                    );
                }
                Some(_) => {}
            }
        }
    }
    for name in ["cpu", "memory"] {
        if let (Some(request), Some(limit)) = (amount("requests", name), amount("limits", name))
            && request > limit
        {
            return invalid(
                &format!("{at}.requests"),
                &format!("must be less than or equal to {name} limit"),
            );
        }
    }
    Ok(())
}

fn validate_volume_claim(
    invalid: &dyn Fn(&str, &str) -> Result<(), Status>,
    old: Option<&Value>,
    new: &Value,
) -> Result<(), Status> {
    let size = |claim: &Value| {
        quantity::parse_json_field(&claim["spec"]["resources"]["requests"]["storage"])
    };
    let Some(wanted) = size(new) else {
        return invalid("spec.resources.requests.storage", "Required value");
    };
    if wanted <= 0.0 {
        return invalid(
            "spec.resources.requests.storage",
            "must be greater than zero",
        );
    }
    let Some(old) = old else { return Ok(()) };
    if size(old).is_some_and(|stored| wanted < stored) {
        return invalid(
            "spec.resources.requests.storage",
            "field can not be less than previous value",
        );
    }
    let rest = |claim: &Value| {
        let mut spec = claim["spec"].clone();
        if let Value::Object(spec) = &mut spec {
            spec.remove("resources");
        }
        spec
    };
    let is_bound = old["status"]["phase"] == "Bound";
    if rest(old) != rest(new) || (!is_bound && size(old) != Some(wanted)) {
        return invalid(
            "spec",
            "Forbidden: spec is immutable after creation except resources.requests and \
             volumeAttributesClassName for bound claims",
        );
    }
    Ok(())
}

/// Checks that the claim's storage class allows volume expansion. Expansion is allowed if the class
/// is unknown.
pub(super) fn check_volume_expansion(
    store: &ObjectStore,
    resource: &Resource,
    name: &str,
    old: &Value,
    new: &Value,
) -> Result<(), Status> {
    let size = |claim: &Value| claim.pointer("/spec/resources/requests/storage").cloned();
    if resource.kind != "PersistentVolumeClaim" || size(old) == size(new) {
        return Ok(());
    }
    let class = new["spec"]["storageClassName"].as_str().and_then(|class| {
        store.get(&ObjectKey::new(
            "storage.k8s.io/v1",
            "StorageClass",
            "",
            class,
        ))
    });
    if class.is_none_or(|class| class["allowVolumeExpansion"] == true) {
        return Ok(());
    }
    let why = "only dynamically provisioned pvc can be resized and the storageclass that \
               provisions the pvc must support resize";
    Err(Status::forbidden_because(resource, name, why))
}

fn validate_autoscaler(
    invalid: &dyn Fn(&str, &str) -> Result<(), Status>,
    new: &Value,
) -> Result<(), Status> {
    let (min, max) = (
        new["spec"]["minReplicas"].as_i64().unwrap_or(1),
        new["spec"]["maxReplicas"].as_i64().unwrap_or(0),
    );
    match () {
        () if min < 1 => invalid(
            "spec.minReplicas",
            &format!("Invalid value: {min}: must be greater than or equal to 1"),
        ),
        () if max < 1 => invalid(
            "spec.maxReplicas",
            &format!("Invalid value: {max}: must be greater than 0"),
        ),
        () if max < min => invalid(
            "spec.maxReplicas",
            &format!("Invalid value: {max}: must be greater than or equal to `minReplicas`"),
        ),
        () => Ok(()),
    }
}

fn validate_network_policy(
    invalid: &dyn Fn(&str, &str) -> Result<(), Status>,
    new: &Value,
) -> Result<(), Status> {
    let spec = &new["spec"];
    if !spec["podSelector"].is_object() {
        return invalid("spec.podSelector", "Required value");
    }
    let types = spec["policyTypes"].as_array();
    if types.is_some_and(|types| types.iter().any(|t| t != "Ingress" && t != "Egress")) {
        return invalid(
            "spec.policyTypes",
            "supported values: \"Ingress\", \"Egress\"",
        );
    }
    Ok(())
}
