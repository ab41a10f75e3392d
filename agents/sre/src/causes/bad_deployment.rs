//! A new revision made errors or latency worse.

use crate::releases::{observe_revisions, reason_to_doubt_release, served_until_dependency_failed};
use picket_agent_runtime::causes::DiagnosticSign::{
    CalleeUnhealthy, CallersComplain, CpuThrottled, Degraded, FirstToShow, Own, RolloutJustBefore,
    RolloutRecent, SpreadUnrelated, TrafficAbove,
};
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, MODERATE_WEIGHT, STRONG_WEIGHT, WEAK_WEIGHT, WaitInputs,
    ZERO_WEIGHT, error_and_latency_flags, has_lasting_severe_harm,
    impact_shares_and_recovery_thresholds, reason_to_leave_mild_harm,
    reason_to_wait_for_recent_rollout, reason_to_wait_for_recovery, rollback_remediation,
    sign_weights, symptom_weights,
};
use picket_core::action::RemediationKind;
use picket_core::anomaly::Symptom;
use picket_core::approval::ApprovalReason;
use picket_core::cause::Cause;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::DiagnosisContext;
use picket_core::severity::has_impact;

/// New pods may be slow or fail for this long while they warm up, however late they start.
const WARM_UP_MS: i64 = 30_000;
/// How long a busy observer may take to find the change that blocks calls.
const SUSPECTS_WAIT_MS: i64 = 60_000;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("the new revision of {name} is bad"),
    is_ruled_out: served_until_dependency_failed,
    doubt: reason_to_doubt_release,
    rows: &[
        // A bad deployment requires a rollout. A rollout that ran well for several minutes is only
        // weak evidence, because the other conditions here (failing requests, no other explanation)
        // also occur with causes outside the catalogue.
        sign_weights(RolloutRecent, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        sign_weights(RolloutJustBefore, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        sign_weights(Degraded, MODERATE_WEIGHT, -DECISIVE_WEIGHT),
        symptom_weights(Symptom::ErrorRateHigh, MODERATE_WEIGHT, -WEAK_WEIGHT),
        symptom_weights(Symptom::LatencyHigh, WEAK_WEIGHT, ZERO_WEIGHT),
        sign_weights(CallersComplain, WEAK_WEIGHT, ZERO_WEIGHT),
        sign_weights(Own(observe_revisions), STRONG_WEIGHT, -STRONG_WEIGHT),
        // The release lowered the CPU limit, or needs more CPU.
        sign_weights(CpuThrottled, MODERATE_WEIGHT, ZERO_WEIGHT),
        // Pods of a bad deployment run; if they do not start, it is a crash loop.
        symptom_weights(Symptom::CrashLoop, -DECISIVE_WEIGHT, WEAK_WEIGHT),
        symptom_weights(Symptom::OomKilled, -MODERATE_WEIGHT, ZERO_WEIGHT),
        sign_weights(TrafficAbove, -MODERATE_WEIGHT, WEAK_WEIGHT),
        sign_weights(CalleeUnhealthy, -MODERATE_WEIGHT, WEAK_WEIGHT),
        // A new revision does not slow down services that never call it.
        sign_weights(SpreadUnrelated, -STRONG_WEIGHT, ZERO_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, -MODERATE_WEIGHT),
    ],
    key: &[&[RolloutRecent], &[Degraded]],
    explains: &[
        Symptom::CpuHigh,
        Symptom::CpuLow,
        Symptom::Restarts,
        Symptom::ReplicasUnavailable,
        Symptom::MemoryHigh,
        Symptom::ConnectionsSaturated,
        Symptom::DependencyErrorsHigh,
        Symptom::DependencyLatencyHigh,
    ],
    standalone: false,
    remedies: &[RemediationKind::Rollback],
    size: |target| rollback_remediation(target.readings?),
    left_to_person: manual_rollback_reason,
    waits: &[
        reason_to_wait_for_suspects,
        reason_to_wait_for_recent_rollout,
        reason_to_wait_for_recovery,
        reason_to_wait_for_warm_up,
    ],
    approval_reason,
    phrases: &[
        "bad deployment",
        "bad release",
        "faulty release",
        "after a deployment",
        "after a release",
        "recent deployment",
    ],
    phrase_rank: 6,
    ..CauseProfile::new(Cause::BadDeployment, "a bad deployment")
};

/// A Service or a NetworkPolicy stops calls more often than a release does, and only the observer
/// knows their changes.
fn reason_to_wait_for_suspects(inputs: WaitInputs<'_>) -> Option<String> {
    let (incident, context) = (inputs.incident, inputs.context);
    let has_symptom = |service: &ServiceId| {
        let mut own = incident.anomalies.iter().filter(|a| &a.service == service);
        own.any(|a| has_impact(a.symptom) || a.symptom == Symptom::ErrorLogsHigh)
    };
    // The first reports still count the calls from before the block, so any share may show one.
    let complaints =
        (incident.anomalies.iter()).filter(|a| a.symptom == Symptom::DependencyErrorsHigh);
    let mut callees = complaints.filter_map(|a| a.peer.as_ref());
    let callee = callees.find(|callee| !has_symptom(callee))?;
    let has_suspects = context.readings.values().any(|one| one.failure.is_some());
    (!has_suspects && context.now.since_ms(incident.opened_at) < SUSPECTS_WAIT_MS).then(|| {
        let name = &callee.name;
        format!("calls do not reach {name}, and Picket looks for a change that blocks them")
    })
}

fn reason_to_wait_for_warm_up(inputs: WaitInputs<'_>) -> Option<String> {
    let WaitInputs {
        incident, context, ..
    } = inputs;
    let since = context.readings.get(&incident.service)?.harmed_since()?;
    (context.now.since_ms(since) < WARM_UP_MS).then(|| {
        format!(
            "the new pods of {} may still be warming up",
            incident.service.name
        )
    })
}

/// Returns why an operator must decide about a rollback: no metric shows that the impact persists,
/// and at least one metric is missing.
fn manual_rollback_reason(
    service: &ServiceId,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Option<String> {
    if let Some(why) = reason_to_leave_mild_harm(service, incident, context) {
        return Some(why);
    }
    // A pod that crashes may never live to report its requests.
    let pods = context.readings.get(service).and_then(|r| r.pods);
    let has_crashed = pods.is_some_and(|pods| pods.current.crashed_at.is_some());
    if has_crashed || has_lasting_severe_harm(service, incident, context) {
        return None;
    }
    let complaint = |symptom| {
        incident
            .anomalies
            .iter()
            .any(|a| a.peer.as_ref() == Some(service) && a.symptom == symptom)
    };
    let harm = match error_and_latency_flags(service, incident) {
        (false, false) => (
            complaint(Symptom::DependencyErrorsHigh),
            complaint(Symptom::DependencyLatencyHigh),
        ),
        own => own,
    };
    let shares = impact_shares_and_recovery_thresholds(service, harm, context);
    let lasts = shares
        .iter()
        .any(|(share, receded)| share.is_some_and(|share| share >= *receded));
    let is_missing = shares.iter().any(|(share, _)| share.is_none());
    (is_missing && !lasts).then(|| {
        "no metric shows whether it is recovering, and an operator should decide about a rollback"
            .to_owned()
    })
}

/// A release whose only harm is unavailable pods may just start slowly.
fn approval_reason(incident: &Incident) -> Option<ApprovalReason> {
    let mut harm = incident.anomalies.iter().filter(|a| has_impact(a.symptom));
    harm.all(|a| a.symptom == Symptom::ReplicasUnavailable)
        .then_some(ApprovalReason::SlowStart)
}
