//! Stores the objects of one namespace from which the reader computes `ServiceFacts` ("facts").

use super::reader::{count_at, text_at};
use super::{revisions, workload};
use crate::client::objects::Kind;
use picket_core::pods::PodGroup;
use picket_core::time::Timestamp;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The objects of one namespace by kind and name, reduced to the fields that `ServiceFacts` are
/// computed from.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NamespaceObjects {
    objects: BTreeMap<Kind, BTreeMap<String, Value>>,
    /// Pods are stored separately in a compact form, because they are the most numerous objects and
    /// each takes kilobytes as JSON.
    pods: BTreeMap<String, PodSummary>,
}

/// The field in which a stored workload has its [`picket_core::kept_data::KeptData`].
pub(crate) const KEPT_DATA_FIELD: &str = "keptData";

/// The fields of a pod that `ServiceFacts` are computed from.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PodSummary {
    pub name: Box<str>,
    controller: Option<(Kind, Box<str>)>,
    /// Whether the pod has neither ended nor is being deleted.
    pub is_live: bool,
    pub is_ready: bool,
    pub created: Option<Timestamp>,
    pub ready_since: Option<Timestamp>,
    /// This pod as a group of one.
    pub group: PodGroup,
    /// The time from its creation until it was ready; `None` after a restart.
    pub startup_ms: Option<i64>,
    /// When its node evicted it for lack of resources; its creation if no condition says when.
    pub evicted_at: Option<Timestamp>,
    /// Set on the pods of StatefulSets and DaemonSets.
    revision_hash: Option<Box<str>>,
}

impl PodSummary {
    pub fn from_json(object: &Value) -> Self {
        let conditions = object
            .pointer("/status/conditions")
            .and_then(Value::as_array);
        let ready = conditions
            .into_iter()
            .flatten()
            .find(|c| c["type"] == "Ready" && c["status"] == "True");
        let has_ended = matches!(
            text_at(object, "/status/phase"),
            Some("Succeeded" | "Failed")
        );
        let ready_since = ready.and_then(|c| Timestamp::parse(text_at(c, "/lastTransitionTime")?));
        let created = text_at(object, "/metadata/creationTimestamp").and_then(Timestamp::parse);
        let mut all = conditions.into_iter().flatten();
        let disrupted = all.find(|c| c["type"] == "DisruptionTarget");
        let evicted_at = disrupted
            .and_then(|c| Timestamp::parse(text_at(c, "/lastTransitionTime")?))
            .or(created)
            .filter(|_| text_at(object, "/status/reason") == Some("Evicted"));
        let group = PodGroup {
            total: 1,
            ready: u32::from(ready.is_some()),
            hangs_since: hangs_since(object),
            ..crashes(object)
        };
        Self {
            name: text_at(object, "/metadata/name").unwrap_or_default().into(),
            controller: controller_ref(object).map(|(kind, name)| (kind, name.into())),
            is_live: !has_ended && text_at(object, "/metadata/deletionTimestamp").is_none(),
            is_ready: ready.is_some(),
            created,
            ready_since,
            evicted_at,
            group,
            startup_ms: ready_since
                .zip(created)
                .map(|(ready, created)| ready.since_ms(created))
                .filter(|ms| group.restarts == 0 && *ms >= 0),
            revision_hash: text_at(object, "/metadata/labels/controller-revision-hash")
                .map(Into::into),
        }
    }

    /// Returns whether the pod was created from the revision of its workload that has this name.
    pub fn has_revision(&self, name: &str) -> bool {
        match (&self.controller, self.revision_hash.as_deref()) {
            (Some((Kind::ReplicaSet, set)), _) => **set == *name,
            (Some((Kind::DaemonSet, _)), hash) => name.rsplit('-').next() == hash,
            (_, hash) => hash == Some(name),
        }
    }
}

/// Returns when a pod lost its readiness, if all its containers had been running for a while then.
fn hangs_since(pod: &Value) -> Option<Timestamp> {
    const RUNNING_BEFORE_MS: i64 = 10_000;
    let mut conditions = pod["status"]["conditions"].as_array()?.iter();
    let ready = conditions.find(|c| c["type"] == "Ready" && c["status"] == "False")?;
    let lost = Timestamp::parse(text_at(ready, "/lastTransitionTime")?)?;
    let containers = pod["status"]["containerStatuses"].as_array()?;
    let ran_before = |container: &Value| {
        let started = text_at(container, "/state/running/startedAt").and_then(Timestamp::parse);
        started.is_some_and(|started| lost.since_ms(started) > RUNNING_BEFORE_MS)
    };
    // A lost node or a readiness gate leaves the containers ready.
    let fails_probe = containers.iter().any(|one| one["ready"] == false);
    (fails_probe && containers.iter().all(ran_before)).then_some(lost)
}

/// Returns the restarts and the last failures of a pod's containers.
fn crashes(pod: &Value) -> PodGroup {
    let containers = ["containerStatuses", "initContainerStatuses"]
        .into_iter()
        .filter_map(|list| pod["status"][list].as_array())
        .flatten();
    let of_state = |container: &Value, state: &str| {
        let end = &container[state]["terminated"];
        let at = end["finishedAt"].as_str().and_then(Timestamp::parse);
        // A server that ends with status 0 has failed too: the kubelet restarts it.
        let has_failed = state == "lastState" || end["exitCode"] != 0;
        let started = end["startedAt"].as_str().and_then(Timestamp::parse);
        // A container that could not start has the start time 0.
        let run = at.zip(started.filter(|started| has_failed && started.0 > 0));
        PodGroup {
            ran_ms: run.map(|(at, started)| at.since_ms(started)),
            restarts: count_at(container, "/restartCount").unwrap_or(0),
            crashed_at: at.filter(|_| has_failed),
            oom_killed_at: at.filter(|_| end["reason"] == "OOMKilled"),
            ..PodGroup::default()
        }
    };
    containers
        .flat_map(|container| ["state", "lastState"].map(|state| of_state(container, state)))
        .fold(PodGroup::default(), PodGroup::merge)
}

impl NamespaceObjects {
    pub const KINDS: [Kind; 9] = [
        Kind::Deployment,
        Kind::Pod,
        Kind::ReplicaSet,
        Kind::HorizontalPodAutoscaler,
        Kind::PodDisruptionBudget,
        Kind::StatefulSet,
        Kind::DaemonSet,
        Kind::Rollout,
        Kind::ControllerRevision,
    ];

    /// Returns whether the reader can report on Deployments without access to this kind. The roles
    /// of earlier releases do not grant access to these kinds.
    pub const fn is_optional(kind: Kind) -> bool {
        matches!(
            kind,
            Kind::StatefulSet | Kind::DaemonSet | Kind::Rollout | Kind::ControllerRevision
        )
    }

    /// Stores a new or changed object. Returns whether anything changed here.
    pub fn put(&mut self, kind: Kind, object: Value) -> bool {
        let Some(name) = text_at(&object, "/metadata/name").map(ToOwned::to_owned) else {
            return false;
        };
        if kind == Kind::Pod {
            let pod = PodSummary::from_json(&object);
            return self.pods.insert(name, pod.clone()) != Some(pod);
        }
        let object = strip_unneeded(kind, object);
        let objects = self.objects.entry(kind).or_default();
        if objects.get(&name) == Some(&object) {
            return false;
        }
        objects.insert(name, compact_copy(&object));
        true
    }

    /// Removes the objects of a kind that are not wanted. Returns whether there were any.
    pub fn retain(&mut self, kind: Kind, is_wanted: impl Fn(&str) -> bool) -> bool {
        if kind == Kind::Pod {
            let before = self.pods.len();
            self.pods.retain(|name, _| is_wanted(name));
            return self.pods.len() < before;
        }
        let Some(objects) = self.objects.get_mut(&kind) else {
            return false;
        };
        let before = objects.len();
        objects.retain(|name, _| is_wanted(name));
        objects.len() < before
    }

    pub fn is_empty(&self) -> bool {
        self.pods.is_empty() && self.objects.values().all(BTreeMap::is_empty)
    }

    pub fn objects_of_kind(&self, kind: Kind) -> impl Iterator<Item = &Value> {
        self.objects
            .get(&kind)
            .into_iter()
            .flat_map(BTreeMap::values)
    }

    pub fn pods_by_workload(&self) -> BTreeMap<ControllerRef<'_>, Vec<&PodSummary>> {
        group_by_controller(self.pods.values(), |pod| match pod.controller.as_ref()? {
            (Kind::ReplicaSet, set) => self.controller_of_replica_set(set),
            (kind, name) => Some((*kind, name)),
        })
    }

    pub fn revisions_by_workload(&self) -> BTreeMap<ControllerRef<'_>, Vec<&Value>> {
        group_by_controller(
            self.objects_of_kind(Kind::ReplicaSet)
                .chain(self.objects_of_kind(Kind::ControllerRevision)),
            controller_ref,
        )
    }

    fn controller_of_replica_set<'a>(&'a self, set: &'a str) -> Option<ControllerRef<'a>> {
        match self
            .objects
            .get(&Kind::ReplicaSet)
            .and_then(|sets| sets.get(set))
        {
            Some(set) => controller_ref(set),
            // The `ReplicaSet` no longer exists, but its last pods are still ending. Its name is
            // the name of the Deployment plus a hash.
            None => set
                .rsplit_once('-')
                .map(|(name, _)| (Kind::Deployment, name)),
        }
    }
}

/// Copies a JSON value into new allocations of exactly the needed size. A stripped object otherwise
/// keeps the capacity of its removed fields, and keeps the allocator from releasing the memory of
/// the whole list page.
fn compact_copy(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let mut copy = Map::with_capacity(fields.len());
            for (name, field) in fields {
                copy.insert(name.clone(), compact_copy(field));
            }
            Value::Object(copy)
        }
        Value::Array(items) => items.iter().map(compact_copy).collect(),
        scalar => scalar.clone(),
    }
}

/// The kind and name of an object that controls others.
type ControllerRef<'a> = (Kind, &'a str);

fn group_by_controller<'a, T>(
    objects: impl Iterator<Item = &'a T>,
    owner: impl Fn(&'a T) -> Option<ControllerRef<'a>>,
) -> BTreeMap<ControllerRef<'a>, Vec<&'a T>> {
    let mut groups: BTreeMap<_, Vec<&T>> = BTreeMap::new();
    for object in objects {
        if let Some(owner) = owner(object) {
            groups.entry(owner).or_default().push(object);
        }
    }
    groups
}

fn controller_ref(object: &Value) -> Option<ControllerRef<'_>> {
    let owners = object["metadata"]["ownerReferences"].as_array()?;
    owners
        .iter()
        .filter(|owner| owner["controller"] != false)
        .find_map(|owner| {
            Some((
                Kind::from_name(owner["kind"].as_str()?)?,
                owner["name"].as_str()?,
            ))
        })
}

/// Removes all fields that `ServiceFacts` do not depend on, to save memory in clusters with tens of
/// thousands of objects.
fn strip_unneeded(kind: Kind, mut object: Value) -> Value {
    let keep = |object: &mut Value, pointer: &str, wanted: &[&str]| {
        if let Some(Value::Object(fields)) = object.pointer_mut(pointer) {
            fields.retain(|name, _| wanted.contains(&name.as_str()));
        }
    };
    match kind {
        Kind::ReplicaSet | Kind::ControllerRevision => {
            // A digest is enough to compare revisions. The templates would take more memory than
            // all other objects.
            let digests = revisions::digests(&object);
            keep(&mut object, "", &["metadata", "revision"]);
            if let Some(digests) = digests {
                object["spec"] = digests;
            }
            keep(
                &mut object,
                "/metadata",
                &[
                    "namespace",
                    "name",
                    "ownerReferences",
                    "annotations",
                    "creationTimestamp",
                ],
            );
            keep(
                &mut object,
                "/metadata/annotations",
                &["deployment.kubernetes.io/revision"],
            );
        }
        Kind::HorizontalPodAutoscaler => keep(&mut object, "", &["metadata", "spec"]),
        _ if workload::WORKLOAD_KINDS.contains(&kind) => {
            object["kind"] = json!(kind.as_str());
            // This needs the variables and arguments, which may hold secrets and are not kept.
            let data = picket_inventory::data_in_template(&object);
            if !data.is_empty() {
                object[KEPT_DATA_FIELD] = json!(data);
            }
            keep(
                &mut object,
                "/spec/template/spec",
                &[
                    "containers",
                    "initContainers",
                    "priorityClassName",
                    "resources",
                ],
            );
            for containers in [
                "/spec/template/spec/containers",
                "/spec/template/spec/initContainers",
            ] {
                if let Some(Value::Array(containers)) = object.pointer_mut(containers) {
                    containers.iter_mut().for_each(|container| {
                        keep(
                            container,
                            "",
                            &["name", "image", "resources", "restartPolicy"],
                        )
                    });
                }
            }
            if let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") {
                annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
            }
            if let Some(Value::Array(entries)) = object.pointer_mut("/metadata/managedFields") {
                *entries = entries.iter().filter_map(reduce_managed_fields).collect();
            }
            if let Some(Value::Object(status)) = object.get_mut("status") {
                status.remove("conditions");
            }
        }
        _ => {}
    }
    if let Some(Value::Array(owners)) = object.pointer_mut("/metadata/ownerReferences") {
        owners
            .iter_mut()
            .for_each(|owner| keep(owner, "", &["kind", "name", "uid", "controller"]));
    }
    // Drop the resource version, so that an irrelevant status update does not count as a change.
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.remove("resourceVersion");
        if !workload::WORKLOAD_KINDS.contains(&kind) {
            metadata.remove("managedFields");
        }
    }
    object
}

/// Reduces a `managedFields` entry to its manager, operation and time, and its ownership of the
/// replicas and the pod template. Returns `None` if it owns neither.
fn reduce_managed_fields(entry: &Value) -> Option<Value> {
    let owned = entry
        .pointer("/fieldsV1/f:spec")
        .and_then(Value::as_object)?;
    let asked: Map<String, Value> = owned
        .keys()
        .filter(|name| ["f:replicas", "f:template"].contains(&name.as_str()))
        .map(|name| (name.clone(), json!({})))
        .collect();
    (!asked.is_empty()).then(|| json!({"manager": entry["manager"], "operation": entry["operation"], "time": entry["time"], "fieldsV1": {"f:spec": asked}}))
}
