//! `picket restart | rollback | scale | put-back`: actions that a person asks for.

mod review;
pub(super) mod workload;

use super::act::{describe_approved, describe_result, wait_for_entry};
use super::incident::read_incidents_from_bus;
use super::role::on_one_line;
use super::steering::find_open_incident;
use super::{print_json, refusal_error, submit_with_client, user_client};
use crate::roles::dashboard::acceptance::parse_reason;
use crate::setup::wiring::Wiring;
use anyhow::{bail, ensure};
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::{Permission, Target};
use picket_core::action_query::{ActionQuery, WantedAction};
use picket_core::coordination::{Answer, LedgerEntry};
use picket_core::ids::{AgentKind, EntryId, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::ledger::EntryState;
use picket_core::limits::Wording;
use picket_core::requested::ActionRequest;
use serde_json::json;
use std::io::IsTerminal as _;

#[derive(Clone, Debug, clap::Args)]
pub struct RequestOptions {
    /// The workload, as NAMESPACE/NAME or NAMESPACE/KIND/NAME. Begin with CLUSTER/ if several
    /// clusters have it.
    workload: String,
    /// The incident that this should end. By default, the workload's open incident.
    #[arg(long, value_name = "ID")]
    incident: Option<String>,
    /// Reason for approvers and the audit.
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    why: Option<String>,
    /// Only show the change and Picket's objections.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Send the request without a question, whatever Picket objects.
    #[arg(long, short)]
    yes: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, clap::Subcommand)]
pub enum RequestCommand {
    /// Ask Picket to restart a workload. You see its objections first.
    Restart(RequestOptions),
    /// Ask Picket to roll a workload back. You see the difference and its objections first.
    Rollback {
        #[command(flatten)]
        options: RequestOptions,
        /// A revision from `kubectl rollout history`. By default, Picket chooses one.
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
        to_revision: Option<i64>,
    },
    /// Ask Picket to scale a workload. You see the difference and its objections first.
    Scale {
        #[command(flatten)]
        options: RequestOptions,
        /// The new number of replicas, at least 1. By default, Picket suggests a higher one.
        #[arg(long, value_name = "N")]
        replicas: Option<u32>,
    },
    /// Ask Picket to restore a workload, with its Services and ConfigMaps, to the state in which it
    /// last served well. You see the difference and its objections first.
    PutBack(RequestOptions),
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the request is refused, not confirmed or not carried out.
pub async fn run(wiring: &Wiring, command: RequestCommand) -> anyhow::Result<()> {
    let (options, wanted) = match command {
        RequestCommand::Restart(options) => (options, WantedAction::Restart),
        RequestCommand::Rollback {
            options,
            to_revision,
        } => (options, WantedAction::Rollback { to_revision }),
        RequestCommand::Scale { options, replicas } => (options, WantedAction::Scale { replicas }),
        RequestCommand::PutBack(options) => (options, WantedAction::Restore),
    };
    let client = user_client(wiring)?;
    let service = permitted_workload(&client, &options.workload).await?;
    let incident = match &options.incident {
        Some(id) => Some(find_open_incident(wiring, id).await?.incident.id),
        None => open_incident_of(wiring, &service).await?,
    };
    let query = ActionQuery {
        service,
        wanted,
        incident,
    };
    let review = review::ask_agent(wiring, &query).await?;
    let request = ActionRequest {
        action: review.action.clone(),
        incident: query.incident,
        why: options.why.clone().unwrap_or_default(),
    };
    let check = client.check_request(&request).await?;
    if !options.json {
        for line in review::describe(&review, &check) {
            println!("{}", on_one_line(&line));
        }
    }
    let sent = async {
        if !check.refusals.is_empty() {
            return Err(refusal_error(&check.refusals));
        } else if options.dry_run {
            return Ok(None);
        }
        confirm(&options)?;
        match submit_with_client(&client, request.into_command(check.stop_epoch)).await? {
            Answer::Decided { entry, .. } => Ok(Some(entry)),
            other => bail!("the coordinator gave an unexpected answer: {other:?}"),
        }
    };
    let sent: anyhow::Result<Option<EntryId>> = sent.await;
    if options.json {
        print_json(&json!({ "review": review, "check": check, "entry": sent.as_ref().ok() }))?;
    }
    match sent? {
        Some(id) if !options.json => follow(&client, &id).await,
        _ => Ok(()),
    }
}

/// The coordinator checks this too, but only after the agent has worked out the action.
async fn permitted_workload(client: &CoordinatorClient, name: &str) -> anyhow::Result<ServiceId> {
    let policy = client.policy_view().await?.policy;
    ensure!(
        policy.allow_requests,
        "refused: {}",
        String::from(Wording::Current.requests_not_allowed())
    );
    let service = workload::find(name, &client.workloads().await?)?;
    let (access, target) = (
        client.access().await?,
        Target::service(&service).of_agent(AgentKind::Sre),
    );
    ensure!(
        access.may(Permission::RequestAction, &target),
        "refused: only a person with the role operator for {service} may ask, and no token; \
         `picket role whoami` shows the roles of {}",
        access.who
    );
    Ok(service)
}

async fn open_incident_of(
    wiring: &Wiring,
    service: &ServiceId,
) -> anyhow::Result<Option<IncidentId>> {
    let records = read_incidents_from_bus(wiring).await?;
    let open = records
        .into_iter()
        .map(|record| record.incident)
        .filter(|one| {
            one.status == IncidentStatus::Open
                && one.agent == AgentKind::Sre
                && !one.is_episode()
                && (one.service == *service || one.services.contains(service))
        });
    Ok(open
        .min_by_key(|one| one.service != *service)
        .map(|one| one.id))
}

fn confirm(options: &RequestOptions) -> anyhow::Result<()> {
    if options.yes {
        return Ok(());
    }
    ensure!(
        !options.json && std::io::stdin().is_terminal(),
        "nothing was requested: read the objections, and repeat the command with --yes"
    );
    ensure!(
        super::confirm("Send this request?")?,
        "nothing was requested"
    );
    Ok(())
}

/// Waits until the action has started, has ended or needs a person.
async fn follow(client: &CoordinatorClient, id: &EntryId) -> anyhow::Result<()> {
    println!("requested as {id}");
    let has_news = |one: &LedgerEntry| {
        one.state == EntryState::AwaitingApproval || describe_result(one).is_some()
    };
    let last = wait_for_entry(client, id, has_news).await;
    let Some(entry) = last.as_ref().filter(|entry| has_news(entry)) else {
        println!("{}", describe_approved(last.as_ref())?);
        return Ok(());
    };
    super::gitops::print_preview(entry);
    match describe_result(entry) {
        Some(result) if entry.was_applied() => println!("{result}"),
        Some(result) => bail!("{result}"),
        // The preview has said what to merge.
        None if entry.pull_request().is_some() => {}
        None if entry.first_approved_by.is_some() => {
            println!("another person must run `picket approve {id}`")
        }
        None => println!("it needs approval: `picket approve {id}`"),
    }
    Ok(())
}
