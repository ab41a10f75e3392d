//! The PostgreSQL implementation of the store, for a mesh whose components have no disk, or for a
//! team that queries the data with its own tools.

mod bulk;
mod pgvector;
mod settings;

pub use settings::PostgresSettings;

use crate::decision::Batch;
use crate::documents::{PassageKey, SqlBackend};
use crate::migrations::{self, NEWEST, VERSIONS};
use crate::port::{
    DecisionQuery, IncidentQuery, Pruned, Retention, Store, StoreStatus, StoredDecision,
    TableStatus,
};
use crate::sql::{self, Cell, Statement};
use futures::future::try_join_all;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use picket_diagnosis::team::ShortVector;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Error, Row};

/// Timeout for one call, including the time to connect.
const DEADLINE: Duration = Duration::from_secs(30);
/// The server cancels a statement shortly before [`DEADLINE`]. Picket's tables have their own
/// schema, because other programs may have tables with the same names.
const SESSION: &str = "SET statement_timeout = '25s'; SET search_path = picket";
/// Maximum number of statements that are sent before their answers arrive.
const PIPELINED: usize = 256;

/// A store on a PostgreSQL server.
#[derive(Clone)]
pub struct PostgresStore {
    settings: Arc<PostgresSettings>,
    clock: Clock,
    writer: Slot,
    /// Separate connection for queries, so that writes do not wait for them.
    reader: Slot,
    /// True after the first attempt to create the index of embeddings, even if it failed.
    is_indexed: Arc<AtomicBool>,
}

/// A connection that is opened at first use. A call takes the connection out and puts it back only
/// after success, so an error or a timeout closes the connection.
type Slot = Arc<Mutex<Option<Client>>>;

impl PostgresStore {
    /// Creates a store on the server in `settings`. The store connects at first use.
    #[must_use]
    pub fn new(settings: PostgresSettings, clock: Clock) -> Self {
        Self {
            settings: Arc::new(settings),
            clock,
            writer: Slot::default(),
            reader: Slot::default(),
            is_indexed: Arc::default(),
        }
    }

    fn what(&self) -> String {
        format!("the store at {}", self.settings.place())
    }

    fn port_error(&self, error: &Error) -> PortError {
        // The client's error text omits the message of the server.
        let why = error.as_db_error().map_or_else(
            || text_of(error),
            |db| format!("{} ({})", db.message(), db.code().code()),
        );
        PortError::Unavailable {
            what: self.what(),
            why,
        }
    }

    async fn with_deadline<T: Send>(
        &self,
        call: impl Future<Output = PortResult<T>> + Send,
    ) -> PortResult<T> {
        tokio::time::timeout(DEADLINE, call)
            .await
            .unwrap_or_else(|_| Err(PortError::Timeout { what: self.what() }))
    }

    async fn checkout(&self, slot: &Slot) -> PortResult<Client> {
        if let Some(client) = slot
            .lock()
            .await
            .take()
            .filter(|client| !client.is_closed())
        {
            return Ok(client);
        }
        let mut client = self
            .settings
            .connect()
            .await
            .map_err(|error| self.port_error(&error))?;
        client
            .batch_execute(SESSION)
            .await
            .map_err(|error| self.port_error(&error))?;
        // Skips the migration if the schema is up to date, so that a role without the right to
        // create tables can use the store.
        if version(&client)
            .await
            .map_err(|error| self.port_error(&error))?
            != NEWEST
        {
            self.apply_migrations(&mut client, NEWEST).await?;
        }
        if !self.is_indexed.swap(true, Ordering::Relaxed) {
            pgvector::prepare(&client, self.settings.creates_pgvector).await;
        }
        Ok(client)
    }

    async fn apply_migrations(&self, client: &mut Client, wanted: i64) -> PortResult<i64> {
        let changed = async {
            let transaction = client.transaction().await?;
            // The lock makes processes that start at the same time migrate one after the other.
            transaction
                .batch_execute("SELECT pg_advisory_xact_lock(hashtext('picket store'))")
                .await?;
            transaction
                .batch_execute(&format!("CREATE SCHEMA IF NOT EXISTS picket; {VERSIONS}"))
                .await?;
            let current: i64 = transaction.query_one(sql::VERSION, &[]).await?.get(0);
            let refused = migrations::refusal_reason(current, wanted);
            if refused.is_none() {
                transaction
                    .batch_execute(&migrations::between(current, wanted, (self.clock)().0))
                    .await?;
                transaction.commit().await?;
            }
            Ok((current, refused))
        };
        match changed
            .await
            .map_err(|error: Error| self.port_error(&error))?
        {
            (current, None) => Ok(current),
            (_, Some(why)) => Err(PortError::refused(self.what(), why)),
        }
    }

    async fn query(&self, statement: &Statement) -> PortResult<Vec<Row>> {
        self.with_deadline(async {
            let client = self.checkout(&self.reader).await?;
            let rows = client
                .query(statement.sql, &values(&statement.cells))
                .await
                .map_err(|error| self.port_error(&error))?;
            *self.reader.lock().await = Some(client);
            Ok(rows)
        })
        .await
    }

    async fn remove(&self, sql: &str, before: i64) -> PortResult<u64> {
        self.with_deadline(async {
            let client = self.checkout(&self.writer).await?;
            let rows = client
                .execute(sql, &[&before])
                .await
                .map_err(|error| self.port_error(&error))?;
            *self.writer.lock().await = Some(client);
            Ok(rows)
        })
        .await
    }
}

fn text_of(error: &Error) -> String {
    std::error::Error::source(error)
        .map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

async fn version(client: &Client) -> Result<i64, Error> {
    let is_there: bool = client
        .query_one("SELECT to_regclass('picket.versions') IS NOT NULL", &[])
        .await?
        .get(0);
    if is_there {
        Ok(client.query_one(sql::VERSION, &[]).await?.get(0))
    } else {
        Ok(0)
    }
}

fn values(cells: &[Cell]) -> Vec<&(dyn ToSql + Sync)> {
    let mut values: Vec<&(dyn ToSql + Sync)> = Vec::with_capacity(cells.len());
    for cell in cells {
        match cell {
            Cell::Text(text) => values.push(text),
            Cell::Number(number) => values.push(number),
        }
    }
    values
}

/// Writes all statements in one transaction. Sends many of them before the first answer arrives,
/// which avoids a round trip per row.
async fn write(client: &mut Client, statements: &[Statement]) -> Result<(), Error> {
    let transaction = client.transaction().await?;
    let mut prepared = BTreeMap::new();
    for statement in statements {
        if !prepared.contains_key(statement.sql) {
            prepared.insert(statement.sql, transaction.prepare(statement.sql).await?);
        }
    }
    for some in statements.chunks(PIPELINED) {
        try_join_all(some.iter().map(|statement| {
            let (transaction, prepared) = (&transaction, &prepared[statement.sql]);
            async move {
                transaction
                    .execute(prepared, &values(&statement.cells))
                    .await
            }
        }))
        .await?;
    }
    transaction.commit().await
}

fn table(row: &Row) -> TableStatus {
    let time = |column| row.get::<_, Option<i64>>(column).map(Timestamp);
    TableStatus {
        records: row.get::<_, i64>(0).unsigned_abs(),
        oldest: time(1),
        newest: time(2),
    }
}

impl SqlBackend for PostgresStore {
    async fn rows(&self, statement: Statement) -> PortResult<Vec<Vec<Cell>>> {
        self.query(&statement)
            .await?
            .iter()
            .map(|row| bulk::cells(row).map_err(|error| self.port_error(&error)))
            .collect()
    }

    async fn run(&self, statements: Vec<Statement>) -> PortResult<()> {
        self.with_deadline(async {
            let mut client = self.checkout(&self.writer).await?;
            write(&mut client, &statements)
                .await
                .map_err(|error| self.port_error(&error))?;
            *self.writer.lock().await = Some(client);
            Ok(())
        })
        .await
    }

    async fn nearest(
        &self,
        embedding: &ShortVector,
        max: usize,
    ) -> PortResult<Option<Vec<PassageKey>>> {
        self.with_deadline(async {
            let client = self.checkout(&self.reader).await?;
            let found = pgvector::nearest(&client, embedding, max)
                .await
                .map_err(|error| self.port_error(&error))?;
            *self.reader.lock().await = Some(client);
            Ok(found)
        })
        .await
    }
}

impl Store for PostgresStore {
    async fn write(&self, batch: &Batch) -> PortResult<()> {
        self.run(sql::writes(batch)).await
    }

    async fn decisions(&self, query: &DecisionQuery) -> PortResult<Vec<StoredDecision>> {
        let rows = self.query(&sql::decisions(query)).await?;
        rows.iter()
            .map(|row| sql::stored_decision((row.get(0), row.get(1), row.get(2), row.get(3))))
            .collect()
    }

    async fn incidents(&self, query: &IncidentQuery) -> PortResult<Vec<IncidentRecord>> {
        self.query(&sql::incidents(query))
            .await?
            .iter()
            .map(|row| sql::read(row.get(0)))
            .collect()
    }

    async fn prune(&self, retention: &Retention, now: Timestamp) -> PortResult<Pruned> {
        let mut removed = [0_u64; 3];
        for ((sql, before), removed) in sql::prunes(retention, now).into_iter().zip(&mut removed) {
            loop {
                let rows = self.remove(sql, before).await?;
                *removed += rows;
                if rows < sql::PRUNE_BATCH_SIZE {
                    break;
                }
            }
        }
        Ok(Pruned {
            decisions: removed[0],
            incidents: removed[2],
        })
    }

    async fn status(&self) -> PortResult<StoreStatus> {
        const SIZE: &str =
            "SELECT COALESCE(SUM(pg_total_relation_size(c.oid)), 0)::BIGINT FROM pg_class c
            WHERE c.relnamespace = 'picket'::regnamespace AND c.relkind = 'r'";
        let one = async |sql: &'static str| {
            let mut rows = self
                .query(&Statement {
                    sql,
                    cells: Vec::new(),
                })
                .await?;
            rows.pop().ok_or_else(|| PortError::Damaged {
                what: self.what(),
                why: "a status query returned no row".to_owned(),
            })
        };
        Ok(StoreStatus {
            schema: one(sql::VERSION).await?.get(0),
            since: one(sql::CREATED)
                .await?
                .get::<_, Option<i64>>(0)
                .map(Timestamp),
            size_bytes: one(SIZE).await?.get::<_, i64>(0).unsigned_abs(),
            decisions: table(&one(sql::COUNT_DECISIONS).await?),
            incidents: table(&one(sql::COUNT_INCIDENTS).await?),
            documents: table(&one(sql::COUNT_DOCUMENTS).await?),
            pgvector: one(pgvector::IS_INSTALLED).await?.get(0),
        })
    }

    async fn migrate(&self, version: i64) -> PortResult<i64> {
        self.with_deadline(async {
            // Uses a separate connection, because `checkout` migrates to the newest version.
            let mut client = self
                .settings
                .connect()
                .await
                .map_err(|error| self.port_error(&error))?;
            client
                .batch_execute(SESSION)
                .await
                .map_err(|error| self.port_error(&error))?;
            self.apply_migrations(&mut client, version).await
        })
        .await
    }
}
