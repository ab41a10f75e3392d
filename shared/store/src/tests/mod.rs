mod benchmark;
mod clocks;
mod conformance;
mod copy;
mod documents;
mod faults;
mod findings;
mod history;
mod investigations;
mod owner;
mod paging;
mod postgres;
pub mod records;
mod redaction;
mod report;
#[path = "../../../../tests/postgres/server.rs"]
mod server;

use crate::{
    AnyStore, BatchJournal, NEWEST_SCHEMA_VERSION, PostgresSettings, PostgresStore, Retention,
    SqliteStore, Store as _, StoreLocation, StoreService,
};
use picket_core::ports::PortError;
use picket_core::time::Timestamp;
use server::PostgresServer;
use std::path::Path;
use std::sync::Arc;

/// Opens the store at a path or at the address of a server. Both are text, so that a test can pass
/// them to a child process.
fn open_store(place: &str) -> AnyStore {
    let clock = Arc::new(|| Timestamp(records::FIRST_RECORD_MS));
    let place = if place.starts_with("postgresql:") {
        StoreLocation::Server(Box::new(PostgresSettings::new(place, None, None).unwrap()))
    } else {
        StoreLocation::File(place.into())
    };
    AnyStore::from_location(place, clock)
}

const DAY_MS: i64 = 86_400_000;

/// Returns the same retention for all kinds of records.
const fn uniform_retention(ms: i64) -> Retention {
    Retention {
        decisions_ms: ms,
        incidents_ms: ms,
        measures_ms: [ms; 3],
        audit_ms: ms,
    }
}

/// Returns a [`StoreService`] whose clock is fixed at one day after the first record.
fn new_store_service<S: crate::Store>(store: S, journal: &Path) -> StoreService<S> {
    StoreService::new(
        store,
        "here".into(),
        uniform_retention(30 * DAY_MS),
        BatchJournal::new(journal, 1 << 20),
        Arc::new(|| Timestamp(records::FIRST_RECORD_MS + DAY_MS)),
        Arc::new(|_, _| Err("confirmations are disabled".to_owned())),
    )
}

/// A SQLite store and its journal in a temporary folder.
struct LocalStore {
    owner: StoreService<AnyStore>,
    folder: tempfile::TempDir,
}

impl LocalStore {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let store = open_in(folder.path());
        let owner = new_store_service(store, &folder.path().join("journal"));
        Self { owner, folder }
    }

    /// Opens the store a second time, beside its owner.
    fn open(&self) -> AnyStore {
        open_in(self.folder.path())
    }
}

fn open_in(folder: &Path) -> AnyStore {
    open_store(folder.join("store.db").to_str().unwrap())
}

#[tokio::test]
async fn sqlite_conforms() {
    let folder = tempfile::tempdir().unwrap();
    conformance::run_conformance_suite(async |name| folder.path().join(name).display().to_string())
        .await;
}

#[tokio::test]
#[ignore = "needs pgvector"]
async fn postgresql_conforms() {
    let server = PostgresServer::start();
    conformance::run_conformance_suite(async |name| server.create_database(name)).await;
}

async fn database_with_pgvector(server: &PostgresServer, name: &str) -> String {
    let address = server.create_database(name);
    let settings = PostgresSettings::new(&address, None, None).unwrap();
    let clock = Arc::new(|| Timestamp(records::FIRST_RECORD_MS));
    let store = PostgresStore::new(settings.with_pgvector_creation(), clock);
    assert!(store.status().await.unwrap().pgvector);
    address
}

#[tokio::test]
#[ignore = "needs pgvector"]
async fn postgresql_with_pgvector_finds_documents_and_migrates() {
    let server = PostgresServer::with_pgvector();
    conformance::run_document_suite(async |name| database_with_pgvector(&server, name).await).await;
    conformance::migrates_up_and_down(&server.address("documents")).await;
}

#[tokio::test]
#[ignore = "needs pgvector, --thorough"]
async fn postgresql_with_pgvector_conforms() {
    let server = PostgresServer::with_pgvector();
    let fresh = async |name: &str| database_with_pgvector(&server, name).await;
    conformance::run_conformance_suite(fresh).await;
}

#[tokio::test]
#[ignore = "needs pgvector"]
async fn looking_for_a_store_creates_none() {
    let server = PostgresServer::start();
    let settings = PostgresSettings::new(&server.create_database("shop"), None, None).unwrap();
    let store = PostgresStore::new(settings, Arc::new(Timestamp::default));
    for _ in 0..2 {
        assert!(!store.exists().await.unwrap());
    }
    store.status().await.unwrap();
    assert!(store.exists().await.unwrap());
}

#[tokio::test]
async fn a_newer_schema_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("store.db");
    let store = SqliteStore::new(&path, Arc::new(Timestamp::default));
    store.status().await.unwrap();
    rusqlite::Connection::open(&path)
        .unwrap()
        .execute("INSERT INTO versions VALUES (99, 'later', 0)", [])
        .unwrap();
    let error = SqliteStore::new(&path, Arc::new(Timestamp::default))
        .status()
        .await
        .unwrap_err();
    assert!(
        matches!(&error, PortError::Refused { why, .. } if why.contains("version 99")),
        "{error}"
    );
}

#[test]
fn messages_omit_password() {
    let settings =
        PostgresSettings::new("postgresql://picket:hunter2@127.0.0.1/history", None, None).unwrap();
    assert_eq!(settings.display_address(), "127.0.0.1, database history");
    for bad in [
        "postgresql://picket:hunter2@db:port/x",
        "mysql://picket:hunter2@db/x",
        "postgresql:///x?nonsense=hunter2",
    ] {
        let Err(why) = PostgresSettings::new(bad, None, None) else {
            panic!("{bad} was accepted")
        };
        assert!(!why.contains("hunter2"), "{why}");
    }
}

#[tokio::test]
#[ignore = "needs postgresql"]
async fn tls_verifies_host_name() {
    let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let (certificate, key) = (certified.cert.pem(), certified.signing_key.serialize_pem());
    let settings = [
        "listen_addresses=127.0.0.1",
        "ssl=on",
        "ssl_cert_file=../server.pem",
        "ssl_key_file=../server.key",
    ];
    let files = [("server.pem", &*certificate), ("server.key", &*key)];
    let server = PostgresServer::start_with("sslinfo", &settings, &files);
    let ca_file = server.folder().join("server.pem");
    let open = |host: &str| {
        let address = format!(
            "postgresql://picket@{host}:{}/postgres?sslmode=require",
            server.port()
        );
        PostgresStore::new(
            PostgresSettings::new(&address, None, Some(&ca_file)).unwrap(),
            Arc::new(Timestamp::default),
        )
    };
    assert_eq!(
        open("localhost").status().await.unwrap().schema,
        NEWEST_SCHEMA_VERSION
    );
    let error = open("127.0.0.1").status().await.unwrap_err().to_string();
    assert!(error.contains("certificate"), "{error}");

    let rules = "local all all trust\nhostssl all all all scram-sha-256\n";
    std::fs::write(server.folder().join("data/pg_hba.conf"), rules).unwrap();
    server.run_sql(
        "postgres",
        "ALTER USER picket PASSWORD 'p'; SELECT pg_reload_conf()",
    );
    let address = format!(
        "postgresql://picket:p@127.0.0.1:{}/postgres?sslmode=verify-ca&sslrootcert={}&channel_binding=require",
        server.port(),
        ca_file.display()
    );
    let settings = PostgresSettings::new(&address, None, None).unwrap();
    PostgresStore::new(settings, Arc::new(Timestamp::default))
        .status()
        .await
        .unwrap();
}
