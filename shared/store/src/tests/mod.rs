mod conformance;
mod copy;
mod documents;
mod figures;
mod owner;
pub mod records;
mod redaction;
mod server;

use crate::{
    AnyStore, NEWEST, PostgresSettings, PostgresStore, SqliteStore, Store as _, StoreLocation,
};
use picket_core::ports::PortError;
use picket_core::time::Timestamp;
use server::PostgresServer;
use std::sync::Arc;

/// Opens the store at a path or at the address of a server. Both are text, so that a test can pass
/// them to a child process.
fn open(place: &str) -> AnyStore {
    let clock = Arc::new(|| Timestamp(records::START));
    let place = if place.starts_with("postgresql:") {
        StoreLocation::Server(Box::new(PostgresSettings::new(place, None, None).unwrap()))
    } else {
        StoreLocation::File(place.into())
    };
    AnyStore::at(place, clock)
}

#[tokio::test]
async fn sqlite_conforms() {
    let folder = tempfile::tempdir().unwrap();
    conformance::all(async |name| folder.path().join(name).display().to_string()).await;
}

#[tokio::test]
async fn postgresql_conforms() {
    let server = PostgresServer::start().await;
    conformance::all(async |name| server.database(name).await).await;
}

#[tokio::test]
#[cfg_attr(
    not(has_pgvector),
    ignore = "needs PostgreSQL with pgvector, from Debian or in the folder PICKET_POSTGRES"
)]
async fn postgresql_with_pgvector_conforms() {
    let server = PostgresServer::start().await;
    let fresh = async |name: &str| {
        let address = server.database(name).await;
        let settings = PostgresSettings::new(&address, None, None)
            .unwrap()
            .creating_pgvector();
        let status = PostgresStore::new(settings, Arc::new(|| Timestamp(records::START)))
            .status()
            .await
            .unwrap();
        assert!(status.pgvector);
        address
    };
    conformance::all(fresh).await;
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
    assert_eq!(settings.place(), "127.0.0.1, database history");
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
async fn tls_verifies_host_name() {
    let server = PostgresServer::start_with_tls("localhost").await;
    let ca_file = server.certificate();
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
    assert_eq!(open("localhost").status().await.unwrap().schema, NEWEST);
    let error = open("127.0.0.1").status().await.unwrap_err().to_string();
    assert!(error.contains("certificate"), "{error}");
}
