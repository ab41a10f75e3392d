//! The tags on Azure resources that record the last action and the fence.
//!
//! Azure does not allow `< > % & \ ? /` in tag names and ignores their case. Therefore the prefix
//! is `picket.dev.` instead of `picket.dev/`.

use picket_core::action::Digest;
use picket_core::ids::EntryId;
use picket_core::scope::FencingToken;
use serde_json::{Map, Value, json};

/// The ledger entry of the last action on this resource.
pub(super) const ACTION_ID: &str = "picket.dev.action-id";
/// The highest token that the resource has accepted.
pub(super) const FENCING_TOKEN: &str = "picket.dev.fencing-token";
/// A digest of the version on which the last fence was raised. It shows a later proof that the
/// compare-and-set on that version succeeded.
pub(super) const FENCED_VERSION: &str = "picket.dev.fenced-version";
/// If this is `false`, Picket does not change the resource.
pub(super) const MANAGED: &str = "picket.dev.managed";

const VALUE_MAX: usize = 256;
/// Maximum number of tags on Azure.
pub(super) const TAGS_MAX: usize = 50;

/// Returns the value of a tag.
pub(super) fn read<'a>(tags: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    tags.iter()
        .find(|(key, _)| key.eq_ignore_ascii_case(name))?
        .1
        .as_str()
}

/// Returns the highest token on the resource.
pub(super) fn token(tags: &Map<String, Value>) -> Option<FencingToken> {
    read(tags, FENCING_TOKEN)?.parse().ok().map(FencingToken)
}

/// Returns the tags with the stamp of an action.
pub(super) fn with_action(
    tags: &Map<String, Value>,
    entry: &EntryId,
    token: FencingToken,
) -> Map<String, Value> {
    with(
        tags,
        &[
            (ACTION_ID, entry.to_string()),
            (FENCING_TOKEN, token.to_string()),
        ],
    )
}

/// Returns the tags with a fence raised on `version`.
pub(super) fn with_fence(
    tags: &Map<String, Value>,
    fence: FencingToken,
    version: &str,
) -> Map<String, Value> {
    with(
        tags,
        &[
            (FENCING_TOKEN, fence.to_string()),
            (FENCED_VERSION, version_digest(version)),
        ],
    )
}

/// Returns true if the current fence was raised on exactly this version.
pub(super) fn was_fenced_on(tags: &Map<String, Value>, version: &str) -> bool {
    read(tags, FENCED_VERSION) == Some(version_digest(version).as_str())
}

/// Returns true if the entry's id is valid as a tag value.
pub(super) fn is_valid_tag_value(entry: &EntryId) -> bool {
    (1..=VALUE_MAX).contains(&entry.as_str().chars().count())
        && !entry.as_str().chars().any(char::is_control)
}

/// Returns a digest, because ETags can have any length and contain quotes.
fn version_digest(version: &str) -> String {
    Digest::of(version.as_bytes()).0
}

fn with(tags: &Map<String, Value>, set: &[(&str, String)]) -> Map<String, Value> {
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
    fn other_tags_stay_and_case_does_not_matter() {
        let Value::Object(tags) = json!({"owner": "shop", "Picket.Dev.Fencing-Token": "3"}) else {
            unreachable!()
        };
        assert_eq!(token(&tags), Some(FencingToken(3)));
        let made = with_action(&tags, &"act-1".into(), FencingToken(7));
        assert_eq!(made.len(), 3);
        assert_eq!(
            (read(&made, ACTION_ID), token(&made), read(&made, "owner")),
            (Some("act-1"), Some(FencingToken(7)), Some("shop"))
        );
        let fenced = with_fence(&made, FencingToken(8), "\"v1\"");
        assert!(was_fenced_on(&fenced, "\"v1\"") && !was_fenced_on(&fenced, "\"v2\""));
        assert_eq!(
            read(&fenced, ACTION_ID),
            Some("act-1"),
            "a fence keeps the action id"
        );
    }

    #[test]
    fn tag_names_are_valid_on_azure() {
        for name in [ACTION_ID, FENCING_TOKEN, FENCED_VERSION, MANAGED] {
            assert!(
                !name.contains(['<', '>', '%', '&', '\\', '?', '/']),
                "{name}"
            );
        }
    }
}
