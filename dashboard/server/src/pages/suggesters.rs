//! The switch for suggestions, and the track records of the models that make them.

use super::request_options::Switch;
use crate::caller::Caller;
use crate::commands::submit;
use crate::failure::Reply;
use crate::wire::{CommandRequest, CommandResult};
use axum::Json;
use axum::extract::Path;
use picket_core::access::{Permission, Target};
use picket_core::coordination::Command;
use picket_core::ids::AgentKind;
use picket_dashboard_api::steering::{SuggesterRow, Suggesters, SuspendedOwner, SwitchRequest};

const SUGGESTIONS: Switch = Switch {
    key: "allow_suggestions",
    route: "allow-suggestions",
    subject: "Suggestions",
    in_history: "suggestions by models",
    when_on: "Language models can suggest actions. Each needs a person's approval, whatever the record.",
    field: |policy| &mut policy.allow_suggestions,
};

fn target() -> Target {
    Target::mesh().of_agent(AgentKind::Sre)
}

pub async fn show(caller: Caller) -> Reply<Suggesters> {
    let view = caller.view();
    let mut all = view
        .status()
        .map(|status| status.suggestions.clone())
        .unwrap_or_default();
    all.show_to(&view.access);
    let rows = all.records.iter().rev().map(|record| SuggesterRow {
        owner: record.by.owner.clone(),
        name: record.by.name.clone(),
        suggested: record.suggested,
        approved: record.approved,
        denied: record.denied,
        helped: record.helped,
        harmed: record.harmed,
    });
    let suspended = all.suspended.iter().map(|(owner, suspension)| {
        let why = if suspension.has_harmed {
            "a suggestion did harm"
        } else {
            "people denied three suggestions"
        };
        SuspendedOwner {
            owner: owner.clone(),
            sentence: format!("The models of {owner} are suspended, because {why}."),
        }
    });
    Ok(Json(Suggesters {
        switch: SUGGESTIONS.show(&view),
        records: rows.collect(),
        suspended: suspended.collect(),
        can_resume: view.access.may(Permission::Promote, &target()),
    }))
}

pub async fn set_switch(caller: Caller, Json(act): Json<SwitchRequest>) -> Reply<CommandResult> {
    SUGGESTIONS.set(&caller, &act).await
}

pub async fn resume(
    caller: Caller,
    Path(owner): Path<String>,
    Json(act): Json<CommandRequest>,
) -> Reply<CommandResult> {
    caller.require(Permission::Promote, &target())?;
    submit(
        &caller,
        "resume-suggester",
        &act.request_id,
        Command::ResumeSuggester { owner },
    )
    .await
}
