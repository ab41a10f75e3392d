//! Lets the tools of the agents' investigations reach the bus, the store and the coordinator.

use crate::roles::store::client::query_store;
use futures::future::BoxFuture;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::knowledge::Document;
use picket_core::ports::{Bus as _, Coordinator as _, PortError, PortResult, TopicValue};
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::time::{Clock, Timestamp};
use picket_investigation::{Ledger, Sources};
use picket_nats::JetStreamBus;
use picket_store::{StoreRequest, StoreResponse};
use std::sync::Arc;

#[derive(Clone)]
pub struct BusSources {
    bus: JetStreamBus,
    clock: Clock,
    documents: Arc<[Document]>,
    coordinator: Option<AgentLedger>,
}

#[derive(Clone)]
struct AgentLedger(CoordinatorClient);

impl BusSources {
    #[must_use]
    pub fn new(bus: JetStreamBus, clock: Clock) -> Self {
        let documents = picket_built_in_agents::built_in_documents().into();
        Self {
            bus,
            clock,
            documents,
            coordinator: None,
        }
    }

    /// Lets the tools suggest as the SRE agent, whose certificate `coordinator` has.
    #[must_use]
    pub fn with_coordinator(self, coordinator: CoordinatorClient) -> Self {
        Self {
            coordinator: Some(AgentLedger(coordinator)),
            ..self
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

    fn put<'a>(&'a self, topic: &'a str, value: Vec<u8>) -> BoxFuture<'a, PortResult<()>> {
        Box::pin(self.bus.put(topic, value))
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self.coordinator.as_ref()?)
    }
}

impl Ledger for AgentLedger {
    fn check(&self, request: ActionRequest) -> BoxFuture<'_, PortResult<RequestCheck>> {
        Box::pin(async move { self.0.check_suggestion(&request).await })
    }

    fn submit(&self, command: Command) -> BoxFuture<'_, PortResult<Answer>> {
        Box::pin(self.0.submit_once(command))
    }

    fn entries(&self) -> BoxFuture<'_, PortResult<Vec<LedgerEntry>>> {
        Box::pin(self.0.entries(0))
    }
}
