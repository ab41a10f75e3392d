//! The tags on Azure resources that record the last action and the fence.
//!
//! Azure does not allow `< > % & \ ? /` in tag names and ignores their case. Therefore the prefix
//! is `picket.dev.` instead of `picket.dev/`.

use picket_core::action::Digest;
use picket_core::ids::EntryId;
use picket_core::scope::FencingToken;
use serde_json::{Map, Value, json};

/// The ledger entry of the last action on this resource.
pub(super) const ACTION_ID_TAG: &str = "picket.dev.action-id";
/// The highest token that the resource has accepted.
pub(super) const FENCING_TOKEN_TAG: &str = "picket.dev.fencing-token";
/// A digest of the resource version (ETag) at which the last fence was raised. It later tells
/// `prove` that the fence, and not the action's write, replaced that version.
pub(super) const FENCED_VERSION_TAG: &str = "picket.dev.fenced-version";
/// Picket does not change a resource on which this tag is `false`.
pub(super) const MANAGED_TAG: &str = "picket.dev.managed";

const TAG_VALUE_LENGTH_MAX: usize = 256;
/// Maximum number of tags on Azure.
pub(super) const TAGS_MAX: usize = 50;

/// Returns the value of a tag.
pub(super) fn tag_value<'a>(tags: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    tags.iter()
        .find(|(key, _)| key.eq_ignore_ascii_case(name))?
        .1
        .as_str()
}

/// Returns the highest token on the resource.
pub(super) fn fencing_token(tags: &Map<String, Value>) -> Option<FencingToken> {
    tag_value(tags, FENCING_TOKEN_TAG)?
        .parse()
        .ok()
        .map(FencingToken)
}

/// Returns `tags` with the action's ledger entry and fencing token added.
pub(super) fn with_action_tags(
    tags: &Map<String, Value>,
    entry: &EntryId,
    token: FencingToken,
) -> Map<String, Value> {
    with_tags(
        tags,
        &[
            (ACTION_ID_TAG, entry.to_string()),
            (FENCING_TOKEN_TAG, token.to_string()),
        ],
    )
}

/// Returns the tags with a fence raised on `version`.
pub(super) fn with_fence_tags(
    tags: &Map<String, Value>,
    fence: FencingToken,
    version: &str,
) -> Map<String, Value> {
    with_tags(
        tags,
        &[
            (FENCING_TOKEN_TAG, fence.to_string()),
            (FENCED_VERSION_TAG, version_digest(version)),
        ],
    )
}

/// Returns true if the current fence was raised on exactly this version.
pub(super) fn was_fenced_at_version(tags: &Map<String, Value>, version: &str) -> bool {
    tag_value(tags, FENCED_VERSION_TAG) == Some(version_digest(version).as_str())
}

/// Returns true if the entry's id is valid as a tag value.
pub(super) fn is_valid_tag_value(entry: &EntryId) -> bool {
    (1..=TAG_VALUE_LENGTH_MAX).contains(&entry.as_str().chars().count())
        && !entry.as_str().chars().any(char::is_control)
}

/// Returns a digest, because ETags can have any length and contain quotes.
fn version_digest(version: &str) -> String {
    Digest::of(version.as_bytes()).0
}

fn with_tags(tags: &Map<String, Value>, set: &[(&str, String)]) -> Map<String, Value> {
    let keep = |key: &String| !set.iter().any(|(name, _)| key.eq_ignore_ascii_case(name));
    let mut made: Map<String, Value> = tags
        .iter()
        .filter(|(key, _)| keep(key))
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    made.extend(
        set.iter()
            .map(|(name, value)| ((*name).to_owned(), json!(value))),
    );
    made
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_other_tags_and_ignores_case_of_names() {
        let Value::Object(tags) = json!({"owner": "shop", "Picket.Dev.Fencing-Token": "3"}) else {
            unreachable!()
        };
        assert_eq!(fencing_token(&tags), Some(FencingToken(3)));
        let made = with_action_tags(&tags, &"act-1".into(), FencingToken(7));
        assert_eq!(made.len(), 3);
        assert_eq!(
            (
                tag_value(&made, ACTION_ID_TAG),
                fencing_token(&made),
                tag_value(&made, "owner")
            ),
            (Some("act-1"), Some(FencingToken(7)), Some("shop"))
        );
        let fenced = with_fence_tags(&made, FencingToken(8), "\"v1\"");
        assert!(
            was_fenced_at_version(&fenced, "\"v1\"") && !was_fenced_at_version(&fenced, "\"v2\"")
        );
        assert_eq!(
            tag_value(&fenced, ACTION_ID_TAG),
            Some("act-1"),
            "a fence keeps the action id"
        );
    }

    #[test]
    fn tag_names_are_valid_on_azure() {
        for name in [
            ACTION_ID_TAG,
            FENCING_TOKEN_TAG,
            FENCED_VERSION_TAG,
            MANAGED_TAG,
        ] {
            assert!(
                !name.contains(['<', '>', '%', '&', '\\', '?', '/']),
                "{name}"
            );
        }
    }
}
