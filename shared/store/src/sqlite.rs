//! The SQLite implementation of the store. It is the default, and needs a persistent disk for the
//! dashboard process.

use crate::backend::{DatabaseInfo, SqlBackend};
use crate::migrations::{
    self, CREATE_VERSIONS_TABLE, NEWEST_SCHEMA_VERSION, SELECT_SCHEMA_VERSION,
};
use crate::port::Store;
use crate::sql::{Cell, Statement};
use crate::tables::TableRows;
use crate::vector_index::VectorIndex;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use rusqlite::types::{Assign, ValueRef};
use rusqlite::{Connection, ToSql, Transaction, TransactionBehavior, params_from_iter};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Maximum time that a writer waits for the write of another process.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for one call.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// With WAL, queries do not block writes. `FULL` makes a commit survive a power failure. The vacuum
/// is incremental, because a full `VACUUM` would temporarily need the same space again.
const CONNECTION_PRAGMAS: &str =
    "PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;";

/// A connection that is opened at first use, and reopened after an error.
type ConnectionSlot = Arc<Mutex<Option<Connection>>>;

/// A store in a SQLite file. Several processes can use the same file.
#[derive(Clone)]
pub struct SqliteStore {
    path: Arc<PathBuf>,
    clock: Clock,
    writer: ConnectionSlot,
    /// Separate connection for queries, so that writes do not wait for them.
    reader: ConnectionSlot,
    vector_index: VectorIndex,
}

impl SqliteStore {
    /// Creates a store at `path`. The file is created at first use.
    #[must_use]
    pub fn new(path: impl Into<PathBuf>, clock: Clock) -> Self {
        Self {
            path: Arc::new(path.into()),
            clock,
            writer: ConnectionSlot::default(),
            reader: ConnectionSlot::default(),
            vector_index: VectorIndex::default(),
        }
    }

    async fn with_connection<T: Send + 'static>(
        &self,
        slot: &ConnectionSlot,
        work: impl FnOnce(&mut Connection) -> Result<T, CallError> + Send + 'static,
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
                None => open(&path, clock()).map_err(|failure| failure.into_port_error(&path))?,
            };
            let done = work(&mut connection).map_err(|failure| failure.into_port_error(&path))?;
            *slot = Some(connection);
            drop(slot);
            Ok(done)
        });
        match tokio::time::timeout(CALL_TIMEOUT, task).await {
            Ok(Ok(result)) => result,
            Ok(Err(panic)) => {
                Err(CallError::Port(unavailable_error(&self.path, &panic))
                    .into_port_error(&self.path))
            }
            Err(_) => Err(PortError::Timeout {
                what: format!("the store {}", self.path.display()),
            }),
        }
    }
}

/// Error of a call, before its conversion to a [`PortError`].
enum CallError {
    Sqlite(rusqlite::Error),
    Port(PortError),
}

impl From<rusqlite::Error> for CallError {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(error)
    }
}

impl From<PortError> for CallError {
    fn from(error: PortError) -> Self {
        Self::Port(error)
    }
}

impl CallError {
    fn into_port_error(self, path: &Path) -> PortError {
        match self {
            Self::Sqlite(error) => unavailable_error(path, &error),
            Self::Port(error) => error,
        }
    }
}

fn unavailable_error(path: &Path, why: &dyn std::fmt::Display) -> PortError {
    PortError::Unavailable {
        what: format!("the store {}", path.display()),
        why: why.to_string(),
    }
}

fn open(path: &Path, now: Timestamp) -> Result<Connection, CallError> {
    create_private_parent_folder(path).map_err(|error| unavailable_error(path, &error))?;
    let mut connection = Connection::open(path)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    connection.execute_batch(CONNECTION_PRAGMAS)?;
    // Skips the migration if the schema is up to date, because a migration locks the file.
    if schema_version(&connection).is_none_or(|version| version != NEWEST_SCHEMA_VERSION) {
        migrate(&mut connection, NEWEST_SCHEMA_VERSION, now)?;
    }
    Ok(connection)
}

/// Creates the parent folder of a file. Only Picket's user can access the folder, because the
/// records are confidential.
pub fn create_private_parent_folder(file: &Path) -> std::io::Result<()> {
    let folder = file.parent().filter(|folder| !folder.exists());
    folder.map_or(Ok(()), |folder| {
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder)
    })
}

fn schema_version(connection: &Connection) -> Option<i64> {
    // The query fails if the table of versions does not exist yet.
    connection
        .query_row(SELECT_SCHEMA_VERSION, [], |row| row.get(0))
        .ok()
}

fn migrate(connection: &mut Connection, wanted: i64, now: Timestamp) -> Result<i64, CallError> {
    let transaction = Transaction::new(connection, TransactionBehavior::Immediate)?;
    transaction.execute_batch(CREATE_VERSIONS_TABLE)?;
    let current: i64 = transaction.query_row(SELECT_SCHEMA_VERSION, [], |row| row.get(0))?;
    if let Some(why) = migrations::migration_refusal_reason(current, wanted) {
        return Err(PortError::refused("the store", why).into());
    }
    transaction.execute_batch(&migrations::sql_between_versions(current, wanted, now.0))?;
    transaction.commit()?;
    Ok(current)
}

impl ToSql for Cell {
    fn to_sql(&self, assign: Assign) -> rusqlite::Result<()> {
        match self {
            Self::Text(text) => text.to_sql(assign),
            Self::Number(number) => assign.assign_int(*number),
            Self::Real(number) => assign.assign_real(*number),
            Self::Null => assign.assign_null(),
        }
    }
}

impl SqlBackend for SqliteStore {
    fn vector_index(&self) -> &VectorIndex {
        &self.vector_index
    }

    async fn rows(&self, Statement { sql, cells }: Statement) -> PortResult<Vec<Vec<Cell>>> {
        self.with_connection(&self.reader, move |connection| {
            let mut statement = connection.prepare_cached(&sql)?;
            let columns = statement.column_count();
            let cell = |row: &rusqlite::Row<'_>, column| match row.get_ref(column)? {
                ValueRef::Integer(number) => Ok(Cell::Number(number)),
                ValueRef::Real(number) => Ok(Cell::Real(number)),
                ValueRef::Null => Ok(Cell::Null),
                other => Ok(Cell::Text(other.as_str()?.to_owned())),
            };
            let rows = statement.query_map(params_from_iter(&cells), |row| {
                (0..columns).map(|column| cell(row, column)).collect()
            })?;
            Ok(rows.collect::<Result<_, rusqlite::Error>>()?)
        })
        .await
    }

    async fn run(&self, statements: Vec<Statement>) -> PortResult<u64> {
        self.with_connection(&self.writer, move |connection| {
            let transaction = Transaction::new(connection, TransactionBehavior::Immediate)?;
            let mut changed = 0;
            for Statement { sql, cells } in statements {
                changed += transaction
                    .prepare_cached(&sql)?
                    .execute(params_from_iter(cells))?;
            }
            transaction.commit()?;
            Ok(changed as u64)
        })
        .await
    }

    async fn put(&self, tables: Vec<TableRows>) -> PortResult<()> {
        self.with_connection(&self.writer, move |connection| {
            let transaction = Transaction::new(connection, TransactionBehavior::Immediate)?;
            for (table, rows) in tables {
                let mut statement = transaction.prepare_cached(&table.upsert_row_sql())?;
                for row in rows {
                    statement.execute(params_from_iter(row))?;
                }
            }
            Ok(transaction.commit()?)
        })
        .await
    }

    async fn engine(&self) -> PortResult<DatabaseInfo> {
        self.with_connection(&self.reader, |connection| {
            let sql = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
            let size: i64 = connection.query_row(sql, [], |row| row.get(0))?;
            Ok(DatabaseInfo {
                size_bytes: size.unsigned_abs(),
                ..DatabaseInfo::default()
            })
        })
        .await
    }

    async fn shrink(&self) -> PortResult<()> {
        // The statement frees one page for each row that is read from it. Writes wait meanwhile.
        let free_some = |connection: &mut Connection| {
            let mut statement = connection.prepare("PRAGMA incremental_vacuum(5000)")?;
            let pages: Result<Vec<()>, _> = statement.query_map([], |_| Ok(()))?.collect();
            Ok(pages?.len())
        };
        while self.with_connection(&self.writer, free_some).await? > 0 {}
        Ok(())
    }
}

impl Store for SqliteStore {
    async fn migrate(&self, version: i64) -> PortResult<i64> {
        let (path, now) = (Arc::clone(&self.path), (self.clock)());
        // Uses a separate connection, because `open` migrates to the newest version.
        let task = tokio::task::spawn_blocking(move || {
            let migrated =
                Connection::open(&*path)
                    .map_err(CallError::from)
                    .and_then(|mut connection| {
                        connection.busy_timeout(BUSY_TIMEOUT)?;
                        connection.execute_batch(CONNECTION_PRAGMAS)?;
                        migrate(&mut connection, version, now)
                    });
            migrated.map_err(|failure| failure.into_port_error(&path))
        });
        task.await
            .unwrap_or_else(|panic| Err(unavailable_error(&self.path, &panic)))
    }
}
