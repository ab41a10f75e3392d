//! The list of incidents, and one incident with its curves.

mod judgement;

pub use judgement::judge;

use super::clusters::Nodes;
use super::conclusions::{self, describe_conclusion};
use super::entries::{WHOLE_LEDGER, from_decision, made_at};
use super::lists::{self, StoredList};
use super::steering;
use crate::caller::Caller;
use crate::failure::{Failure, Reply};
use crate::view::{View, belongs_to, incident_target};
use crate::wire::Incident;
use crate::{diff, measures, words};
use axum::Json;
use axum::extract::{Path, Query};
use picket_core::access::{Permission, Target};
use picket_core::cause::Cause;
use picket_core::change::{PathStep, WayBack};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeKind, IncidentStatus};
use picket_core::incident_curves::{self, IncidentCurves};
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::pod_inspection::{KnownConnection, PodEvidence};
use picket_core::time::Timestamp;
use picket_dashboard_api::approvals::Story;
use picket_dashboard_api::incidents::{
    Choice, Curve, IncidentDetail, KeptPod, Mark, MarkKind, Passage, Point, SuspectChange,
};
use picket_dashboard_api::list::{ListQuery, Page};
use picket_dashboard_api::services::Graph;
use picket_store::{
    IncidentParts, ListedIncident, PageQuery, RecordPage, StoreClient as _, restrict_curves,
};
use std::collections::{BTreeMap, BTreeSet};

const INCIDENTS: StoredList<ListedIncident> =
    StoredList(|caller, query| Box::pin(caller.incident_page(query)));
/// The agent adds the summary of earlier incidents as evidence with this id.
const HISTORY_EVIDENCE_ID: &str = "history";

pub async fn list(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Page<Incident>> {
    let severity = match list.severity.parse::<u8>() {
        _ if list.severity.is_empty() => None,
        Ok(number @ 1..=4) => Some(number),
        _ => return Err(lists::unknown_value("severity", "1, 2, 3 or 4")),
    };
    let view = caller.view();
    match list.state.as_str() {
        "" | "resolved" => {
            let query = PageQuery {
                state: list.state.clone(),
                severity,
                ..lists::to_query(&caller, &list)?
            };
            let (page, notice) = read_page(&caller, &view, &query).await;
            Ok(Json(lists::to_page(page, notice, |one| {
                to_incident(&view, one)
            })))
        }
        "open" | "needs_person" => {
            let query = PageQuery {
                severity,
                ..lists::to_filters(&caller, &list)?
            };
            let mut open = view.open_incidents();
            open.retain(|record| {
                (list.state == "open" || view.needs_person_since(record).is_some())
                    && query.selects_incident(record)
            });
            lists::slice(open, &list.after, query.max, |one| view.incident(one, None)).map(Json)
        }
        _ => Err(lists::unknown_value(
            "state",
            "open, needs_person or resolved",
        )),
    }
}

/// Returns a page from the store and the bus, and why it is incomplete.
pub async fn read_page(
    caller: &Caller,
    view: &View,
    query: &PageQuery,
) -> (RecordPage<ListedIncident>, String) {
    let (stored, notice) = INCIDENTS.read_or_explain(caller, query).await;
    let key = |one: &ListedIncident| {
        (
            one.record.incident.opened_at,
            one.record.incident.id.to_string(),
        )
    };
    let mut live = Vec::new();
    for record in view.polled.incidents.values() {
        let is_open = record.incident.status == IncidentStatus::Open;
        if (query.state.is_empty() || !is_open) && query.selects_incident(record) {
            let known = stored.items.iter().find(|one| {
                one.record.incident.id == record.incident.id && one.record.entry == record.entry
            });
            live.push(ListedIncident {
                record: IncidentRecord::clone(record),
                decision: known.and_then(|one| one.decision.clone()),
            });
        }
    }
    (lists::merge_live(stored, live, query, key), notice)
}

pub fn to_incident(view: &View, listed: ListedIncident) -> Option<Incident> {
    view.incident(&listed.record, listed.decision.map(from_decision).as_ref())
}

/// Returns an incident that the caller's team owns, what else the store has about it, and why the store
/// did not answer.
pub async fn find(
    caller: &Caller,
    view: &View,
    id: &str,
) -> Result<(IncidentRecord, IncidentParts, String), Failure> {
    let found = Some(find_shared(caller, view, id).await?);
    let own = found.filter(|(record, ..)| view.owns(record));
    own.ok_or_else(|| Failure::not_found("incident"))
}

/// Like [`find`], but also returns the whole of an incident of which the caller may see only a part.
pub async fn find_shared(
    caller: &Caller,
    view: &View,
    id: &str,
) -> Result<(IncidentRecord, IncidentParts, String), Failure> {
    let is_shown = |record: &IncidentRecord| {
        let reader = view.reader(record.incident.agent);
        record.workload_of(&reader).is_some()
    };
    let live = view.whole_incident(id).filter(|one| is_shown(one)).cloned();
    let opened_since = live.as_ref().map(|one| one.incident.opened_at);
    let stored = caller.incident_parts(id.into(), opened_since.unwrap_or_default());
    let (mut parts, notice) = match stored.await {
        Ok(parts) => (parts, String::new()),
        Err(failure) if live.is_none() => return Err(failure),
        Err(failure) => (IncidentParts::default(), failure.message),
    };
    let record = live.or(parts.record.take());
    let record = record.filter(is_shown);
    Ok((
        record.ok_or_else(|| Failure::not_found("incident"))?,
        parts,
        notice,
    ))
}

/// Returns the incident's entries that the caller sees, oldest first. The ledger's version of an
/// entry goes before the store's, because only that one can be undone.
async fn entries_of(
    caller: &Caller,
    view: &View,
    record: &IncidentRecord,
    stored: Vec<picket_store::Decision>,
) -> Vec<LedgerEntry> {
    let has_older = stored
        .iter()
        .any(|one| one.state == EntryState::Settled && view.live_entry(&one.id).is_none());
    let mut older = Vec::new();
    if has_older {
        older = caller
            .server
            .mesh
            .entries(WHOLE_LEDGER)
            .await
            .unwrap_or_default();
    }
    let all = stored.into_iter().map(from_decision).chain(older);
    let own = all
        .chain(view.polled.entries.iter().cloned())
        .filter(|entry| belongs_to(entry, record) && view.access.sees_entry(entry));
    let by_time: BTreeMap<_, _> = own
        .map(|entry| ((made_at(&entry), entry.id.clone()), entry))
        .collect();
    by_time.into_values().collect()
}

/// Returns the causes that a judgement can name. Without the coordinator, they are the built-in ones.
async fn known_causes(caller: &Caller) -> BTreeSet<Cause> {
    let manifests = caller.server.mesh.agents().await.unwrap_or_default();
    let listed = manifests.iter().flat_map(|one| one.causes.keys().copied());
    listed.chain(Cause::ALL).collect()
}

pub async fn show(caller: Caller, Path(id): Path<String>) -> Reply<IncidentDetail> {
    let view = caller.view();
    let (record, mut parts, notice) = find_shared(&caller, &view, &id).await?;
    // The page must open while the coordinator is down, without waiting for it.
    let (mut entries, mut causes) = (Vec::new(), BTreeSet::from(Cause::ALL));
    let decisions = std::mem::take(&mut parts.decisions);
    if view.polled.coordinator.is_old {
        entries.extend(decisions.into_iter().rev().map(from_decision));
        entries.retain(|entry| view.access.sees_entry(entry));
    } else {
        entries = entries_of(&caller, &view, &record, decisions).await;
        causes = known_causes(&caller).await;
    }
    let steering = steering::of_incident(&caller, &view, &record, &entries).await;
    let choice = |cause: Cause| Choice {
        id: cause.to_string(),
        words: words::cause_label(cause),
    };
    let detail = describe(&view, &record, parts, &entries, notice);
    let detail = detail.ok_or_else(|| Failure::not_found("incident"))?;
    Ok(Json(IncidentDetail {
        steering,
        causes: causes.into_iter().map(choice).collect(),
        ..detail
    }))
}

pub async fn story(caller: &Caller, view: &View, id: &str) -> Option<Story> {
    let (record, parts, notice) = find_shared(caller, view, id).await.ok()?;
    let detail = describe(view, &record, parts, &[], notice)?;
    Some(Story {
        incident: detail.incident,
        // A curve without harm would suggest that there is none.
        curve: detail
            .curves
            .into_iter()
            .find(|curve| curve.points.iter().any(|point| point.is_breach)),
        change: detail
            .marks
            .into_iter()
            .filter(|mark| mark.at_ms <= record.incident.opened_at.0)
            .max_by_key(|mark| (mark.suspect.is_some(), mark.at_ms)),
    })
}

fn describe(
    view: &View,
    record: &IncidentRecord,
    parts: IncidentParts,
    entries: &[LedgerEntry],
    mut notice: String,
) -> Option<IncidentDetail> {
    let latest = entries
        .iter()
        .rfind(|entry| Some(&entry.id) == record.entry.as_ref());
    let mut incident = view.incident(record, latest)?;
    let mut seen_before = String::new();
    if let Some(diagnosis) = &mut incident.diagnosis
        && let Some(index) = diagnosis
            .evidence
            .iter()
            .position(|one| one.id == HISTORY_EVIDENCE_ID)
    {
        seen_before = diagnosis.evidence.remove(index).text;
    }
    let (shown, reader) = (view.part_of(record)?, view.reader(record.incident.agent));
    let is_whole = reader.reads_whole_incidents(&record.incident.service.cluster);
    let is_part = !view.owns(record);
    let investigation = conclusions::find(view, record, &parts);
    let run = investigation.as_ref().map(|found| found.shown());
    let conclusion_mark = run.and_then(|run| conclusions::mark_of(run, &parts));
    let mut recorded = parts.curves;
    restrict_curves(&mut recorded, record, &reader);
    if notice.is_empty() && recorded.curves.is_empty() {
        notice = if record.is_from_api() {
            "The cluster's API reported this incident, so it has no curves.".to_owned()
        } else {
            "No curves were recorded. They appear if the service sends metrics or spans.".to_owned()
        };
    }
    let grade = view
        .grade_of(record)
        .or(parts.grade.as_ref())
        .filter(|_| is_whole || !is_part);
    let may_judge = view.access.may(Permission::Judge, &incident_target(record));
    let is_judged_by_people = record.diagnosis.is_some() && !record.is_from_api();
    let mut curves = Vec::from_iter(recorded.curves.iter().map(|one| to_curve(one, &shown)));
    // The recording begins with the service that showed the first symptom, which may be a caller.
    let cause = shown
        .diagnosis
        .as_ref()
        .and_then(|found| found.verdict.cause());
    let own = cause
        .map_or(&shown.incident.service, |(_, service)| service)
        .to_string();
    curves.sort_by_key(|curve| {
        let is_quiet = !curve.points.iter().any(|point| point.is_breach);
        (is_quiet, curve.service != own)
    });
    let post_mortem = parts.post_mortem.and_then(|one| one.shown_to(&view.access));
    Some(IncidentDetail {
        incident,
        curves,
        marks: marks(&shown, &recorded, entries),
        rules: crate::incident_view::rules_that_decided(&shown),
        graph: graph_around(view, &shown, &recorded),
        passages: recorded.passages.into_iter().map(to_passage).collect(),
        pods: (parts.pod_evidence.into_iter())
            .filter(|one| one.service == shown.incident.service)
            .map(|one| to_kept_pod(view, one))
            .collect(),
        entries: entries
            .iter()
            .map(|one| view.entry_of_incident(one, Some(record)))
            .collect(),
        judgement: grade.map(|grade| judgement::describe(grade, record)),
        is_part,
        can_judge: is_judged_by_people && may_judge,
        investigation: run.map(describe_conclusion),
        conclusion_mark,
        can_mark_conclusion: run.is_some_and(|run| conclusions::may_mark(view, record, run)),
        post_mortem_confirmed: post_mortem.as_ref().map(|one| (one.by.clone(), one.at.0)),
        post_mortem: post_mortem.map(|one| one.text).unwrap_or_default(),
        can_confirm_post_mortem: may_judge,
        causes: Vec::new(),
        steering: Default::default(),
        seen_before,
        notice,
    })
}

fn to_kept_pod(view: &View, evidence: PodEvidence) -> KeptPod {
    let describe = |call: &KnownConnection| {
        let direction = if call.is_incoming { "from" } else { "to" };
        let is_seen = view.access.sees(&Target::service(&call.peer));
        is_seen.then(|| format!("{direction} {}", call.peer))
    };
    KeptPod {
        name: evidence.pod,
        at_ms: evidence.at.0,
        is_before_quarantine: evidence.is_before_quarantine,
        manifest: format!("{:#}", evidence.record.manifest),
        logs: evidence.record.logs.into_iter().map(String::from).collect(),
        events: evidence
            .record
            .events
            .into_iter()
            .map(String::from)
            .collect(),
        connections: evidence.connections.iter().filter_map(describe).collect(),
        missing: evidence.record.missing,
    }
}

fn to_passage(cited: incident_curves::CitedPassage) -> Passage {
    Passage {
        document: cited.document.0,
        title: cited.title,
        heading: cited.heading,
        text: cited.text,
    }
}

fn to_curve(curve: &incident_curves::Curve, record: &IncidentRecord) -> Curve {
    let (title, unit, factor) = measures::describe_curve(curve.symptom);
    let scale = |value: f32| f64::from(value) * factor;
    // A rollout starts extra pods.
    let is_more_fine = curve.symptom == picket_core::anomaly::Symptom::ReplicasUnavailable;
    let point = |&(at, value): &(Timestamp, f32)| Point {
        at_ms: at.0,
        value: scale(value),
        band: curve.band.map(|(low, high)| (scale(low), scale(high))),
        is_breach: at >= record.incident.onset
            && curve
                .band
                .is_some_and(|(low, high)| value < low || (value > high && !is_more_fine)),
    };
    Curve {
        service: curve.service.to_string(),
        title: title.to_owned(),
        series: curve.series.clone(),
        unit,
        points: curve.points.iter().map(point).collect(),
        limit: (curve.symptom == picket_core::anomaly::Symptom::MemoryHigh).then_some(1.0),
        step_ms: curve.step_ms,
    }
}

/// The cluster's API and the telemetry each report a rollout, also one that Picket began.
const SAME_CHANGE_MS: i64 = 10_000;

fn marks(shown: &IncidentRecord, recorded: &IncidentCurves, entries: &[LedgerEntry]) -> Vec<Mark> {
    let mut marks = Vec::new();
    for change in &recorded.changes {
        if !matches!(change.kind, ChangeKind::Picket | ChangeKind::PicketRollback) {
            marks.push(Mark {
                at_ms: change.at.0,
                kind: MarkKind::Change,
                service: change.service.to_string(),
                words: format!("{}: {}", change.service.name, change.what),
                suspect: None,
            });
        }
    }
    for entry in entries
        .iter()
        .filter(|entry| entry.state != EntryState::Failed)
    {
        let claimed = entry
            .history
            .iter()
            .find(|(_, state)| *state == EntryState::Claimed);
        let (action, is_undo) = (entry.work.action(), entry.parent.is_some());
        marks.extend(claimed.map(|(at, _)| Mark {
            at_ms: at.0,
            kind: if is_undo {
                MarkKind::Undo
            } else {
                MarkKind::Action
            },
            service: action.service.to_string(),
            words: picket_core::words::describe_entry(entry, Some(shown)),
            suspect: None,
        }));
    }
    marks.sort_by_key(|mark| (mark.at_ms, mark.kind == MarkKind::Change));
    marks.dedup_by(|later, first| {
        later.kind == MarkKind::Change
            && later.service == first.service
            && later.at_ms - first.at_ms < SAME_CHANGE_MS
    });
    for suspect in &shown.suspects {
        let (change, service) = (&suspect.change, suspect.workload.to_string());
        marks.retain(|mark| {
            let is_same = mark.kind == MarkKind::Change
                && mark.service == service
                && suspect.way_back == WayBack::OwnRemedy
                && (mark.at_ms - change.at.0).abs() < SAME_CHANGE_MS;
            !is_same || mark.suspect.is_some()
        });
        let (way_back, to_apply) = words::describe_way_back(suspect);
        let template = PathStep::Key("template".to_owned());
        let title = if change
            .fields
            .iter()
            .any(|field| field.path.0.contains(&template))
        {
            format!("Release of {}", change.object.name)
        } else {
            format!("Change of {} {}", change.object.kind, change.object.name)
        };
        marks.push(Mark {
            at_ms: change.at.0,
            kind: MarkKind::Change,
            service,
            words: change.to_string(),
            suspect: Some(SuspectChange {
                title,
                why: suspect.why.clone(),
                diff: change.fields.iter().map(diff::describe_field).collect(),
                way_back,
                to_apply: to_apply.to_owned(),
            }),
        });
    }
    marks.sort_by_key(|mark| mark.at_ms);
    marks
}

/// `shown` and `recorded` must hold only what the caller sees.
fn graph_around(view: &View, shown: &IncidentRecord, recorded: &IncidentCurves) -> Graph {
    let incident = &shown.incident;
    let hops: BTreeMap<&ServiceId, u32> = recorded
        .blast_radius
        .iter()
        .map(|(id, hops)| (id, *hops))
        .collect();
    let mut services: BTreeSet<&ServiceId> = hops.keys().copied().collect();
    services.insert(&incident.service);
    services.extend(&incident.services);
    services.extend(incident.subgraph.iter().flat_map(|(a, b)| [a, b]));
    let calls = incident.subgraph.iter().map(|(a, b)| (a, b));
    let mut graph = Nodes::new(view).graph(&incident.service.cluster, &services, calls);
    for (node, service) in graph.nodes.iter_mut().zip(services) {
        node.hops = hops.get(service).copied();
    }
    graph
}
