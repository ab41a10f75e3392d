//! Uses the changes that the observer suspects: they open incidents, and steer their diagnosis.

use picket_core::action::{Action, Remediation};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::cause::Cause;
use picket_core::change::{PathStep, Suspect, WayBack};
use picket_core::cluster_problem::{Impact, SuspectedFailure, UNREACHED_PODS_SERIES};
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::{ChangeKind, Incident};
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::revert::BAD_CHANGE;
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;

/// A problem that does no harm yet, such as an autoscaler without its target.
pub(crate) const MISCONFIGURED: Symptom = Symptom::named("misconfigured");

/// Objects that are applied together disagree for a moment.
const EDIT_PATIENCE_MS: i64 = 15_000;
/// A release may settle by itself. The observer opens an incident of its own after a minute.
const RELEASE_PATIENCE_MS: i64 = 50_000;
/// The score of every anomaly that needs no statistics.
const DIRECT_SCORE: f64 = 10.0;

/// Returns true for a change of the workload's pod template.
#[must_use]
pub fn is_release(suspect: &Suspect) -> bool {
    let is_template = |step: &PathStep| matches!(step, PathStep::Key(key) if key == "template");
    let mut fields = suspect.change.fields.iter();
    suspect.way_back == WayBack::OwnRemedy
        && fields.any(|field| field.path.0.get(1).is_some_and(is_template))
}

/// Returns a problem in the cluster's API as an anomaly, if Picket can take back the change behind
/// it. Other problems are left to the observer. `shown` are the anomalies that are known already.
pub(crate) fn problem_anomaly(
    service: &ServiceId,
    known: &Readings,
    shown: &[Anomaly],
    now: Timestamp,
) -> Option<Anomaly> {
    use Symptom as S;
    let failure = known.failure.as_ref()?;
    let (problem, best) = (failure.problem.as_ref()?, failure.suspects.first()?);
    let patience_ms = match best.way_back {
        WayBack::Revert(_) => EDIT_PATIENCE_MS,
        _ if is_release(best) => RELEASE_PATIENCE_MS,
        _ => return None,
    };
    let shows_pods = |a: &Anomaly| {
        &a.service == service
            && matches!(
                a.symptom,
                S::OomKilled | S::Restarts | S::CrashLoop | S::ReplicasUnavailable
            )
    };
    if problem.was_there_before
        || problem.has_ended
        || now.since_ms(problem.since.max(best.change.at)) < patience_ms
        || shown.iter().any(shows_pods)
    {
        return None;
    }
    let pods = known.pods.unwrap_or_default();
    // The extra pod of a rollout is not ready at first, which an earlier crash does not explain.
    let only_surges = pods.ready() >= pods.desired && pods.current.crashed_at.is_none();
    let (symptom, series) = match problem.symptom {
        None if problem.impact == Impact::AtRisk => (MISCONFIGURED, problem.reason.as_str()),
        None if pods.lacking() == 0 => (S::ReplicasUnavailable, UNREACHED_PODS_SERIES),
        // The API shows a crash long after the pods are ready again.
        Some(S::OomKilled | S::CrashLoop) if pods.lacking() == 0 || only_surges => return None,
        Some(S::CertificateExpiring) => return None,
        _ => (S::ReplicasUnavailable, problem.reason.as_str()),
    };
    let is_down = problem.impact == Impact::Down;
    Some(Anomaly {
        service: service.clone(),
        pod: None,
        symptom,
        detector: DetectorKind::Direct,
        series: series.to_owned(),
        score: DIRECT_SCORE,
        direction: Direction::Down,
        value: f64::from(if is_down { 0 } else { pods.ready() }),
        expected: f64::from(pods.desired),
        onset: problem.since,
        last_seen: now,
        peer: None,
        object: None,
        alert: None,
        harm: None,
    })
}

/// Joins the failures of an incident's harmed services and of the callees that they complain about.
/// The result has at least one suspect.
pub(crate) fn failure_of<'a>(
    incident: &Incident,
    readings: impl Fn(&ServiceId) -> Option<&'a Readings>,
) -> Option<SuspectedFailure> {
    let failure = |service: &ServiceId| readings(service)?.failure.as_deref();
    let mut harm = (incident.anomalies.iter())
        .filter(|a| has_impact(a.symptom) || a.symptom == MISCONFIGURED)
        .peekable();
    harm.peek()?;
    // What changed in the victims of a shared fault does not explain it.
    let harm = harm.filter(|_| incident.shared_fault().is_none());
    let harmed = harm.flat_map(|a| std::iter::once(&a.service).chain(&a.peer));
    let services = std::iter::once(&incident.service).chain(harmed);
    let failures: Vec<_> = services.filter_map(failure).collect();
    let all = || failures.iter().flat_map(|failure| &failure.suspects);
    let has_certain = all().any(|suspect| suspect.is_certain);
    let mut suspects: Vec<Suspect> = Vec::new();
    for suspect in all().filter(|suspect| suspect.is_certain || !has_certain) {
        let is_shown = |one: &Suspect| {
            let (own, other) = (&suspect.change, &one.change);
            !one.is_hinted && own.object == other.object && own.at == other.at
        };
        if suspect.is_hinted && all().any(is_shown) {
            continue;
        }
        if suspects.iter().all(|known| known.change != suspect.change) {
            suspects.push(suspect.clone());
        }
    }
    Some(SuspectedFailure {
        since: failures.iter().map(|failure| failure.since).min()?,
        problem: failure(&suspects.first()?.workload).and_then(|own| own.problem.clone()),
        suspects,
    })
}

/// Gives the failure to the workload of its best suspect, which must be among the readings, and
/// hides the rollouts that the observer does not suspect.
pub(crate) fn add_to_context(failure: &SuspectedFailure, context: &mut DiagnosisContext) {
    context.changes.retain(|change| {
        change.kind != ChangeKind::Deployment || !clears_rollout(failure, &change.service)
    });
    let best = failure.suspects.first();
    if let Some(readings) = best.and_then(|best| context.readings.get_mut(&best.workload)) {
        readings.failure = Some(Box::new(failure.clone()));
    }
}

/// Returns true if the suspects are other changes than a rollout of `service`. Hints clear nothing.
pub(crate) fn clears_rollout(failure: &SuspectedFailure, service: &ServiceId) -> bool {
    let mut suspects = failure.suspects.iter();
    !suspects.any(|suspect| &suspect.workload == service && is_release(suspect))
        && failure.suspects.iter().any(|suspect| !suspect.is_hinted)
}

/// Returns why a person must decide about a remedy in every phase.
pub(crate) fn approval_reason(
    failure: &SuspectedFailure,
    cause: Cause,
    action: &Action,
) -> Option<&'static str> {
    let mut suspects = failure.suspects.iter();
    let is_of_sre =
        cause == BAD_CHANGE || (Cause::ALL.contains(&cause) && cause.agent() == AgentKind::Sre);
    match action.remediation {
        _ if is_of_sre && failure.suspects.iter().any(|suspect| suspect.is_hinted) => {
            Some("a dependency has changed, and Picket knows it only from the workload's settings")
        }
        Remediation::RevertChange { .. } if !suspects.next()?.is_certain => {
            Some("the change fits the failure, but nothing proves that it is the cause")
        }
        Remediation::Rollback { .. } if cause == BAD_CHANGE => {
            Some("the evidence against the new revision is what it changed, not its requests")
        }
        Remediation::Rollback { .. } if suspects.any(|s| s.way_back != WayBack::OwnRemedy) => {
            Some("another change fits the failure too")
        }
        _ => None,
    }
}
