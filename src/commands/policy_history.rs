//! `picket policy preview | history | diff | restore`: what a change would do, and what earlier
//! changes did.

use super::{print_json, table};
use crate::roles::store::records::{RecordQuery, RecordSource};
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail, ensure};
use picket_coordinator_client::CoordinatorClient;
use picket_core::config::Span;
use picket_core::ids::AgentKind;
use picket_core::policy::{
    Difference, PREVIEW_DAYS_MAX, PREVIEW_DECISIONS_MAX, PastDecision, Policy, PolicyVersion,
};
use picket_core::ports::Coordinator as _;
use picket_core::time::{DAY_MS, Timestamp};
use picket_store::PageQuery;
use serde_json::json;

const DECISIONS_PER_PAGE: u32 = 200;

/// Prints what `draft` would have changed about the decisions of a period.
pub(super) async fn preview(
    wiring: &Wiring,
    mut draft: Policy,
    since: Span,
    from_ledger: bool,
    json: bool,
) -> anyhow::Result<()> {
    ensure!(
        since.ms() <= i64::from(PREVIEW_DAYS_MAX) * DAY_MS,
        "a preview looks back at most {PREVIEW_DAYS_MAX} days"
    );
    let client = super::user_client(wiring)?;
    let (in_force, now) = (client.policy().await?, client.status().await?.now);
    draft.file.clone_from(&in_force.file);
    let oldest = now.plus_ms(-since.ms());
    let decisions: Vec<PastDecision> = if from_ledger {
        let entries = client.entries(PREVIEW_DECISIONS_MAX).await?;
        let all = entries.iter().filter_map(PastDecision::from_entry);
        all.filter(|past| past.at() >= oldest).collect()
    } else {
        let stored = read_stored_decisions(wiring, &client, oldest).await;
        stored.context("cannot read the store (`--from-ledger` does without it)")?
    };
    let found = picket_rules::preview_draft(&in_force, &draft, &decisions, |_| true);
    let sentence = found.sentence(&since.to_string());
    let (differences, is_looser) = (
        draft.differences_from(&in_force),
        draft.is_looser_than(&in_force, now),
    );
    if json {
        return print_json(&json!({
            "sentence": sentence, "differences": differences, "looser": is_looser, "preview": found,
        }));
    }
    print_differences(&differences);
    println!("\n{sentence}");
    for caveat in found.caveats() {
        println!("{caveat}");
    }
    let rows: Vec<[String; 6]> = (found.changes.iter())
        .map(|change| {
            [
                change.at.to_rfc3339(),
                change.entry.to_string(),
                change.action.sentence(),
                change.before.text().to_owned(),
                change.after.text().to_owned(),
                change.why.join("; "),
            ]
        })
        .collect();
    if !rows.is_empty() {
        println!();
        table::print(
            ["TIME", "ENTRY", "ACTION", "IN FORCE", "WITH FILE", "WHY"],
            &rows,
            "",
        );
    }
    Ok(())
}

/// Returns the newest decisions, and more than a preview replays if there are, so that it can tell.
async fn read_stored_decisions(
    wiring: &Wiring,
    client: &CoordinatorClient,
    since: Timestamp,
) -> anyhow::Result<Vec<PastDecision>> {
    let source = RecordSource::connect(wiring).await?;
    let mut query = PageQuery::new(client.access().await?, DECISIONS_PER_PAGE);
    query.since = since;
    let mut all = Vec::new();
    loop {
        let question = RecordQuery::Decisions {
            query: Box::new(query.clone()),
        };
        let Some(page) = source.read(question).await?.decisions else {
            bail!("unexpected response from the store");
        };
        let proposals = page.items.into_iter().filter(|one| one.undoes.is_none());
        all.extend(proposals.map(|one| PastDecision {
            id: one.id,
            proposal: one.proposal,
            asked: one.asked,
            violations: one.violations,
            history: one.history,
        }));
        query.after = page.next;
        if query.after.is_none() || all.len() > PREVIEW_DECISIONS_MAX {
            return Ok(all);
        }
    }
}

/// Lists the versions, newest first, each with the keys that it changed.
pub(super) fn print_history(versions: &[PolicyVersion], json: bool) -> anyhow::Result<()> {
    if json {
        return print_json(&Vec::from_iter(versions.iter().rev()));
    }
    let row = |(index, one): (usize, &PolicyVersion)| {
        let before = versions[..index].last();
        let changed = before.map(|before| one.policy.differences_from(&before.policy));
        let mut keys: Vec<String> = changed.into_iter().flatten().map(|one| one.key).collect();
        keys.dedup();
        [
            one.policy.version.to_string(),
            one.at.map_or_else(|| "-".to_owned(), Timestamp::to_rfc3339),
            one.by.as_deref().unwrap_or("-").to_owned(),
            keys.join(", "),
            picket_core::visible::line(&one.policy.comment),
        ]
    };
    let rows: Vec<_> = versions.iter().enumerate().rev().map(row).collect();
    table::print(["VERSION", "SAVED", "BY", "CHANGED", "COMMENT"], &rows, "");
    Ok(())
}

/// Returns the policy with this version, or the one in force.
pub(super) fn find(versions: &[PolicyVersion], version: Option<u64>) -> anyhow::Result<&Policy> {
    let mut kept = versions.iter().rev().map(|one| &one.policy);
    let found = kept.find(|policy| version.is_none_or(|wanted| policy.version == wanted));
    found.with_context(|| {
        let wanted = version.unwrap_or_default();
        format!(
            "the coordinator has no version {wanted}; `picket policy history` lists those it keeps"
        )
    })
}

/// Returns the policy in force with the content of an earlier version, or with one agent's part of
/// it. A policy that comes from a file still does.
pub(super) fn restored(in_force: &Policy, earlier: &Policy, agent: Option<AgentKind>) -> Policy {
    match agent {
        Some(agent) => in_force.clone().with_agent(agent, earlier.of_agent(agent)),
        None => Policy {
            version: in_force.version,
            file: in_force.file.clone(),
            ..earlier.clone()
        },
    }
}

pub(super) fn print_differences(differences: &[Difference]) {
    if differences.is_empty() {
        println!("no differences");
    }
    for difference in differences {
        println!("{}", difference.key);
        for (sign, text) in [('-', &difference.before), ('+', &difference.after)] {
            for line in text.iter().flat_map(|text| text.lines()) {
                println!("  {sign} {line}");
            }
        }
    }
}
