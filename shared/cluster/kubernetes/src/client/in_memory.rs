//! Stores objects in memory by the rules of an API server: versions, generations, dry runs, and
//! refusal of lower fencing tokens.

use super::objects::{Kind, VersionedStore, WriteMode};
use crate::write::changer::creation_fence_annotation;
use crate::write::fences::{ClusterFence, default_fence_ref};
use crate::write::{generation, stamp};
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// An object store in memory. Clones share their objects.
#[derive(Clone, Debug, Default)]
pub struct InMemoryObjects {
    state: Arc<Mutex<StoreState>>,
    /// True if this is the account for general changes.
    is_changer: bool,
}

#[derive(Debug, Default)]
struct StoreState {
    version: u64,
    objects: BTreeMap<ObjectRef, Value>,
    #[cfg(test)]
    spec_changes: BTreeMap<ObjectRef, u64>,
}

impl InMemoryObjects {
    /// Writes an object as another client would: without a precondition and without regard to the
    /// fence.
    pub fn put(&self, mut object: Value) -> Value {
        let at = object_ref_of(&object);
        let mut state = self.lock();
        let old = state.objects.get(&at).cloned();
        set_server_fields(&mut object, old.as_ref(), state.version);
        state.store(&at, object)
    }

    #[must_use]
    pub fn read(&self, at: &ObjectRef) -> Option<Value> {
        self.lock().objects.get(at).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, StoreState> {
        // Ignore poisoning: the map is consistent between statements, so a panic in another thread
        // cannot corrupt it.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StoreState {
    fn fence(&self) -> ClusterFence {
        ClusterFence::of(self.objects.get(&default_fence_ref()))
    }

    fn store(&mut self, at: &ObjectRef, mut object: Value) -> Value {
        self.version += 1;
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        #[cfg(test)]
        if self
            .objects
            .get(at)
            .is_some_and(|old| old["spec"] != object["spec"] || old["data"] != object["data"])
        {
            *self.spec_changes.entry(at.clone()).or_default() += 1;
        }
        self.objects.insert(at.clone(), object.clone());
        object
    }
}

fn object_ref_of(object: &Value) -> ObjectRef {
    let text = |pointer: &str| {
        object
            .pointer(pointer)
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned()
    };
    ObjectRef {
        kind: text("/kind"),
        namespace: text("/metadata/namespace"),
        name: text("/metadata/name"),
    }
}

/// Sets the fields that the server manages: the uid, and the generation, which counts changes of a
/// spec, and for a Deployment also of its annotations.
fn set_server_fields(object: &mut Value, old: Option<&Value>, version: u64) {
    let at = object_ref_of(object);
    let counts = generation::increments_on_spec_change(&at);
    match old {
        Some(old) => {
            object["metadata"]["uid"] = old["metadata"]["uid"].clone();
            if counts {
                let existing = old["metadata"]["generation"].as_i64().unwrap_or(1);
                let annotated = generation::increments_on_annotation_change(&at)
                    && annotations(old) != annotations(object);
                object["metadata"]["generation"] =
                    json!(existing + i64::from(old["spec"] != object["spec"] || annotated));
            }
        }
        None => {
            object["metadata"]["uid"] = json!(format!("uid-{}-{version}", at.name));
            if counts {
                object["metadata"]["generation"] = json!(1);
            }
        }
    }
}

fn annotations(object: &Value) -> Option<&serde_json::Map<String, Value>> {
    object["metadata"]["annotations"]
        .as_object()
        .filter(|annotations| !annotations.is_empty())
}

fn check_fence(
    at: &ObjectRef,
    fence: ClusterFence,
    old: Option<&Value>,
    new: &Value,
) -> PortResult<()> {
    let Some(new) = stamp::fencing_token(new) else {
        return Err(refusal_error(at, "the write has no fencing token"));
    };
    if fence.token_of(old) > Some(new) {
        return Err(refusal_error(
            at,
            "the fencing token is lower than one already accepted",
        ));
    }
    if new < fence.floor {
        return Err(refusal_error(
            at,
            "the fencing token is lower than the cluster's fence",
        ));
    }
    Ok(())
}

fn refusal_error(at: &ObjectRef, why: &str) -> PortError {
    PortError::refused(display_name(at), why)
}

fn display_name(at: &ObjectRef) -> String {
    format!("{} {}/{}", at.kind, at.namespace, at.name)
}

impl VersionedStore for InMemoryObjects {
    async fn get(&self, at: &ObjectRef) -> PortResult<Value> {
        self.read(at).ok_or_else(|| PortError::NotFound {
            what: display_name(at),
        })
    }

    async fn list(&self, kind: Kind, namespace: Option<&str>) -> PortResult<Vec<Value>> {
        let state = self.lock();
        let wanted = |at: &ObjectRef| {
            at.kind == kind.as_str() && namespace.is_none_or(|namespace| at.namespace == namespace)
        };
        Ok(state
            .objects
            .iter()
            .filter(|(at, _)| wanted(at))
            .map(|(_, object)| object.clone())
            .collect())
    }

    async fn patch(&self, at: &ObjectRef, patch: &Value, mode: WriteMode) -> PortResult<Value> {
        if self.is_changer && at.kind == Kind::ServiceAccount.as_str() {
            return Err(refusal_error(at, "a general change writes no such kind"));
        }
        let mut state = self.lock();
        let old = state
            .objects
            .get(at)
            .cloned()
            .ok_or_else(|| PortError::NotFound {
                what: display_name(at),
            })?;
        let condition = patch.pointer("/metadata/resourceVersion");
        if condition.is_some_and(|version| *version != old["metadata"]["resourceVersion"]) {
            return Err(PortError::Conflict {
                what: display_name(at),
            });
        }
        let mut new = old.clone();
        json_patch::merge(&mut new, patch);
        check_fence(at, state.fence(), Some(&old), &new)?;
        set_server_fields(&mut new, Some(&old), state.version);
        Ok(if mode == WriteMode::Commit {
            state.store(at, new)
        } else {
            new
        })
    }

    async fn patch_status(
        &self,
        at: &ObjectRef,
        patch: &Value,
        mode: WriteMode,
    ) -> PortResult<Value> {
        if mode == WriteMode::DryRun {
            // The admission policy requires no fencing token for a write to the status.
            return self.get(at).await;
        }
        let patch = json!({
            "metadata": {"resourceVersion": patch["metadata"]["resourceVersion"]},
            "status": patch["status"],
        });
        self.patch(at, &patch, mode).await
    }

    async fn create(&self, at: &ObjectRef, object: &Value, mode: WriteMode) -> PortResult<Value> {
        let mut state = self.lock();
        let fence = state.objects.get(&default_fence_ref());
        let key = creation_fence_annotation(&at.namespace);
        let lowest = fence.and_then(|fence| stamp::token_in(fence, &key));
        if self.is_changer && stamp::fencing_token(object) < lowest {
            return Err(refusal_error(
                at,
                "the fencing token is too low for a creation",
            ));
        }
        if state.objects.contains_key(at) {
            return Err(PortError::Conflict {
                what: display_name(at),
            });
        }
        let mut new = object.clone();
        check_fence(at, state.fence(), None, &new)?;
        set_server_fields(&mut new, None, state.version);
        Ok(if mode == WriteMode::Commit {
            state.store(at, new)
        } else {
            new
        })
    }

    async fn delete(&self, at: &ObjectRef, uid: &str, version: &str) -> PortResult<()> {
        let (mut state, what) = (self.lock(), display_name(at));
        let Some(metadata) = state.objects.get(at).map(|object| &object["metadata"]) else {
            return Err(PortError::NotFound { what });
        };
        if metadata["uid"] != uid || metadata["resourceVersion"] != version {
            return Err(PortError::Conflict { what });
        }
        state.objects.remove(at);
        Ok(())
    }

    fn acting_as(&self, _account: &ObjectRef) -> Option<Self> {
        Some(Self {
            is_changer: true,
            ..self.clone()
        })
    }

    async fn serves(&self, _kind: Kind) -> PortResult<bool> {
        Ok(true)
    }

    async fn may(&self, _verb: &str, _at: &ObjectRef) -> PortResult<bool> {
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::conformance::{self, TestCluster};

    impl TestCluster for InMemoryObjects {
        type Objects = Self;

        fn objects(&self) -> Self {
            self.clone()
        }
        fn put_external(&self, object: Value) {
            self.put(object);
        }
        fn delete_external(&self, at: &ObjectRef) {
            self.lock().objects.remove(at);
        }
        fn read(&self, at: &ObjectRef) -> Option<Value> {
            InMemoryObjects::read(self, at)
        }
        fn spec_changes(&self, at: &ObjectRef) -> u64 {
            self.lock().spec_changes.get(at).copied().unwrap_or(0)
        }
    }

    #[tokio::test]
    async fn passes_conformance_suite() {
        conformance::run_suite(|| async { InMemoryObjects::default() }).await;
    }
}
