//! Deletes the revisions beyond a workload's `revisionHistoryLimit`.

use crate::objects::{self, REVISION_ANNOTATION};
use crate::store::{ObjectKey, ObjectStore};
use serde_json::Value;

/// The API server's default.
const DEFAULT_LIMIT: u64 = 10;

/// Call this when all pods have the newest revision. `kind` is that of the revisions.
pub(super) fn prune(store: &mut ObjectStore, workload: &Value, kind: &str) {
    let metadata = &workload["metadata"];
    let mut own = store.list("apps/v1", kind, metadata["namespace"].as_str());
    own.retain(|set| set["metadata"]["ownerReferences"][0]["uid"] == metadata["uid"]);
    own.sort_by_key(|set| {
        let annotated = || objects::annotation(set, REVISION_ANNOTATION)?.parse().ok();
        set["revision"].as_i64().or_else(annotated)
    });
    let limit = workload["spec"]["revisionHistoryLimit"].as_u64();
    let kept = limit.unwrap_or(DEFAULT_LIMIT) as usize + 1;
    let surplus = own.iter().rev().skip(kept);
    for key in surplus.filter_map(|set| ObjectKey::from_object(set)) {
        _ = store.delete(&key, None);
    }
}
