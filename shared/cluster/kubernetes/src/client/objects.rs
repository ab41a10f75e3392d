//! The operations that Picket needs from a versioned object store.

pub use picket_inventory::Kind;

use picket_core::outcome::ObjectRef;
use picket_core::ports::PortResult;
use serde_json::Value;
use std::future::Future;

/// Whether a write takes effect.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum WriteMode {
    /// The server checks everything and stores nothing.
    DryRun,
    /// The server stores the change.
    Commit,
}

/// A store of versioned objects. Reads return the newest version, and writes depend on a version.
pub trait VersionedStore: Send + Sync {
    /// Reads the current version of one object, never from a cache. Returns `NotFound` if it does
    /// not exist.
    fn get(&self, at: &ObjectRef) -> impl Future<Output = PortResult<Value>> + Send;
    /// Returns all objects of a kind in a namespace, or in all.
    fn list(
        &self,
        kind: Kind,
        namespace: Option<&str>,
    ) -> impl Future<Output = PortResult<Vec<Value>>> + Send;
    /// Applies one JSON merge patch. Returns `Conflict` if `metadata.resourceVersion` in the patch
    /// is not the newest version. Implementations MUST NOT retry it.
    fn patch(
        &self,
        at: &ObjectRef,
        patch: &Value,
        mode: WriteMode,
    ) -> impl Future<Output = PortResult<Value>> + Send;
    /// Same as [`Self::patch`], for the subresource `status`.
    fn patch_status(
        &self,
        at: &ObjectRef,
        patch: &Value,
        mode: WriteMode,
    ) -> impl Future<Output = PortResult<Value>> + Send;
    /// Waits before a retry, given the number of conflicts in a row. Controllers update a status in
    /// bursts, so immediate retries would all conflict with the same burst.
    fn pause(&self, _conflicts: usize) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
    /// Creates an object. Returns `Conflict` if the name exists. Implementations MUST NOT retry it.
    fn create(
        &self,
        at: &ObjectRef,
        object: &Value,
        mode: WriteMode,
    ) -> impl Future<Output = PortResult<Value>> + Send;
    /// Deletes an object. Returns `Conflict` unless it has this UID and resource version.
    /// Implementations MUST NOT retry it.
    fn delete(
        &self,
        at: &ObjectRef,
        uid: &str,
        version: &str,
    ) -> impl Future<Output = PortResult<()>> + Send;
    /// Returns the store as this ServiceAccount uses it; `None` if it knows no accounts.
    fn acting_as(&self, _account: &ObjectRef) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }
    /// Waits until a fence that was just raised is in force everywhere, and every creation that was
    /// admitted before has been stored or dropped.
    fn outlast_creations(&self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
    /// Returns the objects of Argo CD and Flux that the credentials may list.
    fn delivery_objects(&self) -> impl Future<Output = PortResult<Vec<Value>>> + Send {
        std::future::ready(Ok(Vec::new()))
    }
    /// Returns whether the server has this kind. Only kinds of add-ons may be missing.
    fn serves(&self, kind: Kind) -> impl Future<Output = PortResult<bool>> + Send;
    /// Returns whether the credentials allow this verb on the object.
    fn may(&self, verb: &str, at: &ObjectRef) -> impl Future<Output = PortResult<bool>> + Send;
}
