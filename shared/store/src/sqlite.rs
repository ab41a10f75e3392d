//! The SQLite implementation of the store. It is the default, for a mesh whose dashboard has a
//! disk.

use crate::decision::Batch;
use crate::documents::SqlBackend;
use crate::migrations::{self, NEWEST, VERSIONS};
use crate::port::{
    DecisionQuery, IncidentQuery, Pruned, Retention, Store, StoreStatus, StoredDecision,
    TableStatus,
};
use crate::sql::{self, Cell, Statement};
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use rusqlite::types::{ToSqlOutput, ValueRef};
use rusqlite::{Connection, ToSql, Transaction, TransactionBehavior, params_from_iter};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Maximum time that a writer waits for the write of another process.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for one call.
const DEADLINE: Duration = Duration::from_secs(30);

/// With WAL, queries do not block writes. `FULL` makes a commit survive a power failure. The vacuum
/// is incremental, because a full `VACUUM` would temporarily need the same space again.
const SETTINGS: &str =
    "PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;";

/// A connection that is opened at first use, and reopened after an error.
type Slot = Arc<Mutex<Option<Connection>>>;

/// A store in a SQLite file. Several processes can use the same file.
#[derive(Clone)]
pub struct SqliteStore {
    path: Arc<PathBuf>,
    clock: Clock,
    writer: Slot,
    /// Separate connection for queries, so that writes do not wait for them.
    reader: Slot,
}

impl SqliteStore {
    /// Creates a store at `path`. The file is created at first use.
    #[must_use]
    pub fn new(path: impl Into<PathBuf>, clock: Clock) -> Self {
        Self {
            path: Arc::new(path.into()),
            clock,
            writer: Slot::default(),
            reader: Slot::default(),
        }
    }

    async fn with_connection<T: Send + 'static>(
        &self,
        slot: &Slot,
        work: impl FnOnce(&mut Connection) -> Result<T, Failure> + Send + 'static,
    ) -> PortResult<T> {
        let (path, clock, slot) = (
            Arc::clone(&self.path),
            Arc::clone(&self.clock),
            Arc::clone(slot),
        );
        let task = tokio::task::spawn_blocking(move || {
            // After a panic, at most an open transaction remains. SQLite rolls it back.
            let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
            let mut connection = match slot.take() {
                Some(connection) => connection,
                None => open(&path, clock()).map_err(|failure| failure.at(&path))?,
            };
            let done = work(&mut connection).map_err(|failure| failure.at(&path))?;
            *slot = Some(connection);
            drop(slot);
            Ok(done)
        });
        match tokio::time::timeout(DEADLINE, task).await {
            Ok(Ok(result)) => result,
            Ok(Err(panic)) => Err(Failure::Port(unavailable(&self.path, &panic)).at(&self.path)),
            Err(_) => Err(PortError::Timeout {
                what: format!("the store {}", self.path.display()),
            }),
        }
    }
}

/// Error of a call, before its conversion to a [`PortError`].
enum Failure {
    Sqlite(rusqlite::Error),
    Port(PortError),
}

impl From<rusqlite::Error> for Failure {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(error)
    }
}

impl From<PortError> for Failure {
    fn from(error: PortError) -> Self {
        Self::Port(error)
    }
}

impl Failure {
    fn at(self, path: &Path) -> PortError {
        match self {
            Self::Sqlite(error) => unavailable(path, &error),
            Self::Port(error) => error,
        }
    }
}

fn unavailable(path: &Path, why: &dyn std::fmt::Display) -> PortError {
    PortError::Unavailable {
        what: format!("the store {}", path.display()),
        why: why.to_string(),
    }
}

fn open(path: &Path, now: Timestamp) -> Result<Connection, Failure> {
    make_folder(path).map_err(|error| unavailable(path, &error))?;
    let mut connection = Connection::open(path)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    connection.execute_batch(SETTINGS)?;
    // Skips the migration if the schema is up to date, because a migration locks the file.
    if version(&connection).is_none_or(|version| version != NEWEST) {
        migrate(&mut connection, NEWEST, now)?;
    }
    Ok(connection)
}

/// Creates the parent folder of a file. Only Picket's user can access the folder, because the
/// records are confidential.
pub fn make_folder(file: &Path) -> std::io::Result<()> {
    let folder = file.parent().filter(|folder| !folder.exists());
    folder.map_or(Ok(()), |folder| {
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder)
    })
}

fn version(connection: &Connection) -> Option<i64> {
    // The query fails if the table of versions does not exist yet.
    connection
        .query_row(sql::VERSION, [], |row| row.get(0))
        .ok()
}

fn migrate(connection: &mut Connection, wanted: i64, now: Timestamp) -> Result<i64, Failure> {
    let transaction = Transaction::new(connection, TransactionBehavior::Immediate)?;
    transaction.execute_batch(VERSIONS)?;
    let current: i64 = transaction.query_row(sql::VERSION, [], |row| row.get(0))?;
    if let Some(why) = migrations::refusal_reason(current, wanted) {
        return Err(PortError::refused("the store", why).into());
    }
    transaction.execute_batch(&migrations::between(current, wanted, now.0))?;
    transaction.commit()?;
    Ok(current)
}

impl ToSql for Cell {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(match self {
            Self::Text(text) => ToSqlOutput::Borrowed(ValueRef::Text(text.as_bytes())),
            Self::Number(number) => ToSqlOutput::Borrowed(ValueRef::Integer(*number)),
        })
    }
}

fn write(connection: &mut Connection, statements: &[Statement]) -> Result<(), Failure> {
    let transaction = Transaction::new(connection, TransactionBehavior::Immediate)?;
    for statement in statements {
        transaction
            .prepare_cached(statement.sql)?
            .execute(params_from_iter(&statement.cells))?;
    }
    Ok(transaction.commit()?)
}

fn table(connection: &Connection, sql: &str) -> Result<TableStatus, Failure> {
    let (records, oldest, newest): (i64, Option<i64>, Option<i64>) =
        connection.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))?;
    Ok(TableStatus {
        records: records.unsigned_abs(),
        oldest: oldest.map(Timestamp),
        newest: newest.map(Timestamp),
    })
}

impl SqlBackend for SqliteStore {
    async fn rows(&self, Statement { sql, cells }: Statement) -> PortResult<Vec<Vec<Cell>>> {
        self.with_connection(&self.reader, move |connection| {
            let mut statement = connection.prepare_cached(sql)?;
            let columns = statement.column_count();
            let cell = |row: &rusqlite::Row<'_>, column| match row.get_ref(column)? {
                ValueRef::Integer(number) => Ok(Cell::Number(number)),
                other => Ok(Cell::Text(other.as_str()?.to_owned())),
            };
            let rows = statement.query_map(params_from_iter(&cells), |row| {
                (0..columns).map(|column| cell(row, column)).collect()
            })?;
            Ok(rows.collect::<Result<_, rusqlite::Error>>()?)
        })
        .await
    }

    async fn run(&self, statements: Vec<Statement>) -> PortResult<()> {
        self.with_connection(&self.writer, move |connection| {
            write(connection, &statements)
        })
        .await
    }
}

impl Store for SqliteStore {
    async fn write(&self, batch: &Batch) -> PortResult<()> {
        self.run(sql::writes(batch)).await
    }

    async fn decisions(&self, query: &DecisionQuery) -> PortResult<Vec<StoredDecision>> {
        let Statement { sql, cells } = sql::decisions(query);
        self.with_connection(&self.reader, move |connection| {
            let mut statement = connection.prepare_cached(sql)?;
            let rows = statement.query_map(params_from_iter(&cells), |row| {
                Ok((row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?))
            })?;
            rows.map(|row| Ok(sql::stored_decision(row?)?)).collect()
        })
        .await
    }

    async fn incidents(&self, query: &IncidentQuery) -> PortResult<Vec<IncidentRecord>> {
        let Statement { sql, cells } = sql::incidents(query);
        self.with_connection(&self.reader, move |connection| {
            let mut statement = connection.prepare_cached(sql)?;
            let rows =
                statement.query_map(params_from_iter(&cells), |row| row.get::<_, String>(0))?;
            rows.map(|row| Ok(sql::read(&row?)?)).collect()
        })
        .await
    }

    async fn prune(&self, retention: &Retention, now: Timestamp) -> PortResult<Pruned> {
        let mut removed = [0_u64; 3];
        for ((sql, before), removed) in sql::prunes(retention, now).into_iter().zip(&mut removed) {
            loop {
                let rows = self
                    .with_connection(&self.writer, move |connection| {
                        Ok(connection.execute(sql, [before])? as u64)
                    })
                    .await?;
                *removed += rows;
                if rows < sql::PRUNE_BATCH_SIZE {
                    break;
                }
            }
        }
        self.with_connection(&self.writer, |connection| {
            Ok(connection.execute_batch("PRAGMA incremental_vacuum")?)
        })
        .await?;
        Ok(Pruned {
            decisions: removed[0],
            incidents: removed[2],
        })
    }

    async fn status(&self) -> PortResult<StoreStatus> {
        self.with_connection(&self.reader, |connection| {
            let number = |sql: &str| connection.query_row(sql, [], |row| row.get::<_, i64>(0));
            Ok(StoreStatus {
                schema: number(sql::VERSION)?,
                since: connection
                    .query_row(sql::CREATED, [], |row| row.get::<_, Option<i64>>(0))?
                    .map(Timestamp),
                size_bytes: (number("PRAGMA page_count")? * number("PRAGMA page_size")?)
                    .unsigned_abs(),
                decisions: table(connection, sql::COUNT_DECISIONS)?,
                incidents: table(connection, sql::COUNT_INCIDENTS)?,
                documents: table(connection, sql::COUNT_DOCUMENTS)?,
                pgvector: false,
            })
        })
        .await
    }

    async fn migrate(&self, version: i64) -> PortResult<i64> {
        let (path, now) = (Arc::clone(&self.path), (self.clock)());
        // Uses a separate connection, because `open` migrates to the newest version.
        let task = tokio::task::spawn_blocking(move || {
            let migrated =
                Connection::open(&*path)
                    .map_err(Failure::from)
                    .and_then(|mut connection| {
                        connection.busy_timeout(BUSY_TIMEOUT)?;
                        connection.execute_batch(SETTINGS)?;
                        migrate(&mut connection, version, now)
                    });
            migrated.map_err(|failure| failure.at(&path))
        });
        task.await
            .unwrap_or_else(|panic| Err(unavailable(&self.path, &panic)))
    }
}
