//! Reads what models have concluded, for the commands that show an incident or an approval.

use super::doctor::with_timeout;
use super::role::on_one_line;
use crate::roles::store::records::{RecordQuery, RecordSource};
use crate::setup::models::configured_models;
use crate::setup::session::{Login, read_json};
use crate::setup::wiring::Wiring;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{EntryId, IncidentId};
use picket_core::investigation::{Investigation, PublishedInvestigation};
use picket_core::ledger::EntryState;
use picket_core::words::ConclusionWords;
use picket_dashboard_api::{routes, wire};
use picket_dashboard_server::advice_on;
use reqwest::Method;
use std::collections::{BTreeMap, BTreeSet};

/// No command fails for want of a conclusion, but silence must not pass for "no warning".
async fn or_note<T: Default>(read: impl Future<Output = anyhow::Result<T>>) -> T {
    let answer = with_timeout(read).await;
    answer
        .inspect_err(|why| eprintln!("note: cannot tell what a model has found: {why}"))
        .unwrap_or_default()
}

/// Returns the run to show with an incident.
pub async fn of_incident(wiring: &Wiring, id: &IncidentId) -> Option<Investigation> {
    or_note(async {
        let query = RecordQuery::Investigations {
            incidents: [id.clone()].into(),
            with_stored: true,
        };
        let records = RecordSource::connect(wiring).await?.read(query).await?;
        let found = records.investigations.first();
        Ok(found.map(PublishedInvestigation::shown).cloned())
    })
    .await
}

/// Returns what a model says of an action that waits for approval. If a model may have spoken and
/// its advice cannot be read, that is a warning too.
pub async fn of_entry(wiring: &Wiring, entry: &LedgerEntry) -> Option<ConclusionWords> {
    let advice = with_timeout(async {
        let source = RecordSource::connect(wiring).await?;
        let mut advice = read_advice(&source, std::slice::from_ref(entry)).await?;
        match (advice.remove(&entry.id), &source) {
            (None, RecordSource::Dashboard(login)) => read_warning(login, &entry.id).await,
            (found, _) => Ok(found),
        }
    });
    let why = match advice.await {
        Ok(advice) => return advice,
        Err(why) => why,
    };
    // With a login, the configuration is not the installation's.
    let may_have_model = Login::active().is_some() || !configured_models(&wiring.config).is_empty();
    let may_have_warned = may_have_model && entry.proposal.named_incident().is_some();
    Some(ConclusionWords {
        warning: may_have_warned.then(|| "A model may have warned against this action.".to_owned()),
        note: format!("Picket cannot tell what a model has found: {why}"),
        ..ConclusionWords::default()
    })
}

/// The dashboard also warns an approver who may not read the investigation.
async fn read_warning(login: &Login, id: &EntryId) -> anyhow::Result<Option<ConclusionWords>> {
    let request = login.request(Method::GET, &routes::ENTRY.of(id.as_str()));
    let advice = read_json::<wire::Entry>(request).await?.advice;
    let warning = advice.filter(|advice| !advice.warning.is_empty());
    Ok(warning.map(|advice| ConclusionWords {
        warning: Some(advice.warning),
        lines: advice.lines,
        note: advice.note,
    }))
}

/// Like [`of_entry`], for several actions.
pub async fn of_entries(
    source: &RecordSource,
    entries: &[LedgerEntry],
) -> BTreeMap<EntryId, ConclusionWords> {
    or_note(read_advice(source, entries)).await
}

async fn read_advice(
    source: &RecordSource,
    entries: &[LedgerEntry],
) -> anyhow::Result<BTreeMap<EntryId, ConclusionWords>> {
    let waiting = entries.iter();
    let waiting = waiting.filter(|entry| entry.state == EntryState::AwaitingApproval);
    let incidents = waiting.filter_map(|entry| entry.proposal.named_incident().cloned());
    let incidents = BTreeSet::from_iter(incidents);
    if incidents.is_empty() {
        return Ok(BTreeMap::new());
    }
    let query = RecordQuery::Investigations {
        incidents,
        with_stored: false,
    };
    let found = source.read(query).await?.investigations;
    let advice = entries.iter().filter_map(|entry| {
        let words = found.iter().find_map(|found| advice_on(entry, found))?;
        Some((entry.id.clone(), words))
    });
    Ok(advice.collect())
}

/// Returns the warning, the lines and the note, each on an indented line.
pub fn format_advice(words: &ConclusionWords) -> String {
    let text = words.text();
    let lines = text.lines().map(|line| format!("  {}", on_one_line(line)));
    Vec::from_iter(lines).join("\n")
}
