//! What the tools read.

use futures::future::BoxFuture;
use picket_core::knowledge::Document;
use picket_core::ports::{PortResult, TopicValue};
use picket_core::time::Timestamp;
use picket_store::{StoreRequest, StoreResponse};

/// The bus and the store. Reads are not filtered and need no deadline, because the tools do both.
pub trait Sources: Send + Sync {
    fn now(&self) -> Timestamp;
    /// Returns the latest values of all topics that start with `prefix`.
    fn latest<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, PortResult<Vec<TopicValue>>>;
    /// The tools send only requests that read.
    fn ask_store(&self, request: StoreRequest) -> BoxFuture<'_, PortResult<StoreResponse>>;
    /// Returns the built-in runbooks, which the store does not have.
    fn documents(&self) -> &[Document] {
        &[]
    }
}
