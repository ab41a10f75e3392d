//! Builds events for the Events API v2. The sender adds the `dedup_key` to those about an alert.

use crate::bridge::conclusion_update::Advice;
use crate::bridge::decide::MessageKind;
use crate::bridge::notice::Notice;
use crate::bridge::parts::ComponentHealthUpdate;
use crate::bridge::problems::ProblemUpdate;
use crate::dashboard_link::DashboardLinks;
use crate::summary::{MessageContent, describe_action};
use crate::text::sanitize_line;
use picket_core::action::Digest;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::secret::Secret;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use serde_json::{Map, Value, json};

/// Maximum length of `summary`.
const SUMMARY_LENGTH_MAX: usize = 1024;
/// Maximum length of `dedup_key`.
const DEDUP_KEY_LENGTH_MAX: usize = 255;

/// Returns PagerDuty's name for a severity.
#[must_use]
pub const fn severity_name(of: Severity) -> &'static str {
    match of {
        Severity::One => "critical",
        Severity::Two => "error",
        Severity::Three => "warning",
        Severity::Four => "info",
    }
}

/// Returns the key by which PagerDuty groups the events of one alert. It contains the ledger
/// entry's id, or a digest of the id if that is too long.
#[must_use]
pub fn dedup_key(id: &EntryId) -> String {
    let key = format!("picket-{id}");
    if key.len() <= DEDUP_KEY_LENGTH_MAX {
        key
    } else {
        format!("picket-{}", Digest::of(id.as_str().as_bytes()))
    }
}

/// Builds an event that opens an alert or updates the open one.
#[must_use]
pub fn entry_trigger_event(
    routing_key: &Secret,
    entry: &LedgerEntry,
    dashboard: &DashboardLinks,
    now: Timestamp,
) -> Value {
    let summary = MessageContent::for_entry(MessageKind::Raise, entry, now);
    let service = &entry.work.action().service;
    let mut details: Map<String, Value> = summary
        .facts
        .iter()
        .map(|(label, value)| ((*label).to_owned(), value.clone().into()))
        .collect();
    details.insert("Why".to_owned(), summary.body.into());
    details.insert("Entry".to_owned(), summary.footer.into());
    details.insert("Act".to_owned(), describe_action(entry).into());
    let mut event = json!({
        "routing_key": routing_key.expose(),
        "event_action": "trigger",
        "client": "picket",
        "payload": {
            "summary": sanitize_line(&summary.title, SUMMARY_LENGTH_MAX),
            "source": sanitize_line(service.cluster.as_str(), 120),
            "severity": severity_name(entry.alert_severity()),
            "timestamp": now.to_rfc3339(),
            "component": sanitize_line(&service.name, 120),
            "group": sanitize_line(&service.namespace, 120),
            "class": entry.proposal.cause.as_str(),
            "custom_details": details,
        },
    });
    if let Some(url) = dashboard.entry_url(&entry.id) {
        event["links"] = json!([{ "href": url, "text": "The entry on picket's dashboard" }]);
        event["client_url"] = url.into();
    }
    event
}

/// Builds an event that opens an alert for a component with a problem.
#[must_use]
pub fn component_trigger_event(
    routing_key: &Secret,
    update: &ComponentHealthUpdate,
    dashboard: &DashboardLinks,
    now: Timestamp,
) -> Value {
    let payload = json!({
        "source": "picket",
        "severity": severity_name(Severity::Two),
        "timestamp": now.to_rfc3339(),
        "component": sanitize_line(&update.state.part.to_string(), 120),
        "class": "silent_part",
    });
    let link = dashboard
        .components_url()
        .map(|url| (url, "The parts on picket's dashboard"));
    health_trigger_event(
        routing_key,
        MessageContent::for_component(&update.state),
        payload,
        link,
    )
}

/// Builds an event that opens an alert for a workload that is broken.
#[must_use]
pub fn problem_trigger_event(
    routing_key: &Secret,
    update: &ProblemUpdate,
    dashboard: &DashboardLinks,
    now: Timestamp,
) -> Value {
    let workload = &update.step.page.workload;
    let payload = json!({
        "source": sanitize_line(workload.cluster.as_str(), 120),
        "severity": severity_name(update.step.page.severity),
        "timestamp": now.to_rfc3339(),
        "component": sanitize_line(&workload.name, 120),
        "group": sanitize_line(&workload.namespace, 120),
        "class": "broken_workload",
    });
    let link = dashboard
        .incident_url(&update.step.page.incident)
        .map(|url| (url, "The incident on picket's dashboard"));
    health_trigger_event(
        routing_key,
        MessageContent::for_workload_problem(&update.step.page),
        payload,
        link,
    )
}

/// Builds an event that opens an alert for a STOP, a suspended playbook or a test.
#[must_use]
pub fn notice_trigger_event(
    routing_key: &Secret,
    notice: &Notice,
    link: Option<String>,
    now: Timestamp,
) -> Value {
    let severity = notice
        .event
        .as_ref()
        .map_or(Severity::Four, |one| one.severity);
    let payload = json!({
        "source": "picket",
        "severity": severity_name(severity),
        "timestamp": now.to_rfc3339(),
        "class": notice.kind.as_str(),
    });
    let content = MessageContent::for_notice(notice);
    let link = link.map(|url| (url, "Picket's dashboard"));
    health_trigger_event(routing_key, content, payload, link)
}

fn health_trigger_event(
    routing_key: &Secret,
    summary: MessageContent,
    mut payload: Value,
    link: Option<(String, &str)>,
) -> Value {
    let mut details: Map<String, Value> = summary
        .facts
        .into_iter()
        .map(|(label, value)| (label.to_owned(), value.into()))
        .collect();
    details.insert("Why".to_owned(), summary.body.into());
    payload["summary"] = sanitize_line(&summary.title, SUMMARY_LENGTH_MAX).into();
    payload["custom_details"] = details.into();
    let mut event = json!({
        "routing_key": routing_key.expose(),
        "event_action": "trigger",
        "client": "picket",
        "payload": payload,
    });
    if let Some((url, text)) = link {
        event["links"] = json!([{ "href": url, "text": text }]);
        event["client_url"] = url.into();
    }
    event
}

/// Builds an event that closes an alert. PagerDuty ignores it if the alert is not open.
#[must_use]
pub fn resolve_event(routing_key: &Secret) -> Value {
    json!({ "routing_key": routing_key.expose(), "event_action": "resolve" })
}

/// Builds a change event with a model's conclusion. PagerDuty lists it beside the service's
/// incidents, and notifies nobody.
#[must_use]
pub fn conclusion_event(
    routing_key: &Secret,
    advice: &Advice,
    dashboard: &DashboardLinks,
    now: Timestamp,
) -> Value {
    let summary = format!("A model has looked into {}", advice.service);
    let mut event = json!({
        "routing_key": routing_key.expose(),
        "payload": {
            "summary": sanitize_line(&summary, SUMMARY_LENGTH_MAX),
            "source": "picket",
            "timestamp": now.to_rfc3339(),
            "custom_details": { "Conclusion": advice.words().text(), "Incident": advice.incident },
        },
    });
    if let Some(url) = dashboard.incident_url(&advice.incident) {
        event["links"] = json!([{ "href": url, "text": "The incident on picket's dashboard" }]);
    }
    event
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_severities() {
        let all = [
            Severity::One,
            Severity::Two,
            Severity::Three,
            Severity::Four,
        ]
        .map(severity_name);
        assert_eq!(all, ["critical", "error", "warning", "info"]);
    }

    #[test]
    fn dedup_key_is_unique_and_bounded() {
        let (long, other) = ("a".repeat(300), "a".repeat(301));
        assert_eq!(dedup_key(&"act-7".into()), "picket-act-7");
        assert!(dedup_key(&long.as_str().into()).len() <= DEDUP_KEY_LENGTH_MAX);
        assert_ne!(dedup_key(&long.into()), dedup_key(&other.into()));
    }
}
