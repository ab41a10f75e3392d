//! What an actuator says about an action before anyone approves it (docs/guides/gitops.md).

use crate::action::Digest;
use crate::kinds::{Fields, values_at};
use crate::outcome::Receipt;
use crate::ports::TargetSnapshot;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

pub const DIFF_BYTES_MAX: usize = 128 << 10;

/// The change that an action would make. An entry gets one preview, so its approval covers exactly
/// this diff.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Preview {
    /// True until the actuator has answered.
    #[serde(default)]
    pub is_pending: bool,
    /// Where the change goes, and what the approver should know. Empty for an ordinary write.
    pub note: String,
    /// The files and their changed lines.
    pub diff: String,
    /// The digest of a commit's changed lines, or of a [`DryRun`]. The actuator changes nothing else.
    pub digest: Option<Digest>,
    /// True if the note is a reason for an approval.
    pub needs_approval: bool,
    /// Set if a person merges the change, instead of approving it.
    pub request: Option<PullRequestPreview>,
    /// True if the actuator opens a pull request once people have approved the action.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub opens_request: bool,
    /// For a direct change of several objects: the `digest` of each step. Each step then has its own
    /// permit and claim. It is empty for a commit, which writes all steps at once.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub step_digests: Vec<Digest>,
}

/// A pull request that a person merges. Its entry holds no lease and no budget.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PullRequestPreview {
    pub url: String,
    pub number: u64,
    pub repository: String,
    pub branch: String,
    /// The fields that it changes. After the merge, their values are those that the branch renders.
    pub receipt: Receipt,
    pub merged_by: Option<String>,
}

/// An actuator's news about an entry that it has not claimed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "update", rename_all = "snake_case")]
pub enum PreviewUpdate {
    /// The action can work.
    Ready { preview: Box<Preview> },
    /// The action cannot work, or its pull request was rejected.
    Impossible { why: String },
    /// A person has merged the pull request.
    Merged {
        by: String,
        /// What the branch now renders for the fields of the change.
        after: BTreeMap<String, Value>,
        /// When the actuator saw the merge.
        at: Timestamp,
    },
}

/// The key under which the snapshot of a change's step has its [`DryRun`].
pub const STEP_DRY_RUN: &str = "dry_run";

/// The fields that a direct write changes, as the API server answered its dry run. Those of a
/// change's step are masked already, and go by their paths.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DryRun {
    pub before: Fields,
    pub after: Fields,
    /// It covers the object's UID, so that a single value cannot be guessed. That of a step is keyed.
    pub digest: Digest,
}

impl DryRun {
    /// Returns `None` for a snapshot of anything but an object in Kubernetes.
    #[must_use]
    pub fn of(snapshot: &TargetSnapshot) -> Option<Self> {
        if let Some(run) = snapshot.content.get(STEP_DRY_RUN) {
            return Self::deserialize(run).ok();
        }
        let target = snapshot.content.get("target")?;
        let after: Fields =
            serde_json::from_value(snapshot.content.get("expected")?.clone()).ok()?;
        let before = values_at(target, after.keys());
        let mut content = serde_json::json!([target["metadata"]["uid"], before, after]);
        content.sort_all_objects();
        let digest = Digest::of(content.to_string().as_bytes());
        Some(Self {
            before,
            after,
            digest,
        })
    }
}
