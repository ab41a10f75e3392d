//! Converts an incident into the form that the page shows.

use crate::wire::{Anomaly, Candidate, Diagnosis, Entry, Evidence, Incident, State, Tone};
use crate::{measures, words};
use picket_core::action::Remediation;
use picket_core::anomaly::Symptom;
use picket_core::coordination::LedgerEntry;
use picket_core::diagnosis::Verdict;
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::outcome::{Containment, Outcome};
use picket_core::quantity::format_millicores;
use picket_core::requests::Requested;
use std::collections::BTreeSet;

/// Maximum number of anomalies shown per incident; the page shows how many more there are.
const ANOMALIES_SHOWN: usize = 12;

/// Converts one incident, with its ledger entry and that entry's outcome if it has them.
#[must_use]
pub fn to_incident_view(
    record: &IncidentRecord,
    entry: Option<&Entry>,
    outcome: Option<&Outcome>,
) -> Incident {
    let incident = &record.incident;
    let open = incident.status == IncidentStatus::Open;
    let symptoms: Vec<_> = match &record.diagnosis {
        // The first piece of evidence is the reason that `kubectl` shows.
        Some(diagnosis) if record.is_from_api() => diagnosis
            .evidence
            .iter()
            .take(1)
            .map(|reason| reason.text.clone())
            .collect(),
        _ => incident
            .symptoms_of(&incident.service)
            .into_iter()
            .map(words::symptom_label)
            .collect(),
    };
    let needs_person_since = record
        .needs_person_since
        .filter(|_| open && !entry.is_some_and(|entry| needs_operator(&entry.state)));
    Incident {
        id: incident.id.to_string(),
        agent: incident.agent.to_string(),
        service: incident.service.to_string(),
        services: incident.services.iter().map(ToString::to_string).collect(),
        severity: incident.severity.number(),
        open,
        state: incident_state(record, entry, outcome, open),
        opened_at_ms: incident.opened_at.0,
        onset_ms: incident.onset.0,
        updated_at_ms: incident.updated_at.0,
        sentence: describe_incident(record, &symptoms),
        symptoms,
        anomalies: incident
            .anomalies
            .iter()
            .take(ANOMALIES_SHOWN)
            .map(anomaly_view)
            .collect(),
        anomalies_more: incident.anomalies.len().saturating_sub(ANOMALIES_SHOWN),
        decision: describe_decision(record, entry, outcome),
        entry: record.entry.as_ref().map(ToString::to_string),
        diagnosis: record
            .diagnosis
            .as_ref()
            .map(|found| diagnosis_view(found, &incident.anomalies)),
        needs_person_since_ms: needs_person_since.map(|at| at.0),
    }
}

/// Returns true if the ledger entry is unfinished and needs approval or investigation.
pub const fn needs_operator(state: &State) -> bool {
    matches!(state.tone, Tone::Asks | Tone::Bad) && !state.over
}

/// Returns the sentence, with figures, for a proposal to lower a request; `None` for all others.
pub fn describe_waste(record: &IncidentRecord, entry: Option<&LedgerEntry>) -> Option<String> {
    let (proposal, anomalies) = (&entry?.proposal, &record.incident.anomalies);
    let cpu_request_millicores = match &proposal.action.remediation {
        Remediation::SetResources {
            cpu_request_millicores,
            ..
        } => *cpu_request_millicores,
        // With several containers, the agent's sentence names each.
        Remediation::SetRequests { changes } => {
            let first = changes.first()?;
            let is_alone = changes.iter().all(|one| one.container == first.container);
            (is_alone && first.resource == Requested::Cpu && first.lowers()).then_some(first.to)?
        }
        _ => return None,
    };
    let service = &proposal.action.service;
    let waste = anomalies
        .iter()
        .find(|a| a.symptom == Symptom::OverRequested && a.service == *service)?;
    // What follows the action in the agent's sentence are warnings for the approver.
    let action = proposal.action.sentence();
    let warnings = match proposal.sentence.split_once(&action)? {
        (_, ".") => String::new(),
        (_, rest) => format!(" Proposed fix: {action}{rest}"),
    };
    Some(format!(
        "{} requests {} cores and uses {}. Lowering the request to {} would save about ${:.0} a \
         month.{warnings}",
        service.workload_name(),
        measures::format_number(waste.expected),
        measures::format_number(waste.value),
        format_millicores(cpu_request_millicores),
        proposal.monthly_saving_usd?
    ))
}

fn incident_state(
    record: &IncidentRecord,
    entry: Option<&Entry>,
    outcome: Option<&Outcome>,
    open: bool,
) -> State {
    let of = |id: &str, words: &str, tone| State {
        id: id.to_owned(),
        words: words.to_owned(),
        tone,
        over: !open,
    };
    let abstained = record
        .diagnosis
        .as_ref()
        .is_some_and(|d| matches!(d.verdict, Verdict::Abstained { .. }));
    match entry {
        // An entry that waits for a person is shown even after the symptoms are gone.
        Some(entry) if needs_operator(&entry.state) => State {
            over: false,
            ..entry.state.clone()
        },
        _ if open && record.needs_person_since.is_some() => {
            of("needs_person", "needs a person", Tone::Asks)
        }
        Some(_)
            if !open && outcome.and_then(Outcome::containment) == Some(Containment::Isolated) =>
        {
            of("recovered", "isolated", Tone::Good)
        }
        Some(_) if !open && matches!(outcome, Some(Outcome::Recovered { .. })) => {
            of("recovered", "recovered", Tone::Good)
        }
        Some(entry) if open => State {
            over: false,
            ..entry.state.clone()
        },
        Some(entry) if !entry.state.over => State {
            over: false,
            ..entry.state.clone()
        },
        _ if record.incident.merged_into.is_some() => {
            of("merged", "merged into its cause", Tone::Quiet)
        }
        _ if !open => of("resolved", "resolved", Tone::Good),
        _ if record.is_from_api() => of("reported", "reported by the cluster", Tone::Quiet),
        _ if abstained => of("abstained", "cause unknown", Tone::Quiet),
        _ if record.diagnosis.is_some() => of("diagnosed", "diagnosed", Tone::Quiet),
        _ => of("detected", "being diagnosed", Tone::Quiet),
    }
}

fn describe_incident(record: &IncidentRecord, symptoms: &[String]) -> String {
    if let Some(diagnosis) = record.diagnosis.as_ref().filter(|d| !d.sentence.is_empty()) {
        return diagnosis.sentence.clone();
    }
    let what = if symptoms.is_empty() {
        "something unusual".to_owned()
    } else {
        symptoms.join(", ")
    };
    format!(
        "{} shows {what}; the diagnosis is under way.",
        record.incident.service
    )
}

fn describe_decision(
    record: &IncidentRecord,
    entry: Option<&Entry>,
    outcome: Option<&Outcome>,
) -> String {
    let Some(entry) = entry else {
        return record
            .decision
            .clone()
            .unwrap_or_else(|| "No decision yet.".to_owned());
    };
    match outcome {
        Some(outcome) if outcome.containment().is_some() && entry.state.id == "settled" => {
            return format!("The action to {}: {}.", entry.action, outcome.why());
        }
        Some(Outcome::Recovered { why }) => {
            return format!("It helped to {}: {why}.", entry.action);
        }
        Some(Outcome::NoEffect { why }) => {
            return format!("It did not help to {}: {why}.", entry.action);
        }
        _ => {}
    }
    if !entry.asked_because.is_empty() {
        return format!(
            "Picket proposes to {}; {}.",
            entry.action, entry.asked_because
        );
    }
    // An approval can outweigh a broken rule.
    let is_held_back = entry.approved_by.is_none();
    let mut text = format!("The action to {}: {}", entry.action, entry.state.words);
    if let Some(broken) = entry.rules.iter().find(|r| !r.holds && is_held_back) {
        text = format!("{text}, because {}", broken.reason);
    } else if !entry.outcome.is_empty() {
        text = format!("{text}; {}", entry.outcome);
    }
    format!("{text}.")
}

fn anomaly_view(of: &picket_core::anomaly::Anomaly) -> Anomaly {
    Anomaly {
        service: of.service.to_string(),
        symptom: words::symptom_label(of.symptom),
        series: of.series.clone(),
        value: finite_or_zero(of.value),
        expected: finite_or_zero(of.expected),
        words: measures::describe_deviation(of, of.value, of.expected),
        score: finite_or_zero(of.score),
        onset_ms: of.onset.0,
    }
}

fn diagnosis_view(
    of: &picket_core::diagnosis::Diagnosis,
    anomalies: &[picket_core::anomaly::Anomaly],
) -> Diagnosis {
    let (cause, service, action, abstained) = match &of.verdict {
        Verdict::Cause {
            cause,
            service,
            action,
        } => (
            Some(words::cause_label(*cause)),
            service.to_string(),
            action.as_ref().map(picket_core::action::Action::sentence),
            None,
        ),
        Verdict::Abstained { why } => (
            None,
            String::new(),
            None,
            Some(words::describe_abstention(why)),
        ),
    };
    let mut evidence: Vec<_> = of
        .evidence
        .iter()
        .map(|e| Evidence {
            id: e.id.clone(),
            source: words::evidence_source_label(e.source),
            text: measures::reword_evidence(&e.text, anomalies),
            weight: finite_or_zero(e.weight),
            at_ms: e.at.0,
        })
        .collect();
    // Show the strongest evidence first, whether it is for or against.
    evidence.sort_by(|a, b| b.weight.abs().total_cmp(&a.weight.abs()));
    let mut seen = BTreeSet::new();
    evidence.retain(|one| seen.insert(one.text.clone()));
    // Causes are weighed one by one, so their probabilities can add up to more than one.
    let total: f64 = of
        .ranking
        .iter()
        .map(|c| finite_or_zero(c.probability))
        .sum();
    Diagnosis {
        at_ms: of.at.0,
        cause,
        service,
        action,
        abstained,
        confidence: finite_or_zero(of.confidence),
        evidence,
        ranking: of
            .ranking
            .iter()
            .map(|c| Candidate {
                cause: words::cause_label(c.cause),
                service: c.service.to_string(),
                probability: finite_or_zero(c.probability) / total.max(1.0),
            })
            .collect(),
        documents: of.documents.iter().map(ToString::to_string).collect(),
        reasoner: of.reasoner.clone(),
        latency_ms: finite_or_zero(of.latency_ms),
        cost_usd: finite_or_zero(of.cost_usd),
    }
}

/// JSON has no infinity or NaN. Shows 0 instead, because otherwise the page
/// could not parse the snapshot.
fn finite_or_zero(value: f64) -> f64 {
    if value.is_finite() { value } else { 0.0 }
}
