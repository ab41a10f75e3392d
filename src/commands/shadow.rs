//! `picket shadow report`.

use super::table;
use crate::roles::store::records::{RecordQuery, RecordSource};
use crate::setup::wiring::Wiring;
use picket_core::config::Span;
use picket_core::ids::AgentKind;
use picket_core::time::Timestamp;
use picket_store::{
    AgentSummary, EntryContribution, ShadowedAction, format_occurrence_count, format_utc,
    render_shadow_csv, render_shadow_html, summarize_by_agent,
};
use serde_json::json;
use std::collections::BTreeMap;

/// Reports on the actions that agents proposed in the Observe phase, which are not executed.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum ShadowCommand {
    /// List what each agent would have done, when and why, and what happened instead.
    Report {
        /// How far to look back, such as `14d`.
        #[arg(long, default_value = "14d", value_name = "TIME")]
        since: Span,
        /// Report only on this agent, as `picket agent ls` names it.
        #[arg(long)]
        agent: Option<AgentKind>,
        /// Print JSON, with the evidence of each diagnosis.
        #[arg(long, conflicts_with = "csv")]
        json: bool,
        /// Print CSV.
        #[arg(long)]
        csv: bool,
        /// Print a web page, in which each figure links to its entries.
        #[arg(long, conflicts_with_all = ["csv", "json"])]
        html: bool,
    },
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the store does not answer.
pub async fn run(wiring: &Wiring, command: &ShadowCommand) -> anyhow::Result<()> {
    let ShadowCommand::Report {
        since,
        agent,
        json,
        csv: as_csv,
        html: as_html,
    } = command;
    super::agent::check_registered(|| super::user_client(wiring), Vec::from_iter(*agent)).await?;
    let query = RecordQuery::Shadow {
        since_ms: since.ms(),
        agent: *agent,
    };
    let records = RecordSource::connect(wiring).await?.read(query).await?;
    let (acts, now, known_since) = (records.shadowed, records.now, records.known_since);
    if *as_csv {
        print!("{}", render_shadow_csv(&acts));
        return Ok(());
    }
    let agents = summarize_by_agent(&acts);
    if *json {
        return super::print_json(
            &json!({ "since": since, "known_since": known_since, "agents": agents, "acts": acts }),
        );
    }
    let period = describe_period(now.plus_ms(-since.ms()), now, known_since);
    if *as_html {
        print!("{}", render_shadow_html(&acts, &period));
    } else {
        print_shadow_report(&acts, &agents);
        println!("{period}");
    }
    Ok(())
}

fn print_shadow_report(acts: &[ShadowedAction], agents: &BTreeMap<AgentKind, AgentSummary>) {
    let row = |act: &ShadowedAction| {
        [
            format_utc(act.at),
            act.agent.to_string(),
            act.action.clone(),
            act.cause.to_string(),
            format!("{:.2}", act.confidence),
            act.instead.to_string(),
            act.id.to_string(),
        ]
    };
    let rows: Vec<_> = acts.iter().map(row).collect();
    let header = [
        "TIME",
        "AGENT",
        "WOULD HAVE DONE",
        "BECAUSE OF",
        "CONFIDENCE",
        "WHAT HAPPENED INSTEAD",
        "ENTRY",
    ];
    table::print(
        header,
        &rows,
        "no agent in Observe would have acted in this time range",
    );
    if !acts.is_empty() {
        println!();
    }
    for (agent, summary) in agents {
        println!("{agent} {}", describe_summary(summary));
        for (text, entries) in summary.describe_statistics() {
            println!("  {text}{}", describe_source_entries(entries));
        }
    }
}

fn describe_period(from: Timestamp, until: Timestamp, known_since: Option<Timestamp>) -> String {
    let period = format!("From {} to {}.", format_utc(from), format_utc(until));
    // The store's history is incomplete before its creation: it imported only the entries that the
    // ledger still held.
    match known_since.filter(|at| *at > from).map(format_utc) {
        Some(at) => format!(
            "{period} The store was created at {at}; most of what happened before is not known."
        ),
        None => period,
    }
}

fn describe_source_entries(entries: &[EntryContribution]) -> String {
    let ids: Vec<_> = entries.iter().map(|term| term.id.as_str()).collect();
    match ids.len() {
        0 => String::new(),
        1..=3 => format!(", from {}", ids.join(", ")),
        count => format!(", from {count} entries (--html and --json list them)"),
    }
}

fn describe_summary(summary: &AgentSummary) -> String {
    let acted = format!("would have acted {}", format_occurrence_count(summary.acts));
    if summary.same + summary.other == 0 {
        return acted;
    }
    let (same, other) = (
        format_occurrence_count(summary.same),
        format_occurrence_count(summary.other),
    );
    format!("{acted}; operators made the same change {same} and a different change {other}")
}
