//! Writes the one-sentence summary of a diagnosis that operators see.

use crate::catalogue::Catalogue;
use crate::reason::ScoredCause;
use crate::signs::symptom_description;
use picket_core::action::Action;
use picket_core::anomaly::Symptom;
use picket_core::cluster_problem::is_about_unreached_pods;
use picket_core::diagnosis::Abstention;
use picket_core::harm::{BACKLOG_GROWING, BUDGET_BURNING, WORK_STOPPED};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;

/// A less probable cause appears only in the ranking, not in the sentence.
const NAMED_GUESS_MIN: f64 = 0.5;

/// Returns the summary of a diagnosis with a cause, for example `checkout slowed because ….
/// Proposed fix: …`.
#[must_use]
pub fn describe_cause(
    incident: &Incident,
    chosen: &ScoredCause,
    action: Option<&Action>,
    protected: bool,
    why_not: Option<&str>,
    takes_all: bool,
) -> String {
    let found = describe_harm_and_cause(incident, chosen);
    let Some(action) = action else {
        let why = match why_not {
            _ if protected => {
                return format!("{found}. Picket may not change it, and leaves it to its owners.");
            }
            Some(why) => why,
            None if chosen.profile.remedies.is_empty() => {
                "there is no remedy for it in the catalogue"
            }
            None => "the readings needed to compute a remedy are missing",
        };
        return format!("{found}; {why}, so Picket changes nothing.");
    };
    let risk = if takes_all {
        ", which stops all its pods at once because of its update strategy"
    } else {
        ""
    };
    format!("{found}. Proposed fix: {}{risk}.", action.sentence())
}

fn describe_harm_and_cause(incident: &Incident, chosen: &ScoredCause) -> String {
    let (subject, harm) = describe_harm(incident, &chosen.service);
    let cause = match chosen.profile.clause_about_itself {
        _ if let Some(clause) = &chosen.clause => clause.clone(),
        Some(clause) if subject == chosen.service.name => clause.to_owned(),
        _ => (chosen.profile.clause)(&chosen.service.name),
    };
    match &chosen.main_reason {
        Some(reason) => format!("{subject} {harm} because {cause} ({reason})"),
        None => format!("{subject} {harm} because {cause}"),
    }
}

/// Returns the sentence for an action that is offered without a cause.
pub(crate) fn describe_offer(incident: &Incident, action: &Action) -> String {
    let (subject, harm) = describe_harm(incident, &incident.service);
    let action = action.sentence();
    format!("{subject} {harm}. Proposed fix, only with approval: {action}.")
}

/// Returns the sentence for an abstention. It says what was seen and why Picket changes nothing.
#[must_use]
pub fn describe_abstention(
    catalogue: &Catalogue,
    incident: &Incident,
    why: &Abstention,
    best: Option<&ScoredCause>,
) -> String {
    if let Abstention::TooEarly { why } = why {
        return format!(
            "{} has had no requests so far: {why}.",
            incident.service.name
        );
    }
    let (subject, harm) = describe_harm(incident, &incident.service);
    let best = best.filter(|b| b.probability >= NAMED_GUESS_MIN).map(|b| {
        format!(
            "{} on {} is the best candidate at {:.0} %",
            b.profile.description,
            b.service.name,
            b.probability * 100.0
        )
    });
    let reason = match why {
        Abstention::UnknownCause => return format!("{subject} {harm}. Cause unknown."),
        Abstention::LowConfidence { percent } => {
            format!(
                "{}, and the calibrated confidence of {percent} % is too low",
                best.unwrap_or_else(|| "no cause stands out".to_owned())
            )
        }
        Abstention::Ambiguous { between: [a, b] } if a == b => {
            format!(
                "the cause, {}, could be in any of several services",
                catalogue.describe(*a)
            )
        }
        Abstention::Ambiguous { between: [a, b] } => format!(
            "{} and {} are about equally likely",
            catalogue.describe(*a),
            catalogue.describe(*b)
        ),
        Abstention::Contradicted { why } => format!("the best explanation is contradicted: {why}"),
        Abstention::SelfHealing { why } => format!("it may resolve by itself: {why}"),
        Abstention::Stale => "the evidence is too old to act on".to_owned(),
        Abstention::AwaitingOpinion => "models are still reviewing the diagnosis".to_owned(),
        Abstention::TooEarly { why } => why.clone(),
        Abstention::LeftToPerson => "there is no remedy for it in the catalogue".to_owned(),
    };
    format!("{subject} {harm}. Picket changes nothing, because {reason}.")
}

/// Returns the name of the affected service and a description of the impact. If `service` shows no
/// symptoms itself, uses the first service of the incident that does, such as a caller whose calls
/// to it fail.
fn describe_harm(incident: &Incident, service: &ServiceId) -> (String, String) {
    let (service, symptoms) = [service, &incident.service]
        .into_iter()
        .chain(&incident.services)
        .map(|service| (service, incident.symptoms_of(service)))
        .find(|(_, symptoms)| !symptoms.is_empty())
        .unwrap_or((&incident.service, Vec::new()));
    let has = |s| symptoms.contains(&s);
    let mut own = incident.anomalies.iter().filter(|a| &a.service == service);
    let unconnected = own.clone().find(|a| a.is_about_connections());
    let is_unreached = own.any(is_about_unreached_pods);
    let harm = match () {
        () if has(Symptom::OomKilled) => "was killed for memory",
        () if has(Symptom::CrashLoop) => "does not start",
        () if has(Symptom::LatencyHigh) && has(Symptom::ErrorRateHigh) => {
            "slowed and fails requests"
        }
        () if has(Symptom::LatencyHigh) => "slowed",
        () if has(Symptom::ErrorRateHigh) => "fails requests",
        () if has(Symptom::FailedScheduling) => "has pods that cannot be scheduled",
        () if is_unreached => "does not get its requests",
        () if has(Symptom::ReplicasUnavailable) => "has pods that are not ready",
        () if let Some(callee) = unconnected.and_then(|a| a.peer.as_ref()) => {
            return (
                service.name.clone(),
                format!("cannot connect to {}", callee.name),
            );
        }
        () if has(BACKLOG_GROWING) => "has a growing backlog",
        () if has(WORK_STOPPED) => "has stopped doing work",
        () if has(BUDGET_BURNING) => "burns its error budget",
        () if has(Symptom::DiskFilling) => "is running out of disk",
        () if has(Symptom::CertificateExpiring) => "will fail TLS handshakes",
        () if has(Symptom::SecurityFinding) => "behaves suspiciously",
        () if has(Symptom::NodeUnavailable) => "is not ready",
        () if has(Symptom::AlertsSilent) => "has stopped sending its heartbeat alert",
        () if has(Symptom::AlertFiring) => {
            let alert = incident
                .anomalies
                .iter()
                .find(|a| &a.service == service && a.symptom == Symptom::AlertFiring);
            let alert = alert
                .and_then(|a| a.object.as_deref())
                .unwrap_or("without a name");
            return (service.name.clone(), format!("has a firing alert, {alert}"));
        }
        () if has(Symptom::OverRequested) => "wastes resources",
        () if has(Symptom::Idle) => "is unused",
        () => {
            return (
                service.name.clone(),
                symptoms.first().map_or_else(
                    || "deviates".to_owned(),
                    |s| format!("deviates ({})", symptom_description(*s)),
                ),
            );
        }
    };
    (service.name.clone(), harm.to_owned())
}
