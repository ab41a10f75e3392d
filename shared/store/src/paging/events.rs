//! Lists the commands of users and the records of actuators together.

use super::scan::{Conditions, Scan, Source};
use super::{PageQuery, RecordPage, decisions_with_ids};
use crate::RedactedAuditRecord;
use crate::backend::SqlBackend;
use crate::decision::Decision;
use crate::sql::{Cell, text_cell};
use picket_core::access::{Access, Activity, Target};
use picket_core::audit::AuditEntry;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// An actuator's clock may be this far behind the coordinator's.
const CLOCK_SKEW_MS: i64 = 3_600_000;

/// A command of a user, or a record of an actuator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AuditEvent {
    pub at: Timestamp,
    pub actor: String,
    pub kind: String,
    pub subject: String,
    pub target: Target,
    /// The user's comment, or the action that the record is about.
    pub comment: String,
    /// For a command on an entry: what that entry does.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub action: String,
    /// The workload of the action that the record is about.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub workload: String,
    /// For a command: `done`, `waiting` or `refused`.
    pub result: String,
    /// Left out for a caller who does not see the whole cluster, because it can name any workload.
    pub detail: Value,
    pub seq: u64,
    /// Empty for a command, which the coordinator's log holds instead of a hash chain.
    pub hash: String,
}

enum StoredEvent {
    Actuator(RedactedAuditRecord),
    User(Activity),
}

fn parse_event(body: &Cell) -> PortResult<StoredEvent> {
    body.parse_json()
        .map(StoredEvent::Actuator)
        .or_else(|_| body.parse_json().map(StoredEvent::User))
}

pub async fn list_events(
    store: &impl SqlBackend,
    query: &PageQuery,
) -> PortResult<RecordPage<AuditEvent>> {
    let sources = &[Source::AUDIT, Source::ACTIVITY];
    let mut scan = Scan::new(sources, Conditions::default(), query, true);
    while let Some(rows) = scan.next_rows(store).await? {
        let (mut events, mut subjects) = (Vec::new(), Vec::new());
        for row in rows {
            let event = parse_event(&row.body)?;
            match &event {
                StoredEvent::Actuator(copy) => {
                    subjects.push(text_cell(action_of(&copy.record.entry)))
                }
                StoredEvent::User(one) => subjects.push(text_cell(&one.subject)),
            }
            events.push((row, event));
        }
        let decisions = decisions_with_ids(store, subjects).await?;
        for (row, event) in events {
            let event = match event {
                StoredEvent::Actuator(copy) => of_actuator(copy, &decisions, &query.access),
                StoredEvent::User(activity) => of_user(activity, &decisions, &query.access),
            };
            scan.offer(row, |_| Ok(event.filter(|event| is_selected(event, query))))?;
        }
    }
    Ok(scan.finish())
}

/// It ignores `search`, because only the reader knows the words in which people see a record.
fn is_selected(event: &AuditEvent, query: &PageQuery) -> bool {
    query.fits(&event.target) && (query.state.is_empty() || query.state == event.kind)
}

/// Returns the id of what a record is about. A step counts as its plan, which is all that people see.
fn action_of(entry: &AuditEntry) -> String {
    let plan = entry.detail["step_of"].as_str();
    plan.unwrap_or(&entry.subject).to_owned()
}

fn workload_of(decision: &Decision) -> String {
    decision.proposal.action.service.to_string()
}

fn describe_work(decision: &Decision) -> String {
    let mut action = decision.proposal.action.sentence();
    if let Some(playbook) = &decision.playbook {
        action = format!("{action}, by the playbook {}", playbook.name);
    }
    if let Some(admin) = &decision.standing_approval_by {
        action = format!("{action}, under the standing approval of {admin}");
    }
    match &decision.undoes {
        Some(undone) => format!("restore the state before {undone}, which was to {action}"),
        None => action,
    }
}

/// STOP concerns everyone, so everyone sees who set and released it.
fn of_user(activity: Activity, decisions: &[Decision], access: &Access) -> Option<AuditEvent> {
    let is_stop = matches!(activity.kind.as_str(), "stop" | "resume") && access.role().is_some();
    // No target expresses a freeze or mute of several namespaces, which its author must still find.
    let is_own_restriction = matches!(
        activity.kind.as_str(),
        "restrict" | "end_restriction" | "mute" | "unmute"
    ) && activity.result != "refused"
        && activity.by == access.who;
    let decision = decisions.iter().find(|one| {
        one.id.as_str() == activity.subject
            && one.made_at <= activity.at
            && access.sees(&one.target())
    });
    (is_stop || is_own_restriction || access.sees(&activity.target)).then(|| AuditEvent {
        at: activity.at,
        actor: activity.by,
        kind: activity.kind,
        subject: activity.subject,
        target: activity.target,
        comment: activity.comment,
        action: decision.map(describe_work).unwrap_or_default(),
        workload: decision.map(workload_of).unwrap_or_default(),
        result: activity.result,
        detail: Value::Null,
        seq: activity.number,
        hash: String::new(),
    })
}

/// `decisions` are ordered newest first.
fn of_actuator(
    copy: RedactedAuditRecord,
    decisions: &[Decision],
    access: &Access,
) -> Option<AuditEvent> {
    let (cluster, mut entry) = (copy.cluster, copy.record.entry);
    let is_step = entry.detail["step_of"].is_string();
    let start = if is_step { "one step to " } else { "" };
    entry.subject = action_of(&entry);
    let decision = decisions.iter().find(|decision| {
        decision.id.as_str() == entry.subject
            && decision.proposal.action.service.cluster == cluster
            && decision.made_at <= entry.at.plus_ms(CLOCK_SKEW_MS)
    });
    let whole = Target::cluster(&cluster);
    let is_shown = match decision {
        Some(decision) => access.sees(&decision.target()),
        None if entry.subject == cluster.as_str() => access.sees(&whole),
        // Without its decision, the record could be about any namespace and agent.
        None => access.grants.iter().any(|grant| grant.scope.covers(&whole)),
    };
    let detail = if access.sees(&whole) {
        entry.detail
    } else {
        Value::Null
    };
    is_shown.then(|| AuditEvent {
        at: entry.at,
        actor: entry.actor,
        kind: entry.kind,
        subject: entry.subject,
        target: decision.map_or(whole, Decision::target),
        comment: decision
            .map(|decision| format!("{start}{}", describe_work(decision)))
            .unwrap_or_default(),
        action: String::new(),
        workload: decision.map(workload_of).unwrap_or_default(),
        result: String::new(),
        detail,
        seq: copy.record.seq,
        hash: copy.record.hash.0,
    })
}
