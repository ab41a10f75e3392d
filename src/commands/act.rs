//! `picket approve | deny | undo | resolve | stop | resume`: commands with which users control
//! actions.

use super::user_client;
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{Answer, Command, Decision, LedgerEntry, Resolution, StopView};
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::phase::HeldAutonomy;
use picket_core::ports::Coordinator as _;
use picket_core::words::{ConclusionWords, ObjectDiff};
use std::time::Duration;

/// Number of finished ledger entries to fetch in addition to the unfinished ones.
const FINISHED_ENTRIES_MAX: usize = 50;
/// How long `picket stop` reports progress.
const STOP_PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time for which `picket approve` waits for the action to start or end. It covers the
/// delays of both the agent and the actuator.
const ACTION_START_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two queries to the coordinator while a command waits for a result.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Commands that decide on actions or stop them.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum ActCommand {
    /// Approve an action that is waiting for approval.
    Approve {
        /// Id of the ledger entry.
        id: String,
        /// Approve although a model warns against the action. Without a terminal, only this does.
        #[arg(long, short)]
        yes: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Deny an action. Agents do not propose it again during the incident, unless you run `picket
    /// incident ask-again`.
    Deny {
        /// Id of the ledger entry.
        id: String,
        /// Reason for the audit log.
        #[arg(long)]
        why: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Undo an action that was applied.
    Undo {
        /// Id of the ledger entry.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Resolve an action whose result is unknown or inconclusive, or whose undo has failed.
    Resolve {
        /// Id of the ledger entry.
        id: String,
        /// Keep the action (`settled`), record it as failed, or undo it.
        #[arg(long = "as", value_parser = ["settled", "failed", "undo"])]
        how: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Set STOP, which blocks all changes in all clusters. It cancels the actions that have not
    /// started, returns every agent to the Observe phase, and ends all grants of Assist.
    Stop {
        /// Allow undos while STOP is set.
        #[arg(long)]
        keep_undos: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Release STOP. Agents stay in the Observe phase until an admin runs `picket phase restore`, or
    /// promotes them again.
    Resume {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the coordinator does not answer or refuses.
pub async fn run(wiring: &Wiring, command: &ActCommand) -> anyhow::Result<()> {
    let (command, message, json) = match command {
        ActCommand::Approve { id, yes, json } => {
            let client = user_client(wiring)?;
            let entries = client.entries(FINISHED_ENTRIES_MAX).await?;
            let entry = entries
                .into_iter()
                .find(|e| e.id.as_str() == id)
                .with_context(|| format!("no ledger entry `{id}`"))?;
            let stop_epoch = client.status().await?.stop.epoch;
            if !json {
                if let Some(suggestion) = &entry.suggestion {
                    let (by, reason) = (suggestion.by.to_string(), &suggestion.reason);
                    let line = format!("Suggested by {by}. The model says (unchecked): {reason}");
                    println!("{}", super::role::on_one_line(&line));
                } else if let Some(model) = &entry.proposal.model {
                    let model = super::role::on_one_line(model);
                    println!("A language model ({model}) named this cause.");
                }
                if let Some(person) = &entry.requested_by {
                    println!("Requested by {}.", super::role::on_one_line(person));
                }
                println!(
                    "{}\n{}\ndigest {}",
                    super::role::on_one_line(&entry.proposal.sentence),
                    entry.work.action().sentence(),
                    entry.digest
                );
                for line in ObjectDiff::lines(&ObjectDiff::of_entry(&entry)) {
                    println!("{line}");
                }
                super::gitops::print_preview(&entry);
            }
            let read = || super::conclusions::of_entry(wiring, &entry);
            let agrees = |advice: &ConclusionWords| {
                let text = super::conclusions::format_advice(advice);
                if *json {
                    eprintln!("{text}");
                } else {
                    println!("{text}");
                }
                Ok(advice.warning.is_none() || *yes || super::confirm("Approve it anyway?")?)
            };
            anyhow::ensure!(
                review_advice(read, agrees).await?,
                "not approved, because of the warning. To approve it anyway, run `picket approve {id} --yes`"
            );
            (
                Command::Approve {
                    entry: entry.id,
                    digest: entry.digest,
                    stop_epoch,
                },
                "approved",
                json,
            )
        }
        ActCommand::Deny { id, why, json } => (
            Command::Deny {
                entry: id.as_str().into(),
                why: why.clone(),
            },
            "denied",
            json,
        ),
        ActCommand::Undo { id, json } => {
            let stop_epoch = user_client(wiring)?.status().await?.stop.epoch;
            (
                Command::Undo {
                    entry: id.as_str().into(),
                    stop_epoch,
                },
                "undo requested",
                json,
            )
        }
        ActCommand::Resolve { id, how, json } => {
            let resolution = match how.as_str() {
                "settled" => Resolution::Settled,
                "failed" => Resolution::Failed,
                _ => Resolution::Undo {
                    stop_epoch: user_client(wiring)?.status().await?.stop.epoch,
                },
            };
            (
                Command::Resolve {
                    entry: id.as_str().into(),
                    resolution,
                },
                "resolved",
                json,
            )
        }
        ActCommand::Stop { keep_undos, json } => {
            let answer = super::submit_as_user(
                wiring,
                Command::Stop {
                    keep_undos: *keep_undos,
                },
            )
            .await?;
            let mesh = wiring.describe_mesh();
            return if *json {
                let mut answer = serde_json::to_value(answer)?;
                answer["mesh"] = mesh.into();
                super::print_json(&answer)
            } else {
                println!("STOP is set for {mesh}");
                print_stop_progress(wiring, *keep_undos).await
            };
        }
        ActCommand::Resume { json } => {
            let stop = user_client(wiring)?.status().await?.stop;
            let stop_epoch = stop.epoch;
            let answer = super::submit_as_user(wiring, Command::Resume { stop_epoch }).await?;
            if *json {
                return super::print_json(&answer);
            }
            if stop.set {
                println!("STOP was set by {}", stop.by);
                println!("STOP is released; agents are in Observe");
            } else {
                println!("STOP is not set");
            }
            print_taken(&StopView { set: false, ..stop });
            return Ok(());
        }
    };
    let approved = match &command {
        Command::Approve { entry, .. } => Some(entry.clone()),
        _ => None,
    };
    let answer = super::submit_as_user(wiring, command).await?;
    let needs_second_approval = matches!(
        answer,
        Answer::Decided {
            decision: Decision::AwaitingApproval,
            ..
        }
    );
    if *json {
        super::print_json(&answer)?;
    } else if needs_second_approval {
        println!("approval recorded; one more approval needed");
    } else {
        println!("{message}");
    }
    if let Some(id) = approved.filter(|_| !needs_second_approval) {
        let has_news =
            |entry: &LedgerEntry| describe_result(entry).is_some() || entry.why_waiting().is_some();
        let entry = wait_for_entry(&user_client(wiring)?, &id, has_news).await;
        let progress = describe_approved(entry.as_ref())?;
        if *json {
            eprintln!("{progress}");
        } else {
            println!("{progress}");
        }
    }
    Ok(())
}

/// Shows a model's advice through `agrees`, and returns false if the user does not agree. A question
/// can stay open for long, so the advice is read again after it.
async fn review_advice<F: Future<Output = Option<ConclusionWords>>>(
    mut read: impl FnMut() -> F,
    mut agrees: impl FnMut(&ConclusionWords) -> std::io::Result<bool>,
) -> std::io::Result<bool> {
    let mut seen = None;
    while let Some(advice) = read().await {
        if seen.is_some() && advice.warning == seen {
            break;
        }
        if !agrees(&advice)? {
            return Ok(false);
        }
        seen = advice.warning;
        if seen.is_none() {
            break;
        }
    }
    Ok(true)
}

/// Says how far an approved action has got. `entry` is `None` if it could not be read.
///
/// # Errors
/// Returns the reason if the action has ended without running.
pub fn describe_approved(entry: Option<&LedgerEntry>) -> anyhow::Result<String> {
    if let Some(why) = entry.and_then(LedgerEntry::why_not_done) {
        anyhow::bail!("not done: {why}");
    }
    let waits = entry.and_then(LedgerEntry::why_waiting).map(|why| {
        format!(
            "the action waits: {why}. It starts by itself or expires; follow it with `picket top`"
        )
    });
    let late = "the action has no result yet; follow it with `picket incident ls`";
    let result = entry.and_then(describe_result).or(waits);
    Ok(result.unwrap_or_else(|| late.to_owned()))
}

/// Waits for news about an approved action, and returns its entry as it was last read. The agent
/// and the actuator check the action again after the approval, and may still reject it.
pub(super) async fn wait_for_entry(
    client: &CoordinatorClient,
    id: &EntryId,
    has_news: fn(&LedgerEntry) -> bool,
) -> Option<LedgerEntry> {
    let until = tokio::time::Instant::now() + ACTION_START_TIMEOUT;
    let mut last = None;
    while tokio::time::Instant::now() < until {
        // Ignore errors, because the approval is already recorded and the coordinator may be
        // unavailable only briefly.
        let entries = client
            .entries(FINISHED_ENTRIES_MAX)
            .await
            .unwrap_or_default();
        last = entries.into_iter().find(|entry| entry.id == *id).or(last);
        if last.as_ref().is_some_and(has_news) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    last
}

/// Describes the result of an approved action. Returns `None` while the actuator is still executing
/// it, because it can still fail.
#[must_use]
pub fn describe_result(entry: &LedgerEntry) -> Option<String> {
    let result = match entry.state {
        EntryState::AwaitingApproval
        | EntryState::Approved
        | EntryState::Queued
        | EntryState::Permitted
        | EntryState::Claimed => None,
        EntryState::Indeterminate => Some(format!(
            "the result is unknown; check the workload, then run `picket resolve {}`",
            entry.id
        )),
        _ => Some(entry.why_not_done().map_or_else(
            || "the action has started".to_owned(),
            |why| format!("not done: {why}"),
        )),
    }?;
    Some(match ObjectDiff::progress(entry) {
        Some(steps) => format!("{result} ({steps})"),
        None => result,
    })
}

/// Prints the progress of STOP. STOP blocks new actions at once, but actions that an actuator has
/// already started may still write for a while.
async fn print_stop_progress(wiring: &Wiring, keep_undos: bool) -> anyhow::Result<()> {
    let client = user_client(wiring)?;
    let until = tokio::time::Instant::now() + STOP_PROGRESS_TIMEOUT;
    let mut message = String::new();
    loop {
        let stop = client.status().await?.stop;
        if !stop.set {
            println!("STOP was released by {}", stop.released_by);
            return Ok(());
        }
        if message.is_empty() && keep_undos && !stop.keep_undos {
            println!("STOP was already set: undos stay blocked until it is released");
        }
        if message.is_empty() {
            print_taken(&stop);
        }
        let now = describe_stop(&stop);
        if now != message {
            println!("{now}");
            message = now;
        }
        if !stop.stopping {
            crate::roles::actuator::stop_report::print_read_only_namespaces(
                wiring,
                &stop.fences_confirmed,
                stop.epoch,
            )
            .await;
            return Ok(());
        }
        if tokio::time::Instant::now() > until {
            println!("STOP is set but not confirmed; `picket doctor` shows any actuator errors");
            crate::roles::actuator::stop_report::print_obstacles(
                wiring,
                &stop.fences_missing,
                stop.epoch,
            )
            .await;
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Prints the phases and grants that the last STOP ended, and how to get them back.
pub(super) fn print_taken(stop: &StopView) {
    if stop.taken.is_empty() {
        return;
    }
    println!("STOP ended {}.", HeldAutonomy::list(&stop.taken));
    let restore = "an admin can restore this with `picket phase restore --why REASON`.";
    match &stop.not_restorable {
        Some(why) => println!(
            "This cannot be restored in one step: {why}. Use `picket phase promote` and `picket \
             phase grant`."
        ),
        None if stop.set => println!("After `picket resume`, {restore}"),
        None => println!("If all is well, {restore}"),
    }
}

fn describe_stop(stop: &StopView) -> String {
    let missing: Vec<_> = stop
        .fences_missing
        .iter()
        .map(|cluster| cluster.as_str())
        .collect();
    match (stop.stopping, stop.open_claims) {
        (false, _) => "stopped".to_owned(),
        (true, 0) => format!(
            "stopping: waiting for the actuators of {} to block delayed writes",
            missing.join(", ")
        ),
        (true, n) => format!(
            "stopping: waiting for {n} running action{} to finish",
            if n == 1 { "" } else { "s" }
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_new_warning_needs_agreement() {
        for (warnings, answers, is_approved) in [
            (vec![None], vec![true], true),
            (vec![Some("harms")], vec![false], false),
            (vec![Some("harms"), Some("harms")], vec![true], true),
            (
                vec![Some("useless"), Some("harms")],
                vec![true, false],
                false,
            ),
        ] {
            let (mut warnings, mut answers) = (warnings.into_iter(), answers.into_iter());
            let read = || {
                std::future::ready(Some(ConclusionWords {
                    warning: warnings.next().unwrap().map(str::to_owned),
                    ..ConclusionWords::default()
                }))
            };
            let result = review_advice(read, |_| Ok(answers.next().unwrap())).await;
            assert_eq!((result.unwrap(), answers.len()), (is_approved, 0));
        }
    }

    #[test]
    fn reports_stop_progress() {
        let missing = StopView {
            set: true,
            stopping: true,
            fences_missing: vec!["east".into()],
            ..StopView::default()
        };
        assert_eq!(
            describe_stop(&StopView {
                open_claims: 2,
                ..missing.clone()
            }),
            "stopping: waiting for 2 running actions to finish"
        );
        assert_eq!(
            describe_stop(&missing),
            "stopping: waiting for the actuators of east to block delayed writes"
        );
        assert_eq!(
            describe_stop(&StopView {
                set: true,
                ..StopView::default()
            }),
            "stopped"
        );
    }
}
