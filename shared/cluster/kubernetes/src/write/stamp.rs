//! Defines the annotations with which Picket marks its writes (stamps) and blocks outdated ones
//! (fences).

use super::patch::FieldsByPointer;
use super::{generation, history};
use crate::client::objects::Kind;
use picket_core::ids::EntryId;
use picket_core::outcome::ObjectRef;
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use serde_json::{Value, json};

/// The ledger entry of the last action on this object.
pub const ACTION_ID: &str = "picket.dev/action-id";
/// The highest fencing token that this object has accepted (I3).
pub const FENCING_TOKEN: &str = "picket.dev/fencing-token";
/// The ledger entry that created this object. The admission policy lets Picket delete no others.
pub const CREATED_BY: &str = "picket.dev/created-by";
/// On the cluster's fence: the highest token that Picket has written to any target.
pub(crate) const HIGHEST_TOKEN: &str = "picket.dev/highest-token";
/// Above all real tokens. With a leading zero it has the 18 digits that the policies accept.
pub(crate) const TOKEN_MAX: FencingToken = FencingToken(99_999_999_999_999_999);
/// The `metadata.generation` that Picket's write created. A rollout of a later generation belongs
/// to another client.
pub const STAMPED_GENERATION: &str = "picket.dev/stamped-generation";

/// The replicas of a workload before Picket scaled it to zero. Picket restores this number when the
/// workload is needed again.
pub const REPLICAS_BEFORE_ZERO: &str = "picket.dev/replicas-before-zero";

/// Returns the JSON pointer of an annotation.
pub(crate) fn annotation_pointer(key: &str) -> String {
    format!(
        "/metadata/annotations/{}",
        super::patch::escape_segment(key)
    )
}

/// Returns the value of an annotation.
pub(crate) fn annotation_value<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object
        .get("metadata")?
        .get("annotations")?
        .get(key)?
        .as_str()
}

/// Returns the fencing token in an object's annotations.
pub(crate) fn fencing_token(object: &Value) -> Option<FencingToken> {
    token_in(object, FENCING_TOKEN)
}

pub(crate) fn token_in(object: &Value, key: &str) -> Option<FencingToken> {
    let token = annotation_value(object, key)?.parse().ok();
    token.map(FencingToken).filter(|token| *token <= TOKEN_MAX)
}

/// Returns whether the object's action id annotation names this ledger entry.
pub(crate) fn is_stamped_by(object: &Value, entry: &EntryId) -> bool {
    annotation_value(object, ACTION_ID) == Some(entry.as_str())
}

pub(crate) fn rfc3339(at: Timestamp) -> Result<String, String> {
    k8s_openapi::jiff::Timestamp::from_millisecond(at.0)
        .map(|t| t.to_string())
        .map_err(|e| format!("{at} is not a valid time: {e}"))
}

/// Returns the annotations that mark a write as Picket's, including the action's id and fencing
/// token.
pub(crate) fn stamp_fields(
    at: &ObjectRef,
    target: Option<&Value>,
    work: &Work,
    entry: &EntryId,
    token: FencingToken,
) -> FieldsByPointer {
    let mut fields = FieldsByPointer::from([
        (annotation_pointer(ACTION_ID), json!(entry.as_str())),
        (annotation_pointer(FENCING_TOKEN), json!(token.to_string())),
    ]);
    // The server increases the generation by one for a write that changes the spec, and every
    // action on an object with a generation does.
    if generation::increments_on_spec_change(at) {
        let existing = target
            .and_then(|object| object.pointer("/metadata/generation"))
            .and_then(Value::as_i64)
            .unwrap_or(0);
        fields.insert(
            annotation_pointer(STAMPED_GENERATION),
            json!((existing + 1).to_string()),
        );
    }
    if generation::increments_on_annotation_change(at) {
        fields.insert(
            annotation_pointer(generation::FENCED_GENERATIONS_ANNOTATION),
            Value::Null,
        );
    }
    // Restarting an Argo Rollout creates no revision.
    if let Some(cause) =
        history::change_cause(work, entry).filter(|_| at.kind != Kind::Rollout.as_str())
    {
        fields.insert(
            annotation_pointer(history::CHANGE_CAUSE_ANNOTATION),
            json!(cause),
        );
    }
    fields
}

/// Returns a fence that blocks all writes of `claim`.
///
/// One more than the claim's token is enough. The tokens of a scope strictly increase (I2), so the
/// next claim has at least this token, and the API server refuses only lower ones.
pub(crate) const fn fence_above(claim: FencingToken) -> FencingToken {
    FencingToken(claim.0.saturating_add(1))
}
