//! `picket audit verify | export`.

use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail};
use picket_core::ports::AuditLog as _;
use picket_sqlite::SqliteAuditLog;
use std::path::PathBuf;

/// Number of records that are read at a time.
const RECORDS_PER_PAGE: usize = 1000;

/// Verify and export the audit log.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum AuditCommand {
    /// Verify the hash chains of the audit logs. Exits with status 1 if a record was changed.
    Verify {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print all records as JSON Lines.
    Export {
        /// Has no effect, because the output is always JSON.
        #[arg(long)]
        json: bool,
    },
}

fn audit_log_files(wiring: &Wiring) -> anyhow::Result<Vec<PathBuf>> {
    let folder = wiring.ensure_data_dir("audit")?;
    let listing = std::fs::read_dir(&folder)
        .with_context(|| format!("{}: cannot be read", folder.display()))?;
    let mut files: Vec<_> = listing
        .filter_map(Result::ok)
        .map(|f| f.path())
        .filter(|p| p.extension().is_some_and(|e| e == "sqlite"))
        .collect();
    files.sort();
    if files.is_empty() {
        bail!(
            "{}: no audit log yet; an actuator writes it before its first action",
            folder.display()
        );
    }
    Ok(files)
}

/// Runs the command.
///
/// # Errors
/// Returns an error if a chain is broken or a file cannot be read.
pub async fn run(wiring: &Wiring, command: &AuditCommand) -> anyhow::Result<()> {
    let mut verified = Vec::new();
    for file in audit_log_files(wiring)? {
        let log = SqliteAuditLog::open(&file).await?;
        match command {
            AuditCommand::Verify { json } => {
                let (records, head) = log
                    .verify()
                    .await
                    .with_context(|| file.display().to_string())?;
                if !json {
                    println!("{}: {records} records, head {head}", file.display());
                }
                verified
                    .push(serde_json::json!({ "file": file, "records": records, "head": head }));
            }
            AuditCommand::Export { .. } => print_records_as_json_lines(&log).await?,
        }
    }
    if matches!(command, AuditCommand::Verify { json: true }) {
        super::print_json(&verified)?;
    }
    Ok(())
}

async fn print_records_as_json_lines(log: &SqliteAuditLog) -> anyhow::Result<()> {
    let mut next = 1;
    loop {
        let records = log.read(next, RECORDS_PER_PAGE).await?;
        let Some(last) = records.last() else {
            return Ok(());
        };
        next = last.seq + 1;
        for record in &records {
            println!(
                "{}",
                picket_core::visible::json(&serde_json::to_string(record)?)
            );
        }
    }
}
