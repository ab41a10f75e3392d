//! Finds the generation in which an object was last changed by more than a fence.
//!
//! The API server increases the generation with each change of a spec. For a Deployment it also
//! counts changes of annotations, such as fences. Each fence therefore records which generations
//! came only from fences. No record covers the generation of any other write.

use super::stamp;
use crate::client::objects::Kind;
use picket_core::outcome::ObjectRef;
use serde_json::{Value, json};

/// Annotation of a Deployment, `FIRST-LAST`: between generations FIRST and LAST only the fence
/// changed.
pub const FENCED_GENERATIONS_ANNOTATION: &str = "picket.dev/fenced-generations";

/// The bytes to reserve for [`FENCED_GENERATIONS_ANNOTATION`] and the four annotations of the Deployment
/// controller, including a history of several revisions.
const RESERVED_ANNOTATION_BYTES: usize = 400;

/// Returns whether a change of this object's spec increments its generation.
pub(crate) fn increments_on_spec_change(at: &ObjectRef) -> bool {
    matches!(
        Kind::from_name(&at.kind),
        Some(
            Kind::Deployment
                | Kind::ReplicaSet
                | Kind::StatefulSet
                | Kind::DaemonSet
                | Kind::Rollout
                | Kind::NetworkPolicy
        )
    )
}

/// Returns whether a change of the annotations also increments the generation.
pub(crate) fn increments_on_annotation_change(at: &ObjectRef) -> bool {
    at.kind == Kind::Deployment.as_str()
}

/// Returns the last generation that changed more than the fence; `None` if the object has no
/// generation.
pub(crate) fn last_content_change(object: &Value) -> Option<i64> {
    let generation = object
        .pointer("/metadata/generation")
        .and_then(Value::as_i64)?;
    let noted = stamp::annotation_value(object, FENCED_GENERATIONS_ANNOTATION).and_then(|note| {
        let (first, last) = note.split_once('-')?;
        Some((first.parse().ok()?, last.parse().ok()?))
    });
    Some(match noted {
        Some((first, last)) if last == generation && first < last => first,
        _ => generation,
    })
}

/// Returns the value of [`FENCED_GENERATIONS_ANNOTATION`] for the next fence on this version of the object.
pub(crate) fn next_fenced_generations(at: &ObjectRef, object: &Value) -> Option<String> {
    let next = object
        .pointer("/metadata/generation")
        .and_then(Value::as_i64)?
        + 1;
    increments_on_annotation_change(at)
        .then(|| last_content_change(object).map(|first| format!("{first}-{next}")))?
}

/// Returns a placeholder that a dry run writes to check that there is room for the annotation. The
/// Deployment controller copies the annotations to the `ReplicaSet` and adds its own; if they do
/// not fit, the rollout stops.
pub(crate) fn placeholder_annotation(at: &ObjectRef) -> Option<(String, Value)> {
    increments_on_annotation_change(at).then(|| {
        (
            stamp::annotation_pointer(FENCED_GENERATIONS_ANNOTATION),
            json!("0".repeat(RESERVED_ANNOTATION_BYTES)),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_generations_from_fences() {
        let at = Kind::Deployment.object_ref("shop", "cart");
        let mut object = json!({"metadata": {"generation": 4, "annotations": {}}});
        assert_eq!(last_content_change(&object), Some(4));
        for generation in [5, 6] {
            object["metadata"]["annotations"][FENCED_GENERATIONS_ANNOTATION] =
                json!(next_fenced_generations(&at, &object).unwrap());
            object["metadata"]["generation"] = json!(generation);
            assert_eq!(
                last_content_change(&object),
                Some(4),
                "a fence must not count as a content change"
            );
        }
        object["metadata"]["generation"] = json!(7);
        assert_eq!(
            last_content_change(&object),
            Some(7),
            "a generation after the annotation's range must count as a content change"
        );
        assert_eq!(
            next_fenced_generations(&at, &object).as_deref(),
            Some("7-8")
        );
    }

    #[test]
    fn ignores_invalid_annotation() {
        for note in ["", "4", "7-7", "9-7", "x-7", "3-8"] {
            let object = json!({"metadata": {"generation": 7, "annotations": { FENCED_GENERATIONS_ANNOTATION: note }}});
            assert_eq!(last_content_change(&object), Some(7), "{note}");
        }
        assert_eq!(last_content_change(&json!({"metadata": {}})), None);
        assert_eq!(
            next_fenced_generations(
                &Kind::NetworkPolicy.object_ref("shop", "cart"),
                &json!({"metadata": {"generation": 1}})
            ),
            None,
            "a NetworkPolicy needs no record, because a fence keeps its generation"
        );
    }
}
