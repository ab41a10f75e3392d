//! Renews a certificate as `cmctl renew` does: by the condition `Issuing` of its Certificate.
//!
//! A write to a status cannot change annotations, so a renewal has two writes. The first stamps the
//! Certificate. The second sets the condition, on the version that the first returned [M3].

use super::executor::resource_version;
use super::stamp;
use crate::client::objects::{Kind, VersionedStore, WriteMode};
use crate::read::reader::text_at;
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use picket_inventory::sanitised_message;
use serde_json::{Value, json};

const ISSUING_CONDITION: &str = "Issuing";
const LAST_FAILURE_POINTER: &str = "/status/lastFailureTime";

pub(crate) fn is_certificate(at: &ObjectRef) -> bool {
    at.kind == Kind::Certificate.as_str()
}

/// Returns the Certificates that write a Secret.
pub(crate) async fn list_for_secret<O: VersionedStore>(
    objects: &O,
    secret: &ObjectRef,
) -> PortResult<Vec<(ObjectRef, Value)>> {
    let all = match objects
        .list(Kind::Certificate, Some(&secret.namespace))
        .await
    {
        Err(PortError::NotFound { .. }) => Vec::new(),
        answer => answer?,
    };
    let named = |object: Value| {
        let name = text_at(&object, "/metadata/name")?;
        Some((
            Kind::Certificate.object_ref(&secret.namespace, name),
            object,
        ))
    };
    Ok(all
        .into_iter()
        .filter(|object| writes_secret(object, secret))
        .filter_map(named)
        .collect())
}

pub(crate) fn writes_secret(certificate: &Value, secret: &ObjectRef) -> bool {
    certificate["spec"]["secretName"] == secret.name
}

/// Returns the only Certificate that writes a Secret.
pub(crate) async fn find_for_secret<O: VersionedStore>(
    objects: &O,
    secret: &ObjectRef,
) -> PortResult<(ObjectRef, Value)> {
    let mut found = list_for_secret(objects, secret).await?;
    let why = match found.len() {
        1 => return Ok(found.remove(0)),
        0 => "no cert-manager Certificate manages it, so it must be renewed manually",
        _ => "several Certificates write it and overwrite each other",
    };
    Err(PortError::refused(
        format!("Secret {}/{}", secret.namespace, secret.name),
        why,
    ))
}

fn conditions(object: &Value) -> impl Iterator<Item = &Value> {
    object["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten()
}

fn find_condition<'a>(object: &'a Value, name: &str) -> &'a Value {
    conditions(object)
        .find(|condition| condition["type"] == name)
        .unwrap_or(&Value::Null)
}

/// Returns why a renewal would not help now.
pub(crate) async fn renewal_refusal_reason<O: VersionedStore>(
    objects: &O,
    certificate: &Value,
) -> PortResult<Option<String>> {
    let field = |pointer| text_at(certificate, pointer).unwrap_or_default();
    let (namespace, name) = (field("/metadata/namespace"), field("/metadata/name"));
    let issuing = find_condition(certificate, ISSUING_CONDITION);
    if issuing["status"] == "True" {
        return Ok(Some(format!(
            "cert-manager is issuing it already; see `cmctl -n {namespace} status certificate \
             {name}`"
        )));
    }
    if text_at(certificate, LAST_FAILURE_POINTER).is_none()
        || has_issuer_recovered(objects, namespace, certificate).await?
    {
        return Ok(None);
    }
    let reason = sanitised_message(text_at(issuing, "/message").unwrap_or("no reason given"));
    Ok(Some(format!(
        "its last issuance failed ({reason}); fix the cause, then run `cmctl -n {namespace} renew \
         {name}`"
    )))
}

/// Returns whether the issuer became ready after the last failure.
async fn has_issuer_recovered<O: VersionedStore>(
    objects: &O,
    namespace: &str,
    certificate: &Value,
) -> PortResult<bool> {
    let field = |key: &str| {
        certificate["spec"]["issuerRef"][key]
            .as_str()
            .unwrap_or_default()
    };
    let at = match (field("group"), field("kind")) {
        ("" | "cert-manager.io", "" | "Issuer") => {
            Kind::Issuer.object_ref(namespace, field("name"))
        }
        ("" | "cert-manager.io", "ClusterIssuer") => {
            Kind::ClusterIssuer.object_ref("", field("name"))
        }
        _ => return Ok(false),
    };
    let issuer = match objects.get(&at).await {
        Err(PortError::NotFound { .. } | PortError::Refused { .. }) => return Ok(false),
        answer => answer?,
    };
    let time = |object, pointer| text_at(object, pointer)?.parse::<jiff::Timestamp>().ok();
    let ready = find_condition(&issuer, "Ready");
    let times = time(ready, "/lastTransitionTime").zip(time(certificate, LAST_FAILURE_POINTER));
    Ok(ready["status"] == "True" && times.is_some_and(|(recovered, failed)| recovered > failed))
}

/// Sets the condition `Issuing` on this version of the Certificate.
pub(crate) async fn request_issuance<O: VersionedStore>(
    objects: &O,
    at: &ObjectRef,
    certificate: &Value,
    now: Timestamp,
    mode: WriteMode,
) -> PortResult<Value> {
    let time = stamp::rfc3339(now).map_err(|why| PortError::refused(&at.name, why))?;
    let mut all: Vec<Value> = conditions(certificate)
        .filter(|condition| condition["type"] != ISSUING_CONDITION)
        .cloned()
        .collect();
    all.push(json!({
        "type": ISSUING_CONDITION, "status": "True", "reason": "ManuallyTriggered",
        "message": "Picket requested a new certificate", "lastTransitionTime": time,
        "observedGeneration": certificate["metadata"]["generation"],
    }));
    let patch = json!({
        "metadata": {"resourceVersion": resource_version(Some(certificate))},
        "status": {"conditions": all},
    });
    objects.patch_status(at, &patch, mode).await
}

/// Returns whether an issuance is running, has succeeded or has failed since `before`.
pub(crate) fn has_issuance_started(before: &Value, current: &Value) -> bool {
    find_condition(current, ISSUING_CONDITION)["status"] == "True"
        || ["/status/revision", LAST_FAILURE_POINTER]
            .iter()
            .any(|pointer| before.pointer(pointer) != current.pointer(pointer))
}
