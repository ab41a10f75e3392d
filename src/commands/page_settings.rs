//! `picket incident not-needed | page-me | page-settings | take-back`.

use super::incident::{find_incident, read_incidents_from_bus};
use super::role::on_one_line;
use super::{confirm, print_json, submit_as_user, table, user_client};
use crate::roles::dashboard::acceptance::parse_reason;
use crate::roles::store::records::{RecordQuery, RecordSource};
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail, ensure};
use picket_core::ids::ServiceId;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::Tuning;
use picket_core::ports::Coordinator as _;
use picket_core::steering::{IncidentRef, PageSetting, SettingChange, SteeringStep};
use serde_json::json;

#[derive(Clone, Debug, clap::Args)]
pub struct WishOptions {
    /// Id of the incident.
    id: String,
    /// Reason that the list and the audit show.
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    why: Option<String>,
    /// Save without asking. Without a terminal, or with --json, only this saves.
    #[arg(long)]
    yes: bool,
    /// Print the proposal and its preview as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, clap::Subcommand)]
pub enum PageSettingCommand {
    /// Mark a page as not needed, and propose the smallest setting that would have held it back.
    ///
    /// Shows which of the workload's incidents would have paged with it. An outage always pages.
    NotNeeded(WishOptions),
    /// Propose the smallest setting that would have paged for an incident.
    PageMe(WishOptions),
    /// List the settings that teams have saved for their pages.
    PageSettings {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Take back a page setting.
    TakeBack {
        /// Id of the setting.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

pub(super) async fn run(wiring: &Wiring, command: &PageSettingCommand) -> anyhow::Result<()> {
    match command {
        PageSettingCommand::NotNeeded(options) => judge(wiring, options, false).await,
        PageSettingCommand::PageMe(options) => judge(wiring, options, true).await,
        PageSettingCommand::PageSettings { json } => list(wiring, *json).await,
        PageSettingCommand::TakeBack { id, json } => {
            let step = SteeringStep::EndPageSetting { id: id.clone() };
            submit_as_user(wiring, step.into()).await?;
            if *json {
                return print_json(&json!({ "ended": [id] }));
            }
            println!("taken back: {id}");
            Ok(())
        }
    }
}

/// The bus has the newest state of an incident, so its records go last.
async fn read_history(
    wiring: &Wiring,
    workload: &ServiceId,
) -> anyhow::Result<Vec<IncidentRecord>> {
    let query = RecordQuery::StoredIncidents {
        since_ms: Tuning::HISTORY_MS,
        id: None,
        workload: Some(workload.clone()),
        search: String::new(),
    };
    let mut history = match RecordSource::connect(wiring).await?.read(query).await {
        Ok(stored) => stored.incidents,
        Err(error) => {
            eprintln!("warning: the preview lacks the stored incidents: {error:#}");
            Vec::new()
        }
    };
    history.extend(read_incidents_from_bus(wiring).await?);
    Ok(history)
}

async fn judge(wiring: &Wiring, options: &WishOptions, is_needed: bool) -> anyhow::Result<()> {
    let record = find_incident(wiring, &options.id).await?;
    if let Some(other) = &record.incident.merged_into {
        bail!("{} goes on as {other}; name that incident", options.id);
    }
    let status = user_client(wiring)?.status().await?;
    let mut history = read_history(wiring, &record.incident.service).await?;
    history.retain(|past| status.now.since_ms(past.incident.opened_at) <= Tuning::HISTORY_MS);
    let settings = PageSetting::in_force(&status.steering.page_settings, status.now);
    let tuning =
        Tuning::propose(&record, is_needed, &settings, &history).context(Tuning::IMPOSSIBLE)?;
    if !options.json {
        print_proposal(&tuning);
    }
    let question = match &tuning.change {
        Some(_) => Some("Save this?"),
        None if is_needed => None,
        None => Some("Mark the page as not needed anyway, for the report?"),
    };
    let is_saved = match question {
        Some(question) => options.yes || (!options.json && confirm(question)?),
        None => false,
    };
    let incident = IncidentRef::from(&record.incident);
    let setting = match &tuning.change {
        Some(SettingChange::Save(rule)) if is_saved => {
            Some(PageSetting::new(&incident, rule, "", "", status.now).id)
        }
        _ => None,
    };
    if is_saved {
        let step = SteeringStep::JudgePage {
            incident,
            is_needed,
            change: tuning.change.clone(),
            why: options.why.clone().unwrap_or_default(),
        };
        submit_as_user(wiring, step.into()).await?;
    }
    if options.json {
        return print_json(&json!({ "proposal": tuning, "saved": is_saved, "setting": setting }));
    }
    ensure!(
        is_saved || question.is_none(),
        "nothing was saved: repeat the command with --yes"
    );
    match setting {
        Some(id) => println!("saved; `picket incident take-back {id}` takes it back"),
        None if is_saved => println!("saved"),
        None => {}
    }
    Ok(())
}

fn print_proposal(tuning: &Tuning) {
    println!("{}", on_one_line(&tuning.sentence));
    if tuning.change.is_some() {
        println!("\n{}", tuning.summary());
    }
    for past in &tuning.incidents {
        let (at, sentence) = (past.opened_at.to_rfc3339(), on_one_line(&past.sentence));
        println!("  {at}  {sentence}");
    }
}

async fn list(wiring: &Wiring, json: bool) -> anyhow::Result<()> {
    let status = user_client(wiring)?.status().await?;
    let settings = status.steering.page_settings;
    if json {
        let listed = settings.iter().map(|setting| {
            let mut fields = json!(setting);
            fields["until"] = json!(setting.until());
            fields
        });
        return print_json(&json!({ "page_settings": listed.collect::<Vec<_>>() }));
    }
    let rows = Vec::from_iter(settings.iter().map(|setting| {
        [
            &setting.id,
            &setting.since.to_rfc3339(),
            &setting.by,
            &setting.title(status.now),
            &setting.why,
        ]
        .map(|cell| on_one_line(cell))
    }));
    table::print(
        ["ID", "SINCE", "BY", "SETTING", "WHY"],
        &rows,
        "no workload has a page setting",
    );
    Ok(())
}
