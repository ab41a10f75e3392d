//! The PostgreSQL implementation of the store, for installations without a persistent disk, or for
//! a team that queries the data with its own tools.

mod address;
mod bulk;
mod cells;
mod pgvector;
mod roles;
mod settings;
mod timescale;

pub use roles::RolePrivileges;
pub use settings::PostgresSettings;

use crate::backend::{DatabaseInfo, SqlBackend};
use crate::documents::PassageKey;
use crate::migrations::{
    self, CREATE_VERSIONS_TABLE, NEWEST_SCHEMA_VERSION, SELECT_SCHEMA_VERSION,
};
use crate::port::Store;
use crate::sql::{Cell, Statement};
use crate::tables::{Table, TableRows};
use crate::vector_index::VectorIndex;
use cells::{row_to_cells, to_parameters};
use futures::future::try_join_all;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Clock;
use picket_knowledge::team::QuantisedVector;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio_postgres::{Client, Error};

/// Timeout for one call, including the time to connect.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a migration that is started manually. It may have to index large tables.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The server cancels a statement shortly before [`CALL_TIMEOUT`], and releases the locks of a
/// client that was cut off. Picket's tables have their own schema, because other programs may have
/// tables with the same names.
///
/// A pooler such as PgBouncer may give each transaction another session. Every statement therefore
/// runs in a transaction with these settings, and is closed before that ends.
const BEGIN: &str = "BEGIN;
    SET LOCAL statement_timeout = '25s'; SET LOCAL idle_in_transaction_session_timeout = '30s';
    SET LOCAL search_path = picket; SET LOCAL client_min_messages = warning";
/// Returns the size of Picket's tables, including hypertable chunks, which are in another schema.
const SIZE_QUERY: &str = "
    WITH own AS (
        SELECT oid FROM pg_class WHERE relnamespace = 'picket'::regnamespace AND relkind = 'r'
    )
    SELECT COALESCE(SUM(pg_total_relation_size(oid)), 0)::BIGINT
    FROM (TABLE own UNION SELECT inhrelid FROM pg_inherits WHERE inhparent IN (TABLE own)) tables";
/// Maximum number of statements that are sent before their answers arrive.
const PIPELINED_STATEMENTS_MAX: usize = 256;

/// A store on a PostgreSQL server.
#[derive(Clone)]
pub struct PostgresStore {
    settings: Arc<PostgresSettings>,
    clock: Clock,
    writer: ConnectionSlot,
    /// Separate connection for queries, so that writes do not wait for them.
    reader: ConnectionSlot,
    vector_index: VectorIndex,
    /// True once the store has tried to set up pgvector and TimescaleDB, even if that failed.
    is_prepared: Arc<AtomicBool>,
}

/// A connection that is opened at first use. A call takes the connection out and puts it back only
/// after success, so an error or a timeout closes the connection.
type ConnectionSlot = Arc<Mutex<Option<Client>>>;

impl PostgresStore {
    /// Creates a store on the server in `settings`. The store connects at first use.
    #[must_use]
    pub fn new(settings: PostgresSettings, clock: Clock) -> Self {
        Self {
            settings: Arc::new(settings),
            clock,
            writer: ConnectionSlot::default(),
            reader: ConnectionSlot::default(),
            vector_index: VectorIndex::default(),
            is_prepared: Arc::default(),
        }
    }

    /// Returns true if the database has Picket's tables. Unlike other calls, it creates none.
    ///
    /// # Errors
    /// Returns an error if the server does not answer, or refuses the user.
    pub async fn exists(&self) -> PortResult<bool> {
        self.with_deadline(async {
            let version = schema_version(&self.connect().await?).await;
            Ok(version.map_err(|error| self.port_error(&error))? > 0)
        })
        .await
    }

    fn description(&self) -> String {
        format!("the store at {}", self.settings.display_address())
    }

    fn port_error(&self, error: &Error) -> PortError {
        // The client's error text omits the message of the server.
        let why = error.as_db_error().map_or_else(
            || error_text(error),
            |db| format!("{} ({})", db.message(), db.code().code()),
        );
        PortError::Unavailable {
            what: self.description(),
            why,
        }
    }

    async fn with_deadline<T: Send>(
        &self,
        call: impl Future<Output = PortResult<T>> + Send,
    ) -> PortResult<T> {
        tokio::time::timeout(CALL_TIMEOUT, call)
            .await
            .unwrap_or_else(|_| {
                Err(PortError::Timeout {
                    what: self.description(),
                })
            })
    }

    async fn send(&self, client: &Client, sql: &str) -> PortResult<()> {
        client
            .batch_execute(sql)
            .await
            .map_err(|error| self.port_error(&error))
    }

    /// Returns a new connection, in a transaction.
    async fn connect(&self) -> PortResult<Client> {
        let client = self
            .settings
            .connect()
            .await
            .map_err(|error| self.port_error(&error))?;
        self.send(&client, BEGIN).await?;
        Ok(client)
    }

    /// Ends the transaction, and begins the next.
    async fn commit_and_begin(&self, client: &Client) -> PortResult<()> {
        self.send(client, "COMMIT").await?;
        self.send(client, BEGIN).await
    }

    /// Returns a connection in a transaction.
    async fn take_connection(&self, slot: &ConnectionSlot) -> PortResult<Client> {
        let kept = slot.lock().await.take();
        if let Some(client) = kept.filter(|client| !client.is_closed()) {
            self.send(&client, BEGIN).await?;
            return Ok(client);
        }
        let client = self.connect().await?;
        // Skips the migration if the schema is up to date, so that a role without the right to
        // create tables can use the store.
        if schema_version(&client)
            .await
            .map_err(|error| self.port_error(&error))?
            != NEWEST_SCHEMA_VERSION
        {
            self.apply_migrations(&client, NEWEST_SCHEMA_VERSION)
                .await?;
            self.commit_and_begin(&client).await?;
        }
        if !self.is_prepared.swap(true, Ordering::Relaxed) {
            self.set_up_extensions(&client, "").await?;
        }
        Ok(client)
    }

    async fn apply_migrations(&self, transaction: &Client, wanted: i64) -> PortResult<i64> {
        let changed = async {
            // The lock makes processes that start at the same time migrate one after the other.
            transaction
                .batch_execute("SELECT pg_advisory_xact_lock(hashtext('picket store'))")
                .await?;
            transaction
                .batch_execute(&format!(
                    "CREATE SCHEMA IF NOT EXISTS picket; {CREATE_VERSIONS_TABLE}"
                ))
                .await?;
            let current: i64 = transaction
                .query_one(SELECT_SCHEMA_VERSION, &[])
                .await?
                .get(0);
            let refused = migrations::migration_refusal_reason(current, wanted);
            if refused.is_none() {
                transaction
                    .batch_execute(&migrations::sql_between_versions(
                        current,
                        wanted,
                        (self.clock)().0,
                    ))
                    .await?;
            }
            Ok((current, refused))
        };
        match changed
            .await
            .map_err(|error: Error| self.port_error(&error))?
        {
            (current, None) => Ok(current),
            (_, Some(why)) => Err(PortError::refused(self.description(), why)),
        }
    }

    /// Creates the pgvector index and the TimescaleDB hypertables if those extensions are
    /// available. The store also works without them.
    /// `settings` apply to each of the two transactions.
    async fn set_up_extensions(&self, client: &Client, settings: &str) -> PortResult<()> {
        self.send(client, settings).await?;
        if let Err(error) = pgvector::create_index(client, self.settings.creates_pgvector).await {
            let error = self.port_error(&error);
            tracing::warn!(%error, "cannot create the pgvector index; searches take longer");
        }
        self.commit_and_begin(client).await?;
        self.send(client, settings).await?;
        if let Err(error) = timescale::create_hypertables(client).await {
            let error = self.port_error(&error);
            tracing::warn!(%error, "cannot create hypertables; measures stay in plain tables");
        }
        self.commit_and_begin(client).await
    }

    /// Passes the connection in `slot` to `work`, which must return it with its result.
    async fn with_client<T: Send, F: Future<Output = Result<(T, Client), Error>> + Send>(
        &self,
        slot: &ConnectionSlot,
        work: impl FnOnce(Client) -> F + Send,
    ) -> PortResult<T> {
        self.with_deadline(async {
            let done = work(self.take_connection(slot).await?).await;
            let (result, client) = done.map_err(|error| self.port_error(&error))?;
            self.send(&client, "COMMIT").await?;
            *slot.lock().await = Some(client);
            Ok(result)
        })
        .await
    }
}

fn error_text(error: &Error) -> String {
    std::error::Error::source(error)
        .map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

async fn schema_version(client: &Client) -> Result<i64, Error> {
    let is_there: bool = client
        .query_one("SELECT to_regclass('picket.versions') IS NOT NULL", &[])
        .await?
        .get(0);
    if is_there {
        Ok(client.query_one(SELECT_SCHEMA_VERSION, &[]).await?.get(0))
    } else {
        Ok(0)
    }
}

/// Returns the quoted schema of an extension, if the database has it. It can be in any schema, and
/// Picket's search path has only its own.
async fn extension_schema(client: &Client, name: &str) -> Result<Option<String>, Error> {
    let sql = "SELECT extnamespace::regnamespace::TEXT FROM pg_extension WHERE extname = $1";
    Ok(client.query_opt(sql, &[&name]).await?.map(|row| row.get(0)))
}

/// Returns the number of changed rows. Sends many statements before the first answer arrives, which
/// avoids a round trip per row.
async fn execute_all(transaction: &Client, statements: &[Statement]) -> Result<u64, Error> {
    let mut prepared = BTreeMap::new();
    for Statement { sql, .. } in statements {
        if !prepared.contains_key(&**sql) {
            prepared.insert(&**sql, transaction.prepare(sql).await?);
        }
    }
    let mut changed = 0;
    for some in statements.chunks(PIPELINED_STATEMENTS_MAX) {
        let counts = try_join_all(some.iter().map(|Statement { sql, cells }| {
            let prepared = &prepared[&**sql];
            async move { transaction.execute(prepared, &to_parameters(cells)).await }
        }));
        changed += counts.await?.iter().sum::<u64>();
    }
    Ok(changed)
}

impl SqlBackend for PostgresStore {
    fn vector_index(&self) -> &VectorIndex {
        &self.vector_index
    }

    async fn rows(&self, statement: Statement) -> PortResult<Vec<Vec<Cell>>> {
        self.with_client(&self.reader, |client| async move {
            let rows = client
                .query(&*statement.sql, &to_parameters(&statement.cells))
                .await?;
            Ok((
                rows.iter().map(row_to_cells).collect::<Result<_, _>>()?,
                client,
            ))
        })
        .await
    }

    async fn run(&self, statements: Vec<Statement>) -> PortResult<u64> {
        self.with_client(&self.writer, |client| async move {
            Ok((execute_all(&client, &statements).await?, client))
        })
        .await
    }

    async fn put(&self, tables: Vec<TableRows>) -> PortResult<()> {
        self.with_client(&self.writer, |client| async move {
            Ok((bulk::write_rows(&client, tables).await?, client))
        })
        .await
    }

    async fn engine(&self) -> PortResult<DatabaseInfo> {
        self.with_client(&self.reader, |client| async move {
            let size: i64 = client.query_one(SIZE_QUERY, &[]).await?.get(0);
            let engine = DatabaseInfo {
                size_bytes: size.unsigned_abs(),
                pgvector: pgvector::pgvector_schema(&client).await?.is_some(),
                hypertables: timescale::has_hypertables(&client).await?,
            };
            Ok((engine, client))
        })
        .await
    }

    async fn nearest(
        &self,
        embedding: &QuantisedVector,
        max: usize,
    ) -> PortResult<Option<Vec<PassageKey>>> {
        self.with_client(&self.reader, |client| async move {
            Ok((
                pgvector::nearest_passages(&client, embedding, max).await?,
                client,
            ))
        })
        .await
    }

    async fn drop_partitions(&self, table: &Table, before: i64) -> PortResult<u64> {
        self.with_client(&self.writer, |client| async move {
            Ok((
                timescale::drop_chunks(&client, table, before).await?,
                client,
            ))
        })
        .await
    }
}

impl Store for PostgresStore {
    async fn migrate(&self, version: i64) -> PortResult<i64> {
        // Uses a separate connection, because `take_connection` migrates to the newest version.
        let client = self.with_deadline(self.connect()).await?;
        let migrated = tokio::time::timeout(MIGRATION_TIMEOUT, async {
            let patient = format!(
                "SET LOCAL statement_timeout = {}",
                MIGRATION_TIMEOUT.as_millis()
            );
            self.send(&client, &patient).await?;
            let previous = self.apply_migrations(&client, version).await?;
            self.commit_and_begin(&client).await?;
            if version == NEWEST_SCHEMA_VERSION {
                self.set_up_extensions(&client, &patient).await?;
            }
            self.send(&client, "COMMIT").await?;
            Ok(previous)
        });
        migrated.await.unwrap_or_else(|_| {
            Err(PortError::Timeout {
                what: self.description(),
            })
        })
    }
}
