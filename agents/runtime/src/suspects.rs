//! Uses the changes that the observer suspects: they open incidents, and steer their diagnosis.

use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::change::SAME_RELEASE_MS;
use picket_core::change::{FieldChange, Suspect, WayBack};
use picket_core::cluster_problem::{Impact, SuspectedFailure, UNREACHED_PODS_SERIES};
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeKind, Incident};
use picket_core::owner::ManagingTool;
use picket_core::pages::{keys_of_helm_upgrade, keys_of_write};
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

pub(crate) use picket_detection::MISCONFIGURED;

/// Objects that are applied together disagree for a moment.
const EDIT_PATIENCE_MS: i64 = 15_000;
/// A release may settle by itself. The observer opens an incident of its own after a minute.
const RELEASE_PATIENCE_MS: i64 = 50_000;
/// Metrics date harm up to a report late, and the first requests take a moment too.
const SERVED_WELL_MS: i64 = 60_000;
/// The score of every anomaly that needs no statistics.
const DIRECT_SCORE: f64 = 10.0;

/// Returns true for a change of the workload's pod template.
#[must_use]
pub fn is_release(suspect: &Suspect) -> bool {
    let mut fields = suspect.change.fields.iter();
    matches!(suspect.way_back, WayBack::OwnRemedy | WayBack::Restore(_))
        && fields.any(FieldChange::is_of_pod_template)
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
        _ if is_release(best) => RELEASE_PATIENCE_MS,
        WayBack::Revert(_) | WayBack::Restore(_) => EDIT_PATIENCE_MS,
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
        fault: None,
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
    // A caller also has the suspects of its callees in other applications, which have other incidents.
    let anomalies = incident.anomalies.iter();
    let parties = anomalies.flat_map(|a| std::iter::once(&a.service).chain(&a.peer));
    let namespaces: BTreeSet<_> = parties.map(|party| &party.namespace).collect();
    let own = failure(&incident.service);
    let counts = |failure: &SuspectedFailure, suspect: &Suspect| {
        let is_near = own == Some(failure) || namespaces.contains(&suspect.workload.namespace);
        is_near && !has_served_well(suspect, failure.since, readings(&suspect.workload))
    };
    let all = || {
        let all = failures.iter().flat_map(|failure| {
            failure
                .suspects
                .iter()
                .map(move |suspect| (*failure, suspect))
        });
        all.filter(|(failure, suspect)| counts(failure, suspect))
            .map(|(_, suspect)| suspect)
    };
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

/// Returns true for a part of a release whose pods were ready long before the failure. It is too weak
/// to be blamed, and only a mitigation may still take it back.
fn has_served_well(suspect: &Suspect, since: Timestamp, known: Option<&Readings>) -> bool {
    let Some(history) = known.map(|known| &known.circumstances.history) else {
        return false;
    };
    let created = history.latest_release().and_then(|release| release.created);
    let is_part = created.is_some_and(|at| at.since_ms(suspect.change.at).abs() <= SAME_RELEASE_MS);
    is_part
        && !suspect.is_certain
        && (is_release(suspect)
            || !matches!(suspect.way_back, WayBack::Revert(_) | WayBack::Restore(_)))
        && history
            .first_ready_at
            .is_some_and(|at| since.since_ms(at) > SERVED_WELL_MS)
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

/// Returns keys of which two suspects share one if they are the same change: by [`keys_of_write`],
/// or as one upgrade of a Helm release. The writer and the time alone join nothing.
pub(crate) fn keys_of_change(suspect: &Suspect, known: Option<&Readings>) -> BTreeSet<String> {
    let change = &suspect.change;
    let mut keys: BTreeSet<_> = keys_of_write(suspect).into_iter().collect();
    if let Some(ManagingTool::Helm { release, namespace }) =
        known.and_then(|known| known.circumstances.owner.as_ref())
        && change.is_by_helm()
    {
        let namespace = namespace.as_ref().unwrap_or(&change.object.namespace);
        keys.extend(keys_of_helm_upgrade(suspect, namespace, release));
    }
    keys
}
