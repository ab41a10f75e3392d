//! Lets the tools of the agents' investigations reach the bus, the store and the coordinator.

use crate::store::StoreLine;
use futures::future::BoxFuture;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::knowledge::Document;
use picket_core::ports::{Bus, Coordinator as _, PortError, PortResult, TopicValue};
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::time::{Clock, Timestamp};
use picket_investigation::{Ledger, Sources};
use picket_nats::JetStreamBus;
use picket_store::{StoreRequest, StoreResponse};
use std::sync::Arc;

#[derive(Clone)]
pub struct BusSources<B = JetStreamBus, S = JetStreamBus> {
    bus: B,
    store: S,
    clock: Clock,
    documents: Arc<[Document]>,
    ledger: Option<Arc<dyn Ledger>>,
}

struct AgentLedger(CoordinatorClient);

impl BusSources {
    #[must_use]
    pub fn new(bus: JetStreamBus, clock: Clock) -> Self {
        Self::with_store(bus.clone(), bus, clock)
    }

    /// Lets the tools suggest as the SRE agent, whose certificate `coordinator` has.
    #[must_use]
    pub fn with_coordinator(self, coordinator: CoordinatorClient) -> Self {
        self.with_ledger(Arc::new(AgentLedger(coordinator)))
    }
}

impl<B, S> BusSources<B, S> {
    #[must_use]
    pub fn with_store(bus: B, store: S, clock: Clock) -> Self {
        Self {
            bus,
            store,
            clock,
            documents: picket_built_in_agents::built_in_documents().into(),
            ledger: None,
        }
    }

    #[must_use]
    pub fn with_ledger(self, ledger: Arc<dyn Ledger>) -> Self {
        Self {
            ledger: Some(ledger),
            ..self
        }
    }
}

impl<B: Bus, S: StoreLine> Sources for BusSources<B, S> {
    fn now(&self) -> Timestamp {
        (self.clock)()
    }

    fn latest<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, PortResult<Vec<TopicValue>>> {
        Box::pin(self.bus.latest(prefix, 0))
    }

    fn get<'a>(
        &'a self,
        topic: &'a str,
        since: u64,
    ) -> BoxFuture<'a, PortResult<Option<TopicValue>>> {
        Box::pin(self.bus.get(topic, since))
    }

    fn ask_store(&self, request: StoreRequest) -> BoxFuture<'_, PortResult<StoreResponse>> {
        Box::pin(async move {
            let answer = self.store.query(&request).await;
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
        self.ledger.as_deref()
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
