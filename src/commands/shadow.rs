//! `picket shadow report`.

use super::db::{ask, unexpected};
use super::table;
use crate::wiring::Wiring;
use picket_core::config::Span;
use picket_core::ids::AgentKind;
use picket_core::time::Timestamp;
use picket_store::{AgentSummary, Answer, Question, ShadowedAct, csv, summary, utc};
use serde_json::json;
use std::collections::BTreeMap;

/// What agents would have done in Observe.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum ShadowCommand {
    /// List what each agent would have done, when and why, and what happened instead.
    Report {
        /// How far to look back, such as `14d`.
        #[arg(long, default_value = "14d", value_name = "TIME")]
        since: Span,
        /// Report only on this agent: sre, finops or secops.
        #[arg(long, value_parser = parse_agent)]
        agent: Option<AgentKind>,
        /// Print JSON, with the evidence of each diagnosis.
        #[arg(long, conflicts_with = "csv")]
        json: bool,
        /// Print CSV.
        #[arg(long)]
        csv: bool,
    },
}

fn parse_agent(text: &str) -> Result<AgentKind, String> {
    let known = || AgentKind::ALL.map(AgentKind::as_str).join(", ");
    AgentKind::ALL
        .into_iter()
        .find(|kind| kind.as_str() == text)
        .ok_or_else(|| format!("there is no agent `{text}`; there are: {}", known()))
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
    } = command;
    let acts = acts(wiring, since.ms(), *agent).await?;
    if *as_csv {
        print!("{}", csv(&acts));
        return Ok(());
    }
    let Answer::Status { status } = ask(wiring, &Question::Status).await? else {
        return unexpected();
    };
    let known_since = status.store.and_then(|store| store.since);
    let agents = summary(&acts);
    if *json {
        return super::print_json(
            &json!({ "since": since, "known_since": known_since, "agents": agents, "acts": acts }),
        );
    }
    // For the time before the store was created, the store has only the decisions that the ledger
    // still contained.
    show(
        &acts,
        &agents,
        known_since.filter(|at| *at > status.now.plus_ms(-since.ms())),
    );
    Ok(())
}

async fn acts(
    wiring: &Wiring,
    since_ms: i64,
    agent: Option<AgentKind>,
) -> anyhow::Result<Vec<ShadowedAct>> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let Answer::ShadowedActs { acts, next } = ask(
            wiring,
            &Question::ShadowedActs {
                since_ms,
                agent,
                after,
            },
        )
        .await?
        else {
            return unexpected();
        };
        all.extend(acts);
        after = next;
        if after.is_none() {
            return Ok(all);
        }
    }
}

fn show(
    acts: &[ShadowedAct],
    agents: &BTreeMap<AgentKind, AgentSummary>,
    known_since: Option<Timestamp>,
) {
    let row = |act: &ShadowedAct| {
        [
            utc(act.at),
            act.agent.to_string(),
            act.action.clone(),
            act.cause.to_string(),
            format!("{:.2}", act.confidence),
            act.instead.to_string(),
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
    ];
    table::print(
        header,
        &rows,
        "in Observe, no agent would have done anything in this time",
    );
    if !acts.is_empty() {
        println!();
    }
    agents
        .iter()
        .for_each(|(agent, counted)| println!("{agent} {}", sentence(counted)));
    if let Some(at) = known_since {
        println!(
            "The store was created at {}; most of what happened before is not known.",
            utc(at)
        );
    }
}

fn sentence(counted: &AgentSummary) -> String {
    let times = |count: u64| {
        if count == 1 {
            "once".to_owned()
        } else {
            format!("{count} times")
        }
    };
    let AgentSummary {
        acts,
        same,
        other,
        not_known,
    } = *counted;
    let acted = format!("would have acted {}", times(acts));
    if same + other == 0 {
        return format!("{acted}; whether it was right is not known");
    }
    let unknown = if not_known == 0 {
        String::new()
    } else {
        format!(
            "; {} it is not known whether it was right",
            times(not_known)
        )
    };
    format!(
        "{acted}; people did the same {} and something else {}{unknown}",
        times(same),
        times(other)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_results_do_not_count_as_wrong() {
        let says = |acts, same, other| {
            sentence(&AgentSummary {
                acts,
                same,
                other,
                not_known: acts - same - other,
            })
        };
        assert_eq!(
            says(1, 0, 0),
            "would have acted once; whether it was right is not known"
        );
        assert_eq!(
            says(3, 2, 1),
            "would have acted 3 times; people did the same 2 times and something else once"
        );
        assert!(says(9, 2, 1).ends_with("; 6 times it is not known whether it was right"));
    }
}
