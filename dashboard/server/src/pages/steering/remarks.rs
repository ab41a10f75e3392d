//! What people have done about an incident and its actions, for its timeline and its post-mortem.
//!
//! The coordinator has the notes and what is in force. The audit has the rest, a moment later.

use crate::caller::Caller;
use crate::mesh::with_timeout;
use crate::pages::lists::StoredList;
use crate::pages::mutes;
use crate::view::{View, has_lasted_until};
use picket_core::access::{Access, AccessScope, CallerKind, Grant, Role};
use picket_core::coordination::LedgerEntry;
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::steering::{IncidentRef, Mute, MuteRequest, MutedPages, PAGE_NOT_NEEDED, Remark};
use picket_core::time::Timestamp;
use picket_dashboard_api::steering as api;
use picket_store::{AuditEvent, PageQuery, StoreClient as _};
use std::collections::BTreeSet;
use std::time::Duration;

const EVENTS: StoredList<AuditEvent> =
    StoredList(|caller, query| Box::pin(caller.audit_page(query)));
/// An incident's page must not wait long for its remarks.
const WAIT: Duration = Duration::from_secs(2);
const EVENTS_MAX: u32 = 2000;
/// The clocks of the coordinator and of telemetry differ.
const MARGIN_MS: i64 = 60_000;
const NOTED: &str = "added a note";
const TOOK_CHARGE: &str = "took charge";
const ASKED_AGAIN: &str = "asked for a new proposal";
const MUTED: &str = "muted its pages";

/// Returns the notes on all incidents; `None` if the coordinator does not answer.
async fn read_notes(caller: &Caller, view: &View) -> Option<Vec<Remark>> {
    let status = view.status();
    if status.is_some_and(|status| status.steering.notes_version == 0) {
        return Some(Vec::new());
    }
    if view.polled.coordinator.is_old {
        return None;
    }
    let notes = with_timeout("the coordinator", WAIT, caller.server.mesh.incident_notes());
    notes.await.ok().map(|notes| notes.kept)
}

fn operator_of(scope: AccessScope) -> Access {
    let role = Role::Operator;
    Access {
        who: String::new(),
        kind: CallerKind::Person,
        grants: vec![Grant { role, scope }],
    }
}

/// Returns all teams' audit records from the incident's time, and whether none is missing.
async fn read_events(
    caller: &Caller,
    record: &IncidentRecord,
    entries: &[LedgerEntry],
) -> (Vec<AuditEvent>, bool) {
    let incident = &record.incident;
    let steps = entries.iter().filter_map(|one| one.history.last());
    let end = steps.map(|(at, _)| *at).fold(incident.updated_at, Ord::max);
    let is_over = incident.status != IncidentStatus::Open
        && entries.iter().all(|one| one.state.is_terminal());
    let query = PageQuery {
        since: incident.onset.plus_ms(-MARGIN_MS),
        after: is_over.then(|| (end.plus_ms(MARGIN_MS), String::new())),
        ..PageQuery::new(operator_of(AccessScope::default()), EVENTS_MAX)
    };
    match tokio::time::timeout(WAIT, EVENTS.read(caller, query, WAIT / 4)).await {
        Ok(Ok(page)) => (page.items, page.next.is_none()),
        _ => (Vec::new(), false),
    }
}

/// Returns the ids that a mute of the incident or of its workload can have had. The audit names a
/// mute only by its id, which follows from the pages and from the scope of its author's role.
fn mute_ids(view: &View, named: &IncidentRef) -> BTreeSet<String> {
    let bindings = view.polled.roles.iter().flat_map(|one| &one.bindings.all);
    let mut scopes = BTreeSet::from([AccessScope::default()]);
    let covering = bindings.filter(|one| one.scope.covers(&named.target()));
    scopes.extend(covering.map(|one| one.scope.clone()));
    let mut ids = BTreeSet::new();
    for scope in scopes {
        let author = operator_of(scope);
        for pages in [
            MutedPages::Incident(named.clone()),
            MutedPages::Workloads(mutes::only(&named.service)),
        ] {
            let request = MuteRequest {
                pages,
                duration_ms: MARGIN_MS,
                why: String::new(),
            };
            ids.extend(Mute::new(&author, &request, view.now).map(|mute| mute.id));
        }
    }
    ids
}

fn remark(at: Timestamp, by: &str, what: &str, text: &str) -> api::Remark {
    api::Remark {
        at_ms: at.0,
        words: picket_core::visible::line(&format!("{by} {what}")),
        text: picket_core::visible::lines(text).into_owned(),
    }
}

/// `references` name the parts that the caller sees.
fn from_coordinator(
    view: &View,
    record: &IncidentRecord,
    references: &[IncidentRef],
    notes: &[Remark],
) -> Vec<api::Remark> {
    let incident = &record.incident;
    let (mut lists, mut mutes) = (vec![(notes, NOTED)], &[][..]);
    if let Some(status) = view.status() {
        lists.push((status.steering.acknowledgements.as_slice(), TOOK_CHARGE));
        lists.push((status.steering.asked_again.as_slice(), ASKED_AGAIN));
        mutes = status.steering.mutes.as_slice();
    }
    let mut shown = Vec::new();
    for (all, what) in lists {
        // An incident that is over must not collect the remarks on its workload's later ones.
        let own = all.iter().filter(|one| {
            references
                .iter()
                .any(|named| one.is_about(named, incident.onset))
                && (one.incident.id == incident.id || has_lasted_until(record, one.at))
        });
        shown.extend(own.map(|one| remark(one.at, &one.by, what, &one.text)));
    }
    let own = mutes.iter().filter(|one| {
        references
            .iter()
            .any(|named| one.covers(named, incident.onset))
            && one.until > incident.onset
            && has_lasted_until(record, one.since)
    });
    shown.extend(own.map(|one| remark(one.since, &one.by, MUTED, &one.why)));
    shown
}

fn from_audit(
    view: &View,
    event: &AuditEvent,
    record: &IncidentRecord,
    entries: &[LedgerEntry],
    mute_ids: &BTreeSet<String>,
) -> Option<api::Remark> {
    let said = |what: &str, text: &str| Some(remark(event.at, &event.actor, what, text));
    let (kind, comment) = (event.kind.as_str(), event.comment.as_str());
    if let Some(entry) = entries.iter().find(|one| one.id.as_str() == event.subject) {
        let (verb, text) = match kind {
            "approve" => ("approved", ""),
            "deny" => ("denied", comment),
            "undo" => ("asked to undo", ""),
            "resolve" => ("resolved", comment),
            "merge_pull_request" => ("merged", comment),
            _ => return None,
        };
        let title = view.entry_of_incident(entry, Some(record)).title;
        return said(&format!("{verb} “{title}”"), text);
    }
    let is_on_incident = event.subject == record.incident.id.as_str();
    let is_on_mute = mute_ids.contains(&event.subject) && has_lasted_until(record, event.at);
    match kind {
        "note" if is_on_incident => said(NOTED, comment),
        "acknowledge" if is_on_incident => said(TOOK_CHARGE, ""),
        "ask_again" if is_on_incident => said(ASKED_AGAIN, ""),
        "accept_incident" if is_on_incident => said("accepted its levels as normal", comment),
        PAGE_NOT_NEEDED if is_on_incident => said("did not need its page", comment),
        "page_wanted" if is_on_incident => said("wanted a page for it", comment),
        "mute" if is_on_mute => said(MUTED, comment),
        "unmute" if is_on_mute => said("ended a mute", ""),
        _ => None,
    }
}

/// Returns the remarks on the caller's part of an incident, and why some may be missing.
pub async fn read(
    caller: &Caller,
    view: &View,
    record: &IncidentRecord,
    entries: &[LedgerEntry],
) -> (Vec<api::Remark>, String) {
    let (notes, (events, is_whole)) = tokio::join!(
        read_notes(caller, view),
        read_events(caller, record, entries)
    );
    let notice = match (&notes, is_whole) {
        (_, false) => "Some of what people did may be missing here. The audit has it.",
        (None, _) => {
            "The coordinator does not answer, so notes may be missing. The audit has them."
        }
        _ => "",
    };
    let mut references = record.references();
    references.retain(|named| view.access.sees(&named.target()));
    let mut shown = from_coordinator(view, record, &references, &notes.unwrap_or_default());
    let mute_ids: BTreeSet<_> = references
        .iter()
        .flat_map(|named| mute_ids(view, named))
        .collect();
    // A team sees who muted its workload, even if that person's role is wider than its own.
    let done = events.iter().rev().filter(|one| {
        one.result != "refused"
            && (view.access.sees(&one.target) || mute_ids.contains(&one.subject))
    });
    for one in done.filter_map(|event| from_audit(view, event, record, entries, &mute_ids)) {
        let is_same = |other: &api::Remark| other.at_ms == one.at_ms && other.words == one.words;
        if !shown.iter().any(is_same) {
            shown.push(one);
        }
    }
    (shown, notice.to_owned())
}
