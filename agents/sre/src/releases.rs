//! Judges a release by comparing its pods with the old ones, and with their own first requests.

use picket_agent_runtime::causes::{
    DiagnosticSign, DiagnosticSignEvaluator, Lead, ONLY_LEAD_CONFIDENCE, Observation,
    has_lasting_severe_harm,
};
use picket_core::anomaly::Symptom;
use picket_core::clues::{Difference, RequestCounts};
use picket_core::evidence::EvidenceSource;
use picket_core::incident::ChangeKind;
use picket_core::time::Timestamp;

/// A release is a suspect for a failure that begins this long after it.
const LATE_FAILURE_MS: std::ops::RangeInclusive<i64> = 45_000..=30 * 60_000;
/// A late failure must last this long, because much else can disturb pods that began well.
const HARM_BEFORE_OFFER_MS: i64 = 75_000;

fn released_at(signs: &DiagnosticSignEvaluator<'_>) -> Option<Timestamp> {
    let changes = signs.context.changes.iter();
    let own = changes.filter(|c| c.kind == ChangeKind::Deployment && &c.service == signs.service);
    own.map(|change| change.at).max()
}

fn good_start(signs: &DiagnosticSignEvaluator<'_>) -> Option<RequestCounts> {
    signs.clues()?.good_start_since(released_at(signs)?)
}

pub fn observe_revisions(signs: &DiagnosticSignEvaluator<'_>) -> Observation {
    let contrast = signs.clues().and_then(|clues| clues.contrast());
    let Some(contrast) = contrast.filter(|one| one.by != Difference::OldRevision) else {
        return signs.observation_without_data("the requests by revision");
    };
    let (is_new, text) = (contrast.by == Difference::NewRevision, contrast.to_string());
    signs.observation_from_condition(is_new, EvidenceSource::Facts, None, text.clone(), text)
}

pub fn served_until_dependency_failed(signs: &DiagnosticSignEvaluator<'_>) -> bool {
    signs.dependency_outage().is_some() && good_start(signs).is_some()
}

/// Returns what else may have broken the pods of a release.
pub fn reason_to_doubt_release(signs: &DiagnosticSignEvaluator<'_>) -> Option<String> {
    if let Some(callee) = signs.dependency_outage() {
        return Some(format!("{}, which it calls, fails too", callee.name));
    }
    let clues = signs.clues()?;
    if clues
        .contrast()
        .is_some_and(|one| one.by == Difference::NewRevision)
    {
        return None;
    }
    // A callee is faster than its caller.
    let may_be_callee = |other| {
        let theirs = signs
            .context
            .readings
            .get(other)
            .and_then(|r| r.clues.as_ref());
        theirs.is_some_and(|theirs| {
            !theirs.is_well(theirs.recent()) && theirs.usual_ms < clues.usual_ms
        })
    };
    let has_worse_neighbour =
        clues.callees_unknown && signs.incident.services.iter().any(may_be_callee);
    let why = match () {
        () if good_start(signs).is_some() => "the new pods served well at first",
        () if released_at(signs).is_some_and(|at| clues.old_pods_fail_too(at)) => {
            "the old pods do no better"
        }
        () if signs.follows_neighbour() || has_worse_neighbour => {
            "a workload that it may call fails too"
        }
        () if clues.is_amid_shared_fault => "unrelated workloads suffer at the same time",
        () => return None,
    };
    Some(why.to_owned())
}

/// The last change of a workload is a release that ran for a while, and nothing that it calls fails.
pub fn late_failure(signs: &DiagnosticSignEvaluator<'_>) -> Option<Lead> {
    let (readings, name) = (signs.readings?, &signs.service.name);
    let release = readings.circumstances.history.latest_release()?;
    let mut own = signs.anomalies_of(signs.service);
    let fails_since = own
        .find(|a| a.symptom == Symptom::ErrorRateHigh)
        .map(|a| a.onset);
    let is_amid_shared_fault = signs.clues().is_some_and(|c| c.is_amid_shared_fault);
    let slow_since = readings.degraded_since.filter(|_| !is_amid_shared_fault);
    let (released, since) = (release.created?, fails_since.or(slow_since)?);
    let has = |sign| signs.observe(sign).present == Some(true);
    let is_own = readings.last_writes.template_by.as_deref() == Some("picket");
    let has_recovered = signs
        .clues()
        .is_some_and(|c| c.recent().all >= 1.0 && c.is_well(c.recent()));
    if is_own
        || has_recovered
        || !LATE_FAILURE_MS.contains(&since.since_ms(released))
        || !has_lasting_severe_harm(signs.service, signs.incident, signs.context)
        || signs.follows_neighbour()
        || has(DiagnosticSign::CalleeUnhealthy)
        || has(DiagnosticSign::TrafficAbove)
    {
        return None;
    }
    let mut evidence = vec![format!(
        "revision {} was rolled out {} s before the trouble, and is its last change",
        release.number,
        since.since_ms(released) / 1000
    )];
    evidence.extend(signs.clues().and_then(|clues| {
        let (first, now) = (clues.good_start_since(released)?, clues.recent());
        Some(format!(
            "the first requests of its pods: {first}; now: {now}"
        ))
    }));
    Some(Lead {
        clause: format!("the new revision of {name} may fail after it has run for a while"),
        evidence,
        act_from: since.plus_ms(HARM_BEFORE_OFFER_MS),
        confidence: ONLY_LEAD_CONFIDENCE,
        doubt: Some("the release served well at first"),
        advice: None,
    })
}
