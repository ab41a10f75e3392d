//! `picket db status | migrate | copy | prune | measures | audit`.

mod history;

use super::table;
use crate::roles::store;
use crate::roles::store::client::BusStore;
use crate::setup::wiring::Wiring;
use anyhow::bail;
use picket_core::config::Span;
use picket_store::{
    AnyStore, CopiedTable, KEEP_BASELINES_MS, NEWEST_SCHEMA_VERSION, PostgresStore, RolePrivileges,
    SqliteStore, Store as _, StoreClient as _, StoreLocation, StoreRequest, StoreResponse,
    StoreServiceStatus, StoreStatus, TableStatus, format_utc,
};
use serde_json::json;
use std::path::{Path, PathBuf};

/// The store of decisions and incidents.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum DbCommand {
    /// Show the store's location, contents and health.
    Status {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Migrate the schema of the configured database. The recorder does this automatically at
    /// startup.
    Migrate {
        /// Target schema version. Defaults to the newest. A downgrade deletes data that the older
        /// schema cannot hold.
        #[arg(long, value_name = "VERSION")]
        to: Option<i64>,
        /// Let this PostgreSQL role read and write records, as the recorder does.
        #[arg(long, value_name = "ROLE")]
        writer: Vec<String>,
        /// Let this PostgreSQL role read records.
        #[arg(long, value_name = "ROLE")]
        reader: Vec<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Copy a SQLite store to the configured PostgreSQL database, and verify each row.
    Copy {
        /// SQLite file to copy. Defaults to store/picket.db in mesh.data_dir.
        #[arg(long, value_name = "FILE")]
        from: Option<PathBuf>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Delete records that are past their retention. The recorder does this every hour.
    Prune {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show the stored metrics of a workload.
    Measures(history::MeasuresArgs),
    /// List the store's copy of the audit records of all clusters.
    Audit(history::AuditArgs),
}

/// Sends a query to the recorder, which runs the store, and returns the response.
pub async fn connect_and_query_store(
    wiring: &Wiring,
    question: &StoreRequest,
) -> anyhow::Result<StoreResponse> {
    store::client::query_store(&wiring.connect_bus().await?, question).await
}

/// Returns the error for a store response of the wrong type.
pub fn unexpected_response_error<T>() -> anyhow::Result<T> {
    bail!("unexpected response from the store")
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the store does not answer or refuses.
pub async fn run(wiring: &Wiring, command: &DbCommand) -> anyhow::Result<()> {
    match command {
        DbCommand::Status { json } => {
            let status = BusStore(&wiring.connect_bus().await?).status().await?;
            if *json {
                super::print_json(&status)
            } else {
                print_store_status(&status)
            }
        }
        DbCommand::Migrate {
            to,
            writer,
            reader,
            json,
        } => {
            let writers = writer
                .iter()
                .map(|role| (role.as_str(), RolePrivileges::Write));
            let readers = reader
                .iter()
                .map(|role| (role.as_str(), RolePrivileges::Read));
            let grants: Vec<_> = writers.chain(readers).collect();
            migrate_schema(wiring, to.unwrap_or(NEWEST_SCHEMA_VERSION), &grants, *json).await
        }
        DbCommand::Measures(args) => history::print_stored_metrics(wiring, args).await,
        DbCommand::Audit(args) => history::print_audit_records(wiring, args).await,
        DbCommand::Copy { from, json } => {
            copy_sqlite_to_postgres(wiring, from.as_deref(), *json).await
        }
        DbCommand::Prune { json } => {
            let pruned = BusStore(&wiring.connect_bus().await?).prune().await?;
            if *json {
                return super::print_json(&pruned);
            }
            println!(
                "removed {} decisions, {} incidents, {} findings, {} grades, {} audit records, {} \
                 metric summaries and the baselines of {} workloads",
                pruned.decisions,
                pruned.incidents,
                pruned.findings,
                pruned.grades,
                pruned.audit,
                pruned.measures,
                pruned.baselines
            );
            Ok(())
        }
    }
}

async fn locate_store(wiring: &Wiring) -> anyhow::Result<StoreLocation> {
    let inherited = store::inherited::find(wiring)
        .await
        .unwrap_or_else(|error| {
            let variable = store::DATABASE_VARIABLE;
            eprintln!("ignoring {variable}: {error}. If that database is Picket's, set store.url");
            None
        });
    inherited.map_or_else(|| store::resolve_location(wiring), Ok)
}

async fn migrate_schema(
    wiring: &Wiring,
    to: i64,
    grants: &[(&str, RolePrivileges)],
    json: bool,
) -> anyhow::Result<()> {
    let place = locate_store(wiring).await?;
    if matches!(place, StoreLocation::File(_)) && !grants.is_empty() {
        bail!("--writer and --reader need a PostgreSQL database in store.url");
    }
    if let StoreLocation::File(path) = &place
        && !path.exists()
    {
        bail!(
            "{}: there is no store yet; the dashboard or the recorder creates it",
            path.display()
        );
    }
    // A running recorder would migrate the schema to its own version again.
    if to < NEWEST_SCHEMA_VERSION
        && connect_and_query_store(wiring, &StoreRequest::Status)
            .await
            .is_ok()
    {
        bail!(
            "the store is in use: stop the dashboard, or the recorder if it runs apart, run this \
             command again, then start the older release"
        );
    }
    let store = AnyStore::from_location(place, wiring.clock_fn());
    let from = store.migrate(to).await?;
    if let AnyStore::Postgres(store) = &store {
        for (role, access) in grants {
            store.grant(role, *access).await?;
        }
    }
    if json {
        return super::print_json(&json!({ "from": from, "to": to }));
    }
    println!(
        "{}",
        if from == to {
            format!("the schema is already at version {to}")
        } else {
            format!("schema: version {from} -> {to}")
        }
    );
    Ok(())
}

async fn copy_sqlite_to_postgres(
    wiring: &Wiring,
    from: Option<&Path>,
    json: bool,
) -> anyhow::Result<()> {
    let StoreLocation::Server(settings) = locate_store(wiring).await? else {
        bail!("store.url names no PostgreSQL database to copy to")
    };
    let from = from.map_or_else(|| store::sqlite_file_path(wiring), Path::to_path_buf);
    if !from.exists() {
        bail!("{}: there is no store", from.display());
    }
    let tables = picket_store::copy_to_postgres(
        &SqliteStore::new(from, wiring.clock_fn()),
        &PostgresStore::new(*settings, wiring.clock_fn()),
    )
    .await?;
    if json {
        return super::print_json(&tables);
    }
    let row = |table: &CopiedTable| {
        [
            table.name.clone(),
            table.copied.to_string(),
            table.same.to_string(),
            table.different.to_string(),
        ]
    };
    table::print(
        ["TABLE", "COPIED", "ALREADY THERE", "DIFFERENT"],
        &tables.iter().map(row).collect::<Vec<_>>(),
        "",
    );
    if tables.iter().any(|table| table.different > 0) {
        println!(
            "rows counted under DIFFERENT already existed with different contents and were not \
             changed"
        );
    }
    Ok(())
}

fn print_store_status(status: &StoreServiceStatus) -> anyhow::Result<()> {
    println!("{}", status.place);
    if let Some(store) = &status.store {
        println!(
            "schema version {} of {}, {}",
            store.schema,
            status.schema_newest,
            format_mib(store.size_bytes)
        );
        print_table_stats(status, store);
    }
    if status.store.as_ref().is_some_and(|store| store.hypertables) {
        println!("metrics are stored in TimescaleDB hypertables");
    }
    if status.store.as_ref().is_some_and(|store| store.pgvector) {
        println!("runbooks are searched with pgvector");
    }
    if status.waiting_bytes > 0 {
        println!(
            "waiting to be written to the database: {} (limit {})",
            format_mib(status.waiting_bytes),
            format_mib(status.waiting_bytes_max)
        );
    }
    match &status.trouble {
        Some(trouble) => bail!("the store is not working: {trouble}"),
        None => Ok(()),
    }
}

fn print_table_stats(status: &StoreServiceStatus, store: &StoreStatus) {
    let span = |ms| Span::from_ms(ms).to_string();
    let tables = [
        (
            "decisions",
            &store.decisions,
            span(status.keep_decisions_ms),
        ),
        (
            "incidents",
            &store.incidents,
            span(status.keep_incidents_ms),
        ),
        ("findings", &store.findings, span(status.keep_incidents_ms)),
        ("runbooks", &store.documents, "until removed".to_owned()),
        ("grades", &store.grades, span(status.keep_decisions_ms)),
        ("audit", &store.audit, span(status.keep_audit_ms)),
        ("baselines", &store.baselines, span(KEEP_BASELINES_MS)),
        (
            "series",
            &store.series,
            status.keep_measures_ms.map(span).join(", "),
        ),
    ];
    let row = |(name, table, kept_for): (&str, &TableStatus, String)| {
        let time = |at: Option<_>| at.map_or_else(|| "-".to_owned(), format_utc);
        [
            name.to_owned(),
            table.records.to_string(),
            time(table.oldest),
            time(table.newest),
            kept_for,
        ]
    };
    let header = ["RECORDS", "COUNT", "OLDEST", "NEWEST", "KEPT FOR"];
    table::print(header, &tables.map(row), "");
}

fn format_mib(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}
