//! Keeps the versions of objects to which a restore may go back. Their hidden values are sealed for
//! the actuator. Only those of a version that is in the cluster are also in memory as they are.

use super::difference::{field_value, hidden_paths};
use super::{HASH_PREFIX, History, Version, identity, version_key, writer};
use crate::record::ConfigMap;
use crate::{Kind, Object};
use picket_core::change::{ChangedObject, FieldPath};
use picket_core::owner::ManagingTool;
use picket_core::steps::{CHANGE_BYTES_MAX, SealedValue, Source};
use picket_core::time::Timestamp;
use picket_sealing::Sealer;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

pub(crate) const KINDS: [Kind; 5] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::Service,
    Kind::ConfigMap,
];
/// As Base64, a longer value would not fit into a change.
const HIDDEN_BYTES_MAX: usize = CHANGE_BYTES_MAX * 3 / 4;
/// The limits of the versions that have left the cluster. They are those of the changes, without
/// which no suspect leads to a version.
const BYTES_MAX: usize = super::log::BYTES_MAX;
const AGE_MAX_MS: i64 = super::log::AGE_MAX_MS;

/// Equal for the versions of an object that differ only in metadata, or in what an autoscaler sets.
pub(crate) type ContentId = u64;

/// What a restore needs to know about the version that is in the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Content {
    pub id: ContentId,
    pub since: Timestamp,
    /// `None` until this process has read the object.
    #[serde(skip)]
    live: Option<Box<Live>>,
}

#[derive(Clone)]
struct Live {
    /// One line of JSON for each of the [`hidden_paths`]. It is empty if the value is too long.
    hidden: Box<str>,
    injected: Vec<FieldPath>,
    is_from_git: bool,
}

impl fmt::Debug for Live {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Live")
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Kept {
    pub object: ChangedObject,
    /// When it left the cluster.
    pub until: Option<Timestamp>,
    /// Whether Argo CD or Flux delivered it.
    pub is_from_git: bool,
    /// The tracked copy. A workload shares it with its current version.
    pub(super) text: Arc<str>,
    /// The lines of [`Live::hidden`], each sealed.
    sealed: Option<Arc<str>>,
}

#[derive(Debug, Default)]
pub(super) struct KeptVersions {
    pub by_id: BTreeMap<ContentId, Kept>,
    sealer: Option<Sealer>,
    /// The public key of all ciphertexts.
    pub sealed_for: Option<String>,
}

impl Kept {
    pub fn parsed(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_default()
    }

    /// Returns the value at `path` in [`Self::parsed`]; `None` if a hidden part of it is lost.
    pub fn source(&self, parsed: &Value, path: &FieldPath) -> Option<Source> {
        let Some(value) = path.get(parsed) else {
            return Some(Source::Absent);
        };
        let ciphertexts = self.sealed.as_deref().unwrap_or_default().split('\n');
        let sealed: Vec<_> = hidden_paths(parsed)
            .into_iter()
            .zip(ciphertexts)
            .filter(|(inner, text)| inner.0.starts_with(&path.0) && !text.is_empty())
            .map(|(path, text)| SealedValue {
                path,
                ciphertext: text.to_owned(),
            })
            .collect();
        let hashes = |value: &Value| value.to_string().matches(HASH_PREFIX).count();
        let covered = sealed.iter().filter_map(|part| part.path.get(parsed));
        let is_whole = covered.map(hashes).sum::<usize>() == hashes(value);
        is_whole.then(|| Source::Earlier {
            value: field_value(Some(value)),
            sealed,
        })
    }

    fn bytes(&self) -> usize {
        self.text.len() + self.sealed.as_deref().map_or(0, str::len)
    }
}

impl KeptVersions {
    /// Drops the versions that nothing needs, and the oldest of those that have left the cluster.
    pub fn tidy(&mut self, needed: &BTreeSet<ContentId>, now: Timestamp) {
        self.by_id.retain(|id, kept| {
            needed.contains(id) && kept.until.is_none_or(|at| now.since_ms(at) <= AGE_MAX_MS)
        });
        let mut namespaces = BTreeMap::<&str, (usize, BTreeSet<_>)>::new();
        for (id, kept) in &self.by_id {
            if let Some(until) = kept.until {
                let (bytes, versions) = namespaces.entry(&kept.object.namespace).or_default();
                *bytes += kept.bytes();
                versions.insert((until, *id));
            }
        }
        let mut total: usize = namespaces.values().map(|(bytes, _)| bytes).sum();
        let mut dropped = Vec::new();
        // The namespace with the most loses one, so a busy one cannot displace the others.
        while total > BYTES_MAX
            && let Some((bytes, versions)) = namespaces.values_mut().max_by_key(|own| own.0)
            && let Some((_, id)) = versions.pop_first()
        {
            *bytes -= self.by_id[&id].bytes();
            total -= self.by_id[&id].bytes();
            dropped.push(id);
        }
        for id in dropped {
            self.by_id.remove(&id);
        }
    }
}

fn seal(sealer: &Sealer, object: &ChangedObject, text: &str, hidden: &str) -> Arc<str> {
    let paths = hidden_paths(&serde_json::from_str(text).unwrap_or_default());
    let lines = paths.iter().zip(hidden.split('\n')).map(|(path, value)| {
        if value.is_empty() {
            return String::new();
        }
        sealer.seal(&SealedValue::context(object, path), value.as_bytes())
    });
    lines.collect::<Vec<_>>().join("\n").into()
}

impl History {
    /// Sets the actuator for which hidden values are sealed. Without one, there are no restores.
    /// With another key than before, those of versions that have left the cluster are lost.
    pub fn seal_for(&mut self, sealer: Option<Sealer>) {
        let recipient = sealer.as_ref().map(Sealer::recipient);
        if recipient == self.kept.sealer.as_ref().map(Sealer::recipient) {
            return;
        }
        self.kept.sealer = sealer;
        let Some(key) = recipient.map(|key| key.to_string()) else {
            return;
        };
        let is_new = self.kept.sealed_for.as_ref() != Some(&key);
        self.kept.sealed_for = Some(key);
        let mut unsealed = Vec::new();
        for kept in self.kept.by_id.values_mut() {
            kept.sealed.take_if(|_| is_new);
            if kept.sealed.is_none() && kept.until.is_none() {
                unsealed.push(kept.object.clone());
            }
        }
        for object in unsealed {
            self.store(&object);
        }
    }

    pub(crate) const fn can_restore(&self) -> bool {
        self.kept.sealer.is_some()
    }

    fn version(&self, kind: Kind, namespace: &str, name: &str) -> Option<&Version> {
        let object = self.objects.get(kind, namespace, name)?;
        self.versions.get(&version_key(&identity(object)))
    }

    pub(super) fn content(&self, kind: Kind, namespace: &str, name: &str) -> Option<&Content> {
        self.version(kind, namespace, name)?.restorable.as_ref()
    }

    fn live(&self, object: &Object) -> Option<&Live> {
        let content = self.content(object.kind, &object.namespace, &object.name)?;
        content.live.as_deref()
    }

    /// Returns true if a webhook has added this item or label to a workload's pod template.
    pub(crate) fn is_injected(&self, workload: &Object, path: &FieldPath) -> bool {
        self.live(workload)
            .is_some_and(|live| live.injected.contains(path))
    }

    /// Returns true if a value of the workload has `$(NAME)` in it.
    pub(crate) fn expands_variable(&self, workload: &Object, name: &str) -> bool {
        self.live(workload)
            .is_some_and(|live| live.hidden.contains(&format!("$({name})")))
    }

    fn stored(&self, object: &ChangedObject) -> Option<(&Object, &Version)> {
        let kind = Kind::from_name(&object.kind)?;
        let stored = self.objects.get(kind, &object.namespace, &object.name)?;
        Some((stored, self.versions.get(&version_key(object))?))
    }

    /// Reads the [`Content`] of an object that was just stored. `changed_at` is the time of its
    /// change, if it had one. An update of its status costs nothing here.
    pub(super) fn follow_content(
        &mut self,
        object: &ChangedObject,
        raw: &Value,
        is_same: bool,
        changed_at: Option<Timestamp>,
    ) -> Option<()> {
        let (stored, version) = self.stored(object)?;
        let earlier = version.restorable.as_ref();
        if is_same && earlier.is_some_and(|content| content.live.is_some()) {
            return None;
        }
        let copy = match &version.text {
            Some(text) => serde_json::from_str(text).ok()?,
            None => stored.fields.clone(),
        };
        let line = |path: &FieldPath| {
            let text = path.get(raw).map(Value::to_string);
            text.filter(|text| text.len() <= HIDDEN_BYTES_MAX)
                .unwrap_or_default()
        };
        let lines: Vec<_> = hidden_paths(&copy).iter().map(line).collect();
        let live = Live {
            hidden: lines.join("\n").into(),
            injected: writer::injected(raw),
            is_from_git: ManagingTool::detect_gitops_controller(raw).is_some(),
        };
        let id = self.content_id(stored, copy);
        let unchanged = earlier.filter(|content| content.id == id);
        let since = unchanged.map(|content| content.since).or(changed_at);
        let since = since.unwrap_or_else(|| ConfigMap::changed_at(raw));
        if unchanged.is_none() {
            self.retire(object, since);
        }
        self.versions.get_mut(&version_key(object))?.restorable = Some(Content {
            id,
            since,
            live: Some(Box::new(live)),
        });
        if self.kept.by_id.contains_key(&id) {
            self.store(object);
        }
        Some(())
    }

    fn content_id(&self, object: &Object, mut copy: Value) -> ContentId {
        FieldPath::of_keys(&["metadata"]).set(&mut copy, None);
        if Kind::WORKLOADS.contains(&object.kind) && self.has_autoscaler(object) {
            FieldPath::of_keys(&["spec", "replicas"]).set(&mut copy, None);
        }
        copy.sort_all_objects();
        let names = [object.kind.as_str(), &object.namespace, &object.name];
        self.key.number(&json!([names, copy]))
    }

    /// Records that the object's content leaves the cluster.
    pub(super) fn retire(&mut self, object: &ChangedObject, at: Timestamp) {
        self.good.unsettle(&object.namespace);
        let version = self.versions.get(&version_key(object));
        if let Some(content) = version.and_then(|version| version.restorable.as_ref())
            && let Some(kept) = self.kept.by_id.get_mut(&content.id)
        {
            kept.until = Some(at);
        }
    }

    /// Keeps the version that is in the cluster.
    pub(super) fn keep(&mut self, kind: Kind, namespace: &str, name: &str) -> Option<ContentId> {
        let id = self.content(kind, namespace, name)?.id;
        if self.kept.by_id.contains_key(&id) {
            return Some(id);
        }
        self.store(&identity(self.objects.get(kind, namespace, name)?))
    }

    fn store(&mut self, object: &ChangedObject) -> Option<ContentId> {
        let (stored, version) = self.stored(object)?;
        let content = version.restorable.as_ref()?;
        let (id, live) = (content.id, content.live.as_ref()?);
        let mut text = match &version.text {
            Some(text) => text.clone(),
            None => stored.fields.to_string().into(),
        };
        let known = self.kept.by_id.get(&id);
        let sealed = match (known.filter(|it| it.sealed.is_some()), &self.kept.sealer) {
            (Some(known), _) if known.text == text => known.sealed.clone(),
            (_, Some(sealer)) => Some(seal(sealer, object, &text, &live.hidden)),
            // After a restart, the objects can arrive before the key.
            (Some(known), None) => {
                text = known.text.clone();
                known.sealed.clone()
            }
            (None, None) => None,
        };
        let kept = Kept {
            object: object.clone(),
            until: None,
            is_from_git: live.is_from_git,
            text,
            sealed,
        };
        self.kept.by_id.insert(id, kept);
        Some(id)
    }
}
