use super::*;
use crate::InMemoryObjects;
use picket_executor_conformance::{ExecutorSteps as _, cart_action, scale};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Records the patches that are not dry runs.
struct RecordingObjects {
    objects: InMemoryObjects,
    patches: Mutex<Vec<Value>>,
    /// The number of dry runs before which a controller updates the object's status.
    busy: AtomicUsize,
}

impl VersionedStore for &RecordingObjects {
    async fn get(&self, at: &ObjectRef) -> PortResult<Value> {
        self.objects.get(at).await
    }
    async fn list(&self, kind: Kind, namespace: Option<&str>) -> PortResult<Vec<Value>> {
        self.objects.list(kind, namespace).await
    }
    async fn patch(&self, at: &ObjectRef, patch: &Value, mode: WriteMode) -> PortResult<Value> {
        if mode == WriteMode::Commit {
            self.patches.lock().unwrap().push(patch.clone());
        } else if self
            .busy
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                left.checked_sub(1)
            })
            .is_ok()
        {
            let mut changing = self.objects.get(at).await?;
            changing["status"]["observedGeneration"] =
                changing["metadata"]["resourceVersion"].clone();
            self.objects.put(changing);
        }
        self.objects.patch(at, patch, mode).await
    }
    async fn patch_status(
        &self,
        at: &ObjectRef,
        patch: &Value,
        mode: WriteMode,
    ) -> PortResult<Value> {
        self.objects.patch_status(at, patch, mode).await
    }
    async fn create(&self, at: &ObjectRef, object: &Value, mode: WriteMode) -> PortResult<Value> {
        self.objects.create(at, object, mode).await
    }
    async fn delete(&self, at: &ObjectRef, uid: &str, version: &str) -> PortResult<()> {
        self.objects.delete(at, uid, version).await
    }
    async fn serves(&self, kind: Kind) -> PortResult<bool> {
        self.objects.serves(kind).await
    }
    async fn may(&self, verb: &str, at: &ObjectRef) -> PortResult<bool> {
        self.objects.may(verb, at).await
    }
}

fn recording_objects(busy: usize) -> RecordingObjects {
    let recording = RecordingObjects {
        objects: InMemoryObjects::default(),
        patches: Mutex::default(),
        busy: busy.into(),
    };
    recording
        .objects
        .put(json!({"apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": "cart", "namespace": "shop"},
        "spec": {"replicas": 3}}));
    recording
}

#[tokio::test]
async fn prepare_retries_after_status_update() {
    for (busy, is_ready) in [
        (PREPARE_ATTEMPTS_MAX - 1, true),
        (PREPARE_ATTEMPTS_MAX, false),
    ] {
        let recording = recording_objects(busy);
        let answer = ObjectExecutor::new(&recording)
            .prepare(&cart_action(scale(3, 5)))
            .await;
        assert_eq!(answer.is_ok(), is_ready, "{busy}: {answer:?}");
    }
}

#[tokio::test]
async fn patch_includes_token_equal_to_fence() {
    let (recording, work) = (recording_objects(0), cart_action(scale(3, 5)));
    let executor = ObjectExecutor::new(&recording);
    executor.fence(&work, FencingToken(8)).await.unwrap();
    executor.apply("act-1", &work, 8).await;
    let patches = recording.patches.lock().unwrap();
    assert_eq!(
        patches.last().unwrap()["metadata"]["annotations"][stamp::FENCING_TOKEN],
        "8"
    );
}
