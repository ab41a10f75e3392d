//! Records how the objects of a cluster change.

pub(crate) mod config_lines;
mod deleted_namespaces;
mod difference;
mod good;
pub(crate) mod kept;
mod log;
mod rollback;
mod saved;
#[cfg(test)]
mod tests;
pub(crate) mod tracked;
mod writer;

use crate::fields::{str_at, string_at, timestamp_at};
use crate::gateway::Admission;
use crate::{ClusterObjects, Kind, KindAccess, NamespacedName, Object, key_of};
use config_lines::ConfigLines;
pub(crate) use difference::{between as differences, field_value};
pub(crate) use good::Role;
pub use good::Serving;
use log::ChangeLog;
use picket_core::change::{
    ChangeType, ChangedObject, FieldChange, FieldPath, FieldValue, ObjectChange, without_hashes,
};
use picket_core::time::Timestamp;
pub use rollback::template_changes;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
pub(crate) use tracked::HASH_PREFIX;
use tracked::HashKey;
use writer::Writer;

const TIDY_INTERVAL_MS: i64 = 60_000;
/// The actuator stamps an object within this time before it deletes it.
const STAMP_BEFORE_DELETION_MS: i64 = 10_000;
/// The field manager of the actuator, with either of its accounts.
pub(crate) const PICKET: &str = "picket";

/// The current copy of each tracked object, and the changes that led to it. The first list of a
/// kind is the starting point, so its objects do not count as created.
#[derive(Debug, Default)]
pub struct History {
    /// The namespaces whose ConfigMaps are kept with their content.
    pub config_map_namespaces: BTreeSet<String>,
    key: HashKey,
    objects: ClusterObjects,
    /// By `version_key`.
    versions: BTreeMap<String, Version>,
    /// The lists that were read completely, by namespace; `None` means all.
    lists: BTreeMap<Kind, BTreeMap<Option<String>, ListState>>,
    /// Why a watch does not work.
    failures: BTreeMap<(Kind, Option<String>), String>,
    log: ChangeLog,
    good: good::GoodStates,
    kept: kept::KeptVersions,
    now: Option<Timestamp>,
    tidied_at: Timestamp,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum ListState {
    /// The objects are those of an earlier process, which saved them at this time.
    Restored(Timestamp),
    Current,
}

/// What is known about an object besides its tracked fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Version {
    /// The time of the latest write in `managedFields`.
    written: Option<Timestamp>,
    /// See [`History::state_of`].
    state: Option<String>,
    /// Changes with the content of a ConfigMap that Picket may not read.
    content: Option<String>,
    /// The whole copy of a workload. As text, it takes a tenth of the memory.
    text: Option<Arc<str>>,
    /// Of the kinds that Picket can restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    restorable: Option<kept::Content>,
    /// True if its namespace was deleted, so that no version of it may outlast it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_left_over: bool,
    /// When Picket wrote only its annotations, if that was the last update.
    #[serde(skip)]
    stamped_at: Option<Timestamp>,
    /// What the controller says about a Gateway or an HTTPRoute.
    #[serde(skip_serializing_if = "Option::is_none")]
    admission: Option<Box<Admission>>,
    /// Of a ConfigMap that Picket may read.
    #[serde(skip)]
    lines: Option<Box<ConfigLines>>,
    #[serde(skip)]
    parsed: OnceLock<Box<Value>>,
}

impl History {
    pub const KINDS: [Kind; 27] = [
        Kind::Deployment,
        Kind::StatefulSet,
        Kind::DaemonSet,
        Kind::Rollout,
        Kind::CronJob,
        Kind::Service,
        Kind::Ingress,
        Kind::IngressClass,
        Kind::HttpRoute,
        Kind::Gateway,
        Kind::NetworkPolicy,
        Kind::HorizontalPodAutoscaler,
        Kind::ResourceQuota,
        Kind::LimitRange,
        Kind::PodDisruptionBudget,
        Kind::PersistentVolumeClaim,
        Kind::ConfigMap,
        Kind::Namespace,
        Kind::Node,
        Kind::ValidatingWebhookConfiguration,
        Kind::MutatingWebhookConfiguration,
        Kind::ApiService,
        Kind::ServiceAccount,
        Kind::Role,
        Kind::RoleBinding,
        Kind::ClusterRole,
        Kind::ClusterRoleBinding,
    ];

    /// `key` must be random and secret, or values could be guessed from their hashes.
    #[must_use]
    pub fn new(key: [u8; 32], config_map_namespaces: BTreeSet<String>) -> Self {
        Self {
            config_map_namespaces,
            key: HashKey(key),
            ..Self::default()
        }
    }

    /// Sets the time of the next updates. It dates the changes for which the API has no time, such
    /// as deletions.
    pub fn set_time(&mut self, now: Timestamp) {
        self.now = Some(now);
        if now.since_ms(self.tidied_at) >= TIDY_INTERVAL_MS {
            self.tidied_at = now;
            self.log.expire(now);
            self.tidy_good_states(now);
            for version in self.versions.values_mut() {
                version.parsed.take();
            }
        }
    }

    /// Returns the time that was set last.
    pub(crate) fn now(&self) -> Timestamp {
        self.now.unwrap_or_default()
    }

    /// Returns the tracked objects without their status. Keyed hashes stand for confidential values.
    /// Of a workload, it has only the labels of its pods and `metadata` without labels and
    /// annotations. [`Self::whole`] has the rest.
    #[must_use]
    pub const fn objects(&self) -> &ClusterObjects {
        &self.objects
    }

    /// Returns all tracked fields of one of [`Self::objects`].
    #[must_use]
    pub fn whole<'a>(&'a self, object: &'a Object) -> &'a Value {
        match self.versions.get(&version_key(&identity(object))) {
            Some(Version {
                text: Some(text),
                parsed,
                ..
            }) => {
                let parse = || serde_json::from_str(text).unwrap_or_default();
                parsed.get_or_init(parse).as_ref()
            }
            _ => &object.fields,
        }
    }

    /// Returns true if an object that is missing from this namespace does not exist. The observer
    /// may read only some namespaces.
    #[must_use]
    pub fn covers(&self, kind: Kind, namespace: &str) -> bool {
        self.objects.why_unknown(kind).is_none()
            && self.list_state(kind, namespace) == Some(ListState::Current)
    }

    /// Returns the changes in a namespace, oldest first. The empty name is the cluster's scope.
    #[must_use]
    pub fn changes_in(&self, namespace: &str) -> &[ObjectChange] {
        self.log.in_namespace(namespace)
    }

    /// Returns the changed lines of the ConfigMaps in a namespace that has opted in, since this
    /// process began.
    #[must_use]
    pub fn config_edits(&self, namespace: &str) -> Vec<(Timestamp, String)> {
        let mut found = Vec::new();
        for map in self.objects.in_namespace(Kind::ConfigMap, namespace) {
            let version = self.versions.get(&version_key(&identity(map)));
            let known = version.and_then(|version| version.lines.as_ref());
            for (at, lines) in known.into_iter().flat_map(|known| &known.edits) {
                let lines = lines.iter().map(|line| without_hashes(line));
                found.extend(lines.map(|line| (*at, format!("ConfigMap {}, {line}", map.name))));
            }
        }
        found
    }

    pub(crate) fn all_changes(&self) -> impl Iterator<Item = &ObjectChange> {
        self.log.all()
    }

    /// Returns [`picket_core::revert::state_of`] the object as it is now; `None` if it is gone or
    /// Picket cannot revert it.
    #[must_use]
    pub fn state_of(&self, object: &ChangedObject) -> Option<String> {
        self.versions.get(&version_key(object))?.state.clone()
    }

    /// Returns what the controller says about a Gateway or an HTTPRoute, and what it said before.
    #[must_use]
    pub fn admission(&self, kind: Kind, namespace: &str, name: &str) -> Option<&Admission> {
        let object = identity(self.objects.get(kind, namespace, name)?);
        self.versions
            .get(&version_key(&object))?
            .admission
            .as_deref()
    }

    fn list_state(&self, kind: Kind, namespace: &str) -> Option<ListState> {
        let lists = self.lists.get(&kind)?;
        let own = lists.get(&Some(namespace.to_owned()));
        own.or_else(|| lists.get(&None)).copied()
    }

    /// Returns the earliest time at which a change that is seen now can have been made.
    fn time_of_undated(&self, kind: Kind, namespace: &str) -> Timestamp {
        match self.list_state(kind, namespace) {
            Some(ListState::Restored(saved)) => saved,
            _ => self.now(),
        }
    }

    pub(crate) fn put(&mut self, kind: Kind, raw: &Value) {
        let Some((namespace, name)) = key_of(raw).filter(|_| Self::KINDS.contains(&kind)) else {
            return;
        };
        let is_unread = kind == Kind::ConfigMap && !self.config_map_namespaces.contains(&namespace);
        let is_revertible = matches!(
            kind,
            Kind::Service | Kind::Ingress | Kind::HorizontalPodAutoscaler | Kind::ConfigMap
        );
        let mut version = Version {
            written: writer::latest_write(raw),
            state: (is_revertible && !is_unread).then(|| tracked::state_as_read(raw)),
            content: is_unread.then(|| self.key.hash(&writer::writes_of_content(raw))),
            ..Version::default()
        };
        let mut new = Object {
            kind,
            fields: tracked::copy(kind, raw, !is_unread, &self.key),
            namespace,
            name,
        };
        let object = identity(&new);
        let known = self.objects.get(kind, &new.namespace, &new.name);
        if known.is_some_and(|known| identity(known) != object) {
            self.remove(kind, &(new.namespace.clone(), new.name.clone()));
        }
        let earlier = self.versions.remove(&version_key(&object));
        let mut earlier = earlier.unwrap_or_default();
        let known = earlier.admission.as_deref();
        let seen_at = self.time_of_undated(kind, &new.namespace);
        version.admission = Admission::read(kind, raw, known, seen_at).map(Box::new);
        let old = self.objects.get(kind, &new.namespace, &new.name);
        let mut change = match old {
            Some(old) => self.edit(old, &new, raw, [&earlier, &version]),
            None => self.creation(&new, raw),
        };
        if let (Some(change), Some(now)) = (&mut change, self.now) {
            // The API server's clock may be ahead.
            change.at = change.at.min(now);
        }
        let changed_at = change.as_ref().map(|change| change.at);
        if kind == Kind::ConfigMap && !is_unread {
            let edit = earlier.lines.take().map(|lines| (*lines, changed_at));
            version.lines = Some(Box::new(ConfigLines::next(raw, &self.key, edit)));
        }
        let text = tracked::fold(kind, &mut new.fields);
        let is_same = text == earlier.text && old.is_some_and(|old| old.fields == new.fields);
        if is_same && version.written > earlier.written {
            let writer = Writer::of(raw, &[], earlier.written);
            let is_stamp = writer.is_some_and(|writer| writer.manager == PICKET);
            version.stamped_at = self.now.filter(|_| is_stamp);
        }
        version.text = if is_same { earlier.text } else { text };
        version.restorable = earlier.restorable;
        version.is_left_over = earlier.is_left_over;
        if let Some(change) = change {
            self.log.record(change);
        }
        self.versions.insert(version_key(&object), version);
        self.objects.put(new);
        if kept::KINDS.contains(&kind) && !is_unread {
            self.follow_content(&object, raw, is_same, changed_at);
        }
    }

    fn creation(&self, new: &Object, raw: &Value) -> Option<ObjectChange> {
        self.list_state(new.kind, &new.namespace)?;
        let writer = Writer::first(raw);
        (new.kind != Kind::Node).then(|| ObjectChange {
            object: identity(new),
            change_type: ChangeType::Created,
            at: timestamp_at(raw, "/metadata/creationTimestamp")
                .unwrap_or_else(|| self.time_of_undated(new.kind, &new.namespace)),
            manager: writer.as_ref().map(|writer| writer.manager.clone()),
            tool: writer.and_then(|writer| writer.tool),
            fields: difference::whole(None, Some(&new.fields)),
        })
    }

    fn edit(
        &self,
        old: &Object,
        new: &Object,
        raw: &Value,
        [earlier, version]: [&Version; 2],
    ) -> Option<ObjectChange> {
        let unfolded = earlier
            .text
            .as_ref()
            .and_then(|text| serde_json::from_str::<Value>(text).ok());
        let mut fields = difference::between(unfolded.as_ref().unwrap_or(&old.fields), &new.fields);
        fields.retain(|field| !self.key.hides_same_value(field));
        let is_unread_edit = earlier.content != version.content;
        if fields.is_empty() && !is_unread_edit {
            return None;
        }
        let writer = Writer::of(raw, &fields, earlier.written);
        if is_unread_edit {
            fields.clear();
        }
        let is_default = |field: &FieldChange| {
            // Nobody wrote it, so an upgraded API server filled it in.
            let is_unowned = writer.is_none() && version.written.is_some();
            let is_in_spec = field.path.0.starts_with(&FieldPath::of_keys(&["spec"]).0);
            is_unowned && is_in_spec && field.before == FieldValue::Absent
        };
        let replicas = FieldPath::of_keys(&["spec", "replicas"]);
        let is_routine = |field: &FieldChange| {
            field.path == replicas
                && writer.as_ref().is_none_or(Writer::may_be_autoscaler)
                && self.has_autoscaler(new)
        };
        if !is_unread_edit && fields.iter().all(|it| is_default(it) || is_routine(it)) {
            return None;
        }
        let at = writer.as_ref().and_then(|writer| writer.at);
        Some(ObjectChange {
            object: identity(new),
            change_type: ChangeType::Edited,
            at: at.unwrap_or_else(|| self.time_of_undated(new.kind, &new.namespace)),
            manager: writer.as_ref().map(|writer| writer.manager.clone()),
            tool: writer.and_then(|writer| writer.tool),
            fields,
        })
    }

    pub(crate) fn has_autoscaler(&self, workload: &Object) -> bool {
        let kind = Kind::HorizontalPodAutoscaler;
        let mut autoscalers = self.objects.in_namespace(kind, &workload.namespace);
        autoscalers.any(|autoscaler| {
            let target = &autoscaler.fields["spec"]["scaleTargetRef"];
            target["kind"] == workload.kind.as_str()
                && str_at(target, "/name") == Some(&workload.name)
        })
    }

    pub(crate) fn remove(&mut self, kind: Kind, key: &NamespacedName) {
        let Some(old) = self.objects.get(kind, &key.0, &key.1) else {
            return;
        };
        let object = identity(old);
        let (version, at) = (version_key(&object), self.time_of_undated(kind, &key.0));
        // Nodes come and go all day.
        if kind != Kind::Node {
            let stamped_at = self.versions.get(&version).and_then(|it| it.stamped_at);
            let is_undo = matches!(kind, Kind::Service | Kind::ConfigMap)
                && stamped_at.is_some_and(|then| at.since_ms(then) <= STAMP_BEFORE_DELETION_MS);
            let change = ObjectChange {
                object: object.clone(),
                change_type: ChangeType::Deleted,
                at,
                manager: is_undo.then(|| PICKET.to_owned()),
                tool: None,
                fields: difference::whole(Some(self.whole(old)), None),
            };
            self.log.record(change);
        }
        if kept::KINDS.contains(&kind) {
            self.retire(&object, at);
        }
        let removed = self.versions.remove(&version);
        self.objects.remove(kind, key);
        if removed.is_some_and(|it| it.is_left_over) {
            self.kept.by_id.retain(|_, kept| kept.object != object);
            let workload = crate::ProblemSubject::new(kind.as_str(), key);
            self.good.by_workload.remove(&workload);
        }
        if kind == Kind::Namespace {
            self.forget_good_states(&key.1);
        } else if self.marks_namespace(kind, &key.1) {
            self.forget_good_states(&key.0);
        }
    }

    pub(crate) fn finish_list(
        &mut self,
        kind: Kind,
        namespace: Option<&str>,
        listed: &BTreeSet<NamespacedName>,
    ) {
        if !Self::KINDS.contains(&kind) {
            return;
        }
        let lists = self.lists.entry(kind).or_default();
        let is_gone = |key: &NamespacedName| {
            let is_in_list = match namespace {
                Some(namespace) => key.0 == namespace,
                // A namespace with its own watch may be ahead of this list.
                None => lists.get(&Some(key.0.clone())) != Some(&ListState::Current),
            };
            is_in_list && !listed.contains(key)
        };
        let known = self.objects.of_kind(kind);
        let keys = known.map(|object| (object.namespace.clone(), object.name.clone()));
        let gone: Vec<_> = keys.filter(is_gone).collect();
        for key in gone {
            self.remove(kind, &key);
        }
        let lists = self.lists.entry(kind).or_default();
        if namespace.is_none() {
            lists.retain(|_, state| *state == ListState::Current);
        }
        lists.insert(namespace.map(Into::into), ListState::Current);
        self.update_coverage(kind);
    }

    /// Records whether a watch works. While it does not, its kind counts as unknown.
    pub fn set_access(&mut self, kind: Kind, namespace: Option<&str>, access: &KindAccess) {
        let watch = (kind, namespace.map(Into::into));
        let plural = kind.plural();
        match access {
            KindAccess::Refused => self
                .failures
                .insert(watch, format!("may not list {plural}")),
            KindAccess::Lost { why } => self.failures.insert(watch, why.clone()),
            KindAccess::NotServed if !kind.is_optional() => self
                .failures
                .insert(watch, format!("{plural} are not served")),
            _ => self.failures.remove(&watch),
        };
        self.update_coverage(kind);
    }

    fn update_coverage(&mut self, kind: Kind) {
        let mut lists = self.lists.get(&kind).into_iter().flat_map(BTreeMap::values);
        if lists.any(|state| *state == ListState::Current) {
            let failure = self.failures.iter().find(|((of, _), _)| *of == kind);
            let coverage = failure.map_or(Ok(()), |(_, why)| Err(why.clone()));
            self.objects.set_coverage(kind, coverage);
        }
    }
}

pub(crate) fn identity(object: &Object) -> ChangedObject {
    ChangedObject {
        kind: object.kind.as_str().to_owned(),
        namespace: object.namespace.clone(),
        name: object.name.clone(),
        uid: string_at(&object.fields, "/metadata/uid"),
    }
}

fn version_key(object: &ChangedObject) -> String {
    let ChangedObject {
        kind,
        namespace,
        name,
        uid,
    } = object;
    format!("{kind}/{namespace}/{name}/{uid}")
}
