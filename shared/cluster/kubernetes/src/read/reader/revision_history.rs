//! Reads the revisions of a workload and the readiness of their pods.

use super::{label, text_at};
use crate::read::namespace::PodSummary;
use crate::read::{revisions, strategy};
use crate::write::stamp;
use picket_core::revisions::{REVISIONS_MAX, Revision, RevisionHistory, TemplateId};
use picket_core::time::Timestamp;
use serde_json::Value;
use std::cmp::Reverse;

/// Builds the revision history of a workload. `sets` contains the workload's own revisions, as
/// `NamespaceObjects` stores them.
pub(super) fn build_history(
    workload: &Value,
    sets: &[&Value],
    pods: &[&PodSummary],
) -> RevisionHistory {
    let desired = strategy::desired_replicas(workload);
    let mut found: Vec<_> = sets
        .iter()
        .filter_map(|set| build_revision(set, pods, desired))
        .collect();
    found.sort_by_key(|revision| Reverse(revision.number));
    found.truncate(REVISIONS_MAX);
    // The watches of a workload and of its revisions can disagree for a moment.
    if found.first().map(|newest| newest.number)
        != revisions::current_revision_number(workload, sets)
    {
        found.clear();
    }
    let unmarked = |revision: &Revision| {
        let is_it = |set: &&&Value| revisions::revision_number(set) == Some(revision.number);
        text_at(sets.iter().find(is_it)?, "/spec/unmarked")
    };
    let current = found.first().and_then(unmarked);
    let alike = found.iter().filter(|revision| {
        revision.template != found[0].template && current.is_some() && unmarked(revision) == current
    });
    RevisionHistory {
        differ_in_marks: alike.map(|revision| revision.number).collect(),
        revisions: found,
        is_from_chart: label(workload, "app.kubernetes.io/managed-by") == Some("Helm")
            || stamp::annotation_value(workload, "meta.helm.sh/release-name").is_some(),
        deletes_old_revisions: workload["spec"]["revisionHistoryLimit"] == 0,
        ..RevisionHistory::default()
    }
}

fn build_revision(set: &Value, pods: &[&PodSummary], desired: u32) -> Option<Revision> {
    let name = text_at(set, "/metadata/name")?;
    let ready_times: Option<Vec<_>> = pods
        .iter()
        .filter(|pod| pod.is_live && pod.has_revision(name))
        .map(|pod| pod.ready_since)
        .collect();
    // A revision without a stored template differs from all others.
    let template = revisions::stored_template(set).and_then(Value::as_str);
    Some(Revision {
        number: revisions::revision_number(set)?,
        template: TemplateId::from_template(template.unwrap_or(name)),
        created: text_at(set, "/metadata/creationTimestamp").and_then(Timestamp::parse),
        ready_since: ready_times
            .filter(|times| times.len() >= desired as usize)
            .and_then(|times| times.into_iter().max()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const EARLIER_TIME: &str = "2026-01-05T08:00:00Z";
    const LATER_TIME: &str = "2026-01-05T09:00:00Z";

    #[test]
    fn notices_that_old_revisions_are_deleted() {
        for (limit, deletes) in [(json!(0), true), (json!(1), false), (Value::Null, false)] {
            let workload = json!({"spec": {"revisionHistoryLimit": limit}});
            let history = build_history(&workload, &[], &[]);
            assert_eq!(history.deletes_old_revisions, deletes);
        }
    }

    #[test]
    fn finds_the_revisions_that_differ_only_in_marks() {
        let releases = [(1, "api:1", "a"), (2, "api:2", "a"), (3, "api:2", "b")];
        let sets = releases.map(|(number, image, checksum)| {
            let template = json!({"metadata": {"annotations": {"checksum/config": checksum}},
                "spec": {"containers": [{"image": image}]}});
            let spec = revisions::digests(&json!({"spec": {"template": template}}));
            json!({"metadata": {"name": "api"}, "revision": number, "spec": spec})
        });
        let history = build_history(&json!({"revision": 3}), &sets.each_ref(), &[]);
        assert_eq!(history.differ_in_marks, [2]);
    }

    #[test]
    fn revision_is_ready_since_its_last_pod() {
        let set = json!({"metadata": {"name": "db-5f"}, "revision": 1, "spec": {"template": "a"}});
        for (kind, prefix) in [
            ("ReplicaSet", "db-"),
            ("StatefulSet", "db-"),
            ("DaemonSet", ""),
        ] {
            let pod = |hash: &str, status: &str, since: &str| {
                let hash = format!("{prefix}{hash}");
                let owner = if kind == "ReplicaSet" { &hash } else { "db" };
                let ready = json!({"type": "Ready", "status": status, "lastTransitionTime": since});
                PodSummary::from_json(&json!({
                    "metadata": {"labels": {"controller-revision-hash": hash},
                        "ownerReferences": [{"kind": kind, "name": owner}]},
                    "status": {"conditions": [ready]},
                }))
            };
            let first = pod("5f", "True", EARLIER_TIME);
            for (second, expected) in [
                (pod("5f", "True", LATER_TIME), Timestamp::parse(LATER_TIME)),
                (pod("5f", "False", LATER_TIME), None),
                (pod("5f", "True", "unknown"), None),
                (pod("6g", "True", LATER_TIME), None),
            ] {
                let found = build_revision(&set, &[&second, &first], 2).unwrap();
                assert_eq!(found.ready_since, expected, "{second:?}");
            }
            assert_eq!(build_revision(&set, &[], 0).unwrap().ready_since, None);
        }
    }
}
