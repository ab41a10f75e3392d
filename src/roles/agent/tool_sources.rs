//! Lets the read-only tools read the bus and the store.

use crate::roles::store::client::query_store;
use futures::future::BoxFuture;
use picket_core::knowledge::Document;
use picket_core::ports::{Bus as _, PortError, PortResult, TopicValue};
use picket_core::time::{Clock, Timestamp};
use picket_investigation::Sources;
use picket_nats::JetStreamBus;
use picket_store::{StoreRequest, StoreResponse};
use std::sync::Arc;

#[derive(Clone)]
pub struct BusSources {
    bus: JetStreamBus,
    clock: Clock,
    documents: Arc<[Document]>,
}

impl BusSources {
    #[must_use]
    pub fn new(bus: JetStreamBus, clock: Clock) -> Self {
        let documents = picket_built_in_agents::built_in_documents().into();
        Self {
            bus,
            clock,
            documents,
        }
    }
}

impl Sources for BusSources {
    fn now(&self) -> Timestamp {
        (self.clock)()
    }

    fn latest<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, PortResult<Vec<TopicValue>>> {
        Box::pin(self.bus.latest(prefix, 0))
    }

    fn ask_store(&self, request: StoreRequest) -> BoxFuture<'_, PortResult<StoreResponse>> {
        Box::pin(async move {
            let answer = query_store(&self.bus, &request).await;
            answer.map_err(|error| PortError::Unavailable {
                what: "the store".to_owned(),
                why: format!("{error:#}"),
            })
        })
    }

    fn documents(&self) -> &[Document] {
        &self.documents
    }
}
