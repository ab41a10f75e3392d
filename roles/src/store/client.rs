//! Uses the store from another process, over the bus.

use anyhow::{Context as _, bail};
use picket_core::finding_record::FindingRecord;
use picket_core::ports::PortError;
use picket_core::retry::Backoff;
use picket_nats::JetStreamBus;
use picket_store::{
    FindingQuery, QUERY_SUBJECT, StoreClient, StoreRequest, StoreResponse, read_all_pages,
};
use serde::Serialize;

/// Maximum size of the records in one message. The bus accepts messages up to 1 MiB.
const RECORDS_BYTES_MAX: usize = 900_000;
const BACKOFF: Backoff = Backoff {
    first_ms: 250,
    max_ms: 10_000,
};
/// The first failures are not logged, because the recorder may start after the other roles.
const FAILURES_BEFORE_WARNING: u32 = 8;

/// Carries requests to the store. That is the bus, except in the replay of a recording.
pub trait StoreLine: Clone + Send + Sync + 'static {
    /// MUST turn [`StoreResponse::Failed`] into an error.
    fn query(
        &self,
        question: &StoreRequest,
    ) -> impl Future<Output = anyhow::Result<StoreResponse>> + Send;
}

impl StoreLine for JetStreamBus {
    async fn query(&self, question: &StoreRequest) -> anyhow::Result<StoreResponse> {
        query_store(self, question).await
    }
}

/// The store, as a client of the bus reaches it.
pub struct BusStore<'a, S = JetStreamBus>(pub &'a S);

impl<S: StoreLine> StoreClient for BusStore<'_, S> {
    type Error = anyhow::Error;

    async fn ask(&self, request: StoreRequest) -> anyhow::Result<StoreResponse> {
        self.0.query(&request).await
    }

    fn unexpected_response() -> anyhow::Error {
        anyhow::anyhow!("unexpected response from the store")
    }
}

/// Sends a query to the recorder, which runs the store, and returns the response.
pub async fn query_store(
    bus: &JetStreamBus,
    question: &StoreRequest,
) -> anyhow::Result<StoreResponse> {
    let text = match bus.ask(QUERY_SUBJECT, serde_json::to_vec(question)?).await {
        Err(PortError::NotFound { .. }) => bail!(
            "the process that serves the store is not running: start `picket dashboard` or `picket \
             up`, or `picket recorder` if mesh.separate_roles lists it"
        ),
        asked => asked?,
    };
    match serde_json::from_slice(&text).context("the store runs a different release")? {
        StoreResponse::Failed { why } => bail!("{why} (`picket db status` shows more)"),
        answer => Ok(answer),
    }
}

/// Returns all pages of the stored findings that a query selects.
pub async fn read_stored_findings(
    bus: &impl StoreLine,
    query: FindingQuery,
) -> anyhow::Result<Vec<FindingRecord>> {
    let store = BusStore(bus);
    let page = |after: Option<String>| {
        let mut query = query.clone();
        query.after = after.unwrap_or(query.after);
        store.findings(query)
    };
    read_all_pages(page).await
}

/// Repeats a call until it succeeds. `purpose` completes "failed to" in the log.
pub async fn retry<T, F: Future<Output = anyhow::Result<T>>>(
    purpose: &str,
    call: impl Fn() -> F,
) -> T {
    let mut failures = 0;
    loop {
        failures = (failures + 1).min(FAILURES_BEFORE_WARNING + 1);
        match call().await {
            Ok(result) => return result,
            Err(error) if failures == FAILURES_BEFORE_WARNING => {
                tracing::warn!("failed to {purpose}; trying again: {error:#}");
            }
            Err(_) => {}
        }
        tokio::time::sleep(BACKOFF.delay(failures, rand::random())).await;
    }
}

/// Sends records until the store has accepted all of them.
pub async fn send_records<T: Serialize>(
    bus: &impl StoreLine,
    purpose: &str,
    records: Vec<T>,
    question: impl Fn(Vec<T>) -> StoreRequest,
) {
    for part in split_into_messages(purpose, records) {
        let question = question(part);
        retry(purpose, || bus.query(&question)).await;
    }
}

/// Splits records into parts that fit into a message.
pub(super) fn split_into_messages<T: Serialize>(purpose: &str, records: Vec<T>) -> Vec<Vec<T>> {
    let (mut parts, mut room) = (Vec::<Vec<T>>::new(), 0);
    for record in records {
        let bytes = serde_json::to_vec(&record).map_or(0, |text| text.len()) + 1;
        match parts.last_mut() {
            Some(part) if bytes <= room => {
                part.push(record);
                room -= bytes;
            }
            _ if bytes <= RECORDS_BYTES_MAX => {
                parts.push(vec![record]);
                room = RECORDS_BYTES_MAX - bytes;
            }
            _ => tracing::warn!(
                bytes,
                "failed to {purpose}: a record is too large for the bus"
            ),
        }
    }
    parts
}
