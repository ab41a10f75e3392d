//! Converts between a playbook and its row in the policy's form, and drafts a row from a repair.

use super::places::{to_place, to_selector};
use crate::view::{View, belongs_to};
use picket_core::access::{Permission, Target};
use picket_core::config::Span;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::AgentKind;
use picket_core::incident_record::IncidentRecord;
use picket_core::playbook::{Playbook, PlaybookAction, Trigger};
use picket_core::playbook_draft::{draft_playbook, to_yaml};
use picket_dashboard_api::playbooks::{PlaybookDraft, PlaybookRow};

pub fn write_playbook(playbook: &Playbook) -> PlaybookRow {
    let (trigger, alert, error) = match playbook.trigger.clone() {
        Trigger::Alert { name } => ("alert", name, String::new()),
        Trigger::Harm { error } => ("harm", String::new(), error.unwrap_or_default()),
    };
    let (action, replicas) = match playbook.action {
        PlaybookAction::Restart => ("restart", String::new()),
        PlaybookAction::Rollback => ("rollback", String::new()),
        PlaybookAction::Scale { replicas } => ("scale", replicas.to_string()),
    };
    PlaybookRow {
        name: playbook.name.clone(),
        place: to_place(&playbook.selector),
        trigger: trigger.to_owned(),
        alert,
        error,
        lasts: Span::from_ms(playbook.for_ms).to_string(),
        action: action.to_owned(),
        replicas,
        max_runs: playbook.max_runs.to_string(),
        per: Span::from_ms(playbook.per_ms).to_string(),
    }
}

/// The policy's own checks judge the values afterwards.
pub fn read_playbook(row: &PlaybookRow) -> Result<Playbook, String> {
    let number = |what: &str, text: &str| {
        text.trim()
            .parse::<u32>()
            .map_err(|_| format!("the {what} must be a whole number"))
    };
    let duration_ms = |text: &str| match text.trim() {
        "" | "0" => Ok(0),
        _ => Span::try_from(text.replace(' ', "")).map(Span::ms),
    };
    Ok(Playbook {
        name: row.name.trim().to_owned(),
        selector: to_selector(&row.place),
        trigger: match row.trigger.as_str() {
            "alert" => Trigger::Alert {
                name: row.alert.trim().to_owned(),
            },
            "harm" => Trigger::Harm {
                error: (!row.error.is_empty()).then(|| row.error.clone()),
            },
            _ => return Err("the trigger must be alert or harm".to_owned()),
        },
        for_ms: duration_ms(&row.lasts)?,
        action: match row.action.as_str() {
            "restart" => PlaybookAction::Restart,
            "rollback" => PlaybookAction::Rollback,
            "scale" => PlaybookAction::Scale {
                replicas: number("replicas", &row.replicas)?,
            },
            _ => return Err("the action must be restart, rollback or scale".to_owned()),
        },
        max_runs: number("runs", &row.max_runs)?,
        per_ms: duration_ms(&row.per)?,
    })
}

/// `named` is the whole incident that the entry names. A request from a service's page names none.
pub fn draft(
    view: &View,
    entry: &LedgerEntry,
    named: Option<&IncidentRecord>,
) -> Option<Box<PlaybookDraft>> {
    if entry.helped() != Some(true) {
        return None;
    }
    let policy = &view.polled.policy.as_deref()?.policy;
    let live = view.polled.incidents.values().map(|one| &**one);
    let mut records = named
        .into_iter()
        .chain(live.filter(|one| belongs_to(entry, one)));
    let playbook = records.find_map(|one| {
        let shown = view.part_of(one)?;
        draft_playbook(&shown, entry, policy.playbooks()).ok()
    })?;
    let agent = Target::mesh().of_agent(AgentKind::Sre);
    Some(Box::new(PlaybookDraft {
        row: write_playbook(&playbook),
        yaml: to_yaml(&playbook),
        instruction: match &policy.file {
            Some(file) => format!("The policy comes from the file {file}. Add this there; in Helm's values, it goes under \"policy\"."),
            None if view.access.may(Permission::LoosenPolicy, &agent) => String::new(),
            None => "Only an admin for all clusters and namespaces can add a playbook. Send them this page.".to_owned(),
        },
    }))
}
