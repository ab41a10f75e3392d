//! What speaks against a rollback, or against the restore of a pod template.

use super::Force::{Advice, Doubt, Veto};
use super::{Candidate, Facts, Ground, Table, is_catalogued, lies_outside};
use crate::circumstances::rollback_risks;
use crate::mitigation::facts::describe_trouble;
use crate::self_healing::{
    error_and_latency_flags, has_lasting_severe_harm, impact_shares_and_recovery_thresholds,
};
use picket_core::anomaly::Symptom;
use picket_core::error_runbook::{End, Step};
use picket_core::ids::ServiceId;
use picket_core::kept_data::damage;
use picket_core::revisions::RollbackRisk;
use picket_core::rules;

/// The first requests of new pods take a moment.
const SERVED_WELL_MS: i64 = 60_000;

pub(super) const CLEAR_THE_RELEASE: Table = &[
    (Advice, rules![runbook_advises_against]),
    (
        Veto,
        rules![something_else_happened, store_may_have_changed],
    ),
];
pub(super) const RULES: Table = &[
    (
        Veto,
        rules![trend_is_unknown, would_undo_a_repair, data_is_migrated],
    ),
    (
        Doubt,
        rules![other_end_may_be_at_fault, served_well_at_first],
    ),
];

fn served_well_at_first(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    served_well(facts, candidate).then(|| describe_start(facts, candidate).to_owned())
}

/// Says how a release began that did not come with the harm. Only its requests show that it served.
fn describe_start(facts: &Facts<'_>, candidate: &Candidate) -> &'static str {
    let (scene, workload) = (facts.scene, &candidate.action.service);
    let known = scene.readings(workload);
    let was_never_ready = known.is_some_and(|known| known.circumstances.history.was_never_ready);
    let first_requests = facts
        .release(workload)
        .and_then(|release| scene.clues(workload)?.good_start_since(release.at));
    if first_requests.is_some() && !was_never_ready {
        "the release served well at first"
    } else {
        "nothing ties the start of the trouble to the release"
    }
}

/// Returns true if the pods crash, or have never been ready.
pub(super) fn pods_fail(facts: &Facts<'_>, candidate: &Candidate) -> bool {
    let (scene, one) = (facts.scene, &candidate.action.service);
    let history = scene
        .readings(one)
        .map(|known| &known.circumstances.history);
    let was_ready = history.is_some_and(|history| history.first_ready_at.is_some());
    let is_stuck = !was_ready
        && scene.pods(one).is_some_and(|pods| {
            pods.current.ready < pods.desired && pods.current.hangs_since.is_none()
        });
    scene.crashes(one) || is_stuck
}

fn served_well(facts: &Facts<'_>, candidate: &Candidate) -> bool {
    let one = &candidate.action.service;
    // Metrics may show harm late, so only requests or the first error overrule a known cause.
    let is_shown = |at| {
        facts
            .scene
            .clues(one)
            .is_some_and(|c| c.good_start_since(at).is_some())
            || facts
                .place
                .error
                .as_ref()
                .is_some_and(|e| e.pattern.first_at == facts.harm.since)
            || !is_catalogued(candidate)
    };
    let history = facts
        .scene
        .readings(one)
        .map(|known| &known.circumstances.history);
    let was_ready = history.is_some_and(|history| history.first_ready_at.is_some());
    let late = facts.release(one).filter(|release| !release.came_with_harm);
    late.is_some_and(|release| {
        if pods_fail(facts, candidate) {
            was_ready
        } else {
            is_shown(release.at)
        }
    })
}

fn runbook_advises_against(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    facts
        .advice_against(Step::RollBack, &candidate.action.service)
        .filter(|_| {
            candidate.ground == Ground::Guess
                || served_well(facts, candidate)
                || dependency_failed_later(facts, candidate)
        })
}

/// Returns true if the error points to a dependency, and began after the new pods had served for a
/// while. Metrics cannot tell that from a release that came with the harm, but the log's times can.
fn dependency_failed_later(facts: &Facts<'_>, candidate: &Candidate) -> bool {
    let one = &candidate.action.service;
    let known = facts.scene.readings(one);
    let ready_at = known.and_then(|known| known.circumstances.history.first_ready_at);
    let times = ready_at.zip(
        facts
            .place
            .error
            .as_ref()
            .map(|error| error.pattern.first_at),
    );
    facts
        .place
        .dependency
        .as_ref()
        .is_some_and(|other| other != one)
        && times.is_some_and(|(ready_at, error_at)| {
            error_at.min(facts.harm.since).since_ms(ready_at) > SERVED_WELL_MS
        })
        && !pods_fail(facts, candidate)
}

/// A release that began well is blamed only if nothing else explains the harm.
fn something_else_happened(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, place, one) = (facts.scene, &facts.place, &candidate.action.service);
    let is_guess = candidate.ground == Ground::Guess;
    let is_late_relay = facts.end_of(one) == End::Caller
        && !pods_fail(facts, candidate)
        && facts
            .release(one)
            .is_some_and(|release| !release.came_with_harm);
    if !(is_guess || is_late_relay || served_well(facts, candidate))
        || runbook_advises_against(facts, candidate).is_some()
    {
        return None;
    }
    let elsewhere = match facts.end_of(one) {
        End::Own => place.dependency.as_ref(),
        End::Dependency => None,
        End::Caller | End::OtherClient => Some(&place.origin),
    };
    let is_recommended = facts.kind().is_some();
    let has_failed_call = facts
        .runbook()
        .is_some_and(|known| known.end == End::Dependency);
    let is_shared = scene.clues(one).is_some_and(|c| c.is_amid_shared_fault);
    let why = match elsewhere {
        Some(other) if !is_recommended || scene.is_down(other) => {
            format!("the failure begins at {}", other.workload_name())
        }
        None if *one == place.origin && has_failed_call && !is_recommended => {
            "its error is about a service that it calls".into()
        }
        _ if is_guess && scene.shows(one, &[Symptom::TrafficHigh]) => {
            "its load has risen since".into()
        }
        _ if is_guess && is_shared && facts.harm.is_only_delay => {
            "unrelated workloads are slow too".into()
        }
        _ if is_guess && !is_severe(facts) => {
            "the harm is too slight or too short to blame it".into()
        }
        _ => lies_outside(facts, candidate)?,
    };
    Some(format!("{}, and {why}", describe_start(facts, candidate)))
}

/// A revoked right or a changed table looks the same as a release that fails late. Only the error,
/// or a measurement of the calls, can tell them apart.
fn store_may_have_changed(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    if !served_well(facts, candidate) || pods_fail(facts, candidate) || facts.kind().is_some() {
        return None;
    }
    let is_unseen =
        |callee: &ServiceId| scene.is_stateful(callee) && scene.calls(one, callee).is_none();
    let store = scene.callees(one).into_iter().find(is_unseen)?;
    Some(format!(
        "{}, and nothing shows how its calls to {} do",
        describe_start(facts, candidate),
        store.workload_name()
    ))
}

pub(super) fn is_severe(facts: &Facts<'_>) -> bool {
    let (incident, context) = (facts.scene.incident, facts.scene.context);
    let mut sufferers = facts.harm.sufferers.iter();
    facts.harm.is_work_undone
        || sufferers.any(|one| has_lasting_severe_harm(one, incident, context))
}

fn trend_is_unknown(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (incident, context) = (facts.scene.incident, facts.scene.context);
    let mut trends = facts.harm.sufferers.iter().flat_map(|one| {
        impact_shares_and_recovery_thresholds(one, error_and_latency_flags(one, incident), context)
    });
    let is_known =
        trends.any(|(share, _)| share.is_some()) || is_severe(facts) || pods_fail(facts, candidate);
    (!is_known && !is_catalogued(candidate))
        .then(|| "no metric shows whether it is recovering".to_owned())
}

/// The old image may refuse the new schema, and then nothing would serve. If nothing serves now,
/// there is nothing to lose, and the offer only warns.
fn data_is_migrated(facts: &Facts<'_>, Candidate { action, .. }: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &action.service);
    damage(action, scene.context.facts.as_ref()?.services.get(one)?)?;
    let risks = rollback_risks(action, scene.readings(one));
    let job = risks.into_iter().find_map(|risk| match risk {
        RollbackRisk::Job { name } => Some(name),
        _ => None,
    })?;
    let new_pods_serve = scene.pods(one)?.current.ready > 0
        && scene
            .requests(one)
            .is_some_and(|recent| !recent.show_outage());
    new_pods_serve.then(|| {
        format!(
            "it still serves most requests, and the old image may not start after the migration \
             of Job {job:.80}"
        )
    })
}

fn would_undo_a_repair(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let one = &candidate.action.service;
    let writer = facts
        .scene
        .readings(one)?
        .last_writes
        .template_by
        .as_deref();
    // A restart writes to the template too, but leaves the release in place.
    let was_restarted = facts.was_tried(super::Kind::RolloutRestart, one);
    (writer == Some("picket") && !was_restarted && !is_catalogued(candidate))
        .then(|| "its last change is Picket's own".to_owned())
}

fn other_end_may_be_at_fault(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, one) = (facts.scene, &candidate.action.service);
    if facts.end_of(one) == End::Caller {
        return Some(format!(
            "{}, which it calls, fails too",
            facts.place.origin.workload_name()
        ));
    }
    if let Some(other) = facts
        .released_party(Some(one))
        .filter(|_| !pods_fail(facts, candidate))
    {
        return Some(format!(
            "{} was released at the same time",
            other.workload_name()
        ));
    }
    if let Some(host) = &facts.place.outside {
        return Some(format!(
            "the fault may be outside the cluster, at {host:.80}"
        ));
    }
    let dependency = facts
        .place
        .dependency
        .as_ref()
        .filter(|other| *other != one)?;
    match scene.troubles(dependency).first() {
        Some(trouble) => Some(describe_trouble((dependency, *trouble))),
        None if scene.is_down(dependency) || scene.is_stalled(dependency) => Some(format!(
            "{}, which it calls, is down",
            dependency.workload_name()
        )),
        None => (facts.advice_against(Step::RollBack, one))
            .map(|_| format!("the error points to {}", dependency.workload_name())),
    }
}
