//! Converts an incident into the form that the page shows.

use crate::wire::{
    Anomaly, Candidate, Diagnosis, Entry, Evidence, Incident, IncidentWords, State, Tone,
};
use crate::words;
use picket_core::diagnosis::Verdict;
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::outcome::{Containment, Outcome};
use picket_core::words as plain;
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
    let told = plain::IncidentWords::of(record);
    // The costs of a repair that has ended are no advice, unless a person must make it by hand.
    let is_blocked = record
        .diagnosis
        .as_ref()
        .is_some_and(|found| found.details.blocker.is_some());
    let is_repair_ahead =
        is_blocked || entry.is_none_or(|entry| !entry.state.over || entry.requested_by.is_some());
    Incident {
        id: incident.id.to_string(),
        agent: incident.agent.to_string(),
        service: incident.service.to_string(),
        services: incident.services.iter().map(ToString::to_string).collect(),
        severity: incident.severity.number(),
        open,
        is_down: open && incident.outage().is_some(),
        state: incident_state(record, entry, outcome, open),
        opened_at_ms: incident.opened_at.0,
        onset_ms: incident.onset.0,
        updated_at_ms: incident.updated_at.0,
        sentence: told.text(),
        words: to_words(told, is_repair_ahead),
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
            .map(|found| diagnosis_view(found, record.details())),
        needs_person_since_ms: needs_person_since.map(|at| at.0),
        acknowledged_by: None,
        muted_until_ms: None,
        paging: String::new(),
        not_paged: None,
    }
}

/// `shown` must hold only what the caller sees.
pub fn rules_that_decided(shown: &IncidentRecord) -> Vec<[String; 4]> {
    let rows = shown.decided().map(|decided| {
        [
            decided.question.as_str().to_owned(),
            decided.rule.replace('_', " "),
            decided.workload.to_string(),
            decided
                .step
                .map_or("", |step| step.as_str())
                .replace('_', " "),
        ]
    });
    rows.collect()
}

/// Returns true if the ledger entry is unfinished and needs approval or investigation.
pub const fn needs_operator(state: &State) -> bool {
    matches!(state.tone, Tone::Asks | Tone::Bad) && !state.over
}

fn to_words(words: plain::IncidentWords, is_repair_ahead: bool) -> IncidentWords {
    let mut notes = words.notes;
    notes.retain(|note| !words.costs.contains(note) && !words.risks.contains(note));
    for (label, texts) in [("Cost", &words.costs), ("Risk", &words.risks)] {
        if is_repair_ahead && !texts.is_empty() {
            notes.push(format!("{label}: {}", texts.join(" ")));
        }
    }
    IncidentWords {
        title: words.title,
        explanation: words.explanation,
        impact: (words.impact.into_iter())
            .map(|(name, value)| (name.to_owned(), value))
            .collect(),
        facts: words.facts,
        pods: words.pods.unwrap_or_default(),
        log_lines: words.log_lines,
        notes,
        next_step: words.next_step.unwrap_or_default(),
        next_command: words.next_command.unwrap_or_default(),
    }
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
        .is_some_and(|d| d.named_cause().is_none());
    let mut others = record.details().others.iter();
    let is_others_fault = others.any(|others| others.fault.is_some());
    match entry {
        // An entry that waits for a person is shown even after the symptoms are gone.
        Some(entry) if needs_operator(&entry.state) => State {
            over: false,
            ..entry.state.clone()
        },
        _ if record.incident.has_given_way => of("gave_way", "gave way at a limit", Tone::Quiet),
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
        _ if is_others_fault => of("abstained", "another team's fault", Tone::Quiet),
        _ if record.is_from_api() => of("reported", "reported by the cluster", Tone::Quiet),
        _ if abstained => of("abstained", "no repair", Tone::Quiet),
        _ if record.diagnosis.is_some() => of("diagnosed", "diagnosed", Tone::Quiet),
        _ => of("detected", "being diagnosed", Tone::Quiet),
    }
}

fn describe_decision(
    record: &IncidentRecord,
    entry: Option<&Entry>,
    outcome: Option<&Outcome>,
) -> String {
    // The agent's last entry knows nothing of a later obstacle or request.
    let details = record.diagnosis.as_ref().map(|one| &one.details);
    let has_news =
        details.is_some_and(|one| one.blocker.is_some() || one.requested_entry.is_some());
    let Some(entry) = entry.filter(|one| !(has_news && one.state.over)) else {
        return plain::describe_decision(record).unwrap_or_default();
    };
    // An approval can outweigh a broken rule.
    let broken = entry
        .rules
        .iter()
        .find(|rule| !rule.holds && entry.approved_by.is_none());
    let why = match (outcome, broken) {
        (Some(outcome), _) => outcome.why(),
        _ if !entry.asked_because.is_empty() => &entry.asked_because,
        (None, Some(broken)) if !broken.is_warning || entry.outcome.is_empty() => &broken.reason,
        (None, _) => &entry.outcome,
    };
    let why = if why.is_empty() {
        String::new()
    } else {
        format!("; {why}")
    };
    format!("{}: {}{why}.", entry.title, entry.state.words)
}

fn anomaly_view(of: &picket_core::anomaly::Anomaly) -> Anomaly {
    Anomaly {
        service: of.service.to_string(),
        symptom: words::symptom_label(of.symptom),
        series: of.series.clone(),
        value: finite_or_zero(of.value),
        expected: finite_or_zero(of.expected),
        words: plain::describe_deviation(of, of.value, of.expected),
        score: finite_or_zero(of.score),
        onset_ms: of.onset.0,
    }
}

fn diagnosis_view(
    of: &picket_core::diagnosis::Diagnosis,
    details: &picket_core::details::Details,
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
        Verdict::Offer { cause, action, .. } if of.named_cause().is_some() => (
            Some(words::cause_label(*cause)),
            action.service.to_string(),
            Some(action.sentence()),
            None,
        ),
        Verdict::Offer { cause, .. } => (
            None,
            String::new(),
            None,
            Some(words::describe_guess(*cause, of.verdict.is_by_models())),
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
            text: plain::describe_evidence(e, details),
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
