//! Lists the stored incidents, and shows one in full.

use super::{Call, NOTHING_RECORDED, short_number, variant_name};
use crate::{ToolError, ToolOutput};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::time::{DAY_MS, Timestamp};
use picket_store::{
    IncidentParts, NameMask, PageQuery, StoreClient as _, restrict_incident, shown_investigation,
};

const LISTED_MAX: usize = 20;
const PAGES_MAX: usize = 10;
/// An incident can have opened this long before the period in which it is found.
const EARLIER_MS: i64 = 7 * DAY_MS;
const ANOMALIES_MAX: usize = 10;

pub(super) async fn list(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let period = call.period(7 * DAY_MS)?;
    let mut query = PageQuery::new(call.scope.access().clone(), 50);
    call.text("search")
        .unwrap_or_default()
        .clone_into(&mut query.search);
    query.since = period.from.plus_ms(-EARLIER_MS);
    query.after = Some((period.until.plus_ms(1), String::new()));
    let mut found = Vec::new();
    for _ in 0..PAGES_MAX {
        let page = call.incident_page(query.clone()).await?;
        let shown = page
            .items
            .iter()
            .filter_map(|one| restrict(call, &one.record));
        found.extend(shown.filter(|IncidentRecord { incident, .. }| {
            let is_open = incident.status == IncidentStatus::Open;
            period.overlaps(
                incident.opened_at,
                if is_open {
                    period.until
                } else {
                    incident.updated_at
                },
            )
        }));
        query.after = page.next;
        if query.after.is_none() || found.len() > LISTED_MAX {
            break;
        }
    }
    let has_more = query.after.is_some() || found.len() > LISTED_MAX;
    let more = has_more.then(|| "There may be older ones. Use `search` or `until`.".to_owned());
    found.truncate(LISTED_MAX);
    let lines = found.iter().map(summary).chain(more);
    let mut output = ToolOutput::new(&format!("Incidents {period}"), lines, NOTHING_RECORDED);
    output.incidents = found.into_iter().map(|one| one.incident.id).collect();
    Ok(output)
}

pub(super) async fn show(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let (id, opened_since) = (call.text("id").unwrap_or_default().into(), Timestamp(0));
    let parts = call.incident_parts(id, opened_since).await?;
    let whole = parts.record.as_ref();
    let whole = whole.filter(|record| !call.scope.is_blind_to(&record.incident.id));
    describe(call, whole.ok_or(ToolError::NotFound("incident"))?, &parts)
}

/// Shows a record from the bus, which the store may not have yet.
pub(crate) fn describe_record(
    call: &Call<'_>,
    record: &IncidentRecord,
) -> Result<ToolOutput, ToolError> {
    describe(call, record, &IncidentParts::default())
}

fn describe(
    call: &Call<'_>,
    whole: &IncidentRecord,
    parts: &IncidentParts,
) -> Result<ToolOutput, ToolError> {
    let record = restrict_incident(whole, call.scope.access(), call.scope.sharing);
    let record = record.ok_or(ToolError::NotFound("incident"))?;
    let (access, incident) = (call.scope.access(), &record.incident);
    let mut lines = vec![summary(&record)];
    let acted_on = record
        .diagnosis
        .iter()
        .filter(|found| found.details.was_carried_out);
    lines.extend(acted_on.map(|found| {
        format!(
            "Its remedy has been carried out since. The diagnosis, evidence and output are of {}",
            found.at.to_rfc3339()
        )
    }));
    // The grader's reasons may name any workload.
    let mask = NameMask::new(access, whole.named_services());
    lines.extend(
        record
            .decision
            .iter()
            .map(|text| format!("Decision: {text}")),
    );
    for one in parts
        .decisions
        .iter()
        .filter(|one| access.sees(&one.target()))
    {
        let (state, action) = (variant_name(&one.state), &one.proposal.action);
        let outcome = one
            .outcome
            .as_ref()
            .map(|outcome| format!(": {}", mask.apply(&outcome.describe())));
        lines.push(format!(
            "Action at {}: {} on {}, {state}{}",
            one.made_at.to_rfc3339(),
            action.kind().noun(),
            action.service,
            outcome.unwrap_or_default()
        ));
    }
    let found = parts
        .investigation
        .as_ref()
        .filter(|_| !call.scope.is_blind());
    let found =
        found.and_then(|found| shown_investigation(access, call.scope.sharing, whole, found));
    let conclusion = found.and_then(|found| found.shown().conclusion.as_ref());
    lines.extend(conclusion.map(|one| format!("A model's unverified hypothesis: {}", one.text)));
    for suspect in &record.suspects {
        lines.push(format!(
            "Suspect: {}. {}",
            suspect.sentence(incident.onset),
            suspect.why
        ));
    }
    let changes = parts
        .curves
        .changes
        .iter()
        .filter(|one| call.scope.sees(&one.service));
    for one in changes {
        lines.push(format!(
            "Change at {} on {}: {}",
            one.at.to_rfc3339(),
            one.service,
            one.what
        ));
    }
    for one in incident.anomalies.iter().take(ANOMALIES_MAX) {
        lines.push(format!(
            "Symptom since {}, last seen {}: {} on {}: {} is {}, expected {}",
            one.onset.to_rfc3339(),
            one.last_seen.to_rfc3339(),
            variant_name(&one.symptom),
            one.service,
            one.series,
            short_number(one.value),
            short_number(one.expected)
        ));
    }
    let evidence = record.diagnosis.iter().flat_map(|one| &one.evidence);
    lines.extend(evidence.map(|one| format!("Evidence: {}", one.text)));
    let details = record.details();
    let failed = details.failed_repairs.iter().map(|kind| kind.noun());
    lines.extend(failed.map(|kind| format!("Tried without effect: {kind}")));
    let error = details.new_error.iter();
    lines.extend(error.map(|(service, text)| format!("New error of {service}: {text}")));
    let output = details.api.iter().flat_map(|api| &api.output);
    lines.extend(output.map(|line| format!("Last output: {line}")));
    let mut output = ToolOutput::new("Incident", lines, NOTHING_RECORDED);
    output.incidents.push(incident.id.clone());
    Ok(output)
}

fn restrict(call: &Call<'_>, record: &IncidentRecord) -> Option<IncidentRecord> {
    let shown = restrict_incident(record, call.scope.access(), call.scope.sharing)?;
    (!call.scope.is_blind_to(&record.incident.id)).then_some(shown)
}

fn summary(record: &IncidentRecord) -> String {
    let incident = &record.incident;
    let symptoms = Vec::from_iter(incident.symptoms().iter().map(variant_name)).join(", ");
    let state = match incident.status {
        IncidentStatus::Open => "still open".to_owned(),
        _ if incident.has_given_way => "gave way at a limit, and may go on".to_owned(),
        IncidentStatus::Resolved => format!("closed {}", incident.updated_at.to_rfc3339()),
    };
    let diagnosis = record.diagnosis.as_ref().map(|one| one.sentence.as_str());
    format!(
        "{}: {} on {}, opened {}, {state}; {symptoms}. {}",
        incident.id,
        incident.severity,
        incident.service,
        incident.opened_at.to_rfc3339(),
        diagnosis.unwrap_or("No diagnosis.")
    )
}
