//! Words a message for one receiver, from the facts that its team may read.

use super::routes::{Event, Routes};
use super::surroundings::{Parties, Surroundings};
use crate::answers::finding::AlertDiagnosis;
use crate::bridge::notice::{Notice, NoticeKind};
use crate::bridge::pending::MessageSubject;
use crate::bridge::problems::ProblemUpdate;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{Principal, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::{Outcome, Report};
use picket_core::pages::ProblemPage;
use picket_core::readers::Reader;
use picket_core::time::Timestamp;
use picket_core::words::{PageLines, describe_failed_rule};
use std::borrow::Cow;

const NOT_READ: &str = "Picket could not read the incident in time, so this page has no details.";

/// Returns the subject as the receiver may read it. `now` is the time on the mesh's clock.
#[must_use]
pub fn confine(
    mut subject: MessageSubject,
    receiver: &str,
    routes: &Routes,
    surroundings: &Surroundings,
    now: Timestamp,
) -> MessageSubject {
    if routes.shows_everything(receiver) {
        return subject;
    }
    let parties = parties_of(&subject, surroundings);
    let record = parties.and_then(|parties| parties.record.as_deref());
    match &mut subject {
        MessageSubject::Entry(entry) => {
            let workload = entry.work.action().service.clone();
            confine_entry(entry, &routes.reader(receiver, &workload), record);
        }
        // Only a route for the whole cluster gets its cap.
        MessageSubject::Problem(update) if update.step.page.is_cap() => {}
        MessageSubject::Problem(update) => {
            let affected = parties.map_or(&[][..], |parties| &parties.affected);
            let own = [&update.step.page.workload]
                .into_iter()
                .chain(affected)
                .find(|workload| routes.shows(receiver, workload))
                .cloned();
            let Some(own) = own else {
                return end_of_unknown_page(update);
            };
            let reader = routes.reader(receiver, &own);
            let page = &mut update.step.page;
            confine_page(page, &own, &reader, routes, surroundings, now);
        }
        // A receiver gets a conclusion whole or not at all.
        MessageSubject::Conclusion(update) => {
            update.page = confine(update.page.clone(), receiver, routes, surroundings, now);
        }
        MessageSubject::Gone(_) | MessageSubject::Part(_) | MessageSubject::Notice(_) => {}
    }
    subject
}

/// `own` is the workload for which the reader gets the page.
fn confine_page(
    page: &mut ProblemPage,
    own: &ServiceId,
    reader: &Reader<'_>,
    routes: &Routes,
    surroundings: &Surroundings,
    now: Timestamp,
) {
    if reader.reads_whole_incidents(&own.cluster) {
        return;
    }
    let parties = surroundings.incidents.get(&page.incident);
    let record = parties.and_then(|parties| parties.record.as_deref());
    let sources = page.context.sources.as_ref();
    if page.workload == *own && sources.is_some_and(|all| reader.reads_all(all)) {
        return hide_other_workloads(page, reader, record);
    }
    let shown = record.and_then(|record| record.shown_to(reader));
    let mut shown = shown.map(Cow::into_owned);
    if let Some(shown) = &mut shown {
        name_receivers(shown, page, routes, surroundings);
    }
    // The page of another team's workload may end while this one still suffers.
    if page.workload != *own {
        page.has_recovered &= parties.is_some_and(|parties| parties.has_recovered);
    }
    page.workload.clone_from(own);
    reword_page(page, shown.as_ref(), now);
}

/// The routes have changed since the page, or its incident is no longer known.
fn end_of_unknown_page(update: &ProblemUpdate) -> MessageSubject {
    let incident = &update.step.page.incident;
    MessageSubject::Notice(Box::new(Notice {
        id: update.id.clone(),
        kind: NoticeKind::Incident,
        event: None,
        title: format!("The page about incident {incident} has ended"),
        body: "It no longer concerns the workloads of this receiver.".to_owned(),
        is_over: true,
    }))
}

/// The page's status may repeat a refusal of the coordinator, which can name any workload.
fn hide_other_workloads(
    page: &mut ProblemPage,
    reader: &Reader<'_>,
    record: Option<&IncidentRecord>,
) {
    let named = record.into_iter().flat_map(IncidentRecord::named_services);
    let mask = reader.mask(named.chain([&page.workload]));
    if let Some(lines) = &mut page.context.lines {
        lines.status = mask.apply(&lines.status);
        page.summary = lines.paragraph();
    }
}

fn reword_page(page: &mut ProblemPage, shown: Option<&IncidentRecord>, now: Timestamp) {
    let (lines, next_step) = match shown {
        Some(record) => {
            page.workload.clone_from(&record.incident.service);
            PageLines::at(record, now)
        }
        None => (
            PageLines::new("it is part of an incident", NOT_READ),
            format!("picket incident show {}", page.incident),
        ),
    };
    page.summary = lines.paragraph();
    page.next_step = next_step;
    page.context.lines = Some(Box::new(lines));
}

/// Tells a team that suffers who gets the page for the fault.
fn name_receivers(
    shown: &mut IncidentRecord,
    page: &ProblemPage,
    routes: &Routes,
    surroundings: &Surroundings,
) {
    let diagnosis = shown.diagnosis.as_mut();
    let others = diagnosis.and_then(|diagnosis| diagnosis.details.others.as_mut());
    let Some(fault) = others.and_then(|others| others.fault.as_mut()) else {
        return;
    };
    let Some(place) = fault.workload.clone() else {
        return;
    };
    let is_muted = surroundings.is_muted(page, &place);
    let event = Event {
        place,
        agent: Some(shown.incident.agent),
        severity: page.severity,
    };
    let receivers = routes.receivers(&event).into_iter();
    let told = receivers.filter(|receiver| !is_muted && routes.has_channel(receiver));
    fault.receivers = Some(told.map(str::to_owned).collect());
}

fn confine_entry(entry: &mut LedgerEntry, reader: &Reader<'_>, record: Option<&IncidentRecord>) {
    drop_reason_of_own_model(entry);
    let workload = entry.work.action().service.clone();
    if reader.reads_whole_incidents(&workload.cluster) {
        return;
    }
    entry.proposal.show_to(reader, record);
    let named = record.into_iter().flat_map(IncidentRecord::named_services);
    let mask = reader.mask(named.chain([&workload]));
    for violation in &mut entry.violations {
        let reason = match violation.rule {
            // The person's name may also be that of a workload.
            LimitRule::DeniedByHuman => continue,
            // These name workloads and clusters that the incident does not know.
            LimitRule::BlastRadius | LimitRule::OtherCluster => {
                describe_failed_rule(violation.rule).to_owned()
            }
            _ => mask.apply(&violation.reason),
        };
        *violation = Violation::new(violation.rule, violation.invariant, reason.as_str());
    }
    if let Some(
        Outcome::Recovered { why }
        | Outcome::NoEffect { why }
        | Outcome::Regressed { why }
        | Outcome::Inconclusive { why },
    ) = &mut entry.outcome
    {
        *why = mask.apply(why);
    }
    if let Some(Report::NoEffect { why } | Report::CannotTell { why, .. }) = &mut entry.report {
        *why = mask.apply(why);
    }
}

/// The reason for which Picket's own model suggests an action is part of its conclusion.
pub(super) fn drop_reason_of_own_model(entry: &mut LedgerEntry) {
    if let Some(suggestion) = &mut entry.suggestion
        && matches!(suggestion.by.owner.parse(), Ok(Principal::Agent(_)))
    {
        suggestion.reason.clear();
    }
}

/// Returns the answer to an alert as `receiver` may read it, or `None` if its routes cover none of
/// the alerts. Readers that are no receiver learn only about the namespace of the alert.
pub(crate) fn confine_answer(
    finding: &AlertDiagnosis,
    receiver: Option<&str>,
    routes: &Routes,
) -> Option<AlertDiagnosis> {
    if routes.is_empty() || receiver.is_some_and(|name| routes.shows_everything(name)) {
        return Some(finding.clone());
    }
    let incident = &finding.incident;
    let alerts = incident.anomalies.iter();
    let alerted: &ServiceId = alerts
        .filter(|anomaly| anomaly.alert_level().is_some())
        .map(|alert| &alert.service)
        .filter(|service| receiver.is_none_or(|name| routes.shows(name, service)))
        .min_by_key(|service| **service != incident.service)?;
    let reader = match receiver {
        Some(name) => routes.reader(name, alerted),
        None => routes.reader_of_namespace(alerted),
    };
    let shown = finding.record.shown_to(&reader)?;
    Some(AlertDiagnosis::new(&shown, finding.verdict.clone()))
}

/// Returns what is known of the subject's incident, or `None` if the bus has not shown it.
pub(super) fn parties_of<'a>(
    subject: &MessageSubject,
    surroundings: &'a Surroundings,
) -> Option<&'a Parties> {
    match subject {
        MessageSubject::Entry(entry) => {
            let proposed = entry.parent.as_ref().unwrap_or(&entry.id);
            let parties = surroundings.incidents.get(&entry.proposal.incident);
            parties.filter(|parties| parties.entries.contains(proposed))
        }
        MessageSubject::Problem(update) => surroundings.incidents.get(&update.step.page.incident),
        _ => None,
    }
}
