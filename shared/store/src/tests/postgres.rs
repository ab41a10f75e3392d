//! Tests of database roles and of TimescaleDB.

use super::records::decision_batch;
use super::server::PostgresServer;
use super::{
    DAY_MS, conformance, documents, history, new_store_service, open_store, uniform_retention,
};
use crate::{AnyStore, NEWEST_SCHEMA_VERSION, RolePrivileges, Store as _};
use picket_core::ports::PortError;
use picket_core::time::Timestamp;

async fn assert_database_role_privileges(server: &PostgresServer, prepare: &str) {
    let address = server.create_database("shared");
    let roles = r#"CREATE USER migrator; CREATE USER "Writer-1"; CREATE USER reader;
                   GRANT CREATE ON DATABASE shared TO migrator"#;
    server.run_sql("shared", &format!("{roles}; {prepare}"));
    let [migrator, writer, reader] = ["migrator", "Writer-1", "reader"]
        .map(|role| address.replace("picket@", &format!("{role}@")));
    let AnyStore::Postgres(migrator) = open_store(&migrator) else {
        panic!("expected a PostgreSQL store")
    };
    migrator.migrate(1).await.unwrap();
    for (role, privileges) in [
        ("Writer-1", RolePrivileges::Write),
        ("reader", RolePrivileges::Read),
    ] {
        migrator.grant(role, privileges).await.unwrap();
    }
    for role in ["migrator", "reader, PUBLIC"] {
        let granted = migrator.grant(role, RolePrivileges::Write).await;
        assert!(matches!(granted, Err(PortError::Refused { .. })), "{role}");
    }
    open_store(&writer)
        .migrate(NEWEST_SCHEMA_VERSION)
        .await
        .unwrap_err();
    // The granted privileges must also cover tables that later migrations create.
    migrator.migrate(NEWEST_SCHEMA_VERSION).await.unwrap();
    history::run_history_suite(&writer).await;
    documents::documents_are_found_after_a_restart(&writer).await;
    let reader = open_store(&reader);
    assert!(reader.status().await.unwrap().decisions.records > 0);
    let error = reader.write(&decision_batch(0..1)).await.unwrap_err();
    assert!(error.to_string().contains("42501"), "{error}");
}

#[tokio::test]
#[ignore = "needs pgvector"]
async fn separate_database_roles_migrate_write_and_read() {
    let server = PostgresServer::with_pgvector();
    let prepare = "CREATE EXTENSION vector; REVOKE TEMPORARY ON DATABASE shared FROM PUBLIC";
    assert_database_role_privileges(&server, prepare).await;
    let index = "SELECT to_regclass('picket.embeddings_by_meaning') IS NOT NULL";
    assert_eq!(server.run_sql("shared", index), "t");
}

#[tokio::test]
#[ignore = "runs on request, with PostgreSQL with TimescaleDB, which Debian 13 has"]
async fn timescaledb_conforms() {
    const CREATE: &str = "CREATE EXTENSION timescaledb";
    let settings = [
        "shared_preload_libraries=timescaledb",
        "timescaledb.telemetry_level=off",
        "timescaledb.max_background_workers=0",
    ];
    let server = PostgresServer::start_with("timescaledb", &settings, &[]);
    let fresh = async |name: &str| {
        let address = server.create_database(name);
        server.run_sql(name, CREATE);
        assert!(open_store(&address).status().await.unwrap().hypertables);
        address
    };
    conformance::run_conformance_suite(fresh).await;
    assert_database_role_privileges(&server, CREATE).await;

    // Metric summaries written before TimescaleDB was installed must move into chunks, which
    // pruning then drops.
    let address = server.create_database("later");
    history::write_history_records(&new_store_service(
        open_store(&address),
        &server.folder().join("journal"),
    ))
    .await;
    server.run_sql("later", CREATE);
    let store = open_store(&address);
    assert!(store.status().await.unwrap().hypertables);
    let chunks = "SELECT COUNT(*) FROM timescaledb_information.chunks";
    assert_eq!(server.run_sql("later", chunks), "4");
    let pruned = store
        .prune(&uniform_retention(0), Timestamp(30_000 * DAY_MS))
        .await;
    assert_eq!(pruned.unwrap().measures, 111 + 11 + 2);
    assert_eq!(server.run_sql("later", chunks), "0");
}

/// The pooler resets each session after each transaction, so nothing may depend on one.
#[tokio::test]
#[ignore = "runs on request, with PgBouncer: apt-get install pgbouncer"]
async fn works_behind_pgbouncer_in_transaction_mode() {
    let server = PostgresServer::start();
    let direct = server.create_database("pooled");
    let (folder, port) = (server.folder().display(), server.port());
    let settings = format!(
        "[databases]\npooled = host={folder} port={port} user=picket\n[pgbouncer]\nunix_socket_dir = {folder}\n\
         listen_port = 6432\nauth_type = any\npool_mode = transaction\nserver_reset_query_always = 1\n"
    );
    std::fs::write(server.folder().join("pooler.ini"), settings).unwrap();
    let mut pooler = tokio::process::Command::from(server.command("/usr/sbin/pgbouncer"));
    let _pooler = pooler.arg("pooler.ini").kill_on_drop(true).spawn().unwrap();
    let address = direct.replace(&format!(":{port}/"), ":6432/");
    let is_up = async {
        while open_store(&address).status().await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(30), is_up)
        .await
        .unwrap();
    history::run_history_suite(&address).await;
    documents::documents_are_found_after_a_restart(&address).await;
}
