//! A change of an object broke the workload. The observer finds the change.

use picket_agent_runtime::causes::DiagnosticSign::Own;
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, DiagnosticSignEvaluator, Observation, RemedyTarget,
    STRONG_WEIGHT, WaitInputs, ZERO_WEIGHT, is_release, reason_to_leave_mild_harm,
    reason_to_wait_for_recovery, rollback_remediation, sign_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::change::{Suspect, WayBack};
use picket_core::cluster_problem::SuspectedFailure;
use picket_core::evidence::EvidenceSource;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::revert::BAD_CHANGE;

/// If this share of a caller's calls fails, and the callee sees none fail, they do not arrive.
const UNREACHED_SHARE_MIN: f64 = 0.9;
/// A release gets this long to settle.
const RELEASE_GRACE_MS: i64 = 45_000;
/// The time of a change and that of its revision come from different clocks.
const REVISION_SKEW_MS: i64 = 5_000;
/// Metrics may date a crash this much too early.
const CRASH_SKEW_MS: i64 = 60_000;
/// The coordinator limits the length of a sentence. The incident has the whole suspect.
const QUOTE_CHARS_MAX: usize = 500;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("a change broke {name}"),
    clause_about_itself: Some("of a change"),
    rows: &[
        sign_weights(Own(observe_change), DECISIVE_WEIGHT, -DECISIVE_WEIGHT),
        sign_weights(Own(observe_proof), STRONG_WEIGHT, ZERO_WEIGHT),
    ],
    key: &[&[Own(observe_change)]],
    excludes_others: true,
    is_conclusive,
    remedies: &[
        RemediationKind::RevertChange,
        RemediationKind::Rollback,
        RemediationKind::Change,
    ],
    size: way_back,
    left_to_person,
    waits: &[reason_to_wait_for_release, reason_to_wait_for_new_pods],
    ..CauseProfile::new(BAD_CHANGE, "a harmful change of an object")
};

fn best_suspect(readings: &Readings) -> Option<(&SuspectedFailure, &Suspect)> {
    let failure = readings.failure.as_deref()?;
    Some((failure, failure.suspects.first()?))
}

/// Returns the callee, if nearly all calls to it fail.
fn unreached_callee(anomaly: &Anomaly) -> Option<&ServiceId> {
    let fail = anomaly.symptom == Symptom::DependencyErrorsHigh;
    (anomaly.peer.as_ref()).filter(|_| fail && anomaly.value >= UNREACHED_SHARE_MIN)
}

/// Returns the best suspect, unless it is a scaling or a release that another cause explains.
fn explaining_change<'a>(
    signs: &DiagnosticSignEvaluator<'a>,
) -> Option<(&'a SuspectedFailure, &'a Suspect)> {
    use Symptom as S;
    let (failure, best) = best_suspect(signs.readings?)?;
    // A change does not explain crashes that began before it, unless it was also made earlier, as by
    // an operator. A revert is still worth its offer.
    let crashed_before = signs.anomalies_of(signs.service).any(|a| {
        matches!(a.symptom, S::CrashLoop | S::Restarts)
            && best.change.at.since_ms(a.onset) > CRASH_SKEW_MS
    });
    let is_left_to_person = matches!(
        best.way_back,
        WayBack::Command(_) | WayBack::Manifest(_) | WayBack::Unknown(_)
    );
    if crashed_before && is_left_to_person && best.repeated_by.is_none() {
        return None;
    }
    let runs_badly = signs.anomalies_of(signs.service).any(|a| {
        matches!(
            a.symptom,
            S::ErrorRateHigh | S::LatencyHigh | S::CrashLoop | S::OomKilled | S::Restarts
        )
    });
    let does_not_arrive = |a: &Anomaly| unreached_callee(a) == Some(signs.service);
    let is_stuck = failure.problem.iter().any(|problem| !problem.has_ended)
        || signs.incident.anomalies.iter().any(does_not_arrive)
        || signs.anomalies_of(signs.service).any(Anomaly::is_down);
    // The limit before the release is known to be enough. A step up from the new one is a guess.
    let is_starved =
        best.is_certain && (signs.anomalies_of(signs.service)).any(|a| a.symptom == S::OomKilled);
    (best.way_back != WayBack::OwnRemedy
        || best.repeated_by.is_some()
        || (is_release(best) && (is_starved || (is_stuck && !runs_badly))))
        .then_some((failure, best))
}

const fn is_restore(suspect: &Suspect) -> bool {
    matches!(suspect.way_back, WayBack::Restore(_))
}

/// Such a release may do no harm, or harm that passes, so its restore is as patient as a rollback.
fn restores_unproven_release(suspect: &Suspect) -> bool {
    is_restore(suspect) && is_release(suspect) && !suspect.is_certain
}

fn is_conclusive(signs: &DiagnosticSignEvaluator<'_>) -> bool {
    explaining_change(signs).is_some_and(|(failure, best)| {
        // The causes of a release see the same change, and a rollback would not take all of it back.
        let needs_restore = is_restore(best) && !best.is_hinted && failure.rival().is_none();
        best.repeated_by.is_some()
            || (best.is_certain && best.way_back.is_action())
            || needs_restore
    })
}

fn observe_change(signs: &DiagnosticSignEvaluator<'_>) -> Observation {
    let Some((failure, best)) = explaining_change(signs) else {
        return signs.observation_without_data("a suspect change");
    };
    let sentence = best.sentence(failure.since);
    Observation {
        present: Some(true),
        text: format!("{sentence} ({})", best.why),
        summary: format!("{sentence:.QUOTE_CHARS_MAX$}"),
        source: EvidenceSource::Change,
        at: best.change.at,
    }
}

fn observe_proof(signs: &DiagnosticSignEvaluator<'_>) -> Observation {
    let Some((_, best)) = explaining_change(signs) else {
        return signs.observation_without_data("a suspect change");
    };
    signs.observation_from_condition(
        best.is_certain,
        EvidenceSource::Facts,
        None,
        "the objects themselves show that the change does harm".to_owned(),
        "the change only fits the failure".to_owned(),
    )
}

fn way_back(target: RemedyTarget<'_>) -> Option<Remediation> {
    let readings = target.readings?;
    let (_, best) = best_suspect(readings)?;
    if let WayBack::Revert(revert) = &best.way_back {
        let revert = revert.clone();
        return Some(Remediation::RevertChange { revert });
    }
    if let WayBack::Restore(steps) = &best.way_back {
        let steps = steps.clone();
        return Some(Remediation::Change { steps });
    }
    // If another release followed, the previous revision has the harmful change too.
    let before = best.change.at.plus_ms(-REVISION_SKEW_MS);
    let mut revisions = readings.circumstances.history.restorable();
    let earlier = revisions.find(|revision| revision.created.is_some_and(|at| at < before));
    let to_earlier = earlier.map(|revision| Remediation::Rollback {
        to_revision: revision.number,
    });
    to_earlier.or_else(|| rollback_remediation(readings))
}

fn left_to_person(
    service: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Option<String> {
    let (failure, best) = best_suspect(context.readings.get(service)?)?;
    if let Some(actor) = &best.repeated_by {
        return Some(format!(
            "{actor} made this change again, and no repair would last"
        ));
    }
    if let Some(rival) = failure.rival() {
        let rival = rival.sentence(failure.since);
        return Some(format!(
            "another change fits too ({rival:.QUOTE_CHARS_MAX$})"
        ));
    }
    if restores_unproven_release(best) {
        return reason_to_leave_mild_harm(service, incident, context);
    }
    Some(match &best.way_back {
        WayBack::Revert(_) | WayBack::Restore(_) | WayBack::OwnRemedy => return None,
        WayBack::Command(command) if command.len() <= QUOTE_CHARS_MAX => {
            format!("a person must take it back with `{command}`")
        }
        WayBack::ThroughOwner { step, command }
            if step.len() + command.len() <= QUOTE_CHARS_MAX =>
        {
            format!("a person must take it back. {step}: `{command}`")
        }
        WayBack::Command(_) | WayBack::ThroughOwner { .. } => {
            "a person must run the command that the incident shows".to_owned()
        }
        WayBack::Manifest(_) => {
            "a person must apply the manifest that the incident shows".to_owned()
        }
        WayBack::Unknown(why) => why.clone(),
    })
}

fn reason_to_wait_for_release(inputs: WaitInputs<'_>) -> Option<String> {
    let (failure, best) = inputs.context.readings.values().find_map(best_suspect)?;
    let since = failure.since.max(best.change.at);
    (is_release(best)
        && best.repeated_by.is_none()
        && inputs.context.now.since_ms(since) < RELEASE_GRACE_MS)
        .then(|| format!("the rollout of {} may settle", best.workload.name))
}

fn reason_to_wait_for_new_pods(inputs: WaitInputs<'_>) -> Option<String> {
    let (_, best) = inputs.context.readings.values().find_map(best_suspect)?;
    restores_unproven_release(best).then(|| reason_to_wait_for_recovery(inputs))?
}
