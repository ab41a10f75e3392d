//! Drafts the playbook that would repeat a successful repair.

use crate::action::Remediation;
use crate::anomaly::Symptom;
use crate::config::Span;
use crate::coordination::LedgerEntry;
use crate::ids::{AgentKind, ServiceId};
use crate::incident_record::IncidentRecord;
use crate::playbook::{Playbook, PlaybookAction, Trigger};
use crate::selector::Selector;
use serde_json::json;

const ALERT_FOR_MS: i64 = 5 * 60_000;
/// Picket has already confirmed the harm, and users suffer meanwhile.
const HARM_FOR_MS: i64 = 60_000;
const RUNS_PER_DAY: u32 = 2;
/// This leaves room for a number within the longest name.
const NAME_CHARS_MAX: usize = 59;

/// Returns a playbook for exactly the entry's workload, with a name that none of `existing` has.
///
/// # Errors
/// Returns why there is none, as a clause.
pub fn draft_playbook(
    record: &IncidentRecord,
    entry: &LedgerEntry,
    existing: &[Playbook],
) -> Result<Playbook, String> {
    let (done, proposal) = (entry.work.action(), &entry.proposal);
    if let Some(playbook) = &entry.playbook {
        return Err(format!("the playbook {} already does this", playbook.name));
    }
    if entry.helped() != Some(true)
        || entry.parent.is_some()
        || entry.child.is_some()
        || proposal.agent != AgentKind::Sre
    {
        return Err("only a repair that helped can become a playbook".to_owned());
    }
    let (verb, action) = match done.remediation {
        Remediation::RolloutRestart => ("restart", PlaybookAction::Restart),
        Remediation::Rollback { .. } => ("roll-back", PlaybookAction::Rollback),
        Remediation::Scale {
            replicas: replicas @ 1..,
            ..
        } => ("scale", PlaybookAction::Scale { replicas }),
        _ => {
            return Err(
                "a playbook can only restart, roll back or set a number of replicas".to_owned(),
            );
        }
    };
    let service = &done.service;
    let trigger = trigger_in(record, service).ok_or_else(|| {
        format!("the incident shows neither an alert nor harm for {service}; write an alert whose labels name it")
    })?;
    let is_same = |one: &&Playbook| {
        one.selector.matches(service) && one.trigger == trigger && one.action == action
    };
    if let Some(same) = existing.iter().find(is_same) {
        return Err(format!("the playbook {} already does this", same.name));
    }
    let kind = service.kind().unwrap_or("Deployment");
    Ok(Playbook {
        name: free_name(
            &format!("{verb}-{}-{}", service.namespace, service.workload_name()),
            existing,
        ),
        selector: Selector {
            clusters: vec![service.cluster.to_string()],
            namespaces: vec![service.namespace.clone()],
            workloads: vec![format!("{kind}/{}", service.workload_name())],
        },
        for_ms: match trigger {
            Trigger::Alert { .. } => ALERT_FOR_MS,
            Trigger::Harm { .. } => HARM_FOR_MS,
        },
        trigger,
        action,
        max_runs: RUNS_PER_DAY,
        per_ms: 86_400_000,
    })
}

/// Writes a playbook for a policy file. Texts are quoted as in JSON, so that none can become a key.
#[must_use]
pub fn to_yaml(playbook: &Playbook) -> String {
    let (place, mut lines) = (
        &playbook.selector,
        vec![format!("name: {}", json!(playbook.name))],
    );
    for (key, names) in [
        ("clusters", &place.clusters),
        ("namespaces", &place.namespaces),
        ("workloads", &place.workloads),
    ] {
        lines.extend((!names.is_empty()).then(|| format!("{key}: {}", json!(names))));
    }
    match &playbook.trigger {
        Trigger::Alert { name } => lines.push(format!("alert: {}", json!(name))),
        Trigger::Harm { error } => {
            lines.push("trigger: harm".to_owned());
            lines.extend(error.iter().map(|text| format!("error: {}", json!(text))));
        }
    }
    lines.push(format!("for: {}", Span::from_ms(playbook.for_ms)));
    match playbook.action {
        PlaybookAction::Restart => lines.push("action: restart".to_owned()),
        PlaybookAction::Rollback => lines.push("action: rollback".to_owned()),
        PlaybookAction::Scale { replicas } => {
            lines.extend(["action: scale".to_owned(), format!("replicas: {replicas}")])
        }
    }
    lines.push(format!("max_runs: {}", playbook.max_runs));
    lines.push(format!("per: {}", Span::from_ms(playbook.per_ms)));
    format!(
        "agents:\n  sre:\n    playbooks:\n    - {}\n",
        lines.join("\n      ")
    )
}

/// Prefers the team's own alert, which says most exactly what is wrong. It drafts no error pattern,
/// because outsiders can write into logs.
fn trigger_in(record: &IncidentRecord, service: &ServiceId) -> Option<Trigger> {
    let (incident, details) = (&record.incident, record.details());
    let is_about = |one: &ServiceId| {
        one == service
            || (one.kind() == Some("Alert")
                && (one.namespace.is_empty() || one.namespace == service.namespace))
    };
    let alerts = incident
        .anomalies
        .iter()
        .filter(|one| is_about(&one.service) && one.symptom != Symptom::AlertsSilent);
    let listed = alerts.filter_map(|one| {
        Some((
            one.symptom == Symptom::AlertFiring,
            one.alert_level(),
            one.alert_name()?,
        ))
    });
    let ended = details
        .ended_alerts
        .iter()
        .filter(|_| is_about(&incident.service));
    if let Some((.., name)) = listed
        .chain(ended.map(|name| (true, None, name.as_str())))
        .max()
    {
        return Some(Trigger::Alert {
            name: name.to_owned(),
        });
    }
    let harm = Trigger::Harm { error: None };
    let is_harmed = incident
        .anomalies
        .iter()
        .any(|one| harm.workloads_in(one).contains(&service));
    is_harmed.then_some(harm)
}

fn free_name(words: &str, existing: &[Playbook]) -> String {
    let mut plain = words
        .to_lowercase()
        .replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    plain.truncate(NAME_CHARS_MAX);
    let stem = plain.trim_end_matches('-');
    let (mut name, mut number) = (stem.to_owned(), 1);
    while existing.iter().any(|one| one.name == name) {
        number += 1;
        name = format!("{stem}-{number}");
    }
    name
}
