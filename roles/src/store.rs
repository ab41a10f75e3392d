//! Runs the [store](docs/guides/store.md). Other processes reach it only over the bus.

mod audit_copy;
pub mod client;
pub mod inherited;
pub mod records;
pub(crate) mod writers;

pub(super) use audit_copy::copy_audit_log;
pub use client::StoreLine;

use super::rest::{REST_MAX, Rest};
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use futures::StreamExt as _;
use picket_adapters::clock::ClockJumps;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::{Bindings, Permission, Target};
use picket_core::config::VectorDb;
use picket_core::ids::Principal;
use picket_core::ports::{Coordinator as _, HealthReporter, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_nats::{IncomingQuestion, JetStreamBus};
use picket_store::{
    AnyStore, BatchJournal, LedgerAndBusReader, OversightReader, PostgresSettings, QUERY_SUBJECT,
    Retention, StoreLocation, StoreRequest, StoreResponse, StoreService,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use writers::Writers;

/// The environment variable that usually contains the address of a PostgreSQL database.
pub const DATABASE_VARIABLE: &str = "DATABASE_URL";
/// Real time between two reads of the ledger and the bus.
const POLL_INTERVAL_MS: u64 = 1_000;
/// The topics that the store copies.
const STORED_TOPICS: &[&str] = &[
    topics::INCIDENT.prefix,
    topics::GRADE.prefix,
    topics::EVIDENCE.prefix,
    topics::FINDING.prefix,
    topics::INVESTIGATION.prefix,
    topics::DELIVERY.prefix,
];
/// Real time between two attempts to aggregate stored metrics into longer intervals.
const ROLL_UP_INTERVAL_MS: u64 = 10_000;
/// Maximum size of the journal that buffers records while the database is down. It holds tens of
/// thousands of decisions or ten thousand incidents.
const JOURNAL_BYTES_MAX: u64 = 64 << 20;
/// Maximum number of store queries that are served concurrently.
const CONCURRENT_QUERIES_MAX: usize = 8;
const PRUNE_INTERVAL: Duration = Duration::from_secs(3_600);
/// Delay before the store subscribes again after the bus has closed the subscription.
const RESUBSCRIBE_DELAY: Duration = Duration::from_secs(5);

/// Returns the location of the store: `store.url`, else a file. A store that already exists at
/// `DATABASE_URL` takes the place of the file.
///
/// # Errors
/// Returns an error if `store.url`, its password file or its CA file cannot be used.
pub fn resolve_location(wiring: &Wiring) -> anyhow::Result<StoreLocation> {
    let settings = &wiring.config.store;
    if !settings.url.is_empty() {
        let password = Some(&settings.password_file)
            .filter(|file| !file.is_empty())
            .map(|file| crate::setup::wiring::read_secret(file))
            .transpose()?;
        let ca_file =
            Some(Path::new(&settings.ca_file)).filter(|file| !file.as_os_str().is_empty());
        let server = PostgresSettings::new(&settings.url, password.as_deref(), ca_file);
        let server = server.map_err(anyhow::Error::msg).context("store.url")?;
        return Ok(server_location(wiring, server));
    }
    Ok(StoreLocation::File(sqlite_file_path(wiring)))
}

fn server_location(wiring: &Wiring, server: PostgresSettings) -> StoreLocation {
    StoreLocation::Server(Box::new(match wiring.config.diagnostics.rag.vector_db {
        VectorDb::Pgvector => server.with_pgvector_creation(),
        VectorDb::Memory => server,
    }))
}

/// Returns the path of the store if it is a file.
#[must_use]
pub fn sqlite_file_path(wiring: &Wiring) -> PathBuf {
    store_directory(wiring).join("picket.db")
}

fn store_directory(wiring: &Wiring) -> PathBuf {
    Path::new(&wiring.config.mesh.data_dir).join("store")
}

/// Runs the store until the process should exit. Errors of the store never stop the process.
///
/// `identity` checks the signatures of those who write records or confirm runbooks. `reporter` gets
/// the results of the steps, and `process`, which may be the dashboard's, the blind spots.
pub async fn run(
    wiring: &Wiring,
    place: StoreLocation,
    identity: TlsIdentity,
    bus: &JetStreamBus,
    ledger: &CoordinatorClient,
    reporter: &dyn HealthReporter,
    process: &dyn HealthReporter,
) {
    let run_at = |place| {
        Box::pin(run_at(
            wiring,
            place,
            identity.clone(),
            bus,
            ledger,
            reporter,
            process,
        ))
    };
    let place = match inherited::find(wiring).await {
        Ok(found) => found.unwrap_or(place),
        Err(error) => tokio::select! {
            () = run_at(place) => return,
            found = inherited::wait_for(wiring, &error, process) => found,
        },
    };
    run_at(place).await;
}

async fn run_at(
    wiring: &Wiring,
    place: StoreLocation,
    identity: TlsIdentity,
    bus: &JetStreamBus,
    ledger: &CoordinatorClient,
    reporter: &dyn HealthReporter,
    process: &dyn HealthReporter,
) {
    let retention = Retention::from(&wiring.config.store);
    let journal = BatchJournal::new(
        store_directory(wiring).join("waiting.jsonl"),
        JOURNAL_BYTES_MAX,
    );
    tracing::info!(%place, "the store keeps decisions, incidents and runbooks");
    if wiring.config.diagnostics.rag.vector_db == VectorDb::Pgvector
        && matches!(place, StoreLocation::File(_))
    {
        tracing::warn!(
            "diagnostics.rag.vector_db is pgvector, but the store is not a PostgreSQL database: \
             runbooks are searched without an index"
        );
    }
    let (bindings, known_bindings) = watch::channel(Bindings::default());
    let writers = Arc::new(Writers::new(identity, known_bindings));
    let (of_topics, of_runbooks) = (writers.clone(), writers.clone());
    let checked_bus =
        bus.clone()
            .with_writer_check(Arc::new(move |topic, value, signature, stored_at| {
                if signature.is_empty() && of_topics.predates_signatures(stored_at) {
                    return true;
                }
                let checked = of_topics.check_topic(topic, value, signature);
                checked
                    .inspect_err(|why| {
                        tracing::warn!(topic, why, "a value on the bus is not stored")
                    })
                    .is_ok()
            }));
    let signer_of = move |statement: &[u8], signature: &str| -> Result<Principal, String> {
        let (signer, access) = of_runbooks.signer_of(statement, signature)?;
        if matches!(signer, Principal::Human(_))
            && !access.may(Permission::Administer, &Target::mesh())
        {
            return Err(format!("{signer} is not an admin"));
        }
        Ok(signer)
    };
    let store = AnyStore::from_location(place.clone(), wiring.clock_fn());
    let owner = StoreService::new(
        store,
        place.to_string(),
        retention,
        journal,
        wiring.clock_fn(),
        Arc::new(signer_of),
    );
    // Nothing expires until the coordinator has confirmed the time.
    owner.limit_expiry(Timestamp(0));
    let mut follower = LedgerAndBusReader::default();
    let mut oversight = OversightReader::default();
    let copy_commands = async || {
        follow_people(&mut oversight, ledger, &owner, &bindings).await?;
        Ok(REST_MAX)
    };
    let copy_records = async || {
        process.set_blind_spots("store", Vec::from_iter(owner.blind_spot()));
        if writers.upgraded_at.get().is_none()
            && let Ok(at) = owner.upgraded_to_signed_writes_at().await
        {
            _ = writers.upgraded_at.set(at);
            // Unsigned values were skipped while the database was down.
            follower = LedgerAndBusReader::default();
        }
        follower.step(ledger, &checked_bus, &owner).await?;
        Ok(match follower.has_backlog() {
            true => Duration::ZERO,
            false => REST_MAX,
        })
    };
    let commands = Rest::until_news(ledger.clone());
    let records = Rest::until_news_or_message(ledger.clone(), bus.clone(), STORED_TOPICS, false);
    tokio::select! {
        () = commands.run_steps_until_shutdown(POLL_INTERVAL_MS, &(), copy_commands) => {}
        () = records.run_steps_until_shutdown(POLL_INTERVAL_MS, reporter, copy_records) => {}
        () = serve_queries(&owner, &writers, bus) => {}
        () = prune_periodically(&owner) => {}
        () = super::run_steps_until_shutdown(ROLL_UP_INTERVAL_MS, &(), async || owner.roll_up().await) => {}
    }
}

/// Stores the commands of users and the agents' track records, and keeps `bindings` current.
async fn follow_people(
    reader: &mut OversightReader,
    ledger: &CoordinatorClient,
    owner: &StoreService<AnyStore>,
    bindings: &watch::Sender<Bindings>,
) -> PortResult<()> {
    let (commands, status, roles) = tokio::try_join!(
        ledger.activity(reader.after()),
        ledger.status(),
        ledger.roles()
    )?;
    bindings.send_replace(roles.bindings);
    // Where all clocks have jumped ahead, the coordinator's has too.
    owner.limit_expiry(status.now.plus_ms(-ClockJumps::total_ms().max(0)));
    reader.store(&commands, &status, owner).await
}

async fn serve_queries(owner: &StoreService<AnyStore>, writers: &Writers, bus: &JetStreamBus) {
    loop {
        match bus.subscribe_to_questions(QUERY_SUBJECT).await {
            Ok(questions) => {
                let asked = futures::stream::unfold(questions, async |mut questions| {
                    Some((questions.next().await?, questions))
                });
                asked
                    .for_each_concurrent(CONCURRENT_QUERIES_MAX, |asked| {
                        answer_query(owner, writers, asked)
                    })
                    .await;
            }
            Err(error) => tracing::warn!(%error, "failed to subscribe to store requests"),
        }
        tokio::time::sleep(RESUBSCRIBE_DELAY).await;
    }
}

async fn answer_query(owner: &StoreService<AnyStore>, writers: &Writers, asked: IncomingQuestion) {
    let answer = match serde_json::from_slice::<StoreRequest>(&asked.text) {
        Ok(question) => match writers.check_request(&question, &asked.text, &asked.signature) {
            Ok(()) => owner.answer(&question).await,
            Err(why) => StoreResponse::Failed { why },
        },
        Err(error) => StoreResponse::Failed {
            why: format!("this release does not support the request: {error}"),
        },
    };
    let text = serde_json::to_vec(&answer).expect("serialization cannot fail");
    if let Err(error) = asked.answer(&text).await {
        tracing::warn!(%error, "failed to send a store response");
    }
}

async fn prune_periodically(owner: &StoreService<AnyStore>) {
    // By then the coordinator has confirmed the time.
    let first = tokio::time::Instant::now() + 2 * REST_MAX;
    let mut hours = tokio::time::interval_at(first, PRUNE_INTERVAL);
    hours.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        hours.tick().await;
        if let Err(error) = owner.prune().await {
            tracing::warn!(%error, "failed to prune old records; retrying in an hour");
        }
        if let Err(error) = owner.summarise_older_incidents().await {
            tracing::warn!(%error, "failed to summarise older incidents; retrying in an hour");
        }
    }
}
