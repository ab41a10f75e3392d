//! `picket incident mute | mutes | unmute`.

use super::incident::find_incident;
use super::policy_freezes::SelectorOptions;
use super::policy_matches::known_workloads;
use super::role::on_one_line;
use super::steering::{find_open_incident, submit};
use super::{print_json, refusal_error, table, user_client};
use crate::roles::dashboard::acceptance::parse_reason;
use crate::setup::wiring::Wiring;
use anyhow::{bail, ensure};
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::Permission;
use picket_core::config::Span;
use picket_core::ports::Coordinator as _;
use picket_core::steering::{Mute, MuteRequest, MutedPages, SteeringStep};
use serde_json::json;

/// The ids of the options in [`SelectorOptions`].
const PLACES: [&str; 3] = ["cluster", "namespace", "workload"];

#[derive(Clone, Debug, clap::Args)]
pub struct MuteOptions {
    /// Id of the incident. Leave it out to mute all incidents of some workloads, also later ones.
    #[arg(required_unless_present_any = PLACES, conflicts_with_all = PLACES)]
    id: Option<String>,
    #[command(flatten)]
    place: SelectorOptions,
    /// How long the mute lasts, at most 30d.
    #[arg(long = "for", value_name = "TIME", default_value = "1h")]
    lasts: Span,
    /// Reason that the list and the audit show.
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    why: String,
    /// Print the mute as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, clap::Subcommand)]
pub enum MuteCommand {
    /// Hold back the pages of an incident, or of workloads, for a time.
    ///
    /// Repairs go on, and pages about Picket's own actions still arrive. An incident that outlasts
    /// the mute pages again. Repeat the command to change the time.
    Mute(MuteOptions),
    /// List the mutes.
    Mutes {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// End a mute early.
    Unmute {
        /// Id of the mute, or of the muted incident.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

pub(super) async fn run(wiring: &Wiring, command: &MuteCommand) -> anyhow::Result<()> {
    let client = user_client(wiring)?;
    match command {
        MuteCommand::Mute(options) => start(wiring, &client, options).await,
        MuteCommand::Mutes { json } => list(&client, *json).await,
        MuteCommand::Unmute { id, json } => end(wiring, &client, id, *json).await,
    }
}

async fn start(
    wiring: &Wiring,
    client: &CoordinatorClient,
    options: &MuteOptions,
) -> anyhow::Result<()> {
    let pages = match &options.id {
        Some(id) => {
            let record = find_open_incident(wiring, id).await?;
            let access = client.access().await?;
            MutedPages::Incident(record.reference_for(&access, Permission::Acknowledge))
        }
        None => MutedPages::Workloads(options.place.selector()),
    };
    let request = MuteRequest {
        pages,
        duration_ms: options.lasts.ms(),
        why: options.why.clone(),
    };
    let (access, now) = (client.access().await?, client.status().await?.now);
    // The coordinator decides first, so that the audit has a refusal too.
    submit(client, SteeringStep::Mute(request.clone())).await?;
    let mute = Mute::new(&access, &request, now).map_err(|why| refusal_error(&[why]))?;
    if let MutedPages::Workloads(selector) = &mute.pages
        && let Some(known) = known_workloads(client).await
    {
        let matched = selector.matched(known.iter().filter(|one| mute.reaches(one)));
        eprintln!("the mute now matches {}", matched.summary());
        for warning in &matched.warnings {
            eprintln!("warning: {}", on_one_line(warning));
        }
    }
    if options.json {
        return print_json(&mute);
    }
    println!("muted until {}: {}", mute.until.to_rfc3339(), mute.pages);
    println!("`picket incident unmute {}` ends that", mute.id);
    Ok(())
}

async fn list(client: &CoordinatorClient, json: bool) -> anyhow::Result<()> {
    let status = client.status().await?;
    let mutes = Vec::from_iter(
        status
            .steering
            .mutes
            .iter()
            .filter(|one| one.until > status.now),
    );
    if json {
        return print_json(&json!({ "mutes": mutes }));
    }
    let rows = Vec::from_iter(mutes.iter().map(|one| {
        [
            &one.id,
            &one.until.to_rfc3339(),
            &one.by,
            &one.pages.to_string(),
            &one.why,
        ]
        .map(|cell| on_one_line(cell))
    }));
    table::print(
        ["ID", "UNTIL", "BY", "PAGES OF", "WHY"],
        &rows,
        "nothing is muted",
    );
    Ok(())
}

async fn end(
    wiring: &Wiring,
    client: &CoordinatorClient,
    id: &str,
    json: bool,
) -> anyhow::Result<()> {
    let ids = match id.starts_with(Mute::ID_PREFIX) {
        true => vec![id.to_owned()],
        false => mutes_of_incident(wiring, client, id).await?,
    };
    for id in &ids {
        submit(client, SteeringStep::Unmute { id: id.clone() }).await?;
    }
    if json {
        return print_json(&json!({ "ended": ids }));
    }
    println!("ended: {}", ids.join(", "));
    Ok(())
}

/// A mute of workloads must be named, because its end lets other incidents page too.
async fn mutes_of_incident(
    wiring: &Wiring,
    client: &CoordinatorClient,
    id: &str,
) -> anyhow::Result<Vec<String>> {
    let record = find_incident(wiring, id).await?;
    let named = record.reference_for(&client.access().await?, Permission::Acknowledge);
    let mut mutes = client.status().await?.steering.mutes;
    mutes.retain(|one| one.covers(&named, record.incident.onset));
    ensure!(
        !mutes.is_empty(),
        "{id} is not muted; `picket incident mutes` lists the mutes"
    );
    if let Some(wide) = mutes
        .iter()
        .find(|one| matches!(one.pages, MutedPages::Workloads(_)))
    {
        bail!(
            "{id} is muted with all of {}; end that first with `picket incident unmute {}`",
            wide.pages,
            wide.id
        );
    }
    Ok(mutes.into_iter().map(|one| one.id).collect())
}
