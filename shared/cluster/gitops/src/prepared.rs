//! What was computed before a claim. The write depends on nothing else [M3].

use crate::git::FileChange;
use crate::plan::{ACTION_ID_POINTER, RESTART_TIME, rfc3339};
use crate::pointer::FieldsByPointer;
use picket_core::action::Digest;
use picket_core::ids::EntryId;
use picket_core::masking::CHANGED_AT_S;
use picket_core::outcome::Receipt;
use picket_core::ports::TargetSnapshot;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The content of a [`TargetSnapshot`]. Journals of earlier releases have only `branch` and `request`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Prepared {
    /// The branch and its repository, as messages name them.
    pub branch: String,
    pub repository: String,
    pub branch_name: String,
    pub changes: Vec<FileChange>,
    pub before: FieldsByPointer,
    pub after: FieldsByPointer,
    /// For a restore: the object and the fields of each step.
    pub steps: Vec<Receipt>,
    /// The body of the commit's message.
    pub reason: String,
    /// The pull request to merge.
    pub request: Option<MergeablePullRequest>,
    /// The namespace and name of each owner to ask for a sync.
    pub syncs: BTreeSet<(String, String)>,
    /// This field and the next are for [`TargetSnapshot::fits`].
    pub diff_digest: Option<Digest>,
    pub needs_approval: bool,
}

/// The head of a pull request's branch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MergeablePullRequest {
    pub commit: String,
    /// The time of a restart in the changed file.
    pub restarted_at: Option<String>,
}

impl Prepared {
    /// A restart has the time of its pull request, or else that of the commit.
    fn with_time(&self, text: &str, at: Timestamp) -> String {
        let requested = self
            .request
            .as_ref()
            .and_then(|one| one.restarted_at.clone());
        text.replace(
            RESTART_TIME,
            &requested.or_else(|| rfc3339(at).ok()).unwrap_or_default(),
        )
    }

    pub(crate) fn changes_at(&self, at: Timestamp) -> Vec<FileChange> {
        let change = |one: &FileChange| FileChange {
            text: self.with_time(&one.text, at),
            ..one.clone()
        };
        self.changes.iter().map(change).collect()
    }

    fn fields_at(&self, fields: &FieldsByPointer, at: Timestamp) -> FieldsByPointer {
        let mut fields = fields.clone();
        for value in fields.values_mut().filter(|value| **value == RESTART_TIME) {
            *value = json!(self.with_time(RESTART_TIME, at));
        }
        fields
    }

    /// `at` is the time of the commit or pull request, which no sync can precede.
    pub(crate) fn step_receipts(&self, at: Timestamp) -> Vec<Receipt> {
        let receipt = |step: &Receipt| Receipt {
            after: self.fields_at(&step.after, at),
            applied_at: at,
            ..step.clone()
        };
        let receipts = self.steps.iter().map(receipt);
        receipts.map(|step| mask(step, at)).collect()
    }

    /// `at` is the time of the commit.
    pub(crate) fn receipt(
        &self,
        snapshot: &TargetSnapshot,
        entry: &EntryId,
        commit: String,
        [at, now]: [Timestamp; 2],
    ) -> Receipt {
        let (mut before, mut after) = (self.before.clone(), self.fields_at(&self.after, at));
        before.insert(ACTION_ID_POINTER.to_owned(), Value::Null);
        after.insert(ACTION_ID_POINTER.to_owned(), json!(entry.as_str()));
        let receipt = Receipt {
            object: snapshot.object.clone(),
            before,
            after,
            resource_version_before: snapshot.resource_version.clone(),
            resource_version_after: commit,
            applied_at: now,
            steps: self.step_receipts(at),
        };
        mask(receipt, at)
    }
}

/// Hides the values of a pod template. The observer cannot wait for those, so it gets the time of
/// the commit or pull request instead.
pub(crate) fn mask(receipt: Receipt, at: Timestamp) -> Receipt {
    let mut receipt = receipt.masked();
    if receipt.is_masked() {
        let second = json!(at.0.div_euclid(1000));
        receipt.before.insert(CHANGED_AT_S.to_owned(), second);
    }
    receipt
}
