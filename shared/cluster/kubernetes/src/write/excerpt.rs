//! Cuts a ConfigMap down to what a write and its proof need, before it goes into the journal. Its
//! other keys can hold credentials, and so can annotations: `kubectl apply` copies all data into one.

use super::patch::{FieldsByPointer, values_at, with_fields};
use super::{plan, stamp};
use picket_core::action::Digest;
use serde_json::{Value, json};

/// The key under which an excerpt has the digest of the whole object.
const DIGEST_KEY: &str = "contentDigest";
const IDENTITY_POINTERS: [&str; 3] = [
    "/metadata/uid",
    "/metadata/resourceVersion",
    "/metadata/generation",
];

/// Returns the object's identity, Picket's marks, the present values of `written`, and a digest.
pub(crate) fn of(object: &Value, written: &FieldsByPointer) -> Result<Value, String> {
    let marks = [stamp::ACTION_ID, stamp::FENCING_TOKEN].map(stamp::annotation_pointer);
    let mut kept = Vec::from(IDENTITY_POINTERS.map(str::to_owned));
    kept.extend(marks.into_iter().chain(written.keys().cloned()));
    let digest = json!({ DIGEST_KEY: digest_of(object) });
    with_fields(&digest, &values_at(object, &kept))
}

/// Returns whether `current` has the content of which `before` is an excerpt. `None` if `before` is
/// a whole object, as in the journals of earlier releases.
pub(crate) fn matches(before: &Value, current: &Value) -> Option<bool> {
    Some(*before.get(DIGEST_KEY)? == digest_of(current))
}

fn digest_of(object: &Value) -> String {
    let mut content = plan::comparable_content(object);
    content.sort_all_objects();
    Digest::of(content.to_string().as_bytes()).0
}
