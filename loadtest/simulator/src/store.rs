//! Stores the objects of a simulated cluster as Kubernetes JSON. Like an API server, it has
//! optimistic concurrency, one version counter and a bounded change log for watches.

use picket_core::time::Timestamp;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::watch;

/// Number of changes retained for watches. Requests for older ones get [`StoreError::Gone`] (HTTP
/// 410).
pub const EVENTS_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectKey {
    /// `v1`, `apps/v1`, `networking.k8s.io/v1`.
    pub api_version: String,
    /// `Deployment`, `Pod`, …
    pub kind: String,
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    pub name: String,
}

impl ObjectKey {
    #[must_use]
    pub fn new(api_version: &str, kind: &str, namespace: &str, name: &str) -> Self {
        Self {
            api_version: api_version.to_owned(),
            kind: kind.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Returns an object's key, or `None` if its `apiVersion`, kind or name is missing.
    #[must_use]
    pub fn from_object(object: &Value) -> Option<Self> {
        let name = object["metadata"]["name"]
            .as_str()
            .filter(|name| !name.is_empty())?;
        Some(Self::new(
            object["apiVersion"].as_str()?,
            object["kind"].as_str()?,
            object["metadata"]["namespace"].as_str().unwrap_or(""),
            name,
        ))
    }
}

impl std::fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

/// The kind of change that a watch event reports.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ChangeType {
    Added,
    Modified,
    Deleted,
}

impl ChangeType {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Added => "ADDED",
            Self::Modified => "MODIFIED",
            Self::Deleted => "DELETED",
        }
    }
}

/// An entry of the change log.
#[derive(Clone, Debug)]
pub struct StoreEvent {
    /// The version that the change created.
    pub resource_version: u64,
    pub change: ChangeType,
    pub key: ObjectKey,
    /// The object after the change. For a deletion, its last state with the deletion's version.
    pub object: Arc<Value>,
}

/// Why a write or a watch is refused. The API server turns each into the status that Kubernetes
/// uses.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The object does not exist (HTTP 404).
    #[error("{0} not found")]
    NotFound(ObjectKey),
    /// An object with this key already exists (HTTP 409, reason `AlreadyExists`).
    #[error("{0} already exists")]
    AlreadyExists(ObjectKey),
    /// The object has changed since the client read it (HTTP 409, reason `Conflict`).
    #[error(
        "{key} has been modified: resourceVersion is {current}, the request says {requested}; \
         read it again and apply the change to the latest version"
    )]
    Conflict {
        key: ObjectKey,
        current: String,
        requested: String,
    },
    /// The object is invalid (HTTP 422).
    #[error("the object is invalid: {0}")]
    Invalid(String),
    /// The requested changes are no longer in the change log (HTTP 410).
    #[error(
        "resourceVersion {requested} is too old, the oldest change kept is {oldest}; list again"
    )]
    Gone { requested: u64, oldest: u64 },
}

#[derive(Debug)]
pub struct ObjectStore {
    revision: u64,
    uid_salt: u64,
    uids: u64,
    now: Timestamp,
    objects: BTreeMap<ObjectKey, Arc<Value>>,
    events: VecDeque<StoreEvent>,
    changed: watch::Sender<u64>,
}

impl ObjectStore {
    /// Creates an empty store. `uid_salt` makes uids differ between clusters.
    #[must_use]
    pub fn new(uid_salt: u64, now: Timestamp) -> Self {
        Self {
            revision: 1,
            uid_salt,
            uids: 0,
            now,
            objects: BTreeMap::new(),
            events: VecDeque::new(),
            changed: watch::channel(1).0,
        }
    }

    /// Returns the resource version of the last change in the cluster.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the event time used for creation timestamps.
    #[must_use]
    pub const fn now(&self) -> Timestamp {
        self.now
    }

    /// Sets the time used for creation timestamps. The simulator calls this once per step.
    pub fn set_now(&mut self, now: Timestamp) {
        self.now = now;
    }

    /// Returns a receiver that gets the newest version after every change.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    #[must_use]
    pub fn get(&self, key: &ObjectKey) -> Option<&Arc<Value>> {
        self.objects.get(key)
    }

    /// Returns the objects of a kind in one or all namespaces, sorted by namespace and name.
    #[must_use]
    pub fn list(&self, api_version: &str, kind: &str, namespace: Option<&str>) -> Vec<Arc<Value>> {
        let from = ObjectKey::new(api_version, kind, namespace.unwrap_or(""), "");
        self.objects
            .range(from..)
            .take_while(|(key, _)| {
                key.api_version == api_version
                    && key.kind == kind
                    && namespace.is_none_or(|n| key.namespace == n)
            })
            .map(|(_, object)| object.clone())
            .collect()
    }

    /// A dry run of [`Self::create`]. Returns the object with its defaults filled in.
    pub fn check_create(&self, mut object: Value) -> Result<Value, StoreError> {
        let key = ObjectKey::from_object(&object).ok_or_else(|| {
            StoreError::Invalid("apiVersion, kind and metadata.name are needed".into())
        })?;
        if self.objects.contains_key(&key) {
            return Err(StoreError::AlreadyExists(key));
        }
        let uid = self.generate_uid();
        let metadata = metadata_of(&mut object)?;
        metadata.insert("uid".into(), json!(uid));
        metadata.insert("creationTimestamp".into(), json!(self.now.to_rfc3339()));
        set_generation(metadata, &key.kind, 1);
        metadata.insert("resourceVersion".into(), json!(self.revision.to_string()));
        Ok(object)
    }

    pub fn create(&mut self, object: Value) -> Result<Arc<Value>, StoreError> {
        let object = self.check_create(object)?;
        self.uids += 1;
        Ok(self.commit(ChangeType::Added, object))
    }

    /// A dry run of [`Self::replace`]. The object's `metadata.resourceVersion` is a precondition.
    /// The store sets the uid, creation time and generation.
    pub fn check_replace(&self, mut object: Value) -> Result<Value, StoreError> {
        let key = ObjectKey::from_object(&object).ok_or_else(|| {
            StoreError::Invalid("apiVersion, kind and metadata.name are needed".into())
        })?;
        let present = self
            .objects
            .get(&key)
            .ok_or_else(|| StoreError::NotFound(key.clone()))?;
        let current = present["metadata"]["resourceVersion"]
            .as_str()
            .unwrap_or_default();
        if let Some(requested) = object["metadata"]["resourceVersion"]
            .as_str()
            .filter(|requested| !requested.is_empty() && *requested != current)
        {
            return Err(StoreError::Conflict {
                key,
                current: current.to_owned(),
                requested: requested.to_owned(),
            });
        }
        let uid = &present["metadata"]["uid"];
        if object["metadata"]["uid"]
            .as_str()
            .is_some_and(|requested| Some(requested) != uid.as_str())
        {
            return Err(StoreError::Conflict {
                key,
                current: current.to_owned(),
                requested: "another uid".into(),
            });
        }
        let generation = present["metadata"]["generation"].as_i64().unwrap_or(1)
            + i64::from(bumps_generation(&key.kind, present, &object));
        let created = present["metadata"]["creationTimestamp"].clone();
        let (uid, current) = (uid.clone(), current.to_owned());
        let metadata = metadata_of(&mut object)?;
        metadata.insert("uid".into(), uid);
        metadata.insert("creationTimestamp".into(), created);
        set_generation(metadata, &key.kind, generation);
        metadata.insert("resourceVersion".into(), json!(current));
        Ok(object)
    }

    /// Replaces an object. As in Kubernetes, a write that changes nothing creates no new version.
    pub fn replace(&mut self, object: Value) -> Result<Arc<Value>, StoreError> {
        let object = self.check_replace(object)?;
        Ok(self.commit_if_changed(object))
    }

    fn commit_if_changed(&mut self, object: Value) -> Arc<Value> {
        if let Some(present) = ObjectKey::from_object(&object)
            .and_then(|key| self.objects.get(&key))
            .filter(|present| ***present == object)
        {
            return present.clone();
        }
        self.commit(ChangeType::Modified, object)
    }

    /// Modifies an object atomically, for use by controllers. Returns `None` if it does not exist.
    pub fn update(
        &mut self,
        key: &ObjectKey,
        change: impl FnOnce(&mut Value),
    ) -> Option<Arc<Value>> {
        let mut object = (**self.objects.get(key)?).clone();
        change(&mut object);
        self.replace(object).ok()
    }

    /// Updates the status and annotations without increasing the generation, as a controller's
    /// status update does.
    pub fn update_status(
        &mut self,
        key: &ObjectKey,
        change: impl FnOnce(&mut Value),
    ) -> Option<Arc<Value>> {
        let mut object = (**self.objects.get(key)?).clone();
        let (generation, spec) = (
            object["metadata"]["generation"].clone(),
            object["spec"].clone(),
        );
        change(&mut object);
        object["spec"] = spec;
        let mut object = self.check_replace(object).ok()?;
        if !generation.is_null() {
            object["metadata"]["generation"] = generation;
        }
        Some(self.commit_if_changed(object))
    }

    /// Removes an object; `resource_version` is the precondition when given.
    pub fn delete(
        &mut self,
        key: &ObjectKey,
        resource_version: Option<&str>,
    ) -> Result<Arc<Value>, StoreError> {
        let present = self
            .objects
            .get(key)
            .ok_or_else(|| StoreError::NotFound(key.clone()))?;
        let current = present["metadata"]["resourceVersion"]
            .as_str()
            .unwrap_or_default();
        if let Some(requested) = resource_version.filter(|requested| *requested != current) {
            return Err(StoreError::Conflict {
                key: key.clone(),
                current: current.to_owned(),
                requested: requested.to_owned(),
            });
        }
        let object = (**present).clone();
        Ok(self.commit(ChangeType::Deleted, object))
    }

    /// Returns the changes after a version in order, or [`StoreError::Gone`] if some were
    /// discarded.
    pub fn events_after(&self, resource_version: u64) -> Result<Vec<StoreEvent>, StoreError> {
        let oldest = self
            .events
            .front()
            .map_or(self.revision + 1, |event| event.resource_version);
        if resource_version + 1 < oldest {
            return Err(StoreError::Gone {
                requested: resource_version,
                oldest,
            });
        }
        let from = self
            .events
            .partition_point(|event| event.resource_version <= resource_version);
        Ok(self.events.iter().skip(from).cloned().collect())
    }

    fn generate_uid(&self) -> String {
        let a = mix_bits(self.uid_salt ^ self.uids);
        let b = mix_bits(a ^ 0x5bd1_e995);
        format!(
            "{:08x}-{:04x}-4{:03x}-8{:03x}-{:012x}",
            a >> 32,
            (a >> 16) & 0xffff,
            a & 0xfff,
            b >> 52,
            b & 0xffff_ffff_ffff
        )
    }

    fn commit(&mut self, change: ChangeType, mut object: Value) -> Arc<Value> {
        self.revision += 1;
        object["metadata"]["resourceVersion"] = json!(self.revision.to_string());
        let object = Arc::new(object);
        // All callers have checked that the object has a key.
        if let Some(key) = ObjectKey::from_object(&object) {
            if change == ChangeType::Deleted {
                self.objects.remove(&key);
            } else {
                self.objects.insert(key.clone(), object.clone());
            }
            if self.events.len() == EVENTS_MAX {
                self.events.pop_front();
            }
            self.events.push_back(StoreEvent {
                resource_version: self.revision,
                change,
                key,
                object: object.clone(),
            });
        }
        self.changed.send_replace(self.revision);
        object
    }
}

fn metadata_of(object: &mut Value) -> Result<&mut serde_json::Map<String, Value>, StoreError> {
    object
        .get_mut("metadata")
        .and_then(Value::as_object_mut)
        .ok_or_else(|| StoreError::Invalid("metadata is not an object".into()))
}

/// Kinds that have no `metadata.generation`.
const KINDS_WITHOUT_GENERATION: [&str; 17] = [
    "Namespace",
    "Node",
    "PersistentVolumeClaim",
    "ResourceQuota",
    "Secret",
    "ConfigMap",
    "Service",
    "Event",
    "HorizontalPodAutoscaler",
    "APIService",
    "LimitRange",
    "StorageClass",
    "ServiceAccount",
    "Role",
    "RoleBinding",
    "ClusterRole",
    "ClusterRoleBinding",
];

/// The generation increases when the spec changes, and for a Deployment also when its annotations
/// change.
fn bumps_generation(kind: &str, old: &Value, new: &Value) -> bool {
    let annotations = |object: &Value| {
        object["metadata"]["annotations"]
            .as_object()
            .filter(|map| !map.is_empty())
            .cloned()
    };
    old["spec"] != new["spec"] || (kind == "Deployment" && annotations(old) != annotations(new))
}

fn set_generation(metadata: &mut serde_json::Map<String, Value>, kind: &str, generation: i64) {
    if KINDS_WITHOUT_GENERATION.contains(&kind) {
        metadata.remove("generation");
    } else {
        metadata.insert("generation".into(), json!(generation));
    }
}

/// The finaliser of `SplitMix64`. Unlike the standard library's hasher, it is stable across Rust
/// versions.
#[must_use]
pub fn mix_bits(mut x: u64) -> u64 {
    x = x.wrapping_add(0x9e37_79b9_7f4a_7c15);
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

/// A stable hash of some text (FNV-1a, then mixed).
#[must_use]
pub(crate) fn hash_text(text: &str) -> u64 {
    mix_bits(text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stateful_set(name: &str, size: &str) -> Value {
        json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name, "namespace": "shop"}, "spec": {"size": size}})
    }

    #[test]
    fn tracks_versions_and_generations() {
        let mut store = ObjectStore::new(1, Timestamp(0));
        let first = store.create(stateful_set("a", "1Gi")).unwrap();
        let mut larger = (*first).clone();
        larger["spec"]["size"] = json!("2Gi");
        let second = store.replace(larger.clone()).unwrap();
        assert_eq!(second["metadata"]["generation"], 2);
        assert!(matches!(
            store.replace(larger),
            Err(StoreError::Conflict { .. })
        ));
        let key = ObjectKey::from_object(&second).unwrap();
        let third = store
            .update(&key, |o| o["status"] = json!({"replicas": 1}))
            .unwrap();
        assert_eq!(third["metadata"]["generation"], 2);
        assert_ne!(
            third["metadata"]["resourceVersion"],
            second["metadata"]["resourceVersion"]
        );
        let revision = store.revision();
        store.update(&key, |_| {});
        assert_eq!(
            store.revision(),
            revision,
            "a write that changes nothing should not create a new version"
        );
        assert!(matches!(
            store.create(stateful_set("a", "1Gi")),
            Err(StoreError::AlreadyExists(_))
        ));
        assert!(matches!(
            store.delete(&key, Some("1")),
            Err(StoreError::Conflict { .. })
        ));
        store.delete(&key, None).unwrap();
        assert_eq!(store.delete(&key, None), Err(StoreError::NotFound(key)));
    }

    #[test]
    fn annotations_bump_only_deployment_generation() {
        for (kind, counted) in [("Deployment", 2), ("StatefulSet", 1)] {
            let mut store = ObjectStore::new(1, Timestamp(0));
            let mut object = stateful_set("a", "1Gi");
            object["kind"] = json!(kind);
            let key = ObjectKey::from_object(&store.create(object).unwrap()).unwrap();
            let written = [
                store.update(&key, |o| o["metadata"]["labels"] = json!({"a": "b"})),
                store.update(&key, |o| o["metadata"]["annotations"] = json!({})),
                store.update(&key, |o| o["metadata"]["annotations"]["a"] = json!("b")),
                store.update_status(&key, |o| o["metadata"]["annotations"]["a"] = json!("c")),
            ];
            let generations = written.map(|o| o.unwrap()["metadata"]["generation"].clone());
            assert_eq!(generations, [1, 1, counted, counted], "{kind}");
        }
    }

    #[test]
    fn returns_ordered_events_until_they_expire() {
        let mut store = ObjectStore::new(1, Timestamp(0));
        let start = store.revision();
        store.create(stateful_set("a", "1Gi")).unwrap();
        let key = ObjectKey::new("apps/v1", "StatefulSet", "shop", "a");
        store.update(&key, |o| o["spec"]["size"] = json!("2Gi"));
        store.delete(&key, None).unwrap();
        let seen: Vec<_> = store
            .events_after(start)
            .unwrap()
            .iter()
            .map(|e| e.change.as_str())
            .collect();
        assert_eq!(seen, ["ADDED", "MODIFIED", "DELETED"]);
        assert!(store.events_after(store.revision()).unwrap().is_empty());
        for i in 0..EVENTS_MAX {
            store.create(stateful_set(&format!("b{i}"), "1Gi")).unwrap();
        }
        assert!(matches!(
            store.events_after(start),
            Err(StoreError::Gone { .. })
        ));
    }

    #[test]
    fn list_filters_by_kind_and_namespace() {
        let mut store = ObjectStore::new(1, Timestamp(0));
        store.create(stateful_set("a", "1Gi")).unwrap();
        let mut other = stateful_set("b", "1Gi");
        other["metadata"]["namespace"] = json!("media");
        store.create(other).unwrap();
        assert_eq!(store.list("apps/v1", "StatefulSet", None).len(), 2);
        assert_eq!(store.list("apps/v1", "StatefulSet", Some("shop")).len(), 1);
        assert_eq!(store.list("v1", "Pod", None).len(), 0);
    }
}
