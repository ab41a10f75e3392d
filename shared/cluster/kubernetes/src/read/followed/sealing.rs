//! Gives the history the key for which it seals hidden values. It comes from the cluster, so that
//! nobody on the hub can replace it.

use super::{ChangeSink, WatchingReader, lock_mirror};
use crate::client::objects::{Kind, VersionedStore};
use crate::write::fences::default_fence_ref;
use crate::write::stamp::annotation_value;
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use picket_sealing::{KEY_ANNOTATION, PublicKey, Sealer};
use std::time::Duration;

/// The actuator checks its key as often.
const READ_INTERVAL: Duration = Duration::from_secs(20);

impl ChangeSink {
    /// Turns restores on for an actuator in this process. Call it after [`Self::opt_in`].
    pub fn seal_for(&self, sealer: Sealer) {
        lock_mirror(&self.0).seal_for(Some(sealer));
    }
}

impl WatchingReader {
    /// Follows the key that the actuator publishes in the cluster's fence. `fence_account` is
    /// `NAMESPACE/NAME`, or empty for the default. Call this inside a tokio runtime.
    #[must_use]
    pub fn with_key_from(mut self, fence_account: &str) -> Self {
        let fence = match fence_account.split_once('/') {
            Some((namespace, name)) => Kind::ServiceAccount.object_ref(namespace, name),
            None => default_fence_ref(),
        };
        let (objects, mirror) = (self.lists.objects().clone(), self.mirror.clone());
        let interval = READ_INTERVAL.div_f64(self.speed);
        self.tasks.spawn(async move {
            let mut known = None;
            loop {
                match read_key(&objects, &fence).await {
                    Ok(key) if key == known => {}
                    Ok(key) => {
                        tracing::info!(
                            can_restore = key.is_some(),
                            "the actuator's key has changed"
                        );
                        known = key;
                        lock_mirror(&mirror)
                            .seal_for(key.map(|key| Sealer::new(key, rand::random())));
                    }
                    Err(error) => {
                        tracing::debug!(%error, "cannot read the actuator's key; retrying")
                    }
                }
                tokio::time::sleep(interval).await;
            }
        });
        self
    }
}

/// An installation without the account for general changes has neither the key nor the right.
async fn read_key(
    objects: &impl VersionedStore,
    fence: &ObjectRef,
) -> PortResult<Option<PublicKey>> {
    match objects.get(fence).await {
        Ok(account) => {
            Ok(annotation_value(&account, KEY_ANNOTATION).and_then(|it| it.parse().ok()))
        }
        Err(PortError::NotFound { .. } | PortError::Refused { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_sealing::ActuatorKey;
    use serde_json::json;

    #[tokio::test]
    async fn only_a_valid_key_in_the_fence_counts() {
        let (objects, fence) = (crate::InMemoryObjects::default(), default_fence_ref());
        assert_eq!(read_key(&objects, &fence).await, Ok(None));
        let key = ActuatorKey::new([1; 32]).public();
        for (text, expected) in [(key.to_string(), Some(key)), ("x".to_owned(), None)] {
            objects.put(json!({"kind": "ServiceAccount", "metadata": {
                "namespace": fence.namespace, "name": fence.name,
                "annotations": { KEY_ANNOTATION: text }}}));
            assert_eq!(read_key(&objects, &fence).await, Ok(expected));
        }
    }
}
