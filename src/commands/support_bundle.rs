//! `picket support-bundle`.

use super::doctor::{self, with_timeout};
use super::overview::fetch_open_incidents;
use super::user_client;
use crate::roles::store::records::RecordSource;
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_core::config::Config;
use picket_core::coordination::LedgerEntry;
use picket_core::ports::Coordinator as _;
use picket_core::redact::RedactedProse;
use serde_json::{Value, json};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

const ENDED_ACTIONS_MAX: usize = 100;
/// Keys whose values Picket generates. They are not redacted, because their digits could be
/// mistaken for phone numbers.
const UNREDACTED_ID_KEYS: [&str; 3] = ["id", "entry", "incident"];

#[derive(Clone, Debug, clap::Args)]
pub struct SupportBundleOptions {
    /// JSON file to create.
    file: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Writes the support bundle. If a component does not respond, the bundle contains the error in
/// place of its data.
///
/// # Errors
/// Returns an error if the file exists or cannot be written.
pub async fn run(wiring: &Wiring, options: &SupportBundleOptions) -> anyhow::Result<()> {
    let name = options.file.display();
    let mut file = std::fs::File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&options.file)
        .with_context(|| format!("{name}: cannot be created"))?;
    let mut bundle = collect_bundle(wiring).await;
    remove_secrets(&mut bundle, &url_redactions(&wiring.config));
    file.write_all(&serde_json::to_vec_pretty(&bundle)?)
        .with_context(|| format!("{name}: cannot be written"))?;
    if options.json {
        return super::print_json(&json!({ "file": name.to_string() }));
    }
    println!("wrote {name}; read it before you share it, because it names hosts and workloads");
    Ok(())
}

async fn collect_bundle(wiring: &Wiring) -> Value {
    let coordinator = async {
        let client = user_client(wiring)?;
        let entries = client.entries(ENDED_ACTIONS_MAX).await?;
        let (status, view) = (client.status().await?, client.policy_view().await?);
        let actions = Vec::from_iter(entries.iter().map(action_summary));
        Ok(json!({
            "status": status,
            "policy": view.policy,
            "is_policy_partial": view.is_partial,
            "restrictions": view.restrictions,
            "actions": actions,
        }))
    };
    let incidents = async {
        Ok(json!(
            fetch_open_incidents(&RecordSource::connect(wiring).await?).await?
        ))
    };
    let (doctor, coordinator, incidents) = tokio::join!(
        doctor::json_report(wiring),
        with_timeout(coordinator),
        with_timeout(incidents)
    );
    let failure = |why: String| json!({ "error": why });
    json!({
        "version": env!("CARGO_PKG_VERSION"),
        "created_at": wiring.clock.now(),
        "configuration": wiring.config,
        "doctor": doctor,
        "coordinator": coordinator.unwrap_or_else(failure),
        "incidents": incidents.unwrap_or_else(failure),
    })
}

/// Summarises a ledger entry without the contents of changed objects, which may hold secrets.
fn action_summary(entry: &LedgerEntry) -> Value {
    json!({
        "id": entry.id,
        "is_undo": entry.parent.is_some(),
        "proposal": entry.proposal,
        "history": entry.history,
        "why_not_done": entry.why_not_done(),
        "outcome": entry.outcome,
    })
}

/// Returns each URL in the configuration with its replacement, the longest first. The replacement
/// keeps only scheme, host and port, because any other part may be a secret.
fn url_redactions(config: &Config) -> Vec<(String, String)> {
    let mut found = Vec::new();
    visit_texts(&mut json!(config), &mut |text| {
        if text.contains("://") || text.contains('@') {
            let server = reqwest::Url::parse(text).ok().and_then(|url| {
                let port = url
                    .port()
                    .map(|port| format!(":{port}"))
                    .unwrap_or_default();
                Some(format!("{}://{}{port}", url.scheme(), url.host_str()?))
            });
            found.push((
                text.clone(),
                server.unwrap_or_else(|| "[address]".to_owned()),
            ));
        }
    });
    found.sort_by_key(|(url, _)| std::cmp::Reverse(url.len()));
    found
}

fn remove_secrets(bundle: &mut Value, addresses: &[(String, String)]) {
    visit_texts(bundle, &mut |text| {
        for (url, server) in addresses {
            *text = text.replace(url, server);
        }
        *text = RedactedProse::new(text).into();
    });
}

fn visit_texts(value: &mut Value, visit: &mut impl FnMut(&mut String)) {
    match value {
        Value::String(text) => visit(text),
        Value::Array(items) => items.iter_mut().for_each(|item| visit_texts(item, visit)),
        Value::Object(fields) => fields
            .iter_mut()
            .filter(|(key, value)| {
                !(value.is_string() && UNREDACTED_ID_KEYS.contains(&key.as_str()))
            })
            .for_each(|(_, value)| visit_texts(value, visit)),
        _ => {}
    }
}
