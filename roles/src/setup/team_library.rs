//! Searches the team's runbooks, which the [store](docs/guides/store.md) holds, over the bus.

use picket_core::ports::PortError;
use picket_diagnosis::team::{FoundPassage, QuantisedVector, TeamLibrary};
use picket_nats::JetStreamBus;
use picket_store::{QUERY_SUBJECT, StoreRequest, StoreResponse};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Maximum time that a diagnosis waits for the store.
pub const DIAGNOSIS_SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
/// Time until the store is asked again after a failure, so that its absence does not slow down each
/// diagnosis.
const RETRY_DELAY: Duration = Duration::from_secs(15);

/// The team's runbooks. Only the passages that a search finds are in memory.
pub struct StoreRunbookLibrary {
    bus: JetStreamBus,
    deadline: Duration,
    failed_at: Mutex<Option<Instant>>,
}

impl StoreRunbookLibrary {
    /// Creates the library. A search fails after `deadline`.
    pub fn new(bus: JetStreamBus, deadline: Duration) -> Self {
        Self {
            // The store checks no signature of a search, which would cost more than the diagnosis.
            bus: bus.with_signer(None),
            deadline,
            failed_at: Mutex::new(None),
        }
    }

    async fn request_passages(&self, question: Vec<u8>) -> Result<Vec<FoundPassage>, String> {
        let answer = match tokio::time::timeout(
            self.deadline,
            self.bus.ask(QUERY_SUBJECT, question),
        )
        .await
        {
            Ok(answer) => answer,
            Err(_) => Err(PortError::Timeout {
                what: "the store".to_owned(),
            }),
        };
        let answer = answer.map_err(|error| error.to_string())?;
        match serde_json::from_slice(&answer) {
            Ok(StoreResponse::Passages { passages }) => Ok(passages),
            Ok(StoreResponse::Failed { why }) => Err(why),
            _ => Err("the store runs a different release".to_owned()),
        }
    }
}

impl TeamLibrary for StoreRunbookLibrary {
    fn find(&self, query: &str, embedding: Option<&QuantisedVector>) -> Vec<FoundPassage> {
        let failed_at = || {
            self.failed_at
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        if failed_at().is_some_and(|at| at.elapsed() < RETRY_DELAY) {
            return Vec::new();
        }
        let question = StoreRequest::Passages {
            query: query.to_owned(),
            embedding: embedding.cloned(),
        };
        let question = serde_json::to_vec(&question).expect("serialization cannot fail");
        // Diagnosis is synchronous, so this thread waits for the answer.
        let found = tokio::task::block_in_place(|| {
            tokio::runtime::Handle::current().block_on(self.request_passages(question))
        });
        match found {
            Ok(found) => {
                *failed_at() = None;
                found
            }
            Err(why) => {
                if failed_at().replace(Instant::now()).is_none() {
                    tracing::warn!(
                        why,
                        "cannot search the team's runbooks; only the built-in ones are used"
                    );
                }
                Vec::new()
            }
        }
    }
}
