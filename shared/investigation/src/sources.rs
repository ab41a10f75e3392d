//! What the tools read.

use futures::future::BoxFuture;
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::knowledge::Document;
use picket_core::ports::{PortError, PortResult, TopicValue};
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::time::Timestamp;
use picket_store::{StoreRequest, StoreResponse};

/// The bus and the store. Reads are not filtered and need no deadline, because the tools do both.
pub trait Sources: Send + Sync {
    fn now(&self) -> Timestamp;
    /// Returns the latest values of all topics that start with `prefix`.
    fn latest<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, PortResult<Vec<TopicValue>>>;
    /// Returns the value of one topic if it has changed after the revision `since`. On a bus where
    /// [`Self::latest`] reads the topic's neighbours too, this MUST NOT.
    fn get<'a>(
        &'a self,
        topic: &'a str,
        since: u64,
    ) -> BoxFuture<'a, PortResult<Option<TopicValue>>> {
        Box::pin(async move {
            let mut values = self.latest(topic).await?.into_iter();
            Ok(values.find(|value| value.topic == topic && value.revision > since))
        })
    }
    /// The tools send only requests that read.
    fn ask_store(&self, request: StoreRequest) -> BoxFuture<'_, PortResult<StoreResponse>>;
    /// Returns the built-in runbooks, which the store does not have.
    fn documents(&self) -> &[Document] {
        &[]
    }
    /// Publishes a query for the observer or the SRE agent.
    fn put<'a>(&'a self, topic: &'a str, _value: Vec<u8>) -> BoxFuture<'a, PortResult<()>> {
        Box::pin(std::future::ready(Err(PortError::refused(
            topic,
            "these sources only read",
        ))))
    }
    /// Picket's own investigations may. The sources of an assistant or a question MUST ask the policy.
    fn may_read_logs(&self) -> BoxFuture<'_, PortResult<bool>> {
        Box::pin(std::future::ready(Ok(true)))
    }
    /// Returns `None` if the asker may not suggest.
    fn ledger(&self) -> Option<&dyn Ledger> {
        None
    }
}

/// The coordinator, called with the credential of the one who suggests.
pub trait Ledger: Send + Sync {
    fn check(&self, request: ActionRequest) -> BoxFuture<'_, PortResult<RequestCheck>>;
    fn submit(&self, command: Command) -> BoxFuture<'_, PortResult<Answer>>;
    /// Returns the open and the recent entries, which need not be filtered.
    fn entries(&self) -> BoxFuture<'_, PortResult<Vec<LedgerEntry>>>;
}
