//! What a rendering takes from the cluster: its version, its APIs, and the versions of charts.

use super::{Key, Workspace};
use crate::http::{array_at, text_at};
use crate::versions::{choose, is_range};
use serde_json::Value;

impl Workspace {
    /// Returns Helm's options for the cluster's version and APIs, each after `prefix`. There are none
    /// without a cluster.
    pub(super) fn capability_options(&self, prefix: &str) -> Vec<String> {
        let Some(cluster) = self.live.iter().find(|one| one["kind"] == "Capabilities") else {
            return Vec::new();
        };
        // A suffix such as `-eks-1` would count as a pre-release in a chart's `kubeVersion`.
        let version = cluster["kubeVersion"]
            .as_str()
            .and_then(|text| text.split(['-', '+']).next());
        array_at(cluster, "/apiVersions")
            .iter()
            .map(|one| format!("{prefix}api-versions={}", text_at(one, "")))
            .chain(version.map(|one| format!("{prefix}kube-version={one}")))
            .collect()
    }

    /// Returns the object in the cluster, or `null`.
    pub(super) fn live_object(&self, key: &Key) -> &Value {
        let is_named =
            |one: &&Value| one["metadata"]["name"] == *key.name && Key::of(one, "") == *key;
        self.live.iter().find(is_named).unwrap_or(&Value::Null)
    }

    /// Returns the version to which the controller has resolved a range, or else `wanted`. The
    /// pointers lead to the range and to its result in the object, whose status says nothing about
    /// another range, such as that of an earlier commit.
    pub(super) fn deployed_version(
        &self,
        key: &Key,
        wanted: &str,
        [range, result]: [&str; 2],
    ) -> String {
        let live = self.live_object(key);
        // The API server fills in `*` for a missing version.
        let is_same =
            text_at(live, range).trim_start_matches('*') == wanted.trim_start_matches('*');
        let revision = text_at(live, result);
        let (tag, pinned) = revision.split_once('@').unwrap_or((revision, revision));
        let fits =
            is_range(wanted) && tag.starts_with("sha256:") || choose([tag], wanted).is_some();
        let version = if is_same && fits { pinned } else { wanted };
        version.to_owned()
    }
}
