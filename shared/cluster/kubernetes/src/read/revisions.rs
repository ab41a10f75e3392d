//! Reads the revisions of a workload, each with a number and a pod template: the ReplicaSets of a
//! Deployment, or the ControllerRevisions of a StatefulSet or DaemonSet.

use super::{reader, workload};
use crate::client::objects::Kind;
use crate::write::stamp;
use picket_core::action::Digest;
use picket_core::kinds::rollback::without_marks;
use picket_core::revisions::is_replaced_by_rollback;
use picket_core::time::Timestamp;
use serde_json::{Value, json};

const REVISION_ANNOTATION: &str = "deployment.kubernetes.io/revision";
/// The annotation with the time of a restart, written by `kubectl rollout restart` and by Picket.
/// It does not change what runs.
pub(crate) const RESTARTED_AT_ANNOTATION: &str = "kubectl.kubernetes.io/restartedAt";
/// The label that the controller adds to each template.
const TEMPLATE_HASH_LABEL: &str = "pod-template-hash";

pub(crate) fn revision_number(object: &Value) -> Option<i64> {
    object["revision"].as_i64().or_else(|| {
        stamp::annotation_value(object, REVISION_ANNOTATION)?
            .parse()
            .ok()
    })
}

/// Returns the kind of the objects that store the workload's revisions.
pub(crate) fn revision_kind(workload: &Value) -> Kind {
    match workload::kind(workload) {
        Kind::StatefulSet | Kind::DaemonSet => Kind::ControllerRevision,
        _ => Kind::ReplicaSet,
    }
}

/// Returns the number of the current template, given the workload's own revisions.
pub(crate) fn current_revision_number(workload: &Value, own: &[&Value]) -> Option<i64> {
    match revision_kind(workload) {
        Kind::ControllerRevision => own.iter().copied().filter_map(revision_number).max(),
        _ => revision_number(workload),
    }
}

/// Returns the pod template that a revision stores. A ControllerRevision stores it as a patch of
/// the workload.
pub(crate) fn stored_template(revision: &Value) -> Option<&Value> {
    revision
        .get("data")
        .unwrap_or(revision)
        .pointer("/spec/template")
}

/// Returns whether the pod was created from this revision.
pub(crate) fn is_revision_of_pod(revision: &Value, pod: &Value) -> bool {
    let hash = "/metadata/labels/controller-revision-hash";
    let name = reader::text_at(revision, "/metadata/name");
    let owners = pod["metadata"]["ownerReferences"].as_array();
    owners.into_iter().flatten().any(|owner| {
        match owner["kind"].as_str().and_then(Kind::from_name) {
            Some(Kind::ReplicaSet) => owner["name"].as_str() == name,
            Some(Kind::StatefulSet) => reader::text_at(pod, hash) == name,
            Some(Kind::DaemonSet) => revision
                .pointer(hash)
                .is_some_and(|own| pod.pointer(hash) == Some(own)),
            _ => false,
        }
    })
}

/// Returns the revision of the current template.
pub(crate) fn current_revision<'a>(workload: &Value, sets: &'a [Value]) -> Option<&'a Value> {
    let own: Vec<_> = sets
        .iter()
        .filter(|set| reader::is_owned_by(set, workload))
        .collect();
    find_revision(workload, sets, current_revision_number(workload, &own)?)
}

fn find_revision<'a>(workload: &Value, sets: &'a [Value], revision: i64) -> Option<&'a Value> {
    sets.iter()
        .find(|set| reader::is_owned_by(set, workload) && revision_number(set) == Some(revision))
}

/// Returns the pod template of a revision without the controller's label.
pub(crate) fn template_of_revision(
    workload: &Value,
    sets: &[Value],
    revision: i64,
) -> Option<Value> {
    template_to_restore(find_revision(workload, sets, revision)?)
}

pub(crate) fn template_to_restore(revision: &Value) -> Option<Value> {
    let mut template = stored_template(revision)?.clone();
    template.as_object_mut()?.remove("$patch");
    if let Some(Value::Object(labels)) = template.pointer_mut("/metadata/labels") {
        labels.remove(TEMPLATE_HASH_LABEL);
    }
    Some(template)
}

/// Returns whether a rollback has replaced this revision with an older one.
pub(crate) fn was_rolled_back(sets: &[Value], workload: &Value, revision: i64) -> bool {
    let created =
        |set: &Value| Timestamp::parse(reader::text_at(set, "/metadata/creationTimestamp")?);
    let own = sets.iter().filter(|set| reader::is_owned_by(set, workload));
    let all = own.filter_map(|set| Some((revision_number(set)?, created(set))));
    let made = find_revision(workload, sets, revision).and_then(created);
    is_replaced_by_rollback((revision, made), all)
}

/// Returns what the observer keeps as a revision's `spec`: digests of its template with and without
/// the marks of a release. The templates would take more memory than all other objects.
pub(crate) fn digests(revision: &Value) -> Option<Value> {
    let template = normalize_template(stored_template(revision)?);
    let digest = |template: &Value| Digest::of(template.to_string().as_bytes()).0;
    Some(json!({"template": digest(&template), "unmarked": digest(&without_marks(&template))}))
}

/// Returns whether two templates are equal apart from restarts.
pub(crate) fn are_templates_equivalent(one: &Value, other: &Value) -> bool {
    normalize_template(one) == normalize_template(other)
}

/// Returns the template without the time of a restart, the controller's label and empty values.
pub(crate) fn normalize_template(template: &Value) -> Value {
    let mut template = template.clone();
    for (pointer, key) in [
        ("/metadata/annotations", RESTARTED_AT_ANNOTATION),
        ("/metadata/labels", TEMPLATE_HASH_LABEL),
    ] {
        if let Some(Value::Object(entries)) = template.pointer_mut(pointer) {
            // The order of the other keys is part of the digest.
            entries.shift_remove(key);
        }
    }
    without_empty_values(template)
}

fn without_empty_values(value: Value) -> Value {
    let is_empty = |value: &Value| match value {
        Value::Null => true,
        Value::Object(map) => map.is_empty(),
        Value::Array(list) => list.is_empty(),
        _ => false,
    };
    match value {
        Value::Object(map) => Value::Object(
            map.into_iter()
                .map(|(key, value)| (key, without_empty_values(value)))
                .filter(|(_, value)| !is_empty(value))
                .collect(),
        ),
        Value::Array(list) => Value::Array(list.into_iter().map(without_empty_values).collect()),
        value => value,
    }
}

/// Returns the current revision and the newest earlier one with a different template. A
/// `ReplicaSet` without a stored template counts as different.
pub(crate) fn current_and_previous_distinct_revision(
    workload: &Value,
    sets: &[&Value],
) -> Option<(i64, i64)> {
    let current = current_revision_number(workload, sets)?;
    let template = |set: &Value| stored_template(set).map(normalize_template);
    let running = sets
        .iter()
        .find(|set| revision_number(set) == Some(current))
        .and_then(|set| template(set));
    let others = sets
        .iter()
        .filter(|set| running.is_none() || template(set) != running);
    Some((
        current,
        others
            .filter_map(|set| revision_number(set))
            .filter(|revision| *revision < current)
            .max()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica_set(revision: i64, image: &str, restarted: Option<&str>) -> Value {
        let mut template = json!({"metadata": {"labels": {"app": "cart", TEMPLATE_HASH_LABEL: revision.to_string()}}, "spec": {"containers": [{"image": image}]}});
        if let Some(restarted) = restarted {
            template["metadata"]["annotations"] = json!({ RESTARTED_AT_ANNOTATION: restarted });
        }
        json!({"metadata": {"annotations": { REVISION_ANNOTATION: revision.to_string() }}, "spec": { "template": template }})
    }

    #[test]
    fn detects_rolled_back_revision() {
        let owner = json!({"kind": "Deployment", "name": "cart", "uid": "u"});
        let deployment = json!({"metadata": {"name": "cart", "uid": "u", "annotations": { REVISION_ANNOTATION: "4" }}});
        let made = |revision: i64, day: u8| {
            let mut set = replica_set(revision, "cart", None);
            set["metadata"]["creationTimestamp"] = json!(format!("2026-12-{day:02}T00:00:00Z"));
            set["metadata"]["ownerReferences"] = json!([owner]);
            set
        };
        // Revision 3 was bad, and a rollback gave revision 2 the number 4.
        let sets = [made(1, 1), made(4, 2), made(3, 3)];
        assert!(was_rolled_back(&sets, &deployment, 3));
        assert!(!was_rolled_back(&sets, &deployment, 1) && !was_rolled_back(&sets, &deployment, 9));
    }

    #[test]
    fn restart_keeps_the_digest_of_a_template_with_other_annotations() {
        let of = |annotations: Value| {
            digests(&json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}))
        };
        assert_eq!(
            of(json!({RESTARTED_AT_ANNOTATION: "today", "x.io/a": "1", "x.io/b": "2"})),
            of(json!({"x.io/a": "1", "x.io/b": "2"}))
        );
    }

    #[test]
    fn skips_restarts_of_current_release() {
        let deployment = json!({"metadata": {"annotations": { REVISION_ANNOTATION: "4" }}});
        let sets = [
            replica_set(1, "cart:1", None),
            replica_set(2, "cart:2", None),
            replica_set(3, "cart:2", Some("monday")),
            replica_set(4, "cart:2", Some("today")),
        ];
        let sets: Vec<&Value> = sets.iter().collect();
        assert_eq!(
            current_and_previous_distinct_revision(&deployment, &sets),
            Some((4, 1))
        );
        assert_eq!(
            current_and_previous_distinct_revision(&deployment, &sets[1..]),
            None,
            "there must be no previous revision if all earlier ones differ only by restarts"
        );
        let bare: Vec<Value> = (2..5)
            .map(
                |revision| json!({"metadata": {"annotations": { REVISION_ANNOTATION: revision.to_string() }}}),
            )
            .collect();
        assert_eq!(
            current_and_previous_distinct_revision(&deployment, &bare.iter().collect::<Vec<_>>()),
            Some((4, 3)),
            "revisions without a stored template must count as different"
        );
    }
}
