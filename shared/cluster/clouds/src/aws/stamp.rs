//! The tags on AWS resources that record the last action and the fences.
//!
//! ECS and Auto Scaling allow letters, digits, spaces and `+ - = . _ : / @` in tag keys. Actions
//! and fences use separate tags, so that a delayed action cannot lower a fence.

use super::reading::AwsResourceState;
use picket_core::ids::EntryId;
use picket_core::scope::FencingToken;

/// The ledger entry of the last action on this resource.
pub(super) const ACTION_ID_TAG: &str = "picket.dev/action-id";
/// The fencing token of the last action on this resource.
pub(super) const FENCING_TOKEN_TAG: &str = "picket.dev/fencing-token";
/// The highest fence. Actions with a lower token must not start on this resource.
pub(super) const FENCE_TAG: &str = "picket.dev/fence";
/// `FENCE@SECONDS`: a read showed this fence at this time on AWS's clock.
pub(super) const FENCE_SEEN_TAG: &str = "picket.dev/fence-seen";
/// Picket does not change a resource on which this tag is `false`.
pub(super) const MANAGED_TAG: &str = "picket.dev/managed";

const TAG_VALUE_LENGTH_MAX: usize = 256;

/// The values of Picket's tags.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PicketTags {
    pub action_id: Option<String>,
    pub token: Option<FencingToken>,
    pub fence: Option<FencingToken>,
    pub seen: Option<(FencingToken, i64)>,
    pub unmanaged: bool,
}

impl PicketTags {
    /// Reads Picket's tags and ignores all others.
    pub(super) fn from_tags<'a>(tags: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let mut stamp = Self::default();
        let token = |value: &str| value.parse().ok().map(FencingToken);
        for (key, value) in tags {
            match key {
                ACTION_ID_TAG => stamp.action_id = Some(value.to_owned()),
                FENCING_TOKEN_TAG => stamp.token = token(value),
                FENCE_TAG => stamp.fence = token(value),
                FENCE_SEEN_TAG => {
                    stamp.seen = value
                        .split_once('@')
                        .and_then(|(fence, at)| Some((token(fence)?, at.parse().ok()?)));
                }
                MANAGED_TAG => stamp.unmanaged = value == "false",
                _ => {}
            }
        }
        stamp
    }
}

/// Returns the tags that record an action's ledger entry and fencing token on a resource.
pub(super) fn action_tags(entry: &EntryId, token: FencingToken) -> Vec<(&'static str, String)> {
    vec![
        (ACTION_ID_TAG, entry.to_string()),
        (FENCING_TOKEN_TAG, token.to_string()),
    ]
}

/// Returns the tag that blocks actions with a fencing token below `fence`.
pub(super) fn fence_tags(fence: FencingToken) -> Vec<(&'static str, String)> {
    vec![(FENCE_TAG, fence.to_string())]
}

/// Returns the tag with the time at which a fence was first read.
pub(super) fn fence_seen_tags(fence: FencingToken, at_s: i64) -> Vec<(&'static str, String)> {
    vec![(FENCE_SEEN_TAG, format!("{fence}@{at_s}"))]
}

/// Returns true if the entry's id is valid as a tag value.
pub(super) fn is_valid_tag_value(entry: &EntryId) -> bool {
    let text = entry.as_str();
    (1..=TAG_VALUE_LENGTH_MAX).contains(&text.len())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "+-=._:/@".contains(c))
}

/// Returns the highest token on the resource, from an action or a fence.
pub(super) fn highest_token(reading: &AwsResourceState) -> Option<FencingToken> {
    reading.snapshot.token.max(reading.fence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn picket_tags_round_trip() {
        let tags = [
            action_tags(&"act-1".into(), FencingToken(7)),
            fence_tags(FencingToken(9)),
            fence_seen_tags(FencingToken(9), 1_700_000_000),
        ]
        .concat();
        let stamp = PicketTags::from_tags(
            tags.iter()
                .map(|(key, value)| (*key, value.as_str()))
                .chain([("owner", "shop"), (MANAGED_TAG, "false")]),
        );
        assert_eq!(stamp.action_id.as_deref(), Some("act-1"));
        assert_eq!(
            (stamp.token, stamp.fence),
            (Some(FencingToken(7)), Some(FencingToken(9)))
        );
        assert_eq!(stamp.seen, Some((FencingToken(9), 1_700_000_000)));
        assert!(stamp.unmanaged);
        assert_eq!(
            PicketTags::from_tags([(FENCE_SEEN_TAG, "nonsense"), (FENCE_TAG, "-1")].into_iter()),
            PicketTags::default()
        );
    }

    #[test]
    fn rejects_invalid_tag_values() {
        assert!(is_valid_tag_value(&"act-1".into()));
        for bad in ["", "act 1\n", "act-é"] {
            assert!(!is_valid_tag_value(&bad.into()), "{bad}");
        }
    }
}
